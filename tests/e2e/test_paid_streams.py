"""A stream is paid by the tick: two aggregators, an absent operator and a cancellation, with real processes."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any

import pytest
from aiohttp import ClientSession
from e2e.chaos.faults import paused
from support.chain.earlier_vaults import vault_deployment
from support.chain.fee_vaults import PRICES, RECIPIENT
from support.nodes.local_network_driver import WORKFLOWS
from support.waiting import TIMEOUT_S, eventually
from typer.testing import CliRunner

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.create2 import deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.cli.common.aggregator_reports import fetch_phase_reports
from hourglass.cli.common.network import load_network
from hourglass.errors import ConfigError
from hourglass.extensions.fees.earlier.meter import Period, StreamMeter, StreamRate
from hourglass.localnet.development_chain import PUBLISH_S
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    Attempt,
    BlockNumber,
    ExecutionId,
    PhaseIndex,
)

pytestmark = [pytest.mark.network, pytest.mark.timeout(240)]

FILE = WORKFLOWS / "paid_ticker.py"
STAKES = (500, 250, 150, 100)
"""The first two operators are a quorum. The last one is absent."""
RATE = StreamRate(per_second=10**13, gas_allowance=10**16, period_s=5, window_s=600)
PER_TICK = RATE.per_second * 9 // 10
SCHEDULE = replace(PRICES, max_gas_price_wei=10**11, gas_rate=10**18)


@dataclass
class Service:
    network: LocalNetwork
    chain: EvmChain
    vault: FeeVault
    meter: StreamMeter
    workflow: str

    async def run(self, *arguments: str) -> Any:
        """Return a command's JSON output, or raise its error."""
        command = [*arguments, "-n", str(self.network.network_file), "-o", "json"]
        result = await asyncio.to_thread(CliRunner().invoke, app, command)
        if isinstance(result.exception, ConfigError):
            raise result.exception
        assert result.exit_code == 0, (result.output, result.exception)
        return json.loads(result.stdout)

    async def start(self) -> StreamId:
        await self.run("workflow", "register", f"{FILE}:{self.workflow}")
        started = await self.run("workflow", "execute", self.workflow, "--no-wait")
        return StreamId(ExecutionId(bytes.fromhex(started["execution"][2:])), PhaseIndex(0), Attempt(1))

    async def periods(self, stream: StreamId) -> tuple[Period, ...]:
        return await self.meter.periods(stream, BlockNumber(0), (await self.chain.head()).number)

    async def latest(self, stream: StreamId, aggregator: int = 0) -> Any:
        """Return the latest value that an aggregator serves."""
        view = await self.chain.execution(stream.execution)
        assert view is not None
        port = self.network.aggregators[aggregator].process.ready_text
        url = f"http://127.0.0.1:{port}/streams/0x{view.workflow_id.hex()}/latest"
        async with ClientSession() as session, session.get(url) as response:
            return await response.json()

    async def until_periods(self, stream: StreamId, count: int) -> tuple[Period, ...]:
        async def settled_periods() -> tuple[Period, ...]:
            return periods if len(periods := await self.periods(stream)) >= count else ()

        return await eventually(settled_periods, f"{count} settled periods")

    async def until_last_value_settled(self, stream: StreamId) -> Any:
        """Return a cancelled stream's last value, once no aggregator can certify another and it is settled."""
        config = load_network(self.network.network_file)

        async def have_aggregators_stopped() -> bool:
            reports = await asyncio.to_thread(fetch_phase_reports, config, stream.execution)
            return [report["stream"] for report in reports] == [None, None]

        await eventually(have_aggregators_stopped, "both aggregators to see the cancellation")
        last = max([await self.latest(stream, index) for index in (0, 1)], key=lambda value: value["tick"])

        async def is_settled() -> bool:
            progress = await self.meter.progress(stream)
            return progress.last_tick == last["tick"] or progress.ticks >= last["count"]

        await eventually(is_settled, "the last ticks to be settled")
        # Real time: anvil has no event for the moment from which every call sees a new block.
        await asyncio.sleep(PUBLISH_S)
        return last

    async def until_refunded(self, execution: str) -> Any:
        async def refunded_bill() -> Any:
            bill = await self.run("fees", "bill", execution)
            return bill["state"] == "refunded" and bill

        return await eventually(refunded_bill, "the refund")

    async def balance(self, account: Address) -> int:
        return int(await self.chain.rpc.request("eth_getBalance", str(account), "latest"), 16)


@asynccontextmanager
async def paid_service(workflow: str, is_ecdsa: bool, turn_s: float = 1.0) -> AsyncIterator[Service]:
    """Start a network, and install the vault while its nodes are running."""
    plan = NetworkPlan(
        tuple(
            OperatorPlan(f"operator-{number}", stake, (f"{FILE}:{workflow}",))
            for number, stake in enumerate(STAKES)
        ),
        operator_sets=(1,),
        ecdsa_sets=(1,) if is_ecdsa else (),
        aggregators=2,
        block_s=0.5,
        pace={"solicit_s": 0.5, "turn_s": turn_s},
    )
    async with (
        start_local(plan) as network,
        EvmChain.connect(load_network(network.network_file).chain) as chain,
    ):
        await network.agents[-1].process.kill()
        sender = TransactionSender(chain, network.deployment.admin)
        (registrar,) = await chain.view(
            load_contract("EquivocationJudge"), network.deployment.judge, "keyRegistrar"
        )
        fees = vault_deployment(chain.state_machine, registrar)
        for code in (fees.meter_code, fees.vault_code):
            await deploy_if_missing(chain, sender, code)
        await sender.send(fees.build_set_schedule_call(SCHEDULE))
        await sender.send(fees.build_set_rate_call(None, RATE))
        await sender.send(fees.build_set_vault_call())
        try:
            yield Service(
                network, chain, FeeVault(chain, fees.vault), StreamMeter(chain, fees.meter), workflow
            )
        except (Exception, pytest.fail.Exception) as error:
            for node in network.aggregators:
                error.add_note(node.process.log.read_text("utf-8")[-2_000:])
            raise


def wei(amount: str) -> int:
    return int(Decimal(amount.removesuffix(" ETH").replace(",", "")) * 10**18)


async def test_a_cancelled_stream_pays_the_operators_that_signed() -> None:
    # After a short turn, the second aggregator would repeat a slow settlement, and nobody reimburses a duplicate.
    async with paid_service("keyed", is_ecdsa=False, turn_s=TIMEOUT_S / 2) as service:
        network, vault, meter = service.network, service.vault, service.meter
        aggregators = [node.account.address for node in network.aggregators]
        balances = [await service.balance(address) for address in aggregators]
        quoted = int((await service.run("workflow", "validate", f"{FILE}:keyed"))["costs"]["fees"]["execute"])
        # There is no quorum without the first operator, so no settlement can change the bill before it is read.
        async with paused(network.agents[0].process.pid):
            stream = await service.start()
            execution = "0x" + stream.execution.hex()
            bill = await service.run("fees", "bill", execution)
        assert wei(bill["deposit left"]) + PRICES.phase_fee == quoted

        await service.until_periods(stream, 2)
        with pytest.raises(ConfigError, match="still running"):
            await service.run("fees", "refund", execution)
        await service.run("workflow", "cancel", execution)
        last = await service.until_last_value_settled(stream)
        ticks = (await meter.progress(stream)).ticks
        assert ticks <= last["tick"], "only certified ticks are charged"
        # Ticks that overlap sign the same count, which then jumps. A period is charged at most the ticks that it spans.
        *earlier, final = await service.periods(stream)
        charged = sum(period.ticks for period in earlier)
        assert ticks == min(last["count"], charged + final.last_tick - final.first_tick + 1)
        with pytest.raises(ConfigError, match="may settle the last ticks"):
            await service.run("fees", "refund", execution)

        # The second aggregator could still correct the last period between reading the ticks and claiming them.
        await network.aggregators[1].process.kill()
        await network.aggregators[0].process.kill()
        await network.anvil.mine()
        rows = {row["operator"]: row for row in await service.run("fees", "ticks", execution)}
        *present, absent = (str(node.account.address) for node in network.agents)
        assert (rows[absent]["signed"], rows[absent]["missed"]) == (0, ticks)
        assert rows[present[0]]["missed"] == 0, "there is no quorum without the first operator"
        earned = 0
        for operator, stake in zip(present, STAKES, strict=False):
            assert rows[operator]["signed"] > ticks / 2
            phase, claim = await service.run("fees", "claim", execution, "--operator", operator)
            assert "nothing was paid" not in phase["outcome"]
            credit = await vault.credit(None, Address.parse(operator))
            assert credit == wei(claim["share"]) == rows[operator]["signed"] * PER_TICK * stake // sum(STAKES)
            earned += credit

        # An aggregator that starts after the end still finds the bill and closes it.
        await network.anvil.increase_time(RATE.window_s)
        await network.aggregators[0].process.start({"HOURGLASS_PACE__TURN_S": "1"})
        await service.until_refunded(execution)
        refunds = {row["for"]: wei(row["refund"]) for row in await service.run("fees", "refund", execution)}
        assert refunds[f"{ticks} ticks of prices that {absent} missed"] == ticks * PER_TICK // 10

        repaid = sum([await vault.credit(None, address) for address in aggregators])
        spent = sum(balances) - sum([await service.balance(address) for address in aggregators])
        assert 0.9 * spent <= repaid <= spent
        protocol = await vault.credit(None, RECIPIENT) - PRICES.workflow_fee
        assert protocol == ticks * RATE.per_second // 10
        assert (
            await vault.credit(None, network.deployment.admin.address) == quoted - earned - protocol - repaid
        )


async def test_restarted_aggregators_settle_and_refund_a_stream_of_a_replaced_vault() -> None:
    async with paid_service("paid", is_ecdsa=False) as service:
        network, chain = service.network, service.chain
        stream = await service.start()
        execution = "0x" + stream.execution.hex()
        turn_off = CallContract(chain.state_machine, chain.machine.encode_call("setFeeVault", ZERO_ADDRESS))
        await TransactionSender(chain, network.deployment.admin).send(turn_off)
        for node in network.aggregators:
            await node.process.kill()
        await network.aggregators[0].process.start()
        before = len(await service.periods(stream))
        await service.until_periods(stream, before + 2)

        await service.run("workflow", "cancel", execution)
        await network.aggregators[0].process.kill()
        await network.anvil.increase_time(RATE.window_s)
        await network.aggregators[0].process.start()
        bill = await service.until_refunded(execution)
        assert bill["seconds settled"] > 0


async def test_honest_aggregator_pays_the_operators_that_another_omits() -> None:
    """An ECDSA certificate holds a bare quorum, so the honest aggregator must also count late signatures."""
    async with paid_service("paid", is_ecdsa=True) as service:
        liar = service.network.aggregators[1]
        await liar.process.kill()
        # Without money, the honest aggregator cannot settle the first period before the liar does.
        honest = service.network.aggregators[0].account.address
        funds_wei = await service.balance(honest)
        await service.network.anvil.fund(honest, 0)
        stream = await service.start()

        async def value_after_first_period() -> Any:
            value = await service.latest(stream)
            return value.get("tick", 0) >= RATE.period_s and value

        latest = await eventually(value_after_first_period, "the first period's ticks")
        proof = StreamProof.decode(bytes.fromhex(latest["proof"][2:]))
        signed = proof.tick, proof.round, proof.signed.encode(), proof.certificate
        everybody = dict.fromkeys(range(len(STAKES)), proof.tick)
        call = service.meter.build_settle_call(stream, 1, signed, everybody)
        await TransactionSender(service.chain, liar.account).send(call)
        await service.network.anvil.fund(honest, funds_wei)

        periods = await service.until_periods(stream, 3)
        assert [period.settler == liar.account.address for period in periods[:3]] == [True, False, False]
        execution = "0x" + stream.execution.hex()
        rows = {row["operator"]: row for row in await service.run("fees", "ticks", execution)}
        *present, absent = (rows[str(node.account.address)] for node in service.network.agents)
        assert [row["missed"] for row in present[:2]] == [0, 0], "there is no quorum without either"
        # No quorum waits for the third operator, which can therefore miss a tick on a busy machine.
        assert present[2]["missed"] < proof.tick, "the liar reported that it had missed all of these ticks"
        assert absent["signed"] == 0
        _phase, claim = await service.run("fees", "claim", execution, "--operator", present[2]["operator"])
        assert wei(claim["share"]) >= present[2]["signed"] * PER_TICK * STAKES[2] // sum(STAKES) > 0
