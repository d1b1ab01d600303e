"""The test kit's mocks for `ctx.http` and `ctx.secret`."""

import importlib.util
import pickle
import subprocess
import sys
import zlib
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from hourglass import Context, HttpRefusedError, Workflow, majority
from hourglass.project.handler_sources import exception_text
from hourglass.reasons import Reason
from hourglass.testing.handlers import context_for
from hourglass.testing.mock_http import MockSecret

workflow = Workflow("fetching", hosts=["api.test"], secrets=["KEY"])


@workflow.coordination(operator_set=1, threshold="67%", timeout=60, reduce=majority)
async def fetch(ctx: Context) -> str:
    async with ctx.http as client:
        return (await client.get(ctx.payload.decode(), params={"key": ctx.secret("KEY")})).text


def echo_in_reverse(request: httpx.Request) -> httpx.Response:
    return httpx.Response(200, text=request.url.params["key"][::-1])


IN_QUERY = {"KEY": MockSecret("abc", query=["key"])}


@pytest.mark.parametrize("http", [echo_in_reverse, httpx.MockTransport(echo_in_reverse)])
async def test_mock_receives_the_secret(http: httpx.MockTransport) -> None:
    ctx = context_for(fetch, b"https://api.test/", http=http, secrets=IN_QUERY)
    assert [await fetch.handler(ctx), await fetch.handler(ctx)] == ["cba", "cba"]


@pytest.mark.parametrize(
    ("url", "options", "reason"),
    [
        ("https://other.test/", {}, Reason.HOST_NOT_DECLARED),
        ("http://api.test/", {}, Reason.ADDRESS_FORBIDDEN),
        ("https://api.test/", {"secrets": {}}, Reason.SECRET_MISSING),
        ("https://api.test/", {"secrets": {"KEY": "abc"}}, Reason.SECRET_NOT_ALLOWED),
        ("https://api.test/", {"http": None}, Reason.NO_HTTP),
    ],
)
async def test_mock_rejects_what_an_agent_rejects(url: str, options: dict[str, Any], reason: Reason) -> None:
    options = {"http": echo_in_reverse, "secrets": IN_QUERY, **options}
    ctx = context_for(fetch, url.encode(), **options)
    with pytest.raises(HttpRefusedError) as raised:
        await fetch.handler(ctx)
    assert raised.value.reason is reason


@pytest.fixture
def httpx2() -> Iterator[Any]:
    """A second copy of httpx under its fork's name, which shares no class with httpx. `make soak` uses the fork."""
    spec = importlib.util.spec_from_file_location("httpx2", httpx.__file__)
    assert spec is not None
    assert spec.loader is not None
    module = sys.modules["httpx2"] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    yield module
    for name in [name for name in sys.modules if name.partition(".")[0] == "httpx2"]:
        del sys.modules[name]


async def test_httpx2_client_uses_only_that_librarys_classes(httpx2: Any) -> None:
    def server(request: httpx.Request) -> httpx.Response:
        if request.url.path == "/down":
            raise httpx.ConnectError("down")
        return httpx.Response(200, content=request.content + request.url.params["key"][::-1].encode())

    ctx = context_for(fetch, http=server, secrets=IN_QUERY)
    assert isinstance(ctx.httpx2, httpx2.AsyncClient)
    assert not isinstance(ctx.http, httpx2.AsyncClient)
    async with ctx.httpx2 as client:
        response = await client.post("https://api.test/", params={"key": ctx.secret("KEY")}, content=b"body ")
    assert (type(response), response.text) == (httpx2.Response, "body cba")
    with pytest.raises(httpx2.ConnectError):
        await ctx.httpx2.get("https://api.test/down")
    with pytest.raises(httpx2.TransportError) as raised:
        await ctx.httpx2.get("https://other.test/")
    assert isinstance(raised.value, HttpRefusedError)
    assert raised.value.reason is Reason.HOST_NOT_DECLARED


async def test_raw_deflate_is_read_within_the_size_limit() -> None:
    def serving(body: bytes) -> Context:
        stream, headers = httpx.ByteStream(zlib.compress(body, wbits=-15)), {"Content-Encoding": "deflate"}
        return context_for(fetch, http=lambda _: httpx.Response(200, headers=headers, stream=stream))

    assert (await serving(b'{"cents": 500100}').http.get("https://api.test/")).json() == {"cents": 500_100}
    with pytest.raises(HttpRefusedError) as raised:
        await serving(bytes(4 * 2**20 + 1)).http.get("https://api.test/")
    assert raised.value.reason is Reason.HTTP_LIMIT_EXCEEDED


def labelled(encoding: str, body: bytes) -> Context:
    headers = {"Content-Encoding": encoding}
    return context_for(
        fetch,
        http=lambda _: httpx.Response(200, headers=headers, stream=httpx.ByteStream(body)),
        secrets={"KEY": MockSecret("7be04d1a93c6f258", query=["key"])},
    )


@pytest.mark.parametrize("encoding", ["UTF-8", "utf8", "ISO-8859-1", "none", "gzip, UTF-8", "identity, gzip"])
async def test_a_character_set_as_content_encoding_is_ignored_and_secrets_are_scrubbed(encoding: str) -> None:
    body = b"padding " * 50 + b"7be04d1a93c6f258"
    ctx = labelled(encoding, zlib.compress(body, wbits=31) if "gzip" in encoding else body)
    response = await ctx.http.get("https://api.test/", params={"key": ctx.secret("KEY")})
    assert response.text == "padding " * 50 + ctx.secret("KEY")


@pytest.mark.parametrize("encoding", ["br", "zstd", "UTF-16", "utf-8, br", "gzip, gzip"])
async def test_a_content_encoding_that_could_hide_a_secret_is_rejected(encoding: str) -> None:
    with pytest.raises(httpx.ReadError, match="encoding"):
        await labelled(encoding, b"body").http.get("https://api.test/")


def test_undeclared_secret_is_rejected() -> None:
    with pytest.raises(ValueError, match="OTHER"):
        context_for(fetch, secrets={"OTHER": "abc"})


def test_context_in_another_process_has_no_http() -> None:
    copy = pickle.loads(pickle.dumps(context_for(fetch, http=echo_in_reverse)))
    with pytest.raises(HttpRefusedError):
        _ = copy.http


@pytest.mark.processes
def test_defining_a_workflow_does_not_import_httpx() -> None:
    code = "import sys; from hourglass import Workflow; sys.exit('httpx' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


async def test_rejection_that_an_sdk_wraps_is_named_in_the_handlers_error() -> None:
    with pytest.raises(HttpRefusedError) as refused:
        await context_for(fetch, http=echo_in_reverse).http.get("https://other.test/")
    wrapped = RuntimeError("Connection error.")
    wrapped.__cause__ = refused.value
    assert "Connection error, after host_not_declared: other.test" in exception_text(wrapped)
