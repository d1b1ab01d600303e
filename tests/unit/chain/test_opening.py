"""Which endpoints web3.py is loaded for, and what is said where it is not installed."""

import subprocess
import sys

import pytest

from hourglass.chain.config import EndpointConfig
from hourglass.chain.endpoints.opening import open_endpoint
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

STARTS = """
import asyncio, sys
import aggregator.node, agent.node, hourglass.cli.nodes.aggregator
from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.opening import create_head_notifier, open_endpoint

async def start():
    config = ChainConfig(rpc_url={url!r}, chain_id=1, state_machine="0x" + "aa" * 20)
    async with open_endpoint(config.endpoints[0], 1.0):
        create_head_notifier(config)
    print("web3" in sys.modules)

asyncio.run(start())
"""


@pytest.mark.processes
@pytest.mark.parametrize(
    ("url", "is_loaded"), [("https://a", False), ("wss://a", True), ("/run/geth.ipc", True)]
)
def test_only_who_has_a_websocket_or_a_socket_waits_for_web3(url: str, is_loaded: bool) -> None:
    """Asks no endpoint: connections are opened with the first request."""
    ran = subprocess.run(
        [sys.executable, "-c", STARTS.format(url=url)], capture_output=True, text=True, check=True
    )
    assert ran.stdout.strip() == str(is_loaded)


async def test_missing_web3_error_names_the_package_to_install(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "hourglass.chain.endpoints.web3_provider", None)
    with pytest.raises(ConfigError) as missing:
        async with open_endpoint(EndpointConfig("wss://rpc.example.org/s3cr3t"), 1.0):
            pass
    assert missing.value.reason is Reason.INVALID_CONFIG
    assert "wss://rpc.example.org needs web3.py: pip install 'hourglass-workflow[client]'" in str(
        missing.value
    )
    assert "s3cr3t" not in str(missing.value)
