"""`hourglass health` and `hourglass doctor` agree on what keeps a node from its work, and on its remedy."""

import asyncio
import json
import resource
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
import pytest_asyncio
import yaml
from support import commands
from support.chain.key_changes import replace_key
from support.nodes.local_network_driver import WORKFLOWS, LocalNetworkDriver
from support.servers.faulty_endpoint import FaultyEndpoint, faulty_endpoint
from support.servers.nats_reloads import reload_server
from support.servers.served_signer import move_keys_out
from support.servers.webhook_receiver import TOKEN, Pager, open_pager
from support.waiting import TIMEOUT_S, eventually

from hourglass.bus.server_files import ServerFiles
from hourglass.bus.topology import Server, Topology
from hourglass.chain.client import EvmChain
from hourglass.checks.node.checks import run_checks
from hourglass.checks.results import CheckStatus, compute_grade
from hourglass.cli.common.network import load_network
from hourglass.cli.common.settings_models import load_settings_model
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import DeploymentScript
from hourglass.localnet.local_network import (
    LocalNetwork,
    LocalNode,
    NetworkPlan,
    OperatorPlan,
    start_local,
)
from hourglass.localnet.nats_server import HOSTS, authorize_nodes, free_port
from hourglass.localnet.node_files import NodeFolder, OperatorSecrets
from hourglass.monitoring.status_client import fetch_readiness
from hourglass.reasons import Reason
from hourglass.runtime.http_fetch import FetchRequest, fetch
from hourglass.settings.node_type import NodeType
from hourglass.workflow.identifiers import Address

pytestmark = [pytest.mark.network, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(300)]

SPEC = f"{WORKFLOWS / 'single.py'}:single"
UNLIMITED = resource.RLIM_INFINITY
LAG_BLOCKS = 50
AHEAD = "import runpy, time; now = time.time; time.time = lambda: now() + 3600; runpy.run_module('hourglass.cli', "
AN_HOUR_AHEAD = (sys.executable, "-c", AHEAD + "run_name='__main__')")
"""Runs the command that follows with such a clock."""
UNFIT = (CheckStatus.FAILS, CheckStatus.STOPS)


@dataclass(frozen=True, slots=True)
class Watched:
    """A network whose nodes all have an `api`, tell a webhook of alerts, and read the chain through one endpoint."""

    play: LocalNetworkDriver
    network: LocalNetwork
    endpoint: FaultyEndpoint
    pager: Pager

    @property
    def nodes(self) -> list[LocalNode]:
        return [*self.network.agents, *self.network.aggregators]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def watched(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Watched]:
    token = tmp_path_factory.mktemp("pager") / "token"
    token.touch(mode=0o600)
    token.write_text(TOKEN)
    operators = tuple(OperatorPlan(f"operator-{number}", 100, (SPEC,)) for number in (1, 2))
    opened: list[FaultyEndpoint] = []

    async def prepare(network: LocalNetwork) -> None:
        endpoint = await proxy.enter_async_context(faulty_endpoint(network.anvil.rpc_url))
        opened.append(endpoint)
        for node in (*network.agents, *network.aggregators):
            settings = settings_of(node)
            settings["api"] = {"port": await free_port()}
            at_once = {"HourglassClockWrong": 0, "HourglassChainLags": 0}
            settings["alerts"] = {"url": pager.url, "token_file": str(token), "after_s": at_once}
            settings["chain"]["rpc_url"] = endpoint.url
            settings["bus"]["publish_timeout_s"] = 5
            change(node, settings)

    async with (
        open_pager() as pager,
        AsyncExitStack() as proxy,
        start_local(NetworkPlan(operators, secured=True), prepare=prepare) as network,
    ):
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            await network.anvil.mine(LAG_BLOCKS)
            yield Watched(LocalNetworkDriver(network, chain, config), network, opened[0], pager)


def settings_of(node: LocalNode) -> dict[str, Any]:
    settings: dict[str, Any] = yaml.safe_load(node.process.log.with_name("config.yaml").read_text("utf-8"))
    return settings


def change(node: LocalNode, settings: dict[str, Any]) -> None:
    node.process.log.with_name("config.yaml").write_text(yaml.safe_dump(settings), "utf-8")


async def failures(node: LocalNode) -> dict[str, str]:
    """What `hourglass health` says, by the reason's code."""
    url = f"http://127.0.0.1:{settings_of(node)['api']['port']}"
    checks = await eventually(lambda: asyncio.to_thread(fetch_readiness, url), f"the API of {node.name}")
    return {check["reason"]: check["says"] for check in checks.values() if not check["passes"]}


async def until_failures_are(node: LocalNode, codes: set[str]) -> dict[str, str]:
    """Wait until `health` fails for exactly these reasons, and return its messages."""
    failing: dict[str, str] = {}

    async def matches() -> bool:
        nonlocal failing
        failing = await failures(node)
        return failing.keys() == codes

    await eventually(matches, f"{node.name} to report {codes or 'no failure'}", details=lambda: failing)
    return failing


async def until_both_say(node: LocalNode, reason: Reason, remedy: str) -> None:
    """`health` fails for this reason alone and names this remedy, and so does `doctor`."""
    failing = await until_failures_are(node, {reason.code})
    assert remedy in failing[reason.code]
    kind = NodeType.aggregator if node.name.startswith("aggregator") else NodeType.agent
    model: Any = load_settings_model(kind)
    found = await run_checks(kind, model.model_validate(settings_of(node)))
    unfit = [result for result in found if result.verdict in UNFIT]
    assert {result.reason for result in unfit} == {reason}, found
    assert all(remedy in result.remedy for result in unfit), unfit


async def until_both_are_content(node: LocalNode) -> None:
    """Both say that the node is fit."""
    await until_failures_are(node, set())
    kind = NodeType.aggregator if node.name.startswith("aggregator") else NodeType.agent
    model: Any = load_settings_model(kind)
    found = await run_checks(kind, model.model_validate(settings_of(node)))
    assert compute_grade(found).is_ready, found


async def test_a_server_that_stores_nothing_is_named_everywhere_until_it_is_restarted(
    watched: Watched,
) -> None:
    network, play = watched.network, watched.play
    (aggregator,) = network.aggregators
    await play.until_ended(await play.execute(SPEC))
    # What a full disk does to a write, the system does to any process on demand.
    assert network.nats.process is not None
    resource.prlimit(network.nats.process.pid, resource.RLIMIT_FSIZE, (1, UNLIMITED))
    execution = await play.execute(SPEC)
    for node in watched.nodes:
        await until_both_say(node, Reason.BUS_FULL, "restart the server")
    asked = ("why", "0x" + execution.hex(), "-n", str(network.network_file))
    why = await asyncio.to_thread(commands.run, *asked, cwd=network.folder)
    assert "the bus has run out of storage" in why.stdout

    resource.prlimit(network.nats.process.pid, resource.RLIMIT_FSIZE, (UNLIMITED, UNLIMITED))
    who = str(aggregator.account.address)
    await watched.pager.until(
        lambda pager: any(
            alert["labels"]["instance"] == who for _, alert in pager.alerts_named("HourglassBusFull")
        )
    )
    await until_both_say(watched.nodes[0], Reason.BUS_FULL, "restart the server")
    lines = [json.loads(line) for line in aggregator.process.log.read_text("utf-8").splitlines()]
    assert {entry["level"] for entry in lines if entry.get("reason") == "bus_full"} == {"warning", "error"}

    await network.nats.stop()
    await network.nats.start_process()
    await play.until_ended(execution)
    for node in watched.nodes:
        await until_both_are_content(node)


@pytest.mark.parametrize("place", [1, -1], ids=["agent", "aggregator"])
async def test_a_node_with_another_nodes_bus_key_is_not_fit(watched: Watched, place: int) -> None:
    node, own = watched.nodes[place], settings_of(watched.nodes[place])
    await node.process.stop(at_once=True)
    change(node, own | {"bus": settings_of(watched.nodes[0])["bus"]})
    await node.process.start()
    await until_both_say(node, Reason.BUS_DENIED, "hourglass bus key")
    await node.process.stop(at_once=True)
    change(node, own)
    await node.process.start()
    await until_both_are_content(node)


async def test_an_operator_may_not_answer_for_a_set_that_the_bus_does_not_know_as_its_own(
    watched: Watched,
) -> None:
    network, (first, second) = watched.network, watched.network.agents
    sets, aggregators = (network.deployment.operator_set_id(1),), [network.aggregators[0].account.address]
    operators = {first.account.address: sets, second.account.address: sets}
    server = network.nats
    authorize_nodes(server.folder, server.port, operators | {second.account.address: ()}, aggregators)
    await reload_server(server)
    # A node that has just started looks at once, and one that runs within half a minute.
    await second.process.stop(at_once=True)
    await second.process.start()
    await until_both_say(second, Reason.BUS_DENIED, "hourglass bus init")
    authorize_nodes(server.folder, server.port, operators, aggregators)
    await reload_server(server)
    await until_both_are_content(second)


async def test_an_expired_certificate_of_the_bus_is_to_be_renewed(watched: Watched) -> None:
    server = watched.network.nats
    place = Topology((Server(HOSTS, server.port),))
    ServerFiles.open(server.folder, place, datetime.now(UTC) - timedelta(days=400)).renew()
    await server.stop()
    await server.start_process()
    for node in watched.nodes:
        await until_both_say(node, Reason.BUS_CERTIFICATE_EXPIRED, "hourglass bus renew")
    ServerFiles.open(server.folder, place, datetime.now(UTC)).renew()
    await reload_server(server)
    for node in watched.nodes:
        await until_both_are_content(node)


async def test_an_endpoint_that_takes_no_more_requests_is_no_endpoint_that_is_down(watched: Watched) -> None:
    watched.endpoint.rate_limit_text = "the free plan's daily requests are used up"
    for node in watched.nodes:
        await until_both_say(node, Reason.RATE_LIMITED, "Raise the limit")
    (said,) = (await failures(watched.nodes[0])).values()
    assert watched.endpoint.rate_limit_text in said
    watched.endpoint.rate_limit_text = ""
    for node in watched.nodes:
        await until_both_are_content(node)


async def test_a_clock_that_is_ahead_is_named_and_no_endpoint_is_blamed(watched: Watched) -> None:
    node, config = watched.nodes[1], watched.nodes[1].process.log.with_name("config.yaml")
    who = str(node.account.address)
    await node.process.stop(at_once=True)
    running = await asyncio.create_subprocess_exec(*AN_HOUR_AHEAD, "agent", "run", "--config", str(config))
    try:
        await watched.pager.until(
            lambda pager: any(
                alert["labels"]["instance"] == who for _, alert in pager.alerts_named("HourglassClockWrong")
            )
        )
        assert not any(
            alert["labels"]["instance"] == who
            for _, alert in watched.pager.alerts_named("HourglassChainLags")
        )
        await until_failures_are(node, set())
        asked = (*AN_HOUR_AHEAD, "doctor", "agent", "--config", str(config), "--json")
        doctor = await asyncio.create_subprocess_exec(*asked, stdout=asyncio.subprocess.PIPE)
        told = json.loads((await doctor.communicate())[0])
        unwell = [check["reason"] for check in told["checks"] if check["verdict"] != "passes"]
        assert (told["grade"], unwell) == ("B", ["clock_wrong", "handlers_read_keys"]), told
    finally:
        running.terminate()
        await running.wait()
        await node.process.start()


async def test_an_endpoint_that_changes_its_chain_is_named(watched: Watched) -> None:
    nodes, endpoint = (watched.nodes[0], watched.nodes[-1]), watched.endpoint
    async with Anvil.start(chain_id=1) as other:
        endpoint.node = other.rpc_url
        try:
            for node in nodes:
                await until_both_say(node, Reason.WRONG_CHAIN, "`chain.chain_id`")
        finally:
            endpoint.node = watched.network.anvil.rpc_url
    for node in nodes:
        await until_both_are_content(node)


@pytest.mark.parametrize("client", ["anvil/", "Geth/"])
async def test_an_endpoint_that_lags_is_named(watched: Watched, client: str) -> None:
    nodes, endpoint = (watched.nodes[0], watched.nodes[-1]), watched.endpoint
    endpoint.lag, endpoint.replacements = LAG_BLOCKS, {'"anvil/': f'"{client}'}
    try:
        for node in nodes:
            await until_both_say(node, Reason.ENDPOINT_LAGS, "replace the endpoint")
    finally:
        endpoint.lag, endpoint.replacements = 0, {}
    for node in nodes:
        await until_both_are_content(node)


async def test_an_aggregator_without_money_or_a_place_in_the_list_says_so_and_serves_its_console(
    watched: Watched,
) -> None:
    anvil, node = watched.network.anvil, watched.nodes[-1]
    account = node.account.address
    balance_wei = await watched.play.chain.balance(account)
    await anvil.fund(account, 0)
    await until_both_say(node, Reason.INSUFFICIENT_FUNDS, "Send ether")
    console = f"http://127.0.0.1:{settings_of(node)['api']['port']}/console/"
    assert await asyncio.to_thread(fetch, FetchRequest(console), TIMEOUT_S, TIMEOUT_S)
    await anvil.fund(account, balance_wei)
    await list_aggregator(watched, watched.nodes[0].account.address)
    await until_both_say(node, Reason.AGGREGATOR_UNLISTED, "allowlist the account")
    await list_aggregator(watched, account)
    await until_both_are_content(node)


async def list_aggregator(watched: Watched, account: Address) -> None:
    """This one alone."""
    deployment = watched.network.deployment
    script = await DeploymentScript.for_account(watched.network.anvil, deployment.admin)
    name, gas = "WorkflowStateMachine", 1_000_000
    script.call(name, deployment.state_machine, gas, "setAggregators", [str(account)])
    await script.run()


async def test_a_new_key_behind_a_signer_counts_once_the_table_has_it(watched: Watched) -> None:
    network, node = watched.network, watched.nodes[1]
    await node.process.stop()
    signer = move_keys_out(node.process, str(node.account.address))
    await signer.start()
    try:
        await node.process.start()
        await until_both_are_content(node)
        new = OperatorSecrets.generate({1: 1})
        folder = NodeFolder.make(signer.log.parent, "new")
        await signer.stop()
        file = signer.log.with_name("config.yaml")
        settings = yaml.safe_load(file.read_text("utf-8"))
        settings["operator_sets"] = new.write(folder, network.deployment)["operator_sets"]
        file.write_text(yaml.safe_dump(settings), "utf-8")
        await signer.start()
        await until_both_say(node, Reason.KEY_UNREGISTERED, "registered")
        which = network.deployment.operator_set_id(1)
        await replace_key(network.anvil, network.deployment, which, node.account.address, new.bls[1])
        await until_both_are_content(node)
    finally:
        await node.process.stop()
        await signer.kill()
