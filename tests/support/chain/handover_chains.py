"""An AVS with its own tables on two anvils, whose production nodes run in the test's process on a bus in memory."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial

from support.chain.own_verifiers import REPORTS, Verifier, bls_key
from support.chain.transactions import transact

from agent import node as agent_node
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.extensions.delivery.extension import DestinationChain
from aggregator.extensions.opening import open_contracts
from hourglass.avs.config import DEFAULT_FEES, FeesConfig
from hourglass.avs.deployment import MANAGER, OWN_VERIFIERS
from hourglass.bls.signatures import LocalBlsSigner, default_backend
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.local_networks import LOCAL_AVS
from hourglass.chain.quorum_limits import REFRESH_INTERVAL_S
from hourglass.chain.tables.stored import StoredTable
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.own_tables import Member, OwnTableContracts, deploy_with_own_tables
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.memory_settings import agent_settings, aggregator_settings
from hourglass.workflow.identifiers import Address, CurveType, OperatorSetId

SETS = {"bn254": OperatorSetId(LOCAL_AVS, 1), "ecdsa": OperatorSetId(LOCAL_AVS, 2)}
CURVE_TYPES = {"bn254": CurveType.BN254, "ecdsa": CurveType.ECDSA}
DESTINATION_ID = 31_338
STAKE_ETHER = 10
FINALITY_BLOCKS = 2
"""With one slot in an epoch, anvil's finalized block is this far below the head."""


def derive_account(name):
    # The top byte is zero, so that the secret is also a BLS key.
    secret = bytes(1) + keccak(f"two chains {name}".encode())[1:]
    return Account(address_of(secret), secret)


OPERATORS = [derive_account(f"operator {number}") for number in range(5)]
AGGREGATOR = derive_account("aggregator")


@dataclass
class HandoverChains:
    """One curve's operator set. The first three operators are its members, with equal stakes."""

    curve: str
    contracts: OwnTableContracts
    state_machine: Address
    source: Verifier
    destination: Verifier
    hub: MemoryHub = field(default_factory=MemoryHub)

    @property
    def key(self):
        return SETS[self.curve]

    async def join(self, *operators):
        members = [Member(account, bls_key(account.secret), STAKE_ETHER) for account in operators]
        await self.contracts.admit({self.key: members})

    async def leave(self, *operators):
        for operator in operators:
            data = load_contract(MANAGER).encode_call(
                "deregisterFromOperatorSets", (operator.address, LOCAL_AVS, [self.key.number])
            )
            sender = str(self.source.anvil.accounts[0].address)
            call = {"from": sender, "to": str(self.contracts.manager), "data": "0x" + data.hex()}
            await transact(self.source.anvil.rpc, call)

    async def pass_time(self, seconds):
        anvils = self.source.anvil, self.destination.anvil
        now = max([await anvil.block_timestamp() for anvil in anvils])
        for anvil in anvils:
            await anvil.mine_at(now + seconds)

    async def refresh(self, after_s=REFRESH_INTERVAL_S, *, is_final=True):
        """Store a table on the stake chain, and return it."""
        await self.pass_time(after_s)
        await self.source.send("refresh", self.key)
        if is_final:
            await self.finalize()
        return await self.latest(self.source)

    async def finalize(self):
        for _ in range(FINALITY_BLOCKS):
            await self.pass_time(12)

    async def latest(self, verifier):
        return await self.table(verifier, await verifier.read("latestReferenceTimestamp", self.key))

    async def table(self, verifier, timestamp):
        data = await verifier.call(verifier.contract.encode_call("snapshotOf", self.key, timestamp))
        return StoredTable(*verifier.contract.decode_result("snapshotOf", data))

    async def reset(self, snapshot, min_stake=1):
        await self.destination.send("reset", self.key, snapshot, (REPORTS, 6_666, min_stake))

    async def has(self, table):
        return await self.destination.read("isReferenceTimestampSet", self.key, table.timestamp)

    @property
    def settings(self):
        anvil = self.source.anvil
        return {
            "rpc_url": anvil.rpc_url,
            "chain_id": anvil.chain_id,
            "state_machine": str(self.state_machine),
            "poll_interval_s": 0.1,
        }

    @asynccontextmanager
    async def run_agents(self, *operators):
        async with AsyncExitStack() as stack:
            yield [await stack.enter_async_context(self._run_agent(account)) for account in operators]

    @asynccontextmanager
    async def _run_agent(self, account):
        if self.curve == "ecdsa":
            keys = OperatorKeys(account.address, {}, ecdsa={self.key: account})
        else:
            keys = OperatorKeys(
                account.address, {self.key: LocalBlsSigner(bls_key(account.secret), default_backend())}
            )
        settings = self.settings | {"reports": str(REPORTS)}
        config = agent_settings(settings, [self.key], operator=str(account.address))
        async with EvmChain.connect(config.chain, votes_on_head=True) as chain:
            signer = Signer(MemoryJournal(), keys, time.time)
            connections = Connections(chain, MemoryBus(self.hub), signer, Handlers(DirectPerformer([]), 1))
            async with running(lambda ready: agent_node.run(config, connections, ready)) as node:
                yield node

    @asynccontextmanager
    async def run_aggregator(self, **endpoints):
        """Yield a `RunningAggregator`. The arguments replace settings of the destination chain."""
        config = aggregator_settings(self.settings, console=None)
        # The test's chain has no `RemoteDeliveries`, which no table depends on.
        remote = ChainConfig(
            **{"rpc_url": self.destination.anvil.rpc_url} | endpoints,
            chain_id=DESTINATION_ID,
            state_machine=str(REPORTS),
            poll_interval_s=0.1,
        )
        async with EvmChain.connect(config.chain) as chain, open_remote_deliveries(remote) as deliveries:
            sender = TransactionSender.from_config(deliveries.chain, AGGREGATOR, remote, None)
            contracts, extensions = await open_contracts(
                config, chain, [DestinationChain(deliveries, sender)]
            )
            connections = chain, MemoryBus(self.hub), AGGREGATOR

            def run(ready):
                return aggregator_node.run(config, *connections, ready, contracts, extensions=extensions)

            async with running(run) as node:
                yield RunningAggregator(node)


@dataclass
class RunningAggregator:
    node: aggregator_node.AggregatorNode

    def job(self, prefix):
        (job,) = (job for job in self.node.jobs if job.name.startswith(prefix))
        return job

    def samples(self, name):
        families = (family for extension in self.node.extensions for family in extension.metrics())
        return [
            sample
            for family in families
            for sample in family.samples
            if sample.name == f"hourglass_aggregator_{name}"
        ]

    def failures(self):
        return {sample.labels["reason"] for sample in self.samples("handover_failing")}


@asynccontextmanager
async def running(run):
    ready = asyncio.Future()
    task = asyncio.create_task(run(ready.set_result))
    try:
        await asyncio.wait([ready, task], return_when=asyncio.FIRST_COMPLETED)
        yield task.result() if task.done() else ready.result()
    finally:
        task.cancel()
        await asyncio.wait([task])


@asynccontextmanager
async def start_handover_chains(curve) -> AsyncIterator[HandoverChains]:
    """The destination chain has the OP Stack's rules, and is seeded with the set's first table."""
    # Agents sign nothing while the chain is ahead of their clocks.
    start = partial(Anvil.start, genesis_timestamp=int(time.time()) - 30 * 86_400)
    async with (
        start(extra_arguments=("--slots-in-an-epoch", "1")) as source,
        start(chain_id=DESTINATION_ID, extra_arguments=("--network", "optimism")) as destination,
    ):
        contracts = await OwnTableContracts.deploy(source, {SETS[curve]: curve})
        deployment = await deploy_with_own_tables(contracts, [AGGREGATOR.address], FeesConfig(**DEFAULT_FEES))
        address = contracts.verifiers[curve]
        # CREATE2 would give the same code at the same address.
        code = await source.request("eth_getCode", str(address), "latest")
        await destination.request("anvil_setCode", str(address), code)
        for account in (address, AGGREGATOR.address):
            await destination.fund(account, 10**18)
        abi = load_contract(OWN_VERIFIERS[curve])
        verifiers = (Verifier(anvil, CURVE_TYPES[curve], abi, address) for anvil in (source, destination))
        chains = HandoverChains(curve, contracts, deployment.state_machine, *verifiers)
        await chains.join(*OPERATORS[:3])
        await chains.reset((await chains.refresh(12)).snapshot)
        yield chains
