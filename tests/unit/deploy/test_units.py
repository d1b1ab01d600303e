"""The systemd units: systemd takes them and finds little to expose, and they know what our exit codes mean."""

import configparser
import subprocess
import sys
from pathlib import Path

import pytest
import typer.main
from support.system_tools import SYSTEMD_ANALYZE, require

from agent.config import AgentConfig
from agent.egress.config import EgressConfig
from agent.host.supervisor import host_limits
from agent.sandbox.config import SandboxLimits
from hourglass.cli.app import app
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.signals import CLEANUP_TIMEOUT_S

FOLDER = Path(__file__).parents[3] / "deploy" / "systemd"
UNITS = tuple(sorted(path.name for path in FOLDER.glob("*.service")))
PLAIN = tuple(unit for unit in UNITS if "@" not in unit)
INSTALLED = "/opt/hourglass/bin/hourglass"
GREATEST_EXPOSURE = 15
"""In tenths, as `systemd-analyze security` counts: of 100 for a service without any protection."""
UNDER_WAY_S = 10
"""What a node gives to the work under way, once it is told to stop."""

each_unit = pytest.mark.parametrize("unit", UNITS)


@pytest.fixture(scope="module")
def analyze() -> str:
    return require(SYSTEMD_ANALYZE)[0]


def service(unit: str) -> dict[str, str]:
    """Its [Service] section; of a setting that stands there twice, the last."""
    parser = configparser.ConfigParser(strict=False, interpolation=None, delimiters=("=",))
    parser.optionxform = str  # type: ignore[assignment, method-assign]
    parser.read(FOLDER / unit, "utf-8")
    return dict(parser["Service"])


def test_there_is_a_unit_for_each_program() -> None:
    assert PLAIN == ("hourglass-agent.service", "hourglass-aggregator.service", "hourglass-signer.service")


@pytest.mark.parametrize("name", ["hourglass-agent", "hourglass-signer"])
def test_template_differs_from_its_unit_only_in_each_instances_user_and_paths(name: str) -> None:
    def directives(unit: str) -> list[str]:
        return [line for line in (FOLDER / unit).read_text("utf-8").splitlines() if not line.startswith("#")]

    own = ("Description=", "After=network", "User=", "ExecStart=", "StateDirectory=", "RuntimeDirectory=")
    for plain, template in zip(directives(f"{name}.service"), directives(f"{name}@.service"), strict=True):
        assert "%i" in template if plain.startswith(own) else template == plain


@pytest.mark.parametrize("unit", [unit for unit in UNITS if "aggregator" not in unit])
def test_a_node_with_a_journal_starts_after_the_clock_is_set(unit: str) -> None:
    assert "After=time-sync.target" in (FOLDER / unit).read_text("utf-8").splitlines()


@each_unit
def test_start_waits_for_the_node_until_its_journal_is_no_longer_trusted(unit: str) -> None:
    """An agent that systemd restarts while it waits for a duplicate to stop would forget that duplicate."""
    settings = service(unit)
    assert settings["Type"] == "notify"
    assert int(settings["TimeoutStartSec"]) > 2 * AgentConfig.model_fields["journal_trusted_s"].default


@each_unit
def test_memory_limit_has_room_for_the_node_and_for_one_creator(unit: str) -> None:
    creator_mib = SandboxLimits().memory_mib + host_limits(EgressConfig()).memory_mib
    needed_mib = 1_024 + (creator_mib if "agent" in unit else 0)
    assert int(service(unit)["MemoryMax"].removesuffix("G")) * 1_024 >= needed_mib


@pytest.mark.processes
@each_unit
def test_systemd_understands_every_line(analyze: str, unit: str, tmp_path: Path) -> None:
    # It looks whether the command is there, and here it is elsewhere.
    text = (FOLDER / unit).read_text("utf-8")
    assert INSTALLED in text
    unit = unit.replace("@", "@oracle")
    copy = tmp_path / unit
    copy.write_text(text.replace(INSTALLED, sys.executable), "utf-8")
    done = subprocess.run(
        [analyze, "verify", "--man=no", str(copy)], capture_output=True, text=True, check=False
    )
    assert (done.returncode, [line for line in done.stderr.splitlines() if unit in line]) == (0, [])


@pytest.mark.processes
@each_unit
def test_a_unit_exposes_little(analyze: str, unit: str) -> None:
    done = subprocess.run(
        [analyze, "security", "--offline=true", f"--threshold={GREATEST_EXPOSURE}", str(FOLDER / unit)],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


@each_unit
def test_a_unit_runs_a_command_that_there_is(unit: str) -> None:
    program, group, command, option, _ = service(unit)["ExecStart"].split()
    commands = typer.main.get_command(app).commands[group].commands  # type: ignore[attr-defined]
    assert program == INSTALLED
    assert option in {spelling for parameter in commands[command].params for spelling in parameter.opts}


@each_unit
def test_only_permanent_failures_prevent_a_restart(unit: str) -> None:
    settings = service(unit)
    assert settings["Restart"] == "always"
    assert settings["RestartPreventExitStatus"].split() == [str(int(Exit.USAGE))]


@each_unit
def test_a_node_has_the_time_that_it_takes_to_stop(unit: str) -> None:
    assert int(service(unit)["TimeoutStopSec"]) > UNDER_WAY_S + CLEANUP_TIMEOUT_S


def test_each_unit_runs_as_a_user_of_its_own_that_is_made() -> None:
    made = [
        line.split()[1]
        for line in (FOLDER / "sysusers.conf").read_text("utf-8").splitlines()
        if line[0] == "u"
    ]
    assert sorted(service(unit)["User"] for unit in PLAIN) == sorted(made)


def test_the_folder_of_key_locks_is_one_that_agent_and_signer_may_write_to() -> None:
    """Each has a /tmp of its own, where neither would see the other's lock."""
    folders = [
        line.split()[1]
        for line in (FOLDER / "tmpfiles.conf").read_text("utf-8").splitlines()
        if line[0] == "d"
    ]
    for unit in ("hourglass-agent.service", "hourglass-signer.service"):
        assert service(unit)["ReadWritePaths"].removeprefix("-") in folders
