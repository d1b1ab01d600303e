"""What reading the handlers' code finds: what breaks agreement, what blocks, and nothing else."""

import re
from types import ModuleType

import pytest

from hourglass.workflow.review.code_review.review import CodeFinding, review_code

FILE = "/author/workflow.py"
HEAD = """
import asyncio, json, os, random, secrets, subprocess, time, urllib.request, uuid
import datetime as calendar
from datetime import UTC, date, datetime
from pathlib import Path
from random import Random, choice
from time import time as now
from hourglass import Context, Workflow, always, median, reducer

wf = Workflow("reviewed")
common = dict(operator_set=1, threshold="66.67%", timeout=60)
HERE, NAMES, log = Path(__file__), {"a", "b"}, __import__("logging").getLogger()

class Series:
    def time(self) -> int:
        return 1

def stamp() -> int:
    return int(time.time())

def fetch() -> int:
    return len(urllib.request.urlopen("http://127.0.0.1:9").read())  # hourglass: ignore[sockets]

async def price() -> int:
    return await asyncio.to_thread(fetch)
"""
OBSERVES = "@wf.coordination(reduce=median, **common)"
COMPUTES = "@wf.immediate(**common)"
WAITS = "@wf.conditional(when=always(), **common)"


def reviewed(source: str) -> tuple[CodeFinding, ...]:
    """The module as its author's file would be."""
    module = ModuleType("workflow_of_author")
    module.__file__ = FILE
    exec(compile(HEAD + source, FILE, "exec"), vars(module))
    return review_code(module.wf, {FILE: HEAD + source}.get)


def rules(phase: str, *lines: str) -> list[str]:
    """What is found in a handler with these lines."""
    body = "\n".join(f"    {line}" for line in lines)
    return [
        finding.rule.name
        for finding in reviewed(f"{phase}\nasync def handler(ctx: Context) -> int:\n{body}\n    return 1")
    ]


@pytest.mark.parametrize(
    ("line", "rule"),
    [
        ("time.time()", "clock"),
        ("now()", "clock"),
        ("stamp()", "clock"),
        ("datetime.now(UTC)", "clock"),
        ("calendar.date.today()", "clock"),
        ("datetime.fromtimestamp(ctx.deadline)", "time_zone"),
        ("random.random()", "chance"),
        ("choice([1, 2])", "chance"),
        ("Random().random()", "chance"),
        ("uuid.uuid4()", "chance"),
        ("secrets.token_hex(4)", "chance"),
        ("await price()", "network"),
        ("open('prices.json')", "files"),
        ("HERE.with_name('prices.json').read_text()", "files"),
        ("os.environ['PRICE']", "environment"),
        ("os.getenv('PRICE')", "environment"),
        ("hash('text')", "hash"),
        ("[one for one in {'a', 'b'}]", "set_order"),
        ("','.join(NAMES)", "set_order"),
        ("list(NAMES | {'c'})", "set_order"),
        ("[*NAMES]", "set_order"),
        ("ctx.operator", "operator"),
    ],
)
def test_nondeterminism_is_reported_only_where_operators_must_agree(line: str, rule: str) -> None:
    assert rules(COMPUTES, line) == rules(WAITS, line) == [rule]
    assert rules(OBSERVES, line) == []


@pytest.mark.parametrize(
    "line",
    [
        "datetime.fromtimestamp(ctx.deadline, UTC)",
        "Random(ctx.execution_id).random()",
        "Series().time()",
        "sorted(NAMES), len(NAMES), sum(len(one) for one in NAMES), 'a' in NAMES",
        "print(time.time())",
        "log.info('took %s', time.monotonic())",
        "await asyncio.sleep(0)",
        "await ctx.chain.balance('0x' + '11' * 20)",
        "time = Series(); time.time()",
    ],
)
def test_deterministic_code_is_no_finding(line: str) -> None:
    assert rules(COMPUTES, line) == []


def test_a_name_that_is_defined_nowhere_is_found_before_the_handler_fails() -> None:
    assert rules(OBSERVES, "HERRE.exists()") == rules(OBSERVES, "fetsh()") == ["undefined"]
    bound = (
        "match NAMES:",
        "    case {'a': x, **rest}:",
        "        print(x, rest)",
        "    case [first, *others]:",
    )
    assert rules(OBSERVES, *bound, "        print(first, others)", "later: Unknown = __name__") == []


def test_a_loop_over_a_set_is_found_by_the_name_that_it_was_given() -> None:
    assert rules(COMPUTES, "seen = set(range(3))", "for one in seen:", "    print(one)") == ["set_order"]
    assert rules(COMPUTES, "seen = sorted(set(range(3)))", "for one in seen:", "    print(one)") == []


@pytest.mark.parametrize("phase", [OBSERVES, COMPUTES])
@pytest.mark.parametrize(
    "line",
    [
        "asyncio.sleep(1)",
        "ctx.chain.balance('0x')",
        "1 + asyncio.sleep(1)",
        "int(asyncio.sleep(1))",
        "x = asyncio.sleep(1)",
        "x = ctx.chain.balance('0x'); return x + 1",
        "x: int = ctx.chain.balance('0x'); return x",
        "x = ctx.chain.balance('0x'); return [x, 1]",
        "x = ctx.chain.balance('0x'); return os.fsdecode(json.dumps(x))",
        "a, b = ctx.chain.balance('0x')",
        "[asyncio.sleep(1) for _ in range(2)]",
        "sum(asyncio.sleep(1) for _ in range(2))",
        "prices = [asyncio.sleep(1) for _ in range(2)]; return max(prices)",
        "asyncio.gather(*(asyncio.sleep(1) for _ in range(2)))",
    ],
)
def test_a_missing_await_is_found_in_every_phase(phase: str, line: str) -> None:
    assert rules(phase, line) == ["not_awaited"]


def test_coroutine_awaited_elsewhere_is_not_reported() -> None:
    lines = (
        "a = price()",
        "b = asyncio.create_task(price())",
        "await asyncio.gather(a, *[price(), price()])",
        "await b",
        "several = [price(), price()]",
        "for one in several: await one",
        "async def more() -> list[asyncio.Task[int]]: return [asyncio.create_task(price())]",
    )
    assert rules(OBSERVES, *lines) == []


@pytest.mark.parametrize(
    "line",
    [
        "await asyncio.gather(*(price() for _ in range(2)))",
        "await asyncio.gather(*[price() for _ in range(2)])",
        "await asyncio.gather(*list(price() for _ in range(2)))",
        "await asyncio.gather(*(price() if n else price() for n in range(2)))",
        "calls = [price() for _ in range(2)]; print(len(calls)); await asyncio.gather(*calls)",
        "calls = {n: price() for n in range(2)}; await asyncio.gather(*calls.values())",
        "[await call for call in asyncio.as_completed([price() for _ in range(2)])]",
        "calls = []; calls.extend(price() for _ in range(2)); await asyncio.gather(*calls)",
        "calls = list(); calls.append(price()); await asyncio.gather(*calls)",
        "await (price() if ctx.payload else price())",
    ],
)
def test_coroutines_collected_and_then_awaited_are_not_reported(line: str) -> None:
    assert rules(OBSERVES, line) == []


@pytest.mark.parametrize("line", ["time.sleep(1)", "fetch()", "subprocess.run(['true'])"])
def test_blocking_call_is_reported_unless_run_in_a_thread(line: str) -> None:
    assert rules(OBSERVES, line) == ["blocking"]
    assert rules(OBSERVES, f"await asyncio.to_thread(lambda: {line})") == []


@pytest.mark.parametrize(
    "line",
    [
        "await asyncio.to_thread(urllib.request.urlopen, 'http://127.0.0.1:9', timeout=5)",
        "await asyncio.get_running_loop().run_in_executor(None, urllib.request.urlopen, 'http://127.0.0.1:9')",
        "await asyncio.to_thread(fetch)",
    ],
)
def test_nondeterministic_read_in_a_thread_is_reported(line: str) -> None:
    assert rules(COMPUTES, line) == ["network"]
    assert rules(OBSERVES, line) == (["sockets"] if "urlopen" in line else [])


def test_results_can_be_read_of_phases_in_after_alone() -> None:
    found = reviewed(
        f"""
{OBSERVES}
async def first(ctx: Context) -> int:
    return 1

{COMPUTES}
async def second(ctx: Context) -> int:
    return 1

def both(ctx: Context) -> int:
    return ctx.result(first) + ctx.result(second)

@wf.immediate(after=["first"], **common)
async def third(ctx: Context) -> int:
    return both(ctx)

@wf.aggregation(after=[first, second], **common)
async def fourth(ctx: Context) -> int:
    return both(ctx) if ctx.has_result(third) else 1
"""
    )
    assert [(finding.phase, finding.code, finding.rule.name) for finding in found] == [
        (2, "ctx.result(second)", "not_in_after"),
        (3, "ctx.has_result(third)", "not_in_after"),
    ]


def test_reducers_conditions_and_tasks_must_agree_and_a_watch_may_look() -> None:
    found = reviewed(
        """
from hourglass import TaskContext, at_time

@reducer("odd/1")
def odd(seen):
    return random.choice(seen).value

async def watch(ctx: Context) -> int:
    return int(time.time())

@wf.coordination(reduce=odd, **common)
async def first(ctx: Context) -> int:
    return 1

@wf.conditional(when=lambda ctx: at_time(int(time.time())), watch=watch, **common)
async def second(ctx: Context) -> int:
    return 1

@wf.task
async def task(ctx: TaskContext) -> bytes:
    return os.urandom(4)
"""
    )
    assert [(finding.phase, finding.rule.name) for finding in found] == [
        (0, "chance"),
        (1, "clock"),
        (None, "chance"),
    ]


def test_functions_that_look_at_events_are_read_too() -> None:
    event = 'chain_event("0x" + "01" * 20, "Paid(uint256)", where=lambda paid: paid > random.random())'
    for when in (event, f"lambda ctx: {event}"):
        found = reviewed(
            f"from hourglass import chain_event\n@wf.conditional(when={when}, **common)\n"
            "async def handler(ctx: Context) -> int:\n    return 1"
        )
        assert [finding.rule.name for finding in found] == ["chance"]


@pytest.mark.parametrize(
    ("call", "is_found"),
    [
        ("ctx.awaited.args(SWAP)", True),
        ("ctx.awaited.args('Paid(uint256,address)')", True),
        ("await ctx.chain.events('0x', SWAP, None, since=5)", True),
        ("ctx.awaited.args('Paid(uint256,address indexed)')", False),
        ("ctx.awaited.args('Paid(uint256)')", False),
        ("ctx.awaited.args('Transfer(address,address,uint256)')", False),
        ("ctx.awaited.args(str(SWAP))", False),
    ],
)
def test_an_event_whose_indexed_arguments_are_not_marked_is_found(call: str, is_found: bool) -> None:
    (*found,) = reviewed(
        f"SWAP = 'Swap(address,uint256,uint256,address)'\n{COMPUTES}\nasync def handler(ctx: Context) -> int:\n"
        f"    {call}\n    return 1"
    )
    assert [finding.rule.name for finding in found] == ["indexed"] * is_found


def test_a_finding_names_line_and_remedy_and_a_comment_silences_it() -> None:
    assert rules(COMPUTES, "time.time()  # hourglass: ignore") == []
    assert rules(COMPUTES, "time.time()  # hourglass: ignore[clock]") == []
    assert rules(COMPUTES, "time.time()  # hourglass: ignore[chance]") == ["clock"]
    (found,) = reviewed(f"{COMPUTES}\nasync def handler(ctx: Context) -> int:\n    return int(time.time())")
    line = len(HEAD.splitlines()) + 3
    assert str(found).startswith(
        f"workflow.py, line {line}: `time.time()` differs between operators: use `ctx.deadline`"
    )


@pytest.mark.parametrize("line", ["await ctx.http.get('https://api.test')", "dict(http_client=ctx.http)"])
def test_ctx_http_is_reported_only_in_deterministic_handlers(line: str) -> None:
    assert (rules(COMPUTES, line), rules(OBSERVES, line)) == (["network"], [])


@pytest.mark.parametrize(
    "line",
    [
        "await asyncio.to_thread(urllib.request.urlopen, 'https://api.test')",
        "import aiohttp; aiohttp.ClientSession()",
        "import httpx; httpx.AsyncClient()",
        "import socket; socket.socket()",
    ],
)
def test_own_connections_are_reported_in_observations(line: str) -> None:
    assert rules(OBSERVES, line) == ["sockets"]


SOURCES = """
def from_requests():
    import requests
    return requests.get(URL)

async def from_aiohttp():
    import aiohttp
    return aiohttp.ClientSession()

async def from_web3():
    from web3 import AsyncHTTPProvider, AsyncWeb3
    return await AsyncWeb3(AsyncHTTPProvider(URL)).eth.gas_price

class Sources:
    ask = staticmethod(from_aiohttp)

URL, TABLE = "https://api.test", {"a": from_requests, "b": from_web3, "c": stamp}
"""


@pytest.mark.parametrize(
    ("expression", "libraries"),
    [
        ("globals()[name]", ["requests", "aiohttp", "AsyncHTTPProvider"]),
        ("globals()['from_' + name]", ["requests", "aiohttp", "AsyncHTTPProvider"]),
        ("globals().get(f'from_a{name}')", ["aiohttp"]),
        ("globals()['from_web3']", ["AsyncHTTPProvider"]),
        ("globals()['from']", []),
        ("getattr(Sources, name)", ["aiohttp"]),
        ("TABLE[name]", ["requests", "AsyncHTTPProvider"]),
    ],
)
def test_connections_are_reported_in_functions_selected_at_run_time(
    expression: str, libraries: list[str]
) -> None:
    handler = (
        f"async def handler(ctx: Context) -> int:\n    name = ctx.payload.decode()\n    return {expression}()"
    )
    found = reviewed(f"{SOURCES}\n{OBSERVES}\n{handler}")
    assert [(each.rule.name, re.split(r"\W", each.code)[0]) for each in found] == [
        ("sockets", library) for library in libraries
    ]


def test_a_function_that_may_belong_to_another_phase_need_not_be_deterministic() -> None:
    assert rules(COMPUTES, "globals()[ctx.payload.decode()]()") == []
    assert rules(COMPUTES, "globals()['stamp']()") == ["clock"]


def test_web3_with_a_custom_provider_opens_no_socket() -> None:
    assert rules(OBSERVES, "from web3 import AsyncWeb3", "await AsyncWeb3(Series()).eth.get_block(1)") == []


@pytest.mark.parametrize("phase", [OBSERVES, COMPUTES])
@pytest.mark.parametrize(
    "line",
    [
        "import polars as pl; pl.DataFrame().select(pl.col('a'))",
        "import tempfile; tempfile.NamedTemporaryFile()",
    ],
)
def test_polars_and_temporary_files_are_reported_once(phase: str, line: str) -> None:
    assert rules(phase, line) == ["sandbox"]
