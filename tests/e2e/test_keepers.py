"""Keepers of every shape on one network of real nodes, from the first action to closing. Run with -s to see output."""

import json
import os
import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from support.chain.foundry import COMPILER, Author, forge
from support.commands import Shell, local_network
from support.waiting import TIMEOUT_S, eventually_blocking

from hourglass.cli.common.exit_codes import Exit

pytestmark = [pytest.mark.network, pytest.mark.timeout(10 * TIMEOUT_S)]

HERE = Path(__file__).parent
WALLETS, BORROWERS, PRICE, ORDERS = 59, 20, 4, 12
"""The addresses of 59 wallets make a call of 2,020 bytes. At this price, 16 borrowers need three ticks."""


def create_project(folder: Path) -> None:
    shutil.copytree(HERE / "keepers", folder, ignore=shutil.ignore_patterns("__pycache__"))
    (folder / "src").mkdir()
    shutil.copy(HERE / "contracts" / "Upkeeps.sol", folder / "src")
    (folder / "foundry.toml").write_text("[profile.default]\n", "utf-8")
    subprocess.run([forge(), "build"], cwd=folder, env=os.environ | COMPILER, capture_output=True, check=True)
    # Local nodes would decode errors with the project's build output, which real nodes lack.
    (folder / "out" / "Upkeeps.sol").rename(folder / "abi")


class Project:
    """The project in `keepers/`, on a running network."""

    def __init__(self, shell: Shell) -> None:
        settings = yaml.safe_load(shell.network_file.read_text("utf-8"))
        addresses = json.loads((shell.folder / "addresses.json").read_text("utf-8"))
        self.shell, self.at = shell, addresses["31338"] | addresses["31337"]
        self.source, self.remote = (
            Author(each["rpc_url"]) for each in (settings["chain"], *settings["chains"])
        )

    def read(self, name: str, view: str) -> int:
        return (self.remote if name.startswith("Remote") else self.source).read(self.at[name], f"{view}()")

    def until(self, name: str, view: str, least: int) -> None:
        eventually_blocking(
            lambda: self.read(name, view) >= least,
            f"{name}.{view} to reach {least}",
            timeout_s=2 * TIMEOUT_S,
            details=lambda: f"{self.shell.printed()}\n{self.show('status')}",
        )

    def until_printed(self, text: str) -> None:
        eventually_blocking(
            lambda: text in self.shell.printed(), text, timeout_s=2 * TIMEOUT_S, details=self.shell.printed
        )

    def until_release_acts(self, release: int) -> None:
        for name in ("Counter", "RemoteCounter"):
            eventually_blocking(
                lambda name=name: self.read(name, "release") == release,
                f"an action of release {release} on {name}",
                details=lambda: f"{self.shell.printed()}\n{self.show('status')}",
            )

    def show(self, *arguments: str) -> str:
        finished = self.shell.run(*arguments)
        print(f"\n$ hourglass {' '.join(arguments)}\n{finished.stdout}{finished.stderr}")  # noqa: T201
        assert finished.returncode == 0, finished.stderr
        return " ".join(finished.stdout.split())

    def problems(self) -> dict[str, str]:
        (health,) = json.loads(
            self.shell.run("status", "--check", "--workflow", "keeper", "-o", "json").stdout
        )
        return {problem["reason"]: problem["detail"] for problem in health["problems"]}

    def running(self) -> list[str]:
        return [
            row["execution"]
            for row in self.shell.run_json("status", "--workflow", "keeper", "--state", "running")
        ]

    def edit(self, *changes: tuple[str, str]) -> None:
        code = (self.shell.folder / "keeper.py").read_text("utf-8")
        for old, new in changes:
            assert old in code
            code = code.replace(old, new)
        self.shell.file("keeper.py", code)


def test_keepers_act_once_per_need_through_reverts_edits_upgrades_and_a_close(tmp_path: Path) -> None:
    create_project(folder := tmp_path / "keepers")
    with local_network(folder, operators=1, chains=2, fees=True) as shell:
        project = Project(shell)
        create_needs(project)
        check_that_a_reverting_call_is_reported_and_recovers(project)
        check_the_backlog_and_the_events(project)
        project.until_release_acts(1)
        project.until_printed(
            "RemoteForwarder on chain 31338 has acted on `count_remotely`: RemoteCounter.increase("
        )

        project.edit(("RELEASE, REMOTE = 1", "RELEASE, REMOTE = 2"), ('every="5s"', 'every="6s"'))
        project.until_printed("keeper has restarted with the new version")
        project.until_release_acts(2)
        # In the project's own folder, `hourglass dev` would validate and register each edit again.
        checkout = shutil.copytree(folder, tmp_path / "checkout", symlinks=True)
        check_upgrade_rollback_and_close(Project(replace(shell, folder=checkout)))
        assert [project.read(name, "repeats") for name in ("Counter", "RemoteCounter")] == [0, 0]
        print(shell.printed())  # noqa: T201


def create_needs(project: Project) -> None:
    source, at = project.source, project.at
    market = *(at[name] for name in ("Wallets", "Counter", "Orders", "Lending")), 86 * 10**16
    source.send(at["Lending"], "borrow((address,address,address,address,uint256),uint160)", market, BORROWERS)
    source.send(at["Lending"], "setPrice(uint256)", PRICE)
    source.set_balance(at["Wallets"], WALLETS)
    source.send(at["Wallets"], "watch(uint256)", WALLETS)
    source.send(at["Orders"], "place(uint256)", ORDERS)


def check_that_a_reverting_call_is_reported_and_recovers(project: Project) -> None:
    forwarder, wallets = project.at["WalletForwarder"], project.at["Wallets"]
    cause = f"the call performUpkeep(bytes) to {wallets} reverts with OnlyForwarder(caller={forwarder})"
    project.until_printed(f"WalletForwarder refuses `top_up`: {cause}")
    assert cause in project.problems()["call_fails"]
    (execution,) = project.running()
    assert cause in project.show("why", execution)
    assert cause in project.show("logs", execution, "--phase", "top_up")
    assert project.shell.run_json("consumer", forwarder)["last action"] == "none"
    assert project.source.count_reverted_transactions() == 0

    project.source.send(wallets, "setForwarder(address)", forwarder)
    project.until_printed("WalletForwarder has acted on `top_up`: Wallets.performUpkeep(")
    # With the least gas that does not revert, the loop would have ended at once.
    assert [project.read("Wallets", view) for view in ("upkeeps", "toppedUp", "longestCall")] == [
        1,
        WALLETS,
        2_020,
    ]
    eventually_blocking(lambda: not project.problems(), "the recovery", details=project.problems)


def check_the_backlog_and_the_events(project: Project) -> None:
    project.until("Lending", "liquidated", BORROWERS - PRICE)
    # While anvil mines a block, one read can show that block and the next read its parent.
    project.until("Lending", "liquidationBlocks", 3)
    assert project.read("Lending", "liquidationBlocks") == 3
    shown = project.show("consumer", project.at["Liquidator"])
    for text in (
        "StreamForwarder",
        "liquidate(",
        "860000000000000000)",
        "in transaction 0x",
        "Lending.liquidate(",
    ):
        assert text in shown
    settings = project.shell.network_file.resolve().parent / "aggregator-1" / "config.yaml"
    checked = project.shell.run("doctor", "aggregator", "--config", str(settings))
    assert "No known flaw" in checked.stdout, checked.stdout + checked.stderr
    assert checked.returncode == 0, checked.stdout
    project.until("Orders", "filled", 2**ORDERS - 1)
    project.until_printed("OrderForwarder has acted on `fill`: Orders.performUpkeep(")


def check_upgrade_rollback_and_close(project: Project) -> None:
    for release, command in ((3, "publish --yes"), (4, "publish --yes"), (3, "rollback")):
        if command != "rollback":
            project.edit((f"RELEASE, REMOTE = {release - 1}", f"RELEASE, REMOTE = {release}"))
        (old,) = project.running()
        (moved,) = project.shell.run_json("release", *command.split())["streams"]
        # A stream is replaced only after its successor's first tick, so no check is missed.
        assert (moved["execution"], moved["state"], project.running()) == (
            old,
            "replaced",
            [moved["replacement"]],
        )
        project.until_release_acts(release)
    eventually_blocking(lambda: not project.problems(), "a healthy service", details=project.problems)
    assert not re.search("AlreadyActed|A later version", project.shell.printed()), "a handover is no refusal"
    closed = project.shell.run("release", "close", "--yes")
    # The vault keeps the streams' locks until it has counted their ticks.
    assert (closed.returncode, closed.stdout.count("the gas deposit.")) == (Exit.PENDING, 2), closed.stderr
    assert project.running() == []
    assert "service_stopped" in project.problems()
