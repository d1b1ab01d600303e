"""Real agents whose handlers raise, print and return secrets: one runs Python, the other a gRPC performer."""

import asyncio
import base64
import json
from pathlib import Path

import pytest
from support.nodes.account_keys import use_account_key
from support.nodes.local_network_driver import LocalNetworkDriver
from support.servers.foreign_performer import command
from support.waiting import TIMEOUT_S

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.localnet.nats_server import free_port
from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = pytest.mark.network


KEYS = {"python": "7be04d1a93c6f258", "grpc": "c41f9e07b2a6d835"}
FEED = "https://api.example.com/v3/simple/price?ids=ethereum"


def contents(folder: Path) -> dict[str, bytes]:
    """Logs and journals: every file but the settings."""
    files = (file for file in folder.rglob("*") if file.is_file() and file.name != "config.yaml")
    return {str(file): file.read_bytes() for file in files}


async def require_reasons(play: LocalNetworkDriver, spec: str, payload: bytes, **reasons: str) -> bytes:
    """Start an execution, and wait for these operators' refusals. Return what the aggregator received."""
    execution = await play.execute(spec, payload)

    async def refused() -> bool:
        return reasons.items() <= (await play.reasons(execution, 0)).items()

    await play.until(f"{reasons} for {payload!r}", refused)
    return json.dumps(await play.phase_report(execution, 0), ensure_ascii=False).encode()


async def test_handler_secrets_never_reach_the_bus_a_log_or_a_signature(
    workflows: Path, tmp_path: Path
) -> None:
    file, address, key_file = workflows / "careless.py", f"127.0.0.1:{await free_port()}", tmp_path / "link"
    python, grpc = f"{file}:careless", f"{file}:foreign"
    environment = {"PAIR": "ETH/USD", "FEED": FEED, "RETRIES": "1", "READS": str(key_file)}
    performer = {
        "address": address,
        "command": list(command(address)),
        "environment": {"SOURCE_API_KEY": KEYS["grpc"]},
        "patience_s": TIMEOUT_S,
    }
    operators = (
        OperatorPlan("python", {1: 1}, (python,), environment | {"SOURCE_API_KEY": f"{KEYS['python']}\n"}),
        OperatorPlan("grpc", {2: 1}, (), performer=performer),
    )

    async def prepare(network: LocalNetwork) -> None:
        use_account_key(network.agents[0])  # It is the only key that lies unencrypted in a file.

    plan = NetworkPlan(operators, (1, 2), pace={"solicit_s": 0.5})
    async with start_local(plan, prepare=prepare) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            play = LocalNetworkDriver(network, chain, config)
            received = b""
            for spec, name in ((python, "python"), (grpc, "grpc")):
                received += await require_reasons(play, spec, b"raise", **{name: "handler_failed"})
                received += await require_reasons(play, spec, b"raise at length", **{name: "handler_failed"})
                received += await require_reasons(play, spec, b"return", **{name: "secret_in_result"})
            received += await require_reasons(play, python, b"reduce", python="secret_in_result")
            for pattern in ("*.key", "password"):
                key_file.unlink(missing_ok=True)
                key_file.symlink_to(next((network.folder / "python").glob(pattern)))
                received += await require_reasons(play, python, b"key file", python="secret_in_result")
            honest = await play.execute(python, b"price")
            assert await play.until_ended(honest) is ExecutionStatus.COMPLETED
            assert await play.result(honest, 0) == f"ETH/USD from {FEED}".encode()
        written, logs = await asyncio.to_thread(contents, network.folder), network.logs()
    assert received.decode().count("Invalid header value b'…") >= len(KEYS)
    written["the refusals"] = received
    for name, key in KEYS.items():
        assert "Invalid header value b'…" in logs[name].replace("\\u2026", "…")
        assert "sending Basic bWU6" in logs[name]
        # The start of the key is what a truncation would leave.
        forms = (key[:10].encode(), key.encode().hex().encode(), base64.b64encode(key[:12].encode()))
        assert [place for place, data in written.items() if any(form in data for form in forms)] == []
