"""`validate` has an error for code that always fails, and only a warning if the phase can work all the same."""

from pathlib import Path
from textwrap import indent

import pytest

from hourglass.cli.workflow.review import review_workflow
from hourglass.cli.workflow.review_json import as_json
from hourglass.cli.workflow.review_text import print_review

SOURCE = """
import asyncio, contextlib
from hourglass import *
pool = contract("0x" + "70" * 20, abi="function pause()")
flow = Workflow("flow", operator_set=1, threshold="66.67%", hosts=["api.example.com", "b.example.com:8443"])
OTHER, USES_BACKUP = "https://other.example.com", False

async def fetch(ctx):
    await ctx.http.get(OTHER)

@flow.coordination(timeout=60, reduce=stake_weighted_median, tolerance="1%")
async def price(ctx: Context) -> int:
{}
"""
TRY = "try:\n    {}\nexcept Exception:\n    pass"


async def severities(body: str, folder: Path) -> list[tuple[str, str]]:
    (file := folder / "workflow.py").write_text(SOURCE.format(indent(body, "    ")), "utf-8")
    review = await review_workflow(str(file), (), None, None)
    found = [(each.rule, each.severity.value) for each in review.findings if each.rule in ("abi", "host")]
    assert as_json(review)["valid"] == all(severity != "error" for _, severity in found)
    return found


@pytest.mark.parametrize(
    ("body", "rule"),
    [
        ("pool.pauze()", "abi"),
        ("pool.pause(1)", "abi"),
        ("return None if ctx.payload else pool.pauze()", "abi"),
        (TRY.format("pass") + "\npool.pauze()", "abi"),
        ("try:\n    pool.pauze()\nfinally:\n    pass", "abi"),
        ("await ctx.http.get('https://other.example.com/usdx')", "host"),
        ("await ctx.http.get('https://b.example.com')", "host"),
        ("await ctx.http.post(url=f'{OTHER}/{ctx.payload}')", "host"),
        ("client = ctx.httpx2\nawait client.request('GET', OTHER + '/a')", "host"),
        ("await fetch(ctx)", "host"),
        (TRY.format("await fetch(ctx)") + "\nawait fetch(ctx)", "host"),
    ],
)
async def test_code_that_always_fails_is_an_error(body: str, rule: str, tmp_path: Path) -> None:
    assert await severities(body, tmp_path) == [(rule, "error")]


@pytest.mark.parametrize(
    ("body", "rule"),
    [
        (TRY.format("pool.pauze()"), "abi"),
        ("if hasattr(pool, 'pauze'):\n    pool.pauze()", "abi"),
        (TRY.format("await fetch(ctx)"), "host"),
        ("with contextlib.suppress(Exception):\n    await ctx.http.get(OTHER)", "host"),
        ("if USES_BACKUP:\n    await ctx.http.get(OTHER)", "host"),
        ("reads = [ctx.http.get(OTHER)]\nawait asyncio.gather(*reads, return_exceptions=True)", "host"),
        ("async def inner():\n    await ctx.http.get(OTHER)\n" + TRY.format("await inner()"), "host"),
    ],
)
async def test_a_failure_that_may_be_caught_or_switched_off_is_a_warning(
    body: str, rule: str, tmp_path: Path
) -> None:
    assert await severities(body, tmp_path) == [(rule, "warning")]


@pytest.mark.parametrize(
    "body",
    [
        "await ctx.http.get('https://API.example.com:444/usdx')",
        "await ctx.http.get('https://b.example.com:8443?a=https://other.example.com/')",
        "await ctx.http.get(f'https://api.example{ctx.payload}/usdx')",
        "await ctx.http.get('https://user:password@api.example.com/')",
        "await ctx.http.post('https://api.example.com', content=OTHER)",
        "pool.pauze()  # hourglass: ignore[abi]",
    ],
)
async def test_a_declared_or_computed_host_and_an_ignored_line_have_no_finding(
    body: str, tmp_path: Path
) -> None:
    assert await severities(body, tmp_path) == []


async def test_a_warning_of_several_phases_is_printed_once_but_stays_with_each_in_json(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    second = "@flow.coordination(timeout=60, reduce=stake_weighted_median)\nasync def volume(ctx) -> int:\n"
    body = indent(TRY.format("await fetch(ctx)"), "    ")
    (file := tmp_path / "workflow.py").write_text(SOURCE.format(body) + second + body, "utf-8")
    print_review(review := await review_workflow(str(file), (), None, None))
    printed = capsys.readouterr().out
    assert printed.count("(host)") == 1
    assert "phases 'price', 'volume'" in printed
    assert all("host" in [each["rule"] for each in phase["findings"]] for phase in as_json(review)["phases"])
