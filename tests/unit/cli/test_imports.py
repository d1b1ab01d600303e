"""What a command loads, which is most of its time."""

import asyncio
import json
import sys
from pathlib import Path

import pytest
from support.samples import MACHINE

pytestmark = pytest.mark.processes


LIBRARIES = frozenset(
    {
        "Crypto.Cipher",
        "agent",
        "aggregator",
        "eth_abi",
        "eth_utils",
        "grpc",
        "mclbn256",
        "nats",
        "opentelemetry",
        "rich",
        "structlog",
        "web3",
    }
)
OF_ATTEMPTS = frozenset(
    {
        "hourglass.certificate.certification",
        "hourglass.chain.tables.verifier",
        "hourglass.workflow.conditions.trigger_conditions",
        "hourglass.records.timeline",
        "hourglass.workflow.authoring.workflow",
        "hourglass.workflow.authoring.triggers",
        "hourglass.workflow.encoding.abi_signatures",
        "hourglass.workflow.handler.chain_reads",
        "messages",
    }
)
"""For commands that explain phase attempts: a list of executions needs none of it."""
OF_TRANSACTIONS = frozenset(
    {"btclib_secp256k1", "hourglass.chain.calls", "hourglass.chain.transactions.plan"}
)
"""For commands that send some."""
OF_OPTIONAL_FEATURES = frozenset(
    {
        "Crypto.Cipher",
        "agent.releases.installer",
        "aggregator.console.pages",
        "eth_account",
        "grpc",
        "httpx",
        "hourglass.testing",
        "jinja2",
        "opentelemetry",
        "packaging",
        "py_ecc",
        "pygments",
        "rich",
        "wasmtime",
        "web3",
    }
)
"""The modules that a node imports only if its settings or a console request need them."""
NOT_FOR_A_PLAIN_AGENT = frozenset(
    {
        "agent.signer.client",
        "hourglass.extensions.delivery.contracts.remote_deliveries",
        "hourglass.extensions.fees.earlier.meter",
        "hourglass.releases.diff",
        "hourglass.workflow.authoring.authored_phase",
    }
)
ON_CRITICAL_PATH = frozenset(
    {
        "hourglass.workflow.conditions.approval_encoding",
        "hourglass.workflow.conditions.trigger_conditions",
        "hourglass.workflow.conditions.trigger_encoding",
        "hourglass.workflow.encoding.abi_signatures",
    }
)
"""The modules that the chain client imports lazily. A node must load them before it handles a phase."""
ASKED = """
import json, sys
from hourglass.cli.app import main
try:
    main()
finally:
    print("\\n" + json.dumps(sorted(sys.modules)))
"""


async def loaded(*arguments: str) -> tuple[frozenset[str], bytes]:
    """The modules that a command has loaded in the end, and what it says on standard error."""
    command = await asyncio.create_subprocess_exec(
        sys.executable,
        "-c",
        ASKED,
        *arguments,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    told, problem = await command.communicate()
    return frozenset(json.loads(told.splitlines()[-1])), problem


@pytest.mark.gate
@pytest.mark.parametrize(
    ("arguments", "not_needed"),
    [
        (("status",), LIBRARIES | OF_ATTEMPTS | OF_TRANSACTIONS),
        (("why", "0x" + "11" * 32), LIBRARIES),
        (("logs", "0x" + "11" * 32), LIBRARIES),
    ],
    ids=["status", "why", "logs"],
)
async def test_a_command_that_reads_loads_no_more_than_it_needs(
    tmp_path: Path, arguments: tuple[str, ...], not_needed: frozenset[str]
) -> None:
    async def hang_up(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.close()

    async with await asyncio.start_server(hang_up, "127.0.0.1", 0) as server:
        url = "http://{}:{}".format(*server.sockets[0].getsockname())
        network = tmp_path / "network.yaml"
        chain = {"rpc_url": url, "chain_id": 1, "state_machine": str(MACHINE)}
        network.write_text(json.dumps({"chain": chain}), "utf-8")
        modules, problem = await loaded(*arguments, "--network", str(network))
    assert b"The chain endpoint does not respond" in problem, "it came to reading the chain"
    assert not_needed & modules == set()


@pytest.mark.gate
@pytest.mark.parametrize(
    ("node", "not_needed"),
    [("agent", {"aggregator", "aiohttp.web", *NOT_FOR_A_PLAIN_AGENT}), ("aggregator", {"agent"})],
)
async def test_a_starting_node_imports_no_optional_feature(
    tmp_path: Path, node: str, not_needed: set[str]
) -> None:
    modules, problem = await loaded(node, "run", "--config", str(tmp_path / "missing.yaml"))
    assert b"missing.yaml" in problem, "the node came to reading its settings"
    assert (OF_OPTIONAL_FEATURES | not_needed) & modules == set()
    assert ON_CRITICAL_PATH | {f"{node}.node"} <= modules


async def test_the_list_of_commands_loads_none_of_them() -> None:
    modules, _ = await loaded("--help")
    assert {"asyncio", "hourglass.cli.executions.status", "pydantic", "yaml"} & modules == set()


async def test_the_help_of_a_group_loads_no_work_of_its_commands() -> None:
    modules, _ = await loaded("workflow", "--help")
    assert {
        "hourglass.chain.client",
        "hourglass.workflow.authoring.workflow",
        "hourglass.client",
    } & modules == set()


@pytest.mark.parametrize("command", ["devkit", "export", "keys", "logs", "status", "why", "workflow"])
async def test_aiohttp_is_not_imported_before_a_request(command: str) -> None:
    modules, problem = await loaded(command, "--help")
    assert problem == b""
    assert "aiohttp" not in modules
