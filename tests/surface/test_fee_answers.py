"""The commands' real JSON has the recorded fields and types, on both kinds of fee vault.

The static analysis takes every branch of a command, so it misses a field that only one vault's branch has lost.
"""

import json
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
from support.chain.fee_market import INTERVAL_S, METADATA, TICKER, Market, open_market
from support.chain.fee_vaults import TERMS
from support.chain.shared_chain import SharedChain

from hourglass.chain.fees.tokens import ETHER
from hourglass.testing.chain_under_test import FIRST, OPERATORS, build_phase_definition
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.latest import StreamValue
from surface.entries import SNAPSHOT, Section, breaks, read_snapshot

RECORDED = read_snapshot(SNAPSHOT / "answers")
UNITS = {"ether": r"[\d,.]+ ETH", "seconds": r"[\d,]+ s"}
"""Texts that scripts parse. Each counts as a type of its own."""
OPERATOR = "--operator", str(OPERATORS[1])
STREAM = build_phase_definition("price", 0, kind=PhaseType.CONTINUOUS, metadata=METADATA, timeout_s=600)
LATE_TICKER = WorkflowDefinition("late", (build_phase_definition("prepare"), STREAM))


def type_of(value: object) -> str:
    units = (unit for unit, form in UNITS.items() if isinstance(value, str) and re.fullmatch(form, value))
    return next(units, type(value).__name__)


@dataclass
class Answers:
    """Runs commands, and collects the type of each field."""

    market: Market
    types: Section = field(default_factory=dict)

    async def run(self, command: str, *arguments: str, case: str = "", code: int = 0) -> Any:
        answer = await self.market.run_json(*command.split(), *arguments, code=code)
        label = f"{command} ({case})" if case else command
        for row in answer if isinstance(answer, list) else [answer]:
            for name, value in row.items():
                assert self.types.setdefault(f"{label}: {name}", type_of(value)) == type_of(value), name
        return answer

    def compare(self, vault: str) -> None:
        recorded = RECORDED["both-vaults"] | RECORDED[vault]
        assert breaks(recorded, self.types) == [], "Users' scripts would break; see docs/compatibility.md."
        added = [f"{key} = {value}" for key, value in sorted(self.types.items()) if key not in recorded]
        assert not added, "\n".join(["Record these fields in tests/surface/snapshot/answers:", *added])


@pytest.fixture
async def market(fixed_hour_chain: SharedChain, tmp_path: Path) -> AsyncIterator[Market]:
    async with open_market(fixed_hour_chain, tmp_path) as opened:
        await opened.world.register_workflow(LATE_TICKER)
        yield opened


async def pass_time(market: Market, seconds: int) -> None:
    await market.world.advance(seconds)
    await market.world.mine()


def wei(shown: str) -> int:
    return ETHER.parse_amount(shown.removesuffix(" ETH"))


async def follow_stream(answers: Answers, execution: str) -> tuple[Any, Any, Any]:
    """Cancel and refund a running stream. Return its bill in each state."""
    running = await answers.run("fees bill", execution, case="running")
    await answers.run("fees ticks", execution)
    await answers.market.run_json("workflow", "cancel", execution)
    settling = await answers.run("fees bill", execution, case="settling")
    await pass_time(answers.market, TERMS.window_s)
    await answers.run("fees refund", execution)
    refunded = await answers.run("fees bill", execution, case="refunded")
    assert [bill["state"] for bill in (running, settling, refunded)] == ["running", "settling", "refunded"]
    return running, settling, refunded


async def run_other_commands(answers: Answers) -> None:
    started = await answers.run("workflow execute", LATE_TICKER.name, "--no-wait")
    await answers.run("fees bill", started["execution"], case="before the stream")
    await answers.run("fees deposit", "1")
    await answers.run("fees allow", "0.1")
    await answers.run("fees show")
    (created,) = await answers.run("schedule create", TICKER.name, "--every", "1h", "--deposit", "1")
    await answers.run("schedule show", created["schedule"])
    await answers.run("fees withdraw")


@pytest.mark.gate
async def test_the_answers_of_an_earlier_vault_match_the_snapshot(market: Market) -> None:
    answers = Answers(market)
    await market.settle_stream(await market.install())
    (claim,) = await answers.run("fees claim", *OPERATOR)
    await follow_stream(answers, claim["execution"])
    await run_other_commands(answers)
    answers.compare("earlier-vault")


@pytest.mark.gate
async def test_the_answers_of_the_at_cost_vault_match_the_snapshot(market: Market) -> None:
    answers = Answers(market)
    await market.install_at_cost()
    await market.complete_phase()
    await answers.run("fees claim", *OPERATOR, code=1)
    await answers.run("fees show", str(OPERATORS[1]), case="operator")
    running, settling, refunded = await follow_stream(answers, f"0x{(await market.start(TICKER)).hex()}")
    await run_other_commands(answers)
    answers.compare("at-cost-vault")

    gas_wei = wei(running["locked at the start"]) - TERMS.most_fees(TICKER)
    assert [wei(bill["of that, set aside for gas"]) for bill in (running, settling, refunded)] == [
        gas_wei,
        gas_wei,
        0,
    ]
    assert running["refund from"] == f"{TERMS.window_s:,} s after the execution ends"
    assert refunded["refund from"] == settling["refund from"] != running["refund from"]


@pytest.mark.gate
async def test_a_completed_stream_credits_its_charged_ticks_and_is_refunded_at_once(market: Market) -> None:
    await market.install_at_cost()
    world, execution = market.world, await market.start(TICKER)
    await pass_time(market, 2 * INTERVAL_S)
    result = StreamValue((await world.view(execution, FIRST)).started_at, 3, bytes(32)).encode()
    await world.send(await world.build_result_submission(execution, FIRST, result))

    ran = await market.run("ticks", f"0x{execution.hex()}")
    assert "`missed` is 0 even for an absent operator" in ran.stderr
    rows = json.loads(ran.stdout)
    assert {(row["charged"], row["signed"], row["missed"]) for row in rows} == {(3, 3, 0)}
    bill = await market.run_json("fees", "bill", f"0x{execution.hex()}")
    assert (bill["state"], bill["refund from"]) == ("refunded", "0 s after the execution ends")


@pytest.mark.gate
async def test_the_gas_of_a_deposit_excludes_the_fees_that_a_pricer_set(market: Market) -> None:
    await market.install_at_cost()
    prices = "--floor", "0.005", "--ceiling", "0.01", "--busy", "1"
    await market.run_json("deploy", "load-pricer", *prices, "--charge")
    execution = await market.start(LATE_TICKER)
    await market.world.send(await market.world.build_result_submission(execution, FIRST, bytes(32)))

    bill = await market.run_json("fees", "bill", f"0x{execution.hex()}")
    fees_wei = replace(TERMS, phase_fee=wei(bill["fees"])).most_fees(LATE_TICKER)
    spent_wei = wei(bill["gas"]) + wei(bill["for the aggregators' other gas"])
    assert wei(bill["fees"]) > TERMS.phase_fee
    assert wei(bill["of that, set aside for gas"]) == wei(bill["locked at the start"]) - fees_wei - spent_wei


@pytest.mark.gate
def test_each_key_that_the_analysis_finds_in_a_fees_command_is_in_a_real_answer() -> None:
    found = {
        key.removeprefix("hourglass ") for key in read_snapshot()["json"] if key.startswith("hourglass fees ")
    }
    answered = {re.sub(r" \(.*?\):", ":", key) for section in RECORDED.values() for key in section}
    assert found - answered == {"fees deposit: split"}, "only a project's deposit is split"
