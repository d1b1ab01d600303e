"""The secrets, mock servers and sandbox that `hourglass dev` gives its operators."""

from pathlib import Path

import httpx
import pytest

from agent.egress.config import EgressConfig
from agent.egress.egress import Egress
from agent.egress.gateway import Gateway
from agent.sandbox.confinement import require_confined
from hourglass.cli.local.handler_access import parse_secrets, with_access, with_sandbox
from hourglass.cli.local.project_network import serve_mock
from hourglass.errors import ConfigError
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan
from hourglass.localnet.node_files import NodeFolder
from hourglass.operations.project.settings import DevConfig
from hourglass.workflow.handler.permissions import Permissions, placeholder_for

PLAN = NetworkPlan((OperatorPlan("first", 1, ()), OperatorPlan("second", 1, ())))
DECLARED = [Permissions(("api.example",), ("API_KEY",)), Permissions(("other.example",))]


async def test_mock_server_receives_the_request_with_its_secret(tmp_path: Path) -> None:
    seen: list[httpx.Request] = []

    def api(request: httpx.Request) -> httpx.Response:
        seen.append(request)
        return httpx.Response(201, text="created")

    settings = DevConfig.model_validate({"secrets": {"API_KEY": {"query": ["key"]}}})
    async with serve_mock(lambda: api) as url:
        plan = with_access(
            PLAN, DECLARED, settings, {"API_KEY": "value-1234"}, {"API.example": url + "/{name}"}
        )
        config = EgressConfig.model_validate(plan.operators[1].access.write(NodeFolder(tmp_path, tmp_path)))
        assert config.secrets["API_KEY"].hosts == ("api.example",)
        async with Gateway(config) as gateway:
            egress = Egress(["api.example"], ["API_KEY"], gateway)
            target = f"https://api.example/v1?key={placeholder_for('API_KEY')}"
            reply = await egress.serve(["POST", target, [], b"body", 5, 0], float("inf"))
            direct = await egress.serve(["GET", url, [], b"", 5, 0], float("inf"))
    assert (reply["status"], reply["body"], direct["reason"]) == (201, b"created", "host_not_declared")
    assert [(str(request.url), request.content) for request in seen] == [
        ("https://api.example/second/v1?key=value-1234", b"body")
    ]


@pytest.mark.parametrize(
    ("secrets", "mocks", "message"),
    [
        ({"APIKEY": "value"}, {}, "No workflow lists APIKEY"),
        ({}, {"apis.example": "http://127.0.0.1:1"}, "Cannot mock 'apis.example'"),
        ({}, {"api.example": "http://other.example:80"}, "as http://127.0.0.1:PORT"),
        ({}, {"api.example": "http://127.0.0.1:1@other.example"}, "as http://127.0.0.1:PORT"),
        ({}, {"api.example": "http://127.0.0.1:70000"}, "as http://127.0.0.1:PORT"),
    ],
)
def test_mistakes_are_rejected(secrets: dict[str, str], mocks: dict[str, str], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        with_access(PLAN, DECLARED, DevConfig(), secrets, mocks)


def test_secret_comes_from_the_option_or_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SECOND", "two")
    assert parse_secrets(["FIRST=a=b", "SECOND"]) == {"FIRST": "a=b", "SECOND": "two"}
    for bare_value in ("sk-live-1234", "sk_live_1234"):
        with pytest.raises(ConfigError) as rejected:
            parse_secrets([bare_value])
        assert "1234" not in str(rejected.value)


async def test_system_without_a_sandbox_gets_a_warning(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    async def probe() -> int:
        return require_confined({"unconfined": "Landlock is disabled"})

    monkeypatch.setattr("agent.performers.probe.probe_sandbox", probe)
    warnings: list[str] = []
    assert (await with_sandbox(PLAN, tmp_path, warnings.append)).sandbox is None
    (warning,) = warnings
    assert "cannot confine handlers" in warning
    assert "Landlock is disabled" in warning
