"""An aggregator warns before a late operator table stops work, and renews a stream only if that helps its feed."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import pytest
from simulation.timed_network import (
    CHAIN_ID,
    CHAIN_SETTINGS,
    OPERATOR_SET,
    TimedNetwork,
    account_of,
    timed_network,
)

from aggregator import node as aggregator_node
from aggregator.extensions.registry import aggregator_extensions
from aggregator.tables.outlook import POLL_INTERVAL_S
from hourglass import Consumer, Context, Workflow, moved_by
from hourglass.chain.calls import CallContract, RegisterWorkflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.devtools.simulator.consumers import set_consumer_call
from hourglass.extensions.schedules.contracts.calls import build_create_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import DAY_S, HOUR_S, RULES
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import read_memory_table
from hourglass.testing.fakes.chain.consumers import MemoryConsumer
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.renewals import MemoryRenewals
from hourglass.testing.fakes.chain.schedule_state import RENEWALS, SCHEDULES, renewal_account_address
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.memory_settings import aggregator_settings
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.handler.chain_reads import ContractError
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import build_schedule

ADMIN, FEED = account_of("admin"), Address(b"\xfe" * 20)
LIMITS, STALENESS_S = SpendingLimits(2**63, 2**63), 12 * DAY_S + 13 * HOUR_S
OVERDUE, GOING_STALE, REJECTED = (f"HourglassTable{name}" for name in ("Overdue", "GoingStale", "Rejected"))


def blocked_by(reason: str) -> set[str]:
    return {f"{REJECTED} {reason}", f"HourglassScheduleStands {reason}"}


async def price(ctx: Context) -> int:
    return 5_000


@dataclass
class EarlierFeed:
    """The views of an up-to-date feed with the default limits of 0.7.0, which is also its own policy."""

    lists_starters: bool

    def call(self, data: bytes) -> bytes:
        if data[:4] == keccak(b"requireTrustedExecution(bytes32,address)")[:4]:
            if self.lists_starters and not data.endswith(ADMIN.address):
                raise ContractError("InitiatorNotTrusted")
            return b""
        views = {"tableOverlap": 8 * DAY_S, "maxTableAge": 10 * DAY_S, "minStake": 50, "latestAnswer": 5_000}
        views |= {
            "latestRound": 2**32,
            "payloadHash": int.from_bytes(keccak(b"")),
            "policy": int.from_bytes(FEED),
        }
        view, _ = load_contract("GuardedStreamFeed").decode_call(data)
        return views[view].to_bytes(32) if view in views else b""


@dataclass
class Service:
    network: TimedNetwork
    node: aggregator_node.AggregatorNode

    @property
    def state(self) -> Any:
        return self.network.ledger.latest_block.state

    def publish_table(self, stake: int = 100) -> None:
        (operator,) = self.state.tables[OPERATOR_SET][-1].operators
        self.network.ledger.publish_table(OPERATOR_SET, [replace(operator, weights=(stake,))], STALENESS_S, 1)

    async def alerts_at(self, age_s: int = 0) -> set[str]:
        """Let the latest table reach this age, and return the alerts whose condition holds, with their reasons."""
        ledger = self.network.ledger
        if (
            jump_s := self.state.tables[OPERATOR_SET][-1].reference_timestamp + age_s - ledger.head.timestamp
        ) > 0:
            ledger.mine(jump_s)
            self.network.chain.epoch += jump_s
        await asyncio.sleep(POLL_INTERVAL_S + 10)
        metrics, extra = (
            MetricHistory(),
            (family for part in self.node.extensions for family in part.metrics()),
        )
        metrics.update([*self.node.outlook.metric_families(), *extra], ledger.head.timestamp)
        return {
            f"{rule.name} {dict(labels).get('reason', '')}".strip()
            for rule in RULES
            for labels in rule.condition.evaluate(metrics)
        }


@asynccontextmanager
async def run_service(workflow: Workflow) -> AsyncIterator[Service]:
    async with timed_network(workflow, [100], block_s=12) as network:
        await network.kill("aggregator-1")
        chain, ready, deliveries = network.chain, asyncio.Future[Any](), MemoryDeliveries(network.chain)
        contracts = aggregator_node.Contracts(
            initiators=MemoryInitiators(chain),
            get_execution_number=deliveries.get_execution_number,
            table_checks={CHAIN_ID: partial(read_memory_table, chain, interval_s=7 * DAY_S)},
        )
        parts = aggregator_extensions(
            deliveries=deliveries, schedules=MemorySchedules(chain), renewals=MemoryRenewals(chain)
        )
        config = aggregator_settings(CHAIN_SETTINGS | {"poll_interval_s": 2}, feeds_of=[str(ADMIN.address)])
        arguments = config, chain, network.bus(), account_of("aggregator-1"), ready.set_result, contracts
        network.start("aggregator-1", aggregator_node.run(*arguments, extensions=parts))
        service = Service(network, await ready)
        service.publish_table()
        yield service


def test_an_idle_schedule_is_warned_of_a_missed_table_and_resumes_with_the_next() -> None:
    workflow = Workflow("rare")
    workflow.immediate(operator_set=1, threshold="66.67%", timeout="3d", required_stake=50)(price)
    workflow.every("10d")

    async def main() -> None:
        async with run_service(workflow) as service:
            ledger, (schedule,) = service.network.ledger, workflow.schedules
            ledger.send(
                build_create_call(
                    SCHEDULES, ADMIN.address, "rare", schedule, LIMITS, ledger.head.timestamp, 2**63
                ),
                ADMIN,
            )
            assert await service.alerts_at() == set()
            assert await service.alerts_at(7 * DAY_S + HOUR_S) == set()
            assert await service.alerts_at(7 * DAY_S + 4 * HOUR_S) == {OVERDUE}
            assert [warning.reason for warning in service.node.report.warnings()] == [Reason.TABLE_OVERDUE]
            assert await service.alerts_at(8 * DAY_S) == {OVERDUE, GOING_STALE}
            before = len(service.state.executions)
            assert await service.alerts_at(20 * DAY_S + 60) == {
                OVERDUE,
                GOING_STALE,
                *blocked_by("table_stale"),
            }
            service.publish_table(stake=49)
            assert await service.alerts_at() == blocked_by("required_stake_not_met")
            assert service.node.report.warnings()[0].reason is Reason.REQUIRED_STAKE_NOT_MET
            service.publish_table()
            assert await service.alerts_at() == set()
            assert len(service.state.executions) == before + 1

    run_simulated(main, 0)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"timeout": "7d"}, []),
        ({"timeout": "6d"}, []),
        ({"timeout": "1h", "required_stake": 100}, [Reason.REQUIRED_STAKE_NOT_MET]),
    ],
)
def test_a_schedule_that_punctual_tables_cannot_serve_hides_no_late_table(
    options: dict[str, Any], expected: list[Reason]
) -> None:
    rare, demanding = Workflow("rare"), Workflow("demanding")
    rare.immediate(operator_set=1, threshold="66.67%", timeout="3d")(price)
    demanding.immediate(operator_set=1, threshold="66.67%", **options)(price)

    async def main() -> None:
        async with run_service(rare) as service:
            ledger, lasting = service.network.ledger, {f"{REJECTED} {reason.code}" for reason in expected}
            (rare_id,) = service.state.workflows
            ledger.send(RegisterWorkflow(demanding.compile()), ADMIN)
            timing = replace(build_schedule("10d"), first_at=ledger.head.timestamp + 30 * DAY_S)
            for name in ("demanding", "rare"):
                terms = timing, LIMITS, ledger.head.timestamp, 2**60
                ledger.send(build_create_call(SCHEDULES, ADMIN.address, name, *terms), ADMIN)
            service.publish_table(stake=99)
            assert await service.alerts_at(7 * DAY_S) == lasting
            assert await service.alerts_at(8 * DAY_S) == {OVERDUE, GOING_STALE, *lasting}
            warnings = service.node.report.warnings()
            assert [warning.reason for warning in warnings] == [*expected, Reason.TABLE_OVERDUE]
            assert rare_id.hex() in warnings[-1].detail

    run_simulated(main, 0)


@pytest.mark.parametrize(
    ("days", "stake", "lists_starters", "renewals", "is_rejected"),
    [(7, 100, False, 0, False), (9, 100, False, 1, False), (9, 49, False, 0, True), (9, 100, True, 0, True)],
    ids=["punctual", "late", "late with too little stake", "late with an unlisted account"],
)
def test_a_stream_is_renewed_only_if_its_feed_needs_and_accepts_that(
    days: int, stake: int, lists_starters: bool, renewals: int, is_rejected: bool
) -> None:
    workflow = Workflow("prices")
    options: Any = {"interval": "20s", "keep": "latest", "deliver_when": moved_by("1%", or_older_than="1h")}
    workflow.continuous(operator_set=1, threshold="66.67%", timeout="1d", **options)(price)

    async def main() -> None:
        async with run_service(workflow) as service:
            network, ledger, account = (
                service.network,
                service.network.ledger,
                renewal_account_address(ADMIN.address),
            )
            ledger.contracts, ledger.code[FEED] = {FEED: EarlierFeed(lists_starters)}, MemoryConsumer()
            connect = set_consumer_call(network.latest.workflow_id, 0, Consumer(FEED))
            for call in (
                connect,
                CallContract(
                    RENEWALS, load_contract("Renewals").encode_call("create", LIMITS.as_tuple()), 2**63
                ),
                CallContract(
                    connect.to, load_contract("Deliveries").encode_call("setStarter", account, True)
                ),
            ):
                ledger.send(call, ADMIN)
            await service.alerts_at(days * DAY_S)
            await network.execute()
            await asyncio.sleep(30)
            assert await service.alerts_at() == (set() if days == 7 else {OVERDUE, GOING_STALE})
            service.publish_table(stake)
            assert (f"{REJECTED} required_stake_not_met" in await service.alerts_at()) is (stake < 50)
            assert len(service.state.executions) == 1 + renewals
            assert any(stream["rejected_on"] for stream in service.node.report.streams()) is is_rejected
            (value,) = service.node.streams.latest.values()
            assert value.proof.initiator == (account if renewals else ADMIN.address)

    run_simulated(main, 0)
