"""The destination chain: a second anvil with the AVS's verifier, `RemoteDeliveries` and the project's forwarder."""

import warnings
from collections import Counter
from dataclasses import dataclass, replace
from typing import NamedTuple

from support.chain.transactions import enqueue

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, OtherChainConfig
from hourglass.chain.contracts.create2 import FACTORY
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S, default_min_stake
from hourglass.chain.tables.handing_over import estimate_handover_wei
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.stored import StoredTable
from hourglass.client.progress import ClientProgress
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.localnet.deployment import BALANCE_WEI, DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.localnet.project.fixed_addresses import _construct
from hourglass.operations.project.contracts import creation_code
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.policies import policy_code, read_references, with_project_references
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.project.contract_addresses import LOCAL_CHAIN, read_addresses
from hourglass.testing.life.chain.endpoints import AuthorEndpoint, NodeEndpoint
from hourglass.testing.life.chain.ledger import Ledger
from hourglass.testing.life.chain.reads import BLOCKS_BEHIND, Reads
from hourglass.testing.life.world import AUTHOR_URL
from hourglass.workflow.identifiers import Address
from life.launch import BLOCK_S
from life.real.contracts import view
from life.real.records import find_events
from life.real.tables import OPERATOR_SET

DESTINATION_ID = 31_338
FINALITY_S = BLOCKS_BEHIND["finalized"] * BLOCK_S
THRESHOLD_BPS = 6_667
RESET_GAS = 3_000_000
HANDOVER = "handover"
DELIVERY = "delivery"
WASTED = "wasted"
"""A transaction that has reverted, or that only fills a nonce."""
FUNDED_HANDOVERS = 30
ANSWERED_TOPIC = "0x" + keccak(b"Answered(uint256)").hex()


class Relayed(NamedTuple):
    """One aggregator's transactions in one block."""

    time: int
    sender: Address
    kinds: list[str]
    costs_wei: Counter
    """The cost of each kind."""
    repaid_wei: int


@dataclass
class RevertibleLedger(Ledger):
    """A chain whose reorgs are several blocks deep, and drop the transactions of the old branch."""

    fork: tuple[int, str] | None = None
    """The last block that stays, and anvil's snapshot of it."""
    forks_at_next_transaction: bool = False

    def mine(self):
        if self.forks_at_next_transaction and not self.is_idle:
            self.forks_at_next_transaction = False
            self.catch_up()
            self.fork = self.blocks.head, self.evm.request("evm_snapshot")
        return super().mine()

    def reorganize(self):
        """Replace the blocks since the fork with empty ones, and return the transactions that they had."""
        number, snapshot = self.fork
        dropped = []
        for mined in self.blocks.mined_between(number + 1, self.blocks.head):
            dropped += self.evm.request("eth_getBlockReceipts", hex(mined))
            self.blocks.empty_head()
        self.change_state("evm_revert", snapshot)
        self.evm.request("anvil_dropAllTransactions")
        self._evm_head = -1
        self.fork = None
        return dropped


class Destination:
    def __init__(self, evm, log):
        self.ledger = RevertibleLedger(evm)
        self.reads = Reads(self.ledger)
        self.answers = []
        """The claims that the target has been called for, once for each call."""
        self.tables = {}
        """The time of arrival and the snapshot of each table, by its reference timestamp."""
        self.relayed = []
        self.dropped = []
        """The time and the sender of each transaction that a reorg has removed."""
        self._log = log
        self._next_block = 1

    async def deploy(self, world):
        """Do what `avs apply` and `deploy contracts --chain` do. The admin acts as the timelock."""
        self.world = world
        self.verifier = world.avs.deployment.operator_table
        self.ledger.skip(world.reads.ledger.blocks.head)
        world.clock.destinations.append(self.ledger)
        url = _derive_url(AUTHOR_URL)
        rpc = world.endpoints[url] = AuthorEndpoint(url, self.reads, world.clock.sleep)
        self.chain = DevelopmentChain(url, DESTINATION_ID, world.stage.accounts, rpc)
        await self._deploy_avs()
        await self._deploy_project()
        await self.fund_verifier()
        for account in world.avs.aggregators:
            await self.chain.fund(account.address, BALANCE_WEI)

    @property
    def handover_wei(self):
        return estimate_handover_wei(self.world.setting.operators, DESTINATION_ID)

    async def fund_verifier(self):
        await self.chain.fund(self.verifier, FUNDED_HANDOVERS * self.handover_wei)

    def connect(self, source_url):
        """Return the `chains` entry of a party, with the default limits and an endpoint of its own."""
        url = _derive_url(source_url)
        self.world.endpoints.setdefault(url, NodeEndpoint(url, self.reads))
        return OtherChainConfig(chain_id=DESTINATION_ID, rpc_url=url, deliveries=str(self.deliveries))

    @property
    def endpoints(self):
        """The aggregators' endpoints. Agents have none."""
        return [self.endpoint_of(machine) for machine in self.world.aggregators]

    def endpoint_of(self, machine):
        return self.world.endpoints[_derive_url(machine.site.endpoint.url)]

    def read_balance(self, address, number=None):
        block = "latest" if number is None else hex(number)
        return int(self.reads.answer("eth_getBalance", (str(address), block), self.ledger.blocks.head), 16)

    def read_new_blocks(self):
        """Read the blocks that will stay."""
        last = self.ledger.blocks.head if self.ledger.fork is None else self.ledger.fork[0]
        for number in self.ledger.blocks.mined_between(self._next_block, last):
            self._read_block(number)
        self._next_block = last + 1

    def read_table(self, chain, timestamp):
        """Return a table of the world's source chain, or of this chain."""
        return StoredTable(*view(chain, BN254_VERIFIER, self.verifier, "snapshotOf", OPERATOR_SET, timestamp))

    async def _deploy_avs(self):
        world = self.world
        admin = world.avs.deployment.admin
        source = DevelopmentChain(AUTHOR_URL, LOCAL_CHAIN, world.stage.accounts, world.chain.rpc)
        script = await DeploymentScript.for_account(source, admin)
        reports = script.deploy(
            "Reports", world.avs.deployment.state_machine, world.avs.deployment.deliveries
        )
        await script.run()
        world.avs = replace(world.avs, reports=reports)
        # CREATE2 would give the same code at the same address, and the constructor writes no storage.
        code = await world.chain.rpc.request("eth_getCode", str(self.verifier), "latest")
        await self.chain.request("anvil_setCode", str(self.verifier), code)
        (timestamp,) = view(world, BN254_VERIFIER, self.verifier, "latestReferenceTimestamp", OPERATOR_SET)
        first = self.read_table(world, timestamp)
        min_stake = default_min_stake(first.total_weight)
        script = await DeploymentScript.for_account(self.chain, admin)
        terms = reports, THRESHOLD_BPS, min_stake
        script.call(BN254_VERIFIER, self.verifier, RESET_GAS, "reset", OPERATOR_SET, first.snapshot, terms)
        guard = script.deploy("Guard", admin.address, admin.address)
        quorum = self.verifier, False, OPERATOR_SET, THRESHOLD_BPS, (min_stake, OWN_TABLE_LIFETIME_S)
        self.deliveries = script.deploy("GuardedRemoteDeliveries", LOCAL_CHAIN, reports, *quorum, guard)
        await script.run()
        self.tables[timestamp] = self.ledger.blocks.head * BLOCK_S, first.snapshot

    async def _deploy_project(self):
        """Run the constructors at the addresses that the workflow was loaded with."""
        world = self.world
        folder = world.setting.project.folder
        admin = world.avs.deployment.admin
        addresses = read_addresses(folder, DESTINATION_ID)
        async with (
            EvmChain.connect(ChainConfig(**world.avs.chain_settings(AUTHOR_URL))) as source,
            open_remote_deliveries(self.connect(AUTHOR_URL).to_chain_config()) as remote,
        ):
            project = await ResolvedProject.read(folder, source, remote.chain, Outlines(folder))
            references = await read_references(source, admin.address, self.deliveries, remote.chain)
        references = with_project_references(project.config, references, DESTINATION_ID)
        await self.chain.fund(FACTORY, BALANCE_WEI)
        for name in project.deployable_policies(ClientProgress(warnings.warn).warn):
            await _construct(self.chain, name, addresses[name], policy_code(project.policy(name), references))
        for name, spec in project.config.destination_contracts.items():
            code = creation_code(folder, *project.contract(name, spec), {**references, **addresses})
            await _construct(self.chain, name, addresses[name], code)
        self._target = addresses["Payouts"]
        data = keccak(b"setResponder(address)")[:4] + addresses["Forwarder"].rjust(32, b"\0")
        call = {"from": str(admin.address), "to": str(self._target), "data": "0x" + data.hex()}
        await enqueue(self.chain, call)

    def _read_block(self, number):
        time = number * BLOCK_S
        receipts = self.ledger.evm.request("eth_getBlockReceipts", hex(number))
        people = {FACTORY, *(account.address for account in self.world.stage.accounts)}
        senders = dict.fromkeys(Address.parse(receipt["from"]) for receipt in receipts)
        for sender in (sender for sender in senders if sender not in people):
            own = [receipt for receipt in receipts if Address.parse(receipt["from"]) == sender]
            costs_wei = Counter()
            for receipt in own:
                price_wei = int(receipt["effectiveGasPrice"], 16)
                costs_wei[self._classify(receipt)] += int(receipt["gasUsed"], 16) * price_wei
            gain_wei = self.read_balance(sender, number) - self.read_balance(sender, number - 1)
            kinds = [self._classify(receipt) for receipt in own]
            self.relayed.append(Relayed(time, sender, kinds, costs_wei, costs_wei.total() + gain_wei))
            self._log(f"  destination: {kinds} from {str(sender)[:6]}")
            # The planner aims faults at these times.
            self.world.history.active_at.append(time)
        for receipt in receipts:
            self._read_logs(receipt, time)

    def _classify(self, receipt):
        if not receipt["logs"]:
            return WASTED
        return HANDOVER if self.find_handovers(receipt) else DELIVERY

    def _read_logs(self, receipt, time):
        for timestamp in self.find_handovers(receipt):
            self.tables[timestamp] = time, self.read_table(self, timestamp).snapshot
            self._log(f"  destination: the table at {timestamp} arrives")
        for log in receipt["logs"]:
            if Address.parse(log["address"]) == self._target and log["topics"][0] == ANSWERED_TOPIC:
                self.answers.append(int(log["data"], 16))
                self._log(f"  destination: claim {self.answers[-1]} is answered")

    def find_handovers(self, receipt):
        """Return the reference timestamps of the tables that a transaction has handed over."""
        events = find_events(receipt, BN254_VERIFIER, self.verifier)
        return [fields["referenceTimestamp"] for name, fields in events if name == "TableHandedOver"]


def _derive_url(source_url):
    return source_url.replace(".example", ".destination.example")
