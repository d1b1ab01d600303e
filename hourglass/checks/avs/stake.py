"""The checks of `hourglass avs check` that grade operator sets, their tables and their stake."""

from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction

from hourglass.avs.config import OperatorSetConfig
from hourglass.avs.deployment import MANAGER, TABLE_REGISTRY, AvsDeployment, AvsSite
from hourglass.avs.history import LogHistory
from hourglass.avs.networks import OBSOLETE_CALCULATORS
from hourglass.avs.planning.probes import probe_calculator
from hourglass.avs.slashing.slasher import WAD, read_exposures
from hourglass.avs.values import format_shares
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.table_rule import Remedy, TableFacts, TableLimits, judge_table
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.acceptance import LATEST, TableChecker, TableId
from hourglass.chain.tables.operator_sets import operator_set_state, read_earlier_tables, require_table
from hourglass.chain.tables.stored import VerifierAtBlock
from hourglass.checks.avs.slashing import (
    describe_keyed_forgery,
    describe_tolerances,
    find_free_forgery,
    find_obstacle,
)
from hourglass.checks.results import CheckResult, CheckStatus, fails, passes, unclear, warns
from hourglass.checks.verifier_tables import FIRST_REFRESH_ADVICE, grade_table
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, OperatorSetId, PhaseIndex, WorkflowId

BASIS_POINTS = 10_000
DEFAULT_THRESHOLD = 6_667
"""The threshold that is assumed for a set that no workflow or destination chain uses yet."""
MORE_STAKE_ADVICE = "Admit more operators, or ask operators to allocate more stake."
ARCHIVE_ADVICE = (
    "Use an archive node for the chain that holds the stake, or check again once that table has expired."
)
LOGS_ADVICE = "Use an endpoint that keeps ten days of logs, or check again once that table has expired."
ARBITER_ADVICE = (
    "Apply `slashing` with an `arbiter`, and give each phase a threshold and, if it observes, a tolerance. Let a later "
    "phase act on a stream only with `when=found(…)`. No ruling covers a keyed stream."
)
CALCULATOR_ADVICE = (
    "Run `hourglass avs apply`. It replaces an obsolete calculator, unless the file names it. For another calculator, "
    "first name a working `table_calculator`."
)
VERSION_ADVICE = (
    "Make sure that every consumer rejects that version, with a trust policy or a lowest version."
)


@dataclass(frozen=True, slots=True)
class _ValidTables:
    """An operator set's tables that have not expired."""

    accepted: Sequence[AnyTable | None]
    """Those with enough stake for a workflow. None stands for the members' current stake."""
    too_small: Sequence[AnyTable] = ()
    remark: str = ""
    """Sentences about the earlier tables, each after a space."""
    has_unreadable: bool = False


@dataclass(frozen=True, slots=True)
class Use:
    """A workflow or a destination chain that accepts an operator set's signatures."""

    name: str
    threshold: int
    min_stake: int
    timeout_s: int = 0
    """The timeout of a workflow's phase, or 0 for a destination chain."""


@dataclass(slots=True)
class StakeChecks:
    """The checks of one operator set."""

    deployment: AvsDeployment
    source: EvmChain
    """A client of the state machine that can rebuild operator tables."""
    entry: OperatorSetConfig
    value_at_risk: int | None
    _uses: list[Use] | None = None

    @property
    def key(self) -> OperatorSetId:
        """The operator set's ID."""
        return OperatorSetId(self.deployment.avs, self.entry.id)

    @property
    def _has_own_tables(self) -> bool:
        return self.deployment.config.has_own_tables

    @property
    def _unreadable_advice(self) -> str:
        return LOGS_ADVICE if self._has_own_tables else ARCHIVE_ADVICE

    @property
    def _history(self) -> LogHistory:
        return self.deployment.source.history

    @property
    def destinations(self) -> list[AvsSite]:
        """The destination chains that accept this set."""
        chains = self.deployment.config.chains
        return [
            self.deployment.sites[chain.chain_id] for chain in chains if chain.operator_set == self.entry.id
        ]

    async def uses(self) -> list[Use]:
        """Return the on-chain requirements of the destination chains and the workflows' latest versions."""
        if self._uses is None:
            workflows = await read_latest_workflows(self.source, self._history)
            uses = [use for workflow in workflows for use in self._list_uses(workflow)]
            for site in self.destinations:
                threshold, least = [await _read_deliveries(site, name) for name in ("threshold", "minStake")]
                if threshold:
                    uses.append(Use(f"chain {site.chain_id}", threshold, least))
            uses += [use async for use in self._list_handover_uses()]
            self._uses = uses
        return self._uses

    async def _list_handover_uses(self) -> AsyncIterator[Use]:
        """Yield each chain's terms for handovers, whose quorum controls the chain whatever its consumers require."""
        for site in self.deployment.destinations if self._has_own_tables else ():
            verifier = await VerifierAtBlock.at_head(site.chain, site.verifier(self.entry.curve))
            if await verifier.read_latest_timestamp(self.key):
                terms = await verifier.read_terms(self.key)
                yield Use(f"handovers on chain {site.chain_id}", terms.threshold, terms.min_stake)

    def _list_uses(self, workflow: RegisteredWorkflow) -> list[Use]:
        name = f"workflow {workflow.definition.name}"
        return [
            Use(name, phase.consensus_threshold, phase.required_stake, phase.timeout_s)
            for index, phase in enumerate(workflow.definition.phases)
            if phase.consensus_threshold and workflow.operator_set(PhaseIndex(index)) == self.key
        ]

    async def thresholds(self) -> list[int]:
        """Return the thresholds in use, in ascending order."""
        return sorted(use.threshold for use in await self.uses()) or [DEFAULT_THRESHOLD]

    async def check_minimum(self) -> AsyncIterator[CheckResult]:
        """Check that nothing accepts signatures from a table with almost no stake."""
        uses = await self.uses()
        if lacking := list(dict.fromkeys(use.name for use in uses if not use.min_stake)):
            yield warns(
                f"No minimum stake is required by {', '.join(lacking)}. The last operator to stay decides alone.",
                advice="Require stake in each phase, and replace a deliveries contract that has no minimum.",
            )
        elif uses:
            yield passes("Every workflow and destination chain requires a minimum stake.")
        else:
            yield unclear(
                "No workflow uses the set yet.", advice="Run this command again after registering one."
            )

    async def check_calculator(self) -> AsyncIterator[CheckResult]:
        """Report a table calculator that is obsolete, or whose latest table nodes cannot rebuild."""
        if self._has_own_tables:
            return
        site = self.deployment.stake
        registry = site.eigenlayer("cross_chain_registry")
        calculator = await site.read(TABLE_REGISTRY, registry, "getOperatorTableCalculator", self.key)
        if not calculator or not any(calculator):
            return
        flaw = await probe_calculator(self.deployment, self.entry, calculator)
        if flaw and flaw.is_certain:
            yield fails(flaw.text, Reason.TABLE_MISMATCH, CALCULATOR_ADVICE)
            return
        if str(calculator) in OBSOLETE_CALCULATORS:
            yield warns(
                f"EigenLayer has replaced the table calculator {calculator}.", advice=CALCULATOR_ADVICE
            )
        try:
            await operator_set_state(self.source, self.key)
        except ChainError as error:
            # The check of concentration reads the same table, and reports every other error.
            if error.reason is Reason.TABLE_MISMATCH:
                seen = f"Nodes cannot rebuild the latest table of the calculator {calculator}, so nobody can sign."
                yield fails(seen, error.reason, error.reason.advice)

    async def check_tables(self) -> AsyncIterator[CheckResult]:
        """Check on each chain that the latest table exists, expires, is still valid and has enough stake."""
        source = self.deployment.source
        next_staleness_s = await self._staleness_s()
        # An AVS hands every set's tables over, because feeds can trust any of its sets.
        for site in (source, *(self.deployment.destinations if self._has_own_tables else self.destinations)):
            verifier = site.verifier(self.entry.curve)
            where = f"on chain {site.chain_id}"
            is_handed_over = self._has_own_tables and site is not source
            latest = None
            # An own verifier may be deployed on a destination chain later than the state machine.
            if not is_handed_over or await site.chain.has_code(verifier):
                latest = await TableChecker().read(site.chain, TableId(self.key, LATEST), verifier)
            if latest is None:
                advice = FIRST_REFRESH_ADVICE if self._has_own_tables else MORE_STAKE_ADVICE
                if is_handed_over:
                    advice = Remedy.RESET.value
                yield fails(f"There is no table {where}.", Reason.TABLE_UNAVAILABLE, advice)
                continue
            holder = site.addresses["state_machine" if site is source else "deliveries"]
            own_s = 0
            if site is source or any(site is accepting for accepting in self.destinations):
                own_s = await site.chain.view_or_none(site.chain.machine, holder, "maxTableAge") or 0
            # An own table without stake is not replaced because of its age.
            if latest.total_stake or not latest.is_own:
                yield grade_expiry(where, latest, next_staleness_s, own_s)
            if site is source and judge_table(latest, TableLimits(max_age_s=own_s)).is_accepted:
                for result in _grade_starts(await self.uses(), latest, own_s):
                    yield result
            if (total := latest.total_stake or 0) < self.entry.min_stake:
                seen = f"The table {where} has {format_shares(total)}, less than `min_stake`."
                refresh = f" {FIRST_REFRESH_ADVICE}" if self._has_own_tables and site is source else ""
                yield fails(seen, advice=MORE_STAKE_ADVICE + refresh)

    async def check_concentration(self) -> AsyncIterator[CheckResult]:
        """Check the largest operator's share of the latest table, and of the earlier ones that are still valid."""
        state = await operator_set_state(self.source, self.key)
        if state.is_disabled:
            yield fails("EigenLayer has disabled the latest table.", Reason.TABLE_DISABLED)
        elif (table := await require_table(self.source, state)) is None:
            yield unclear("There is no table whose operators could be listed.")
        else:
            result = grade_concentration(_list_weights(table), await self.thresholds())
            if result.verdict is not CheckStatus.FAILS:
                result = await self._add_earlier_tables(result)
            latest = await read_latest_workflows(self.source, self._history)
            yield replace(result, seen=result.seen + describe_keyed_forgery(self.key, latest))

    async def _add_earlier_tables(self, result: CheckResult) -> CheckResult:
        """Turn the latest table's grade into a warning if one operator can sign alone under an earlier table.

        Every such table counts, whatever stake the workflows require, because each feed has a minimum of its own.
        """
        tables = (await read_earlier_tables(self.source, self.key, self._history.logs_since)).values()
        if None in tables:
            result = replace(
                result, seen=f"{result.seen} An earlier table is still valid, but could not be read."
            )
            if result.verdict is CheckStatus.PASSES:
                result = unclear(result.seen, advice=self._unreadable_advice)
        thresholds = await self.thresholds()
        dominated = [
            table
            for table in tables
            if table and grade_concentration(_list_weights(table), thresholds).verdict is CheckStatus.FAILS
        ]
        if not dominated:
            return result
        date = format_timestamp(max(table.reference_timestamp for table in dominated))
        return warns(
            f"{result.seen} One operator can still sign alone under the earlier table of {date}.",
            advice=f"{result.advice} {_advise_higher_minimum(dominated)}".strip(),
        )

    async def check_value_at_risk(self) -> AsyncIterator[CheckResult]:
        """Compare the value at risk with what a false result would cost a quorum, without stake that is leaving."""
        site = self.deployment.stake
        manager = site.eigenlayer("allocation_manager")
        members, strategies = [
            await site.read(MANAGER, manager, name, self.key)
            for name in ("getMembers", "getStrategiesInOperatorSet")
        ]
        block = (await site.chain.head()).number + await site.read(MANAGER, manager, "DEALLOCATION_DELAY") + 1
        rows = await site.read(
            MANAGER, manager, "getMinimumSlashableStake", self.key, members, strategies, block
        )
        # The weaker slasher counts, because a pending one can take effect before a ruling's veto window ends.
        exposures = await read_exposures(self.deployment.slashing_scope, self.key)
        latest = await read_latest_workflows(self.source, self._history)
        age_s = await self._staleness_s()
        obstacles = [find_obstacle(exposure, strategies, age_s) for exposure in exposures]
        obstacle = next(filter(None, obstacles), None) or await find_free_forgery(
            self.deployment, self.key, latest
        )
        rates = [
            dict(zip(exposure.terms.strategies, exposure.terms.wads, strict=True))
            for exposure in exposures
            if exposure.terms and not obstacle
        ]
        tables = _ValidTables([None]) if obstacle else await self._read_valid_tables()
        threshold = (await self.thresholds())[0]
        least_wads = [min((wads.get(strategy, 0) for wads in rates), default=0) for strategy in strategies]
        stakes = dict(zip(members, rows, strict=True))

        def cost_under(table: AnyTable | None) -> int:
            return cheapest_quorum_loss(self._list_losses(table, stakes, least_wads), threshold)

        cost = min(map(cost_under, tables.accepted))
        result = grade_value(sum(map(sum, rows)), cost, threshold, self.value_at_risk)
        if obstacle:
            result = replace(
                result, seen=f"{result.seen} The cost is zero because {obstacle}.", advice=ARBITER_ADVICE
            )
        else:
            result = replace(result, seen=result.seen + tables.remark + describe_tolerances(self.key, latest))
            # A version cannot be withdrawn, and only a consumer knows whether it still accepts one.
            earlier = [
                workflow
                for workflow in await read_workflows(self.source, self._history)
                if workflow not in latest
            ]
            if forgery := await find_free_forgery(self.deployment, self.key, earlier, threshold):
                result = replace(
                    result, seen=f"{result.seen} An earlier version costs less, because {forgery}."
                )
                if result.verdict is CheckStatus.PASSES:
                    result = warns(result.seen, advice=VERSION_ADVICE)
            if result.verdict is CheckStatus.PASSES:
                limit = self.value_at_risk or 0
                cheap = [table for table in tables.too_small if cost_under(table) <= limit]
                result = _warn_of_small_tables(result, cheap)
            if tables.has_unreadable and result.verdict is CheckStatus.PASSES:
                result = unclear(result.seen, advice=self._unreadable_advice)
        if len(strategies) > 1:
            result = replace(result, seen=f"{result.seen} The strategies' shares are added without weights.")
        yield result

    async def _read_valid_tables(self) -> _ValidTables:
        """Return the tables under which a quorum can sign.

        A running phase keeps its table, and a feed accepts any table that has not expired.
        """
        earlier = await read_earlier_tables(self.source, self.key, self._history.logs_since)
        least = await self._read_least_stake()
        staked = [table for table in earlier.values() if table and any(table.total_weights[:1])]
        usable = [table for table in staked if table.total_weights[0] >= least]
        too_small = [table for table in staked if table.total_weights[0] < least]
        latest = (await operator_set_state(self.source, self.key)).table
        remark = ""
        if latest and any(table.total_weights < latest.total_weights for table in usable):
            remark = " An earlier table with less stake counts until it expires."
        if has_unreadable := None in earlier.values():
            remark += " An earlier table is still valid, but could not be read, and may cost less."
        return _ValidTables([latest, *usable], too_small, remark, has_unreadable)

    async def _read_least_stake(self) -> int:
        """Return the lowest minimum stake in use. An earlier version counts, because its feeds and phases remain."""
        minimums = [use.min_stake for use in await self.uses()]
        for workflow in await read_workflows(self.source, self._history):
            minimums += [use.min_stake for use in self._list_uses(workflow)]
        return min(minimums, default=0)

    def _list_losses(
        self, table: AnyTable | None, stakes: Mapping[Address, Sequence[int]], wads: Sequence[int]
    ) -> Iterator[tuple[int, int]]:
        """Yield each operator's weight and penalty. Stake that came after a table is left out: no quorum needs it."""
        weights = {member: sum(row) for member, row in stakes.items()}
        if table is not None:
            weights = {operator.address: operator.weights[0] for operator in table.operators}
        for operator, weight in weights.items():
            row = stakes.get(operator, [0] * len(wads))
            total = sum(row)
            # A custom calculator's weights need not be shares.
            counted = min(total, weight) if self.entry.table_calculator is None else total
            penalty = sum(shares * wad // WAD for shares, wad in zip(row, wads, strict=True))
            yield weight, penalty * counted // max(total, 1)

    async def _staleness_s(self) -> int:
        if self._has_own_tables:
            return OWN_TABLE_LIFETIME_S
        site = self.deployment.stake
        registry = site.eigenlayer("cross_chain_registry")
        return int((await site.read(TABLE_REGISTRY, registry, "getOperatorSetConfig", self.key))[1])


def _warn_of_small_tables(result: CheckResult, tables: Sequence[AnyTable]) -> CheckResult:
    """Turn a passed check into a warning if it would fail under these tables, which only a feed can accept."""
    if not tables:
        return result
    date = format_timestamp(max(table.reference_timestamp for table in tables))
    return warns(
        f"{result.seen} A false result costs less under the earlier table of {date}, which no workflow accepts. A feed "
        "with a lower minimum stake does.",
        advice=_advise_higher_minimum(tables),
    )


def _advise_higher_minimum(tables: Sequence[AnyTable]) -> str:
    stake = format_shares(max(table.total_weights[0] for table in tables))
    return f"Until that table expires, rely only on feeds and forwarders that require more than {stake}."


def _list_weights(table: AnyTable) -> list[int]:
    return [operator.weights[0] for operator in table.operators]


def _grade_starts(uses: Iterable[Use], latest: TableFacts, max_age_s: int) -> Iterator[CheckResult]:
    """Warn of each workflow with a phase that cannot start. Do not fail, because it may be unused."""
    verdicts = {
        use.name: verdict
        for use in uses
        for limits in [TableLimits(max_age_s=max_age_s, min_stake=use.min_stake, needed_s=use.timeout_s)]
        if use.timeout_s and not (verdict := judge_table(latest, limits)).is_accepted
    }
    for name, verdict in verdicts.items():
        yield warns(f"A phase of {name} cannot start. {verdict.detail}", verdict.reason)


def grade_expiry(where: str, latest: TableFacts, next_staleness_s: int, own_limit_s: int) -> CheckResult:
    """Grade a table by the verifier's current and next limit, and by the limit of the AVS's own contract."""
    limits = TableLimits(max_age_s=own_limit_s)
    advice = "Set `max_staleness_s` and `max_table_age_s`."
    problem = grade_table(latest, limits)
    expiry = judge_table(latest, limits).valid_until
    # The caller reports too little stake, with the AVS file's minimum.
    if problem is not None and problem.reason is not Reason.REQUIRED_STAKE_NOT_MET and expiry is not None:
        return replace(problem, seen=f"{where.capitalize()}: {problem.seen}")
    if expiry is not None and latest.staleness_s and next_staleness_s:
        return passes(f"The table {where} expires in {expiry - latest.as_of:,} s.")
    if own_limit_s:
        return warns(
            f"Tables {where} never expire for contracts that call the verifier directly.", advice=advice
        )
    return fails(f"Tables {where} never expire, so stake that has left can still sign.", advice=advice)


def grade_concentration(weights: Sequence[int], thresholds: Sequence[int]) -> CheckResult:
    """Grade the largest weight. Like the verifier, this rounds the required stake down."""
    largest = max(weights)
    total = sum(weights)
    seen = f"The largest of {len(weights)} operators has {largest / max(total, 1):.1%} of the stake"
    if largest >= total * min(thresholds) // BASIS_POINTS:
        return fails(f"{seen}, and can sign any result alone.", advice=MORE_STAKE_ADVICE)
    if total - largest < total * max(thresholds) // BASIS_POINTS:
        return warns(f"{seen}, and can halt the set alone.", advice=MORE_STAKE_ADVICE)
    return passes(f"{seen}, and can neither sign nor halt alone.")


def cheapest_quorum_loss(losses: Iterable[tuple[int, int]], threshold: int) -> int:
    """Return a lower bound on a quorum's penalty, given each operator's weight and penalty.

    An operator keeps its weight in a table after a slash, so those with the least to lose per weight count first.
    """
    rates = sorted((Fraction(penalty, weight), weight) for weight, penalty in losses if weight)
    missing = Fraction(sum(weight for _, weight in rates) * threshold, BASIS_POINTS)
    loss = Fraction()
    for rate, weight in rates:
        taken = min(missing, Fraction(weight))
        missing = missing - taken
        loss = loss + rate * taken
    return int(loss)


def grade_value(slashable: int, at_stake: int, threshold: int, value_at_risk: int | None) -> CheckResult:
    """Compare the value at risk with what the cheapest quorum would lose."""
    quorum = f"a {threshold / 100:g}% quorum"
    seen = f"{format_shares(slashable)} are slashable, and a false result costs {quorum} {format_shares(at_stake)}."
    if value_at_risk is None:
        advice = "Pass --value-at-risk with the most that false results could take from all consumers."
        return unclear(f"{seen} The value at risk is unknown.", advice=advice)
    seen = f"{seen} The value at risk is {format_shares(value_at_risk)}."
    return passes(seen) if at_stake > value_at_risk else fails(seen, advice=MORE_STAKE_ADVICE)


async def _read_deliveries(site: AvsSite, function: str) -> int:
    contract = load_contract("GuardedRemoteDeliveries")
    return await site.chain.view_or_none(contract, site.addresses["deliveries"], function) or 0


async def read_latest_workflows(chain: EvmChain, history: LogHistory) -> list[RegisteredWorkflow]:
    """Return the latest version of every registered workflow."""
    latest = dict(await _read_registrations(chain, history))
    return list(filter(None, [await chain.workflow(workflow_id) for workflow_id in latest.values()]))


async def read_workflows(chain: EvmChain, history: LogHistory) -> list[RegisteredWorkflow]:
    """Return every version of every registered workflow, oldest first."""
    return list(
        filter(
            None,
            [
                await chain.workflow(workflow_id)
                for _, workflow_id in await _read_registrations(chain, history)
            ],
        )
    )


async def _read_registrations(
    chain: EvmChain, history: LogHistory
) -> list[tuple[tuple[Address, str], WorkflowId]]:
    logs = await history.logs_since(
        await chain.start_block(), chain.state_machine, (chain.machine.event_topic("WorkflowRegistered"),)
    )
    events = filter(None, (chain.machine.event(list(log.topics), log.data) for log in logs))
    return [((fields["creator"], fields["name"]), WorkflowId(fields["workflowId"])) for _, fields in events]
