"""The operators' and aggregators' machines. Each runs a production node, and keeps its disk across restarts."""

import asyncio
from functools import partial

from agent import node as agent_node
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.releases.port import Releases
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.extensions.fees.record_store import MemoryStore
from aggregator.extensions.registry import aggregator_extensions
from hourglass.chain.fees.covers import VaultCovers
from hourglass.devtools.bench.distant_network import DistantBus
from hourglass.devtools.simulator.identities import derive_account, derive_bls_key
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import Link
from hourglass.testing.fakes.chain.chain import read_memory_table
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.meters import MemoryMeters
from hourglass.testing.fakes.chain.own_verifier import MemoryVerifier
from hourglass.testing.fakes.chain.renewals import MemoryRenewals
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.memory_settings import agent_settings, aggregator_settings, memory_chain_settings
from hourglass.testing.mock_http import mock_egress
from life.launch import AGGREGATORS, OPERATOR_SET, OPERATORS, STAKE, WEEK

OPERATOR_KEYS = [
    OperatorKeys(derive_account(f"operator {number}").address, {OPERATOR_SET: derive_bls_key(number)}, {})
    for number in range(OPERATORS)
]
AGGREGATOR_ACCOUNTS = [derive_account(f"aggregator {number}") for number in range(AGGREGATORS)]


class ApprovedReleases(Releases):
    """Every published release is installed, and runs in this process."""

    def __init__(self, performer):
        self._performer = performer

    def performer(self, release):
        return self._performer


class Machine:
    def __init__(self, world, name, address, bus_round_trip_s):
        self.world, self.name, self.address = world, name, address
        self.endpoint = world.chain.connect()
        self.settings = memory_chain_settings(self.endpoint.chain_id, self.endpoint.state_machine)
        self.link = Link(delay_s=(bus_round_trip_s / 2,) * 2)
        self.task = self.node = None
        self.is_retired = False

    @property
    def is_online(self) -> bool:
        return self.task is not None and not self.endpoint.is_down

    def start(self):
        if self.task is None and not self.is_retired:
            self.task = self.world.spawn(self.run(DistantBus(self.world.hub, link=self.link)))

    async def stop(self):
        task, self.task, self.node = self.task, None, None
        if task is not None:
            task.cancel()
            await asyncio.wait([task])

    def on_ready(self, node):
        self.node = node


class Operator(Machine):
    def __init__(self, world, number):
        self.keys, self.journal, self.stake = OPERATOR_KEYS[number], MemoryJournal(), STAKE
        super().__init__(world, f"operator {number}", self.keys.operator, 0.04 + 0.02 * number)

    async def run(self, bus):
        service = self.world.service
        config = agent_settings(self.settings, [OPERATOR_SET], committed_to_judge=True)
        egress = mock_egress(service.project.workflow.permissions, service.serve_http, {})
        performer = DirectPerformer(self.world.published, egress=egress)
        handlers = Handlers(performer, config.handler_timeout_s, releases=ApprovedReleases(performer))
        signer, initiators = (
            Signer(self.journal, self.keys, self.endpoint.clock),
            MemoryInitiators(self.endpoint),
        )
        connections = Connections(self.endpoint, bus, signer, handlers, initiators=initiators)
        await agent_node.run(config, connections, self.on_ready)


class Aggregator(Machine):
    def __init__(self, world, number):
        self.account, self.fee_records = AGGREGATOR_ACCOUNTS[number], MemoryStore()
        super().__init__(world, f"aggregator {number}", self.account.address, 0.03 + 0.02 * number)

    async def run(self, bus):
        chain, config = self.endpoint, aggregator_settings(self.settings, console=None)
        deliveries, initiators = MemoryDeliveries(chain, config.only_paid_deliveries), MemoryInitiators(chain)
        contracts = aggregator_node.Contracts(
            initiators=initiators,
            has_own_tables=self.world.chain.has_own_tables,
            covers=VaultCovers(chain),
            get_execution_number=deliveries.get_execution_number,
            table_checks={chain.chain_id: partial(read_memory_table, chain, interval_s=WEEK)},
        )
        extensions = aggregator_extensions(
            deliveries=deliveries,
            payers=initiators,
            schedules=MemorySchedules(chain),
            renewals=MemoryRenewals(chain),
            meters=MemoryMeters(chain),
            fee_records=self.fee_records,
            verifiers=MemoryVerifier(chain).open_all if self.world.chain.has_own_tables else None,
        )
        await aggregator_node.run(
            config, chain, bus, self.account, self.on_ready, contracts, extensions=extensions
        )

    def on_ready(self, node):
        super().on_ready(node)
        node.streams.certified.connect(self.world.on_value)
