"""The test kit's mocks for `ctx.http` and `ctx.secret`."""

import pickle
import subprocess
import sys
from typing import Any

import httpx
import pytest

from hourglass import Context, HttpRefusedError, Workflow, majority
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
async def test_mock_refuses_what_an_agent_refuses(url: str, options: dict[str, Any], reason: Reason) -> None:
    options = {"http": echo_in_reverse, "secrets": IN_QUERY, **options}
    ctx = context_for(fetch, url.encode(), **options)
    with pytest.raises(HttpRefusedError) as raised:
        await fetch.handler(ctx)
    assert raised.value.reason is reason


def test_undeclared_secret_is_rejected() -> None:
    with pytest.raises(ValueError, match="OTHER"):
        context_for(fetch, secrets={"OTHER": "abc"})


def test_context_in_another_process_has_no_http() -> None:
    copy = pickle.loads(pickle.dumps(context_for(fetch, http=echo_in_reverse)))
    with pytest.raises(HttpRefusedError):
        _ = copy.http


def test_defining_a_workflow_does_not_import_httpx() -> None:
    code = "import sys; from hourglass import Workflow; sys.exit('httpx' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
