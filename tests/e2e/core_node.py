"""Runs an agent or an aggregator with the core alone: `python core_node.py agent|aggregator CONFIG [MODULE...]`.

`test_amputation.py` starts this script in a copy of the source that has no `hourglass` command. When the node is ready,
the script prints one line of JSON: where the node's code came from, and which of the MODULEs it can import.
"""

import asyncio
import json
import signal
import sys
from importlib.util import find_spec
from pathlib import Path

import structlog
import yaml

import agent.node
import aggregator.node
import hourglass
import messages
from agent.config import AgentConfig
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.performers.code_files import CodeFiles
from agent.performers.opening import open_performer
from agent.signer.opening import open_signer
from aggregator.config import AggregatorConfig
from hourglass.bls.signatures import default_backend
from hourglass.bus.nats import NatsBus
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.account import open_account


def report_ready(_node: object) -> None:
    """Print the origin of the core's packages, and those modules named on the command line that can be imported."""
    roots = {str(Path(package.__path__[0]).parent) for package in (agent, aggregator, hourglass, messages)}
    importable = [name for name in sys.argv[3:] if find_spec(name) is not None]
    sys.stdout.write(json.dumps({"roots": sorted(roots), "importable": importable}) + "\n")
    sys.stdout.flush()


async def run_agent(config: AgentConfig, stopping: asyncio.Event) -> None:
    """Run an agent until `stopping` is set."""
    files = CodeFiles(config.reload)
    async with (
        open_signer(config, default_backend()) as signer,
        open_performer(config, signer.operator, files) as performer,
        EvmChain.connect(config.chain, votes_on_head=True) as chain,
        NatsBus.connect(config.bus) as bus,
    ):
        handlers = Handlers(performer, config.handler_timeout_s, files)
        await agent.node.run(config, Connections(chain, bus, signer, handlers), report_ready, stopping)


async def run_aggregator(config: AggregatorConfig, stopping: asyncio.Event) -> None:
    """Run an aggregator without extensions until `stopping` is set."""
    account = await open_account(config.key)
    async with EvmChain.connect(config.chain) as chain, NatsBus.connect(config.bus) as bus:
        await aggregator.node.run(config, chain, bus, account, ready=report_ready, stopping=stopping)


async def main(role: str, settings: object) -> None:
    """Run the node until SIGTERM. Logs go to stderr."""
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    if role == "agent":
        await run_agent(AgentConfig.model_validate(settings), stopping)
    else:
        await run_aggregator(AggregatorConfig.model_validate(settings), stopping)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], yaml.safe_load(Path(sys.argv[2]).read_text("utf-8"))))
