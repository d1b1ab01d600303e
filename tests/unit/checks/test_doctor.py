"""What the doctor makes of what it has seen."""

import os
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from aiohttp import web
from fuzzing.operator_inputs import AGENT, AGGREGATOR, SIGNER
from rich.console import Console
from support import samples
from support.servers.web_server import listening
from typer.testing import CliRunner

from agent.config import AgentConfig
from agent.journal.reader import JournalState
from agent.journal.sqlite import Journal
from agent.signer.config import SignerConfig
from aggregator.config import AggregatorConfig
from hourglass.certificate.operator_set_checks import OperatorSetState
from hourglass.chain.calls import FeeQuote
from hourglass.chain.config import ChainConfig
from hourglass.chain.port import Block
from hourglass.checks.node import account, operator_sets
from hourglass.checks.node.checks import CHECKS
from hourglass.checks.node.clock import evaluate_clock
from hourglass.checks.node.journal import MEBIBYTE, check_disk_space, check_journal, evaluate_journal
from hourglass.checks.node.keys import DAY_S, evaluate_expiry
from hourglass.checks.node.operator_sets import check_table_freshness
from hourglass.checks.node.resources import NodeKeys, NodeResources, OpenedResource
from hourglass.checks.node.running_node import check_running_node
from hourglass.checks.results import CheckResult, CheckStatus, Grade, compute_grade
from hourglass.cli.app import app
from hourglass.cli.doctor import app as doctor_app
from hourglass.errors import HourglassError
from hourglass.monitoring.readiness import Readiness, ReadinessCheck, readiness_report
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import MAIN_SET_ID
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ReferenceTimestamp, StakeWeight

PASSES, WARNS, FAILS, STOPS, UNKNOWN = CheckStatus
NOW = 1_800_000_000.0
HOUR_S = 3_600
GWEI = 10**9
ETHER = 10**18


@pytest.mark.parametrize(
    ("verdicts", "expected", "fit"),
    [
        ([], Grade.A, True),
        ([PASSES, PASSES], Grade.A, True),
        ([PASSES, WARNS], Grade.B, True),
        ([WARNS, WARNS], Grade.B, True),
        ([WARNS, WARNS, WARNS], Grade.C, True),
        ([WARNS, WARNS, WARNS, FAILS], Grade.D, False),
        ([PASSES, FAILS, FAILS, STOPS], Grade.F, False),
        ([PASSES, UNKNOWN], Grade.B, True),
        ([WARNS, UNKNOWN, UNKNOWN], Grade.C, True),
    ],
)
def test_the_worst_finding_decides_and_warnings_are_counted(
    verdicts: list[CheckStatus], expected: Grade, fit: bool
) -> None:
    given = compute_grade([CheckResult(verdict, "") for verdict in verdicts])
    assert (given, given.is_ready) == (expected, fit)


def test_a_reason_brings_its_remedy_and_a_better_one_goes_first() -> None:
    assert CheckResult(FAILS, "", Reason.BUS_DENIED).remedy == Reason.BUS_DENIED.advice
    assert CheckResult(FAILS, "", Reason.BUS_DENIED, "Do this.").remedy == "Do this."
    assert CheckResult(PASSES, "").remedy == ""


def test_a_remedy_is_told_whole_on_a_narrow_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    remedy = "chmod o-rwx /etc/hourglass/keys-of-a-long-name/" + "x" * 60
    monkeypatch.setenv("COLUMNS", "60")
    monkeypatch.setattr(doctor_app, "out", Console(force_terminal=True, color_system=None))
    monkeypatch.setattr(
        doctor_app, "check_shadowed_packages", lambda: [CheckResult(WARNS, "It is open.", None, remedy)]
    )
    told = CliRunner().invoke(app, ["doctor"]).stdout
    assert remedy.replace(" ", "") in "".join(told.split())


def test_every_check_has_a_unique_name_and_a_description() -> None:
    assert len({check.name for check in CHECKS}) == len(CHECKS)
    assert [check.name for check in CHECKS if not check.run.__doc__] == []


@pytest.mark.parametrize("sample", [AGENT, SIGNER])
async def test_a_folder_for_key_locks_that_is_not_there_is_told(
    sample: dict[str, Any], tmp_path: Path
) -> None:
    (check,) = (check for check in CHECKS if check.name == "key locks")

    async def look(**settings: Path) -> list[CheckStatus]:
        model = AgentConfig if sample is AGENT else SignerConfig
        node = model.model_validate(sample | settings)
        return [
            result.verdict async for result in check.run(cast(NodeResources, SimpleNamespace(settings=node)))
        ]

    assert await look() == []
    assert await look(key_locks=tmp_path) == [PASSES]
    assert await look(key_locks=tmp_path / "not mounted") == [STOPS]


async def test_a_token_that_would_keep_a_node_from_starting_is_told(tmp_path: Path) -> None:
    short, missing = tmp_path / "short", tmp_path / "missing"
    short.write_text("1234")
    settings = {
        "console": {"token_file": short},
        "alerts": {"url": "https://alerts.example.org", "token_file": missing},
        "tracing": {"endpoint": "https://traces.example.org", "headers_file": short},
    }
    node = AggregatorConfig.model_validate(AGGREGATOR | settings)
    (check,) = (check for check in CHECKS if check.name == "tokens")
    found = [
        result async for result in check.run(cast(NodeResources, SimpleNamespace(network_settings=node)))
    ]
    named = {"console.token_file", "alerts.token_file", "tracing.headers_file"}
    assert {result.about for result in found} == named
    assert {(result.verdict, result.reason) for result in found} == {(STOPS, Reason.KEY_UNUSABLE)}


# ── Clock, certificates, tables, money ────────────────────────────────────────────────────────────────


@pytest.mark.parametrize(
    ("block_s", "server_s", "verdict", "words"),
    [
        (-3, 0.2, PASSES, "3 s old"),
        (-3, None, PASSES, "3 s old"),
        (-3, 60, WARNS, "60 s behind the bus server's"),
        (-3, -60, WARNS, "60 s ahead of the bus server's"),
        (40, None, WARNS, "40 s behind the newest block"),
        (-600, 0, WARNS, "600 s old"),
    ],
)
def test_a_clock_is_compared_with_the_chains_and_the_servers(
    block_s: float, server_s: float | None, verdict: CheckStatus, words: str
) -> None:
    found = evaluate_clock(NOW, NOW + block_s, None if server_s is None else NOW + server_s)
    assert found.verdict is verdict
    assert words in found.seen
    assert bool(found.remedy) == (verdict is WARNS)


def test_a_certificate_is_to_be_renewed_before_it_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("time.time", lambda: NOW)
    assert [evaluate_expiry(NOW + days * DAY_S, "it").verdict for days in (90, 13, -1)] == [
        PASSES,
        WARNS,
        STOPS,
    ]


@pytest.mark.parametrize(
    ("staleness_s", "age_s", "verdict"),
    [
        (0, 900 * HOUR_S, None),
        (14 * 24 * HOUR_S, HOUR_S, None),
        (14 * 24 * HOUR_S, (14 * 24 - 5) * HOUR_S, WARNS),
        (14 * 24 * HOUR_S, 15 * 24 * HOUR_S, FAILS),
        (HOUR_S, HOUR_S // 2, None),
        (HOUR_S, HOUR_S - 60, WARNS),
    ],
)
def test_expiring_table_is_reported_in_time(
    staleness_s: int, age_s: int, verdict: CheckStatus | None
) -> None:
    state = OperatorSetState(MAIN_SET_ID, ReferenceTimestamp(int(NOW)), staleness_s, (), None)
    head = Block(BlockNumber(1), b"", b"", ChainTime(int(NOW) + age_s))
    found = check_table_freshness(state, head)
    assert (None if found is None else (found.verdict, found.reason)) == (
        None if verdict is None else (verdict, Reason.TABLE_STALE)
    )


@pytest.mark.parametrize(
    ("left_s", "words"),
    [
        (None, None),
        (2 * HOUR_S, "accepted for another 2.0 h"),
        (0, "another 0.0 h"),
        (-1, "no longer accepted"),
    ],
)
def test_an_operator_hears_of_the_end_of_its_keys(left_s: int | None, words: str | None) -> None:
    end = None if left_s is None else ChainTime(int(NOW) + left_s)
    state = OperatorSetState(MAIN_SET_ID, ReferenceTimestamp(int(NOW)), 0, (), None, end)
    found = operator_sets.check_bn254_cutoff(state, Block(BlockNumber(1), b"", b"", ChainTime(int(NOW))))
    assert (found is None) == (words is None)
    assert found is None or (found.verdict is WARNS and str(words) in found.seen)


@pytest.mark.parametrize(
    ("balance", "base_gwei", "budget", "reason"),
    [
        (ETHER, 10, None, None),
        (ETHER, 10, 0.1, None),
        (0, 10, None, Reason.INSUFFICIENT_FUNDS),
        (ETHER // 100, 10, None, Reason.INSUFFICIENT_FUNDS),
        (ETHER, 600, None, Reason.FEE_TOO_LOW),
        (ETHER, 10, 0.001, Reason.SPEND_CAPPED),
    ],
)
def test_an_account_has_to_pay_for_results_at_todays_fee(
    balance: int, base_gwei: int, budget: float | None, reason: Reason | None
) -> None:
    settings = ChainConfig(
        rpc_url="http://localhost", chain_id=1, state_machine="0x" + "5a" * 20, budget_ether_per_day=budget
    )
    found = account.evaluate_balance(balance, FeeQuote(base_gwei * GWEI, GWEI), 300_000, settings)
    assert (found.verdict is PASSES, found.reason) == (reason is None, reason)


def test_a_limit_for_third_parties_that_suffices_for_no_result_is_told() -> None:
    quote = FeeQuote(9 * GWEI, GWEI)
    assert account.check_third_party_budget(quote, 300_000, 0.006) is None
    assert account.check_third_party_budget(quote, 300_000, None) is None
    found = account.check_third_party_budget(quote, 300_000, 0.0059)
    assert found is not None
    assert (found.verdict, found.reason) == (CheckStatus.WARNS, Reason.STRANGERS_CAPPED)


@pytest.mark.parametrize(
    ("weights", "verdict", "words"),
    [
        ((40, 60), PASSES, "40.00 % of its stake"),
        ((0, 60), STOPS, "has no stake in it"),
        ((0, 0), STOPS, "has no stake in it"),
    ],
)
async def test_an_operator_without_stake_in_its_set_is_not_well_nor_is_a_set_without_any(
    weights: tuple[int, int], verdict: CheckStatus, words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    rows = zip(samples.TABLE.operators, weights, strict=False)
    table = replace(
        samples.TABLE, operators=tuple(replace(row, weights=(StakeWeight(weight),)) for row, weight in rows)
    )

    async def state(*_: Any) -> OperatorSetState:
        return OperatorSetState(samples.SET, table.reference_timestamp, 0, table.total_weights, table)

    async def head() -> Block:
        return Block(BlockNumber(1), b"", b"", ChainTime(int(NOW)))

    monkeypatch.setattr(operator_sets, "operator_set_state", state)
    keys = OpenedResource("its keys", NodeKeys(table.operators[0].address))
    chain = OpenedResource("the chain", SimpleNamespace(head=head))
    examined = cast(NodeResources, SimpleNamespace(operator_sets=(samples.SET,), keys=keys, chain=chain))
    (found,) = [result async for result in operator_sets.check_operator_sets(examined)]
    assert found.verdict is verdict
    assert words in found.seen


async def journal_of(folder: Path) -> dict[str, CheckResult]:
    nobody = OpenedResource("its keys", HourglassError(Reason.KEY_UNUSABLE))
    settings = SimpleNamespace(journal=folder / "journal", journal_trusted_s=60, key_locks=folder)
    examined = cast(NodeResources, SimpleNamespace(settings=settings, keys=nobody))
    return {result.about: result async for result in check_journal(examined)}


def used(folder: Path, hours_ago: int = 0) -> Path:
    with Journal.open(folder / "journal") as journal:
        journal.record_heartbeat_time(ChainTime(int(time.time()) - hours_ago * HOUR_S), ChainTime(0))
    return folder / "journal"


async def test_a_journal_is_well_if_it_is_the_latest_one(tmp_path: Path) -> None:
    (before,) = (result for about, result in (await journal_of(tmp_path)).items() if about != "disk")
    assert (before.verdict, "If the node has run before" in before.remedy) == (WARNS, True)
    used(tmp_path)
    well = (await journal_of(tmp_path))[""]
    assert (well.verdict, "the high-water mark matches" in well.seen) == (PASSES, True)


async def test_a_restored_journal_is_none_to_go_on_with(tmp_path: Path) -> None:
    used(tmp_path, hours_ago=1)
    found = (await journal_of(tmp_path))[""]
    assert (found.verdict, found.reason) == (FAILS, Reason.BELOW_WATERMARK)
    assert "what began before" in found.seen
    assert "start a new journal" in found.remedy


async def test_a_journal_without_its_mark_or_a_mark_without_its_journal_is_not_well(tmp_path: Path) -> None:
    mark = tmp_path / "journal.mark"
    journal = used(tmp_path)
    said = mark.read_text()
    mark.unlink()
    assert (await journal_of(tmp_path))[""].verdict is FAILS
    mark.write_text(said)
    journal.unlink()
    gone = (await journal_of(tmp_path))[""]
    assert (gone.verdict, "is missing" in gone.seen) == (STOPS, True)


def test_a_node_that_was_long_down_is_well() -> None:
    seen = JournalState(commits=9, alive=ChainTime(int(NOW) - HOUR_S))
    assert evaluate_journal(seen, 60, NOW, NOW - HOUR_S + 1).verdict is PASSES


@pytest.mark.parametrize(
    ("free_mib", "free_files", "verdict"),
    [(9_000, 7, PASSES), (400, 7, WARNS), (9, 7, STOPS), (0, 7, STOPS), (9_000, 0, STOPS)],
)
def test_a_full_disk_stops_a_node(free_mib: int, free_files: int, verdict: CheckStatus) -> None:
    disk = SimpleNamespace(f_bavail=free_mib, f_frsize=MEBIBYTE, f_files=9, f_favail=free_files)
    assert check_disk_space(cast(os.statvfs_result, disk)).verdict is verdict


@pytest.mark.parametrize("host", ["127.0.0.1", ""])
@pytest.mark.parametrize("reason", [None, Reason.BUS_KEY_SHARED])
async def test_a_running_agent_that_shares_its_key_is_not_fit(reason: Reason | None, host: str) -> None:
    me = samples.OPERATORS[0]

    async def alone() -> None:
        if reason is not None:
            raise HourglassError(reason)

    async def status(_: web.Request) -> web.Response:
        return web.json_response({"agent": str(me)})

    async def ready(_: web.Request) -> web.Response:
        told = readiness_report(
            await Readiness(lambda: None, (ReadinessCheck("bus key", alone, Reason.BUSY),)).run_checks()
        )
        return web.json_response(told, status=200 if told["ready"] else 503)

    async with listening(web.get("/status", status), web.get("/readyz", ready)) as url:
        api = {"host": host, "port": int(url.rpartition(":")[2])}
        settings = AgentConfig.model_validate(AGENT | {"api": api})
        keys = OpenedResource("its keys", NodeKeys(me))
        examined = cast(NodeResources, SimpleNamespace(settings=settings, keys=keys))
        (found,) = [result async for result in check_running_node(examined)]
    assert (found.verdict, found.reason) == ((PASSES, None) if reason is None else (FAILS, reason))


async def test_an_unreachable_folder_is_not_called_missing(tmp_path: Path) -> None:
    """An operator who followed the advice to create the folder could start with an empty journal."""
    folder = tmp_path / "link"
    folder.symlink_to("x" * 300)  # this fails for root too, unlike a folder that may not be searched
    (check,) = (check for check in CHECKS if check.name == "key locks")
    node = AgentConfig.model_validate(AGENT | {"key_locks": folder})
    locks = [result async for result in check.run(cast(NodeResources, SimpleNamespace(settings=node)))]
    found = [*locks, *(await journal_of(folder)).values()]
    assert [(result.verdict, "too long" in result.seen) for result in found] == [(STOPS, True)] * 2
