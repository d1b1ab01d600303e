"""`hourglass status` names each way in which a service on real nodes is broken. Run with -s to see its output."""

import asyncio
import json
import shutil
import signal
import subprocess
from contextlib import contextmanager
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import httpx
import pytest
import yaml
from earlier_templates import write_guarded_upkeep_project
from forked import hourglass_program
from support.chain.transactions import enqueue_blocking
from support.closed_port import CLOSED_URL
from support.commands import local_network, run
from support.servers.webhook_receiver import TOKEN, open_pager
from support.waiting import TIMEOUT_S, eventually

from hourglass.cli.common.exit_codes import Exit
from hourglass.client import Client, ServiceState
from hourglass.common.keccak import keccak
from hourglass.extensions.services.rules.common import GRACE_S
from hourglass.monitoring.status_client import fetch_status

pytestmark = [pytest.mark.network, pytest.mark.timeout(10 * TIMEOUT_S)]

REVERTING_CODE = "0x5f5ffd"


class Author:
    """An author's project, with a network file that has no token."""

    def __init__(self, shell):
        self.shell, self.settings = shell, yaml.safe_load(shell.network_file.read_text("utf-8"))
        self.settings.pop("token_file", None)
        self.file = self.write_network("author.yaml")

    def write_network(self, name, **changes):
        path = self.shell.network_file.resolve().with_name(name)
        path.write_text(yaml.safe_dump(self.settings | changes), "utf-8")
        return str(path)

    def address(self, name):
        return json.loads((self.shell.folder / "addresses.json").read_text("utf-8"))["31337"][name]

    def rpc(self, method, *parameters):
        request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
        return httpx.post(self.settings["chain"]["rpc_url"], json=request, trust_env=False).json()["result"]

    def do(self, *arguments):
        finished = self.shell.run(*arguments)
        assert finished.returncode == 0, finished.stdout + finished.stderr

    async def expect(self, title, state, reason=None, file=None):
        """Wait for a verdict, check the exit code and the first lines, and return the verdict."""
        network, seen = ("--network", file or self.file), []

        async def matches():
            finished = await asyncio.to_thread(self.shell.run, "status", "--check", "-o", "json", *network)
            assert finished.stdout, finished.stderr
            (health,) = json.loads(finished.stdout)
            assert finished.returncode == (health["state"] != "healthy")
            seen[:] = [health]
            reasons = [problem["reason"] for problem in health["problems"] if problem["state"] == state]
            return health["state"] == state and (reason is None or reason in reasons)

        await eventually(matches, title or state, details=lambda: json.dumps(seen, indent=1))

        async def matching_paragraph():
            finished = await asyncio.to_thread(self.shell.run, "status", *network)
            assert finished.returncode == 0, finished.stderr
            paragraph = finished.stdout.split("\n\n")[0]
            return paragraph.splitlines()[0].endswith(": " + state.replace("_", " ")) and paragraph

        if title:
            # The nodes keep running, so a second command can meet a passing state.
            print(f"\n# {title}\n{await eventually(matching_paragraph, title)}")  # noqa: T201
        return seen[0]

    @contextmanager
    def replacing_code(self, name):
        address = self.address(name)
        code = self.rpc("eth_getCode", address, "latest")
        self.rpc("anvil_setCode", address, REVERTING_CODE)
        yield
        self.rpc("anvil_setCode", address, code)

    def open_auction(self):
        data = keccak(b"open(uint256)")[:4] + (1).to_bytes(32)
        sender = self.rpc("eth_accounts")[-1]
        enqueue_blocking(self.rpc, {"from": sender, "to": self.address("Target"), "data": "0x" + data.hex()})


def create_distant_schedule(shell, workflow):
    """Create a schedule that starts nothing during a test, so that only a simulation can find its faults."""
    (row,) = shell.run_json(
        "schedule", "create", workflow, "--every", "0 0 29 2 *", "--input", "other", "--deposit", "1"
    )
    return row["schedule"]


def create_project(folder, template, *edits):
    project = folder / "service"
    if template == "keeper":
        # This form has a start, a result and a delivery for each action. test_keepers.py covers `watch`.
        write_guarded_upkeep_project(project)
        (project / "story.py").unlink()
    else:
        assert run("new", "service", "--template", template, cwd=folder).returncode == 0
    code = (project / "workflow.py").read_text("utf-8")
    for old, new in edits:
        assert old in code
        code = code.replace(old, new)
    (project / "workflow.py").write_text(code, "utf-8")
    return project


async def test_status_reports_each_keeper_failure_and_its_recovery(tmp_path: Path) -> None:
    edits = ('interval="1m"', 'interval="2s"'), ("depth=3", "max_backoff=0"), ('every("1m")', 'every("10s")')
    project = create_project(tmp_path, "keeper", *edits)
    with local_network(project, operators=1, fees=True, options=("--block-time", "0.5")) as shell:
        author = Author(shell)
        author.open_auction()

        async def has_acted():
            return (await author.expect("", "healthy"))["last_effect"]

        await eventually(has_acted, "the first upkeep")
        health = await author.expect("It works", "healthy")

        async def has_checked_recently():
            latest = await author.expect("", "healthy")
            return latest["as_of"] - latest["last_check"] < 30

        await eventually(has_checked_recently, "a recent check")
        assert 0.9 < sum(int(funds["wei"]) for funds in health["funds"]) / 10**18 < 1
        async with Client.from_network(author.file) as client:
            own = await client.health("service")
        assert (own.state, own.last_effect.at) == (ServiceState.HEALTHY, health["last_effect"]["at"])
        (schedule,) = (row["schedule"] for row in shell.run_json("schedule", "list"))

        await author.expect(
            "No aggregator responds",
            "unknown",
            "health_unknown",
            author.write_network("silent.yaml", aggregators=[CLOSED_URL]),
        )

        async def is_watching():
            health = await author.expect("", "healthy")
            return health["last_check"] > health["last_effect"]["at"] + 2

        await eventually(is_watching, "the next execution")
        author.do("schedule", "pause", schedule)
        await author.expect("The schedule is paused", "at_risk", "service_stopped")
        author.do("schedule", "resume", schedule)

        author.do("schedule", "limit", schedule, "--max-gas-price", "0.000000001")
        await author.expect("Gas costs more than the schedule pays", "at_risk", "schedule_unpaid")
        author.do("schedule", "limit", schedule, "--max-gas-price", "500")

        author.do("fees", "withdraw")
        await author.expect("The balance is empty", "unhealthy", "balance_spent")
        author.do("fees", "deposit", "0.005")
        await author.expect("The balance is low", "at_risk", "schedule_runs_dry")
        author.do("fees", "deposit", "1")

        later = create_distant_schedule(shell, "service")
        health = await author.expect("The consumer pins another payload", "unhealthy", "consumer_failed")
        assert "OtherPayload" in health["problems"][0]["detail"]
        author.do("schedule", "delete", later)

        (url,) = author.settings["aggregators"]
        aggregator = (await asyncio.to_thread(fetch_status, url))["aggregator"]
        balance = author.rpc("eth_getBalance", aggregator, "latest")
        author.rpc("anvil_setBalance", aggregator, "0x0")
        await author.expect("The aggregator has no ether", "unhealthy", "insufficient_funds")
        author.rpc("anvil_setBalance", aggregator, balance)

        author.do("admin", "pause", "--yes")
        await author.expect("The state machine is paused", "unhealthy", "paused")
        author.do("admin", "unpause")

        with author.replacing_code("Target"):
            health = await author.expect(
                "The handler raises on every operator", "unhealthy", "stream_stalled"
            )
            assert "handler_failed" in health["problems"][0]["detail"]
        await author.expect("", "healthy")

        with author.replacing_code("Forwarder"):
            author.open_auction()
            await author.expect("Every action reverts", "unhealthy", "consumer_failed")
            await check_webhook(author)
        await author.expect("", "healthy")

        author.do("guardian", "stop")
        await author.expect("The guardian has stopped deliveries", "unhealthy", "guard_stopped")

        closed = shell.run("release", "close", "--yes")
        # If the next execution's stream has begun, the vault keeps its lock until it has counted the ticks.
        is_locked = "the lock of execution" in closed.stdout.partition("Pending:")[2]
        assert closed.returncode == (Exit.PENDING if is_locked else Exit.FINE), closed.stdout + closed.stderr
        await author.expect("The service is closed", "unhealthy", "service_stopped")


async def check_webhook(author):
    token = author.shell.file("token", TOKEN)
    async with open_pager() as pager:
        options = "--webhook", pager.url, "--webhook-token-file", token, "--network", author.file
        process = await asyncio.create_subprocess_exec(
            hourglass_program(), "status", *options, cwd=author.shell.folder, stdout=subprocess.DEVNULL
        )
        try:
            await pager.until(lambda pager: bool(pager.alerts_named("HourglassServiceUnhealthy")))
        finally:
            process.send_signal(signal.SIGINT)
            await process.wait()
    ((status, alert),) = pager.alerts_named("HourglassServiceUnhealthy")
    assert (status, alert["labels"]["service"]) == ("firing", "service")
    assert alert["annotations"]["reason"].startswith("consumer_failed")


async def test_status_follows_an_oracles_feeds_and_money_on_two_chains(tmp_path: Path) -> None:
    project = create_project(tmp_path, "price-oracle")
    with local_network(project, operators=1, chains=2, fees=True, options=("--block-time", "0.5")) as shell:
        author = Author(shell)

        async def has_updated():
            return (await author.expect("", "healthy"))["last_effect"]

        await eventually(has_updated, "the first update")
        health = await author.expect("The oracle works", "healthy")
        assert "gas deposit" in {funds["kind"] for funds in health["funds"]}
        (destination,) = author.settings["chains"]
        file = author.write_network("down.yaml", chains=[destination | {"rpc_url": CLOSED_URL}])
        health = await author.expect(
            "The destination chain is unreachable", "unknown", "health_unknown", file
        )
        assert health["funds"] is None
        author.do("gas", "withdraw")
        await author.expect("The gas deposit is empty", "unhealthy", "feed_unpaid")

        # Traders update the markets' feed themselves, so no phase names it.
        author.do("workflow", "register", "markets.py")
        markets = Author(replace(shell, folder=shutil.copytree(project, tmp_path / "markets", symlinks=True)))
        markets.shell.file(
            "hourglass.yaml", (project / "hourglass.yaml").read_text("utf-8") + "workflows: [markets.py]\n"
        )
        author.do("guardian", "stop")
        await markets.expect("", "unhealthy", "guard_stopped")


MARKETS = """
from hourglass import Consumer, Context, Workflow

markets = Workflow("service", operator_set=1, threshold="66.67%")


@markets.immediate(timeout=300, deliver_to=[Consumer("{local}"), Consumer("{remote}", chain_id=31338)])
async def act(ctx: Context) -> int:
    return 42


markets.every("1s")
"""


async def test_status_sees_a_busy_services_remote_failures_and_its_missing_consumers(tmp_path: Path) -> None:
    local, remote = "0x" + "71" * 20, "0x" + "72" * 20
    (tmp_path / "hourglass.yaml").write_text("workflows: [workflow.py]\n", "utf-8")
    code = MARKETS.format(local=local, remote=remote)
    (tmp_path / "workflow.py").write_text(code.replace(f'Consumer("{local}"), ', ""), "utf-8")
    with local_network(tmp_path, operators=1, chains=2, options=("--block-time", "0.5")) as shell:
        author = Author(shell)
        await eventually(
            lambda: len(shell.run_json("status", "--state", "completed")) > 14, "more results than are read"
        )
        await author.expect("", "unknown", "delivery_unpaid")
        first = min(
            datetime.fromisoformat(row["started"]).timestamp()
            for row in shell.run_json("status", "--limit", "99")
        )
        # Only the first results become overdue, and they are not among the latest twelve.
        author.rpc("evm_setNextBlockTimestamp", int(first) + GRACE_S + 4)
        health = await author.expect("", "unhealthy", "delivery_overdue")
        assert health["last_effect"] is None

        chain = {name: value for name, value in author.settings["chain"].items() if name != "reports"}
        await author.expect(
            "", "unknown", "health_unknown", author.write_network("short.yaml", chain=chain, chains=[])
        )

        elsewhere = Author(replace(shell, folder=tmp_path / "edited"))
        elsewhere.shell.folder.mkdir()
        elsewhere.shell.file("hourglass.yaml", "workflows: [workflow.py]\n")
        elsewhere.shell.file("workflow.py", code)
        await elsewhere.expect("A declared consumer is not connected", "unhealthy", "service_stopped")


TICKER = """
from hourglass import Context, Workflow

ticker = Workflow("ticker", operator_set=1, threshold="66.67%")
ticker.every("2s")


@ticker.immediate(timeout=600)
async def price(ctx: Context) -> int:
    if (move := await ctx.chain.balance("{source}")) == 1:
        raise RuntimeError("the source is down")
    return 100 + move
"""


async def test_status_queries_the_consumer_about_starters_and_reads(tmp_path: Path) -> None:
    source = "0x" + "71" * 20
    (tmp_path / "workflow.py").write_text(TICKER.format(source=source), "utf-8")
    (tmp_path / "hourglass.yaml").write_text(
        "policies: {Policy: {workflow: ticker, list_starters: true}}\n"
        "feeds: {Price: {policy: Policy, decimals: 0, max_change: 10%/1h}}\n",
        "utf-8",
    )
    with local_network(tmp_path, operators=1, options=("--block-time", "0.5")) as shell:
        author = Author(shell)

        async def has_delivered():
            return (await author.expect("", "healthy"))["last_effect"]

        feed = (await eventually(has_delivered, "a price"))["description"].split()[-1]
        policy = (
            "0x" + author.rpc("eth_call", {"to": feed, "data": "0x" + keccak(b"policy()")[:4].hex()})[-40:]
        )

        author.rpc("anvil_setBalance", source, hex(900))
        await author.expect("A crash has halted the feed", "unhealthy", "feed_halted")
        author.rpc("anvil_setBalance", source, "0x0")
        await author.expect("", "healthy")

        later = create_distant_schedule(shell, "ticker")
        author.do("policy", "allow-starter", policy, later, "--remove")
        await author.expect("The policy does not list a schedule", "unhealthy", "start_unauthorized")
        author.do("schedule", "delete", later)

        author.rpc("anvil_setBalance", source, "0x1")
        await eventually(
            lambda: "handler_failed" in shell.run("why", *running(shell)).stdout, "a waiting execution"
        )
        author.do("guardian", "stop")
        author.do("guardian", "resume")
        health = await author.expect("An execution began before the stop", "unhealthy", "guard_stopped")
        assert "will reject the result of execution" in json.dumps(health["problems"])


def running(shell):
    return [row["execution"] for row in shell.run_json("status", "--state", "running")]
