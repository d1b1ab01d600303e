"""CONTINUOUS and CONDITIONAL phases over real processes."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from support.chain.tick_certificates import tick_to_certificate
from support.nodes import bn254
from support.nodes.local_network_driver import (
    ONE_OPERATOR,
    THREE_OPERATORS,
    LocalNetworkDriver,
    Start,
    Witnessing,
)

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.certificate.ticks import TickScope
from hourglass.chain.calls import Trigger
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.local.demo import PRICES_CENTS
from hourglass.cli.local.plan import EXAMPLES, FEED_SEED
from hourglass.errors import RevertedError
from hourglass.testing.price_feed import serve_prices
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex
from hourglass.workflow.streams.series import decode_series
from messages.subjects import PHASES
from messages.types import TickCertificate
from messages.wire import decode

pytestmark = pytest.mark.network


HOURLY = f"{EXAMPLES}/price_oracle/workflow.py:oracle"
PACE = {"solicit_s": 0.5, "turn_s": 1.0, "gather_any_s": 0.4, "recall_s": 2.0, "resubmit_s": 0.5}


@pytest.fixture
async def prices() -> AsyncIterator[list[dict[str, str]]]:
    """Each operator's own feed. It stays at the highest price: a handler may run more than once for a phase."""
    async with serve_prices(FEED_SEED, PRICES_CENTS + PRICES_CENTS[-1:] * 50) as feed:
        yield [{"PRICE_FEED_URL": f"{feed}/operator-{n}"} for n in range(1, 4)]


class Ticks:
    """The ticks that were told to be certified, and the chain's clock in a hand."""

    def __init__(self, play: LocalNetworkDriver, bus: NatsBus) -> None:
        self.play = play
        self.bus = bus
        self.certified: dict[int, TickCertificate] = {}

    async def until(self, last: int, step_s: int) -> None:
        """Wait for each tick up to `last`; after each, let the chain's clock jump to the next one."""
        async with self.bus.subscribe(PHASES.name, "ticks", ("tick.>",)) as deliveries:
            async for delivery in deliveries:
                message = decode(delivery.data)
                assert isinstance(message, TickCertificate)
                await delivery.ack()
                tick = message.certified.tick
                if tick not in self.certified:
                    self.certified[tick] = message
                    if len(self.certified) == last:
                        return
                    await self.play.network.anvil.increase_time(step_s)


@asynccontextmanager
async def ticks(play: LocalNetworkDriver) -> AsyncIterator[Ticks]:
    async with NatsBus.connect(BusConfig(url=play.network.nats.url)) as bus:
        yield Ticks(play, bus)


async def _verify_on_chain(play: LocalNetworkDriver, execution: ExecutionId, heard: Ticks) -> None:
    """The contract's verifier takes each tick's certificate, and the series holds the values that they are for."""
    view = await play.phase(execution, 0)
    table = await play.chain.operator_table(view.operator_set, view.reference_timestamp)
    series = decode_series(await play.result(execution, 0))
    verifier = load_contract("OperatorTable")
    for tick, message in heard.certified.items():
        scope = TickScope(message.slot, view.inputs_hash, table, view.consensus_threshold)
        made = bn254.certificate_of(
            tick_to_certificate(message.certified, scope, bn254.table_of(table).backend)
        )
        assert message.certified.value[1:] == series.values[message.certified.tick]
        data = verifier.encode_call(
            "verifyCertificate", (str(view.operator_set.avs), view.operator_set.number), made.as_tuple()
        )
        answer = await play.network.anvil.request(
            "eth_call",
            {"to": str(play.network.deployment.operator_table), "data": "0x" + data.hex()},
            "latest",
        )
        (weights,) = verifier.decode_result("verifyCertificate", bytes.fromhex(answer[2:]))
        assert weights[0] > 0, f"tick {tick}"


async def test_killed_nodes_go_on_with_a_series_at_the_right_tick(
    start: Start, prices: list[dict[str, str]], witness: Witnessing
) -> None:
    play = await start(
        HOURLY, environments=prices, operator_sets=(1, 2, 3), pace=PACE, weights=THREE_OPERATORS
    )
    aggregator = play.network.aggregators[0].process
    async with witness(play.network) as seen, ticks(play) as heard:
        execution = await play.execute(HOURLY, b"ETH/USD")
        await heard.until(5, step_s=300)
        for process in (aggregator, play.agent(1), play.agent(2)):
            await process.kill()
        for process in (play.agent(1), play.agent(2), aggregator):
            await process.start()
        await play.network.anvil.increase_time(300)
        await heard.until(12, step_s=300)
        assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
        assert seen.slots_signed_twice() == []
    series = decode_series(await play.result(execution, 0))
    assert series.missed == ()
    assert series.count == series.ticks == 12
    assert not series.stopped
    await _verify_on_chain(play, execution, heard)


async def test_operators_watch_a_condition_and_a_source_opens_another(start: Start, workflows: Path) -> None:
    spec = f"{workflows / 'policies.py'}:gates"
    play = await start(spec, weights=ONE_OPERATOR)
    execution = await play.execute(spec, b"payload")

    async def both() -> bool:
        watched, opened = await play.phase(execution, 1), await play.phase(execution, 2)
        return (watched.status, opened.status) == (PhaseStatus.COMPLETED, PhaseStatus.CONDITIONAL_WAITING)

    await play.until("the watched phase to complete, the other to wait", both)
    sender = TransactionSender(play.chain, play.network.deployment.admin)
    with pytest.raises(RevertedError) as refused:
        await sender.send(Trigger(execution, PhaseIndex(2), b"wrong"))
    assert refused.value.error_name == "TriggerNotMet"
    await sender.send(Trigger(execution, PhaseIndex(2), b"open sesame"))
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    assert (await play.phase(execution, 2)).result == b"OPEN SESAME"
