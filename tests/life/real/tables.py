"""The two sources of operator tables on the real contracts, and the judgement of the aggregators' refreshes."""

from math import inf

from hourglass.avs.deployment import MACHINE, MANAGER
from hourglass.avs.steps.own_tables import FUNDED_GAS_PRICE_WEI, FUNDED_REFRESHES
from hourglass.certificate.table_rule import TRANSPORT_GRACE_S
from hourglass.chain.local_networks import LOCAL_AVS
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S, REFRESH_INTERVAL_S
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas
from hourglass.chain.tables.refreshing import RefreshCause
from hourglass.localnet.deployment import (
    BALANCE_WEI,
    SETUP_GAS,
    TABLE,
    DeploymentScript,
    OperatorRegistration,
    deploy_local,
)
from hourglass.localnet.own_tables import MAGNITUDE_PER_ETHER, OPERATOR_ETHER
from hourglass.localnet.rehearsal import STRATEGY
from hourglass.testing.life import avs
from hourglass.testing.life.units import EPOCH
from hourglass.workflow.identifiers import OperatorSetId
from life import oracle
from life.chain import now
from life.launch import BLOCK_S, ETHER, HOUR, MINUTE, STALENESS_S, WEEK
from life.real.contracts import send, view, wake_at
from life.tables import (
    GAS_WAIT_S,
    LOW_REFRESHES,
    REFRESH_OBSTACLES,
    REFRESHED_WITHIN_S,
    TOLERATED_TABLE_AGE_S,
    is_refresh_wanted,
)

OPERATOR_SET = OperatorSetId(LOCAL_AVS, 1)
TABLE_DELAYS_S = (0, 0, 0, 0, 10 * MINUTE, 25 * HOUR, 25 * HOUR)
"""How late a weekly table can be, unless a fault withholds it."""


class Tables:
    """The tables so far. Both verifiers have the views that this class reads."""

    def __init__(self, world, random):
        self.world = world
        self.random = random
        self.address = world.avs.deployment.operator_table
        definitions = world.setting.project.definitions.values()
        self.longest_phase_s = max(
            phase.timeout_s for definition in definitions for phase in definition.phases
        )
        self.members = {}
        """The operators of each table, by its reference timestamp."""
        self.read_latest()

    @property
    def latest_at(self):
        return max(self.members) - EPOCH

    @property
    def latest_members(self):
        return self.members[max(self.members)]

    @property
    def has_just_shrunk(self):
        *_, before, latest = [frozenset(), *self.members.values()]
        return latest < before and now() - self.latest_at < 2 * BLOCK_S

    def read_latest(self):
        (timestamp,) = view(self.world, TABLE, self.address, "latestReferenceTimestamp", OPERATOR_SET)
        if timestamp not in self.members:
            (rows,) = view(self.world, TABLE, self.address, "getOperatorTable", OPERATOR_SET, timestamp)
            self.members[timestamp] = frozenset(operator for operator, *_ in rows)

    async def start(self):
        pass

    def observe(self, causes):
        pass

    async def answer_alerts(self, texts):
        pass

    def judge(self, verdict):
        verdict.counts["refreshes"] = len(self.members) - 1


class WeeklyTables(Tables):
    """EigenLayer's tables, which a transporter brings once a week, and the owner after a change of the operators."""

    is_withheld = False

    @staticmethod
    async def deploy_avs(chain, project, operators):
        identities = [avs._derive_operator(number, [OPERATOR_SET]) for number in range(operators)]
        aggregators = [avs._derive_account(f"aggregator {number}") for number in range(avs.AGGREGATORS)]
        neighbour = avs._derive_account("neighbour")
        weights = {OPERATOR_SET: (OPERATOR_ETHER * ETHER,)}
        registrations = [OperatorRegistration(account.address, keys, weights) for account, keys in identities]
        senders = [account.address for account in aggregators]
        deployment = await deploy_local(chain, registrations, senders, STALENESS_S, avs.FEES)
        script = await DeploymentScript.for_account(chain, deployment.admin)
        script.call(
            MACHINE, deployment.state_machine, SETUP_GAS, "authorizeWorkflowCreator", neighbour.address, True
        )
        await script.run()
        await chain.fund(neighbour.address, BALANCE_WEI)
        return avs.Avs(deployment, identities, aggregators, neighbour)

    @property
    def usable_age_s(self):
        return max(TOLERATED_TABLE_AGE_S, STALENESS_S - self.longest_phase_s)

    async def start(self):
        self.world.spawn(self._transport())

    def causes(self):
        return {oracle.TABLE_LATE: now() - self.latest_at > WEEK}

    async def set_stakes(self, operators, ether):
        for operator in operators:
            await send(
                self.world, TABLE, self.address, "setWeights", OPERATOR_SET, operator.address, [ether * ETHER]
            )
        await self.publish()

    async def remove(self, operators):
        await self.set_stakes(operators, 0)

    async def readmit(self, operators):
        await self.set_stakes(operators, OPERATOR_ETHER)

    async def publish(self):
        await send(self.world, TABLE, self.address, "publishTable", OPERATOR_SET)

    async def _transport(self):
        due_at = self.latest_at
        while True:
            due_at += WEEK
            await self.world.clock.until(due_at + self.random.choice(TABLE_DELAYS_S))
            if not self.is_withheld:
                await self.publish()


class OwnTables(Tables):
    """The AVS's own tables. Only aggregators refresh them, and the owner funds the verifier after an alert."""

    def __init__(self, world, random):
        super().__init__(world, random)
        (self._manager,) = view(world, BN254_VERIFIER, self.address, "allocationManager")
        self._refresh_gas = estimate_refresh_gas(len(world.operators), strategies=1)
        self._awaited_since = inf
        self._late = set()
        self._woken_for = None

    @staticmethod
    async def deploy_avs(chain, project, operators):
        return await avs.deploy_avs(chain, project.operator_sets, operators, project.required_stake)

    @property
    def usable_age_s(self):
        return OWN_TABLE_LIFETIME_S - self.longest_phase_s

    @property
    def refresh_due_at(self):
        return self.latest_at + REFRESH_INTERVAL_S

    async def start(self):
        await self._fund_verifier()

    async def answer_alerts(self, texts):
        if "VerifierBalanceLow" in texts:
            await self._fund_verifier()

    def causes(self):
        return {
            oracle.REFRESH_OVERDUE: now() > self.refresh_due_at + TRANSPORT_GRACE_S,
            oracle.VERIFIER_LOW: self._balance_wei < LOW_REFRESHES * self._refresh_gas * FUNDED_GAS_PRICE_WEI,
        }

    async def set_stakes(self, operators, ether):
        allocation = OPERATOR_SET, [STRATEGY], [ether * MAGNITUDE_PER_ETHER]
        await self._change(("modifyAllocations", operator.address, [allocation]) for operator in operators)

    async def remove(self, operators):
        await self._change(
            ("deregisterFromOperatorSets", (operator.address, LOCAL_AVS, [OPERATOR_SET.number]))
            for operator in operators
        )

    async def readmit(self, operators):
        await self._change(
            ("registerForOperatorSets", operator.address, (LOCAL_AVS, [OPERATOR_SET.number], b""))
            for operator in operators
        )

    def observe(self, causes):
        if self._woken_for != self.refresh_due_at:
            self._woken_for = self.refresh_due_at
            wake_at(self.world, self.refresh_due_at)
        can_send = not REFRESH_OBSTACLES & causes and any(
            machine.is_running and not machine.site.endpoint.is_down for machine in self.world.aggregators
        )
        self._awaited_since = (
            min(self._awaited_since, now()) if can_send and self._is_refresh_wanted() else inf
        )
        if now() > self._awaited_since + REFRESHED_WITHIN_S:
            self._late.add(self._awaited_since)
        elif self._awaited_since < inf:
            self.world.clock.note_change()

    def judge(self, verdict):
        super().judge(verdict)
        for since in self._late:
            verdict.add_fault("late", since, "a refresh of the operator table")

    @property
    def _balance_wei(self):
        return int(self.world.stage.evm.request("eth_getBalance", str(self.address), "latest"), 16)

    def _is_refresh_wanted(self):
        (cause,) = view(self.world, BN254_VERIFIER, self.address, "refreshCause", OPERATOR_SET)
        blocks = self.world.reads.ledger.blocks
        has_waited = now() >= self.refresh_due_at + GAS_WAIT_S
        base_fee_wei = blocks.base_fee_of(blocks.head)
        return is_refresh_wanted(
            RefreshCause(cause), base_fee_wei, has_waited, self._balance_wei, self._refresh_gas
        )

    async def _change(self, calls):
        """Send these calls to the allocation manager, and wait for the table that has their effect."""
        for call in calls:
            await send(self.world, MANAGER, self._manager, *call)
        await self.world.clock.sleep(BLOCK_S)
        while now() < self._awaited_since + REFRESHED_WITHIN_S < inf:
            await self.world.clock.sleep(BLOCK_S)

    async def _fund_verifier(self):
        wei = FUNDED_REFRESHES * self._refresh_gas * FUNDED_GAS_PRICE_WEI
        await self.world.chain.rpc.request("anvil_setBalance", str(self.address), hex(wei))


TABLES = {"own": OwnTables, "eigenlayer": WeeklyTables}
