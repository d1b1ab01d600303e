"""The manual's table of libraries is true, and its examples run. Every request goes to a mock on this machine."""

import asyncio
import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import httpx
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from support.cases.confined_handlers import confined_cases

from agent.egress.config import EgressConfig
from agent.egress.egress import Egress
from agent.egress.gateway import Gateway
from hourglass import Context, Workflow, median
from hourglass.project.sandbox_errors import NO_EPOLL, NO_SOCKETS
from hourglass.releases.install import install_dependencies
from hourglass.releases.lock_files import parse_requirements
from hourglass.testing.handlers import context_for

ROOT = Path(__file__).parents[3]
LOCK = ROOT / "requirements" / "libraries.txt"
PAGE = (ROOT / "docs" / "reference" / "releases.md").read_text("utf-8").partition("\n## Libraries\n")[2]
EXAMPLES = re.findall(r"^```python compile-only\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
ROWS = re.findall(r"^\| `([\w-]+)` \| ([\d.]+) \| (Yes|No) \|", PAGE, re.MULTILINE)
KEY = "mock-key-0123456789abcdef"
LLM_HOSTS = ["api.openai.com", "api.anthropic.com", "generativelanguage.googleapis.com"]
HOSTS = [*LLM_HOSTS, "api.kraken.com", "rpc.example.com"]
CASES = {
    "openai": ('await ask_openai(ctx, "model", "Did it rain?")', "yes"),
    "anthropic": ('await ask_anthropic(ctx, "model", "Did it rain?")', "yes"),
    "google-genai": ('await ask_gemini(ctx, "model", "Did it rain?")', "yes"),
    "ccxt": ('await last_price(ctx, "ETH/USD")', "5001.5"),
    "web3": ("await gas_price(ctx)", "7"),
    "eth-account": (
        "from eth_account import Account; Account.from_key((1).to_bytes(32)).address",
        "0x7E5F4552091A69125d5DfCb7b8C2659029395Bdf",
    ),
    "pydantic": ('import pydantic; pydantic.TypeAdapter(list[int]).validate_json("[1]")', "[1]"),
    "numpy": ("import numpy; numpy.linalg.solve([[2, 0], [0, 4]], [2, 8]).tolist()", "[1.0, 2.0]"),
    "pandas": (
        'import io, pandas; pandas.read_csv(io.StringIO("a,b\\nx,2\\nx,6")).groupby("a").b.median().to_dict()',
        "{'x': 4.0}",
    ),
    "pyarrow": (
        (
            "import io, pyarrow, pyarrow.parquet as parquet; file = io.BytesIO(); "
            'parquet.write_table(pyarrow.table({"a": [1, 2]}), file); parquet.read_table(file).to_pydict()'
        ),
        "{'a': [1, 2]}",
    ),
    "scikit-learn": (
        (
            "from sklearn.ensemble import IsolationForest; "
            "IsolationForest(n_estimators=9, random_state=0, n_jobs=-1).fit([[1], [2], [1], [90]]).predict([[90]])"
        ),
        "[-1]",
    ),
    "duckdb": ('median_of([1, 5, 90]), duckdb.sql("select 2").fetchall()', "(5.0, [(2,)])"),
    "polars": ('import polars; polars.DataFrame({"a": [1, 1], "b": [1, 2]}).group_by("a").sum()', NO_EPOLL),
    "httpx": ("import httpx; await httpx.AsyncClient().get(url)", NO_SOCKETS),
    "requests": ("import requests; requests.get(url)", NO_SOCKETS),
    "aiohttp": ("import aiohttp; await aiohttp.ClientSession().get(url)", NO_SOCKETS),
}
"""Statements that use each library, and the last one's value, or the explanation of its failure."""
WITHOUT_ADAPTER = {
    "ccxt": "await ccxt.kraken().fetch(url)",
    "web3": "await AsyncWeb3(AsyncWeb3.AsyncHTTPProvider(url, exception_retry_configuration=None)).eth.gas_price",
}
KRAKEN = {
    "Assets": {name: {"altname": name, "decimals": 8, "status": "enabled"} for name in ("ETH", "USD")},
    "AssetPairs": {
        "ETHUSD": {"altname": "ETHUSD", "base": "ETH", "quote": "USD", "pair_decimals": 2, "lot_decimals": 8}
    },
    "Ticker": {"ETHUSD": {"c": ["5001.5", "1"]}},
}


def examples_of(library: str) -> str:
    return "".join(text for text in EXAMPLES if re.match(rf"(from|import) {library.split('-')[0]}\b", text))


def source_of(library: str) -> str:
    """Return the library's cases. Each runs the page's examples first, because loading has a fixed time limit."""
    source = ""
    for name, code in (("documented", CASES[library][0]), ("plain", WITHOUT_ADAPTER.get(library, "None"))):
        *statements, last = code.split("; ")
        body = [f"exec({examples_of(library)!r}, globals())", *statements, f"return {last}"]
        source += f"\nasync def case_{name}(ctx, url):\n    {'; '.join(body)}\n"
    return source


def reply_to(path: str, body: bytes, has_key: bool) -> dict[str, Any]:
    if path.startswith("/0/public/"):
        return {"error": [], "result": KRAKEN[path.rpartition("/")[2]]}
    if b"eth_gasPrice" in body:
        return {"jsonrpc": "2.0", "id": json.loads(body)["id"], "result": "0x7"}
    text = "yes" if has_key and b"Did it rain?" in body else "the key or the question is missing"
    return {
        "output": [{"type": "message", "content": [{"type": "output_text", "text": text}]}],
        "content": [{"type": "text", "text": text}],
        "candidates": [{"content": {"parts": [{"text": text}]}}],
    }


async def mock_api(request: web.Request) -> web.Response:
    has_key = any(KEY in value for value in request.headers.values())
    return web.json_response(reply_to(request.path, await request.read(), has_key))


def test_every_row_has_a_case_and_the_locked_version() -> None:
    locked = {each.name: each.version for each in parse_requirements(LOCK.read_bytes())}
    assert [library for library, _, _ in ROWS] == list(CASES)
    for library, version, works in ROWS:
        assert locked[library].startswith(f"{version}."), library
        assert (works == "No") == (CASES[library][1] in (NO_EPOLL, NO_SOCKETS)), library
    assert all(any(example in examples_of(library) for library in CASES) for example in EXAMPLES)


async def test_web3_reads_through_the_documented_provider() -> None:
    service, names = Workflow("rpc", hosts=HOSTS), dict[str, Any](Context=Context)
    exec(examples_of("web3"), names)
    phase = service.coordination(operator_set=1, threshold="67%", timeout=60, reduce=median)(
        names["gas_price"]
    )

    def node(request: httpx.Request) -> httpx.Response:
        return httpx.Response(200, json=reply_to(request.url.path, request.content, False))

    assert await phase.handler(context_for(phase, http=node)) == 7


@pytest.mark.soak
@pytest.mark.timeout(1_200)
async def test_every_library_behaves_as_documented_in_a_confined_release(tmp_path: Path) -> None:
    wheels, packages, key = tmp_path / "wheels", tmp_path / "packages", tmp_path / "key"
    download = [sys.executable, "-m", "pip", "download", "-q", "--no-deps", "--only-binary", ":all:"]
    await asyncio.to_thread(subprocess.run, [*download, "-r", str(LOCK), "-d", str(wheels)], check=True)
    await install_dependencies(parse_requirements(LOCK.read_bytes()), packages, wheels)
    key.touch(0o600)
    key.write_text(KEY)
    application, wrong = web.Application(), {}
    application.router.add_route("*", "/{path:.*}", mock_api)
    async with TestServer(application) as server:
        url = f"http://localhost:{server.port}"
        settings = {
            "mock_hosts": dict.fromkeys(HOSTS, url),
            "secrets": {"LLM_KEY": {"file": key, "hosts": LLM_HOSTS}},
        }
        async with Gateway(EgressConfig.model_validate(settings)) as gateway:
            egress = Egress(HOSTS, ["LLM_KEY"], gateway)
            for library, _, works in ROWS:
                async with confined_cases(tmp_path / library, source_of(library), (packages,), egress) as run:
                    outcome, expected = await run("documented", url), CASES[library][1]
                    if not (outcome == expected if works == "Yes" else expected in outcome[:120]):
                        wrong[library] = outcome
                    if library in WITHOUT_ADAPTER and not (outcome := await run("plain", url)).startswith(
                        NO_SOCKETS
                    ):
                        wrong[f"{library} without its adapter"] = outcome
    assert wrong == {}
