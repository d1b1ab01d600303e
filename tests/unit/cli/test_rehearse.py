"""The rehearsals' checks and waits, without a network."""

import asyncio
from dataclasses import replace
from itertools import chain, repeat
from unittest.mock import AsyncMock, Mock

import pytest
from support.waiting import on_virtual_time
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.cli.avs.rehearse import rehearse
from hourglass.cli.local.rehearsal_run import await_effects
from hourglass.errors import ConfigError
from hourglass.extensions.services.health import ServiceEffect, ServiceFunds, ServiceHealth, ServiceState
from hourglass.workflow.identifiers import ZERO_ADDRESS


def test_the_bls_library_is_installed_before_the_chains_start(tmp_path, monkeypatch):
    monkeypatch.setattr("hourglass.localnet.bls_installation.install_missing_bls_library", install := Mock())
    monkeypatch.setattr("hourglass.cli.common.missing_sandbox.waive_missing_sandbox", AsyncMock())
    monkeypatch.setattr("hourglass.localnet.rehearsal.start_rehearsal", Mock(side_effect=InterruptedError))
    with pytest.raises(InterruptedError):
        rehearse(tmp_path)
    install.assert_called_once_with()


@pytest.mark.parametrize(
    "options",
    [
        "--workflow w.py",
        "--no-sandbox",
        "--stake 1=1,1,1,1",
        "--operators 6",
        "--fork-url http://127.0.0.1:1",
    ],
)
def test_dev_names_an_option_that_a_rehearsal_cannot_honour(options, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ConfigError, match=f"--rehearse does not work with .*{options.split()[0]}"):
        CliRunner().invoke(app, ["dev", "--rehearse", *options.split()], catch_exceptions=False)


def health(state: ServiceState, *, has_acted: bool = False) -> ServiceHealth:
    return ServiceHealth(
        "guard", None, state, (), last_effect=ServiceEffect(1, "paused") if has_acted else None
    )


HEALTHY, BLOCKED = health(ServiceState.HEALTHY), health(ServiceState.UNHEALTHY)
STARTING = replace(HEALTHY, funds=(ServiceFunds(1, "locked", ZERO_ADDRESS, 1),))
ACTED = health(ServiceState.HEALTHY, has_acted=True)


@pytest.mark.parametrize(
    ("verdicts", "story_s", "ends_at"),
    [
        pytest.param([ACTED], 9, 10, id="an effect waits for the story"),
        pytest.param(
            [BLOCKED] * 10 + [HEALTHY] + [BLOCKED] * 10 + [ACTED], 0, 34, id="no effect after the story"
        ),
        pytest.param([BLOCKED] * 10 + [HEALTHY] + [BLOCKED] * 10 + [ACTED], 43, 44, id="passing problems"),
        pytest.param([STARTING] * 40 + [BLOCKED], 0, 114, id="a first phase without a result"),
        pytest.param([BLOCKED], 999, 34, id="a lasting problem ends the story"),
    ],
)
@on_virtual_time
async def test_a_rehearsal_waits_for_an_effect_within_its_patience(verdicts, story_s, ends_at):
    reads = chain(verdicts, repeat(verdicts[-1]))
    monitor, clock = Mock(read=AsyncMock(side_effect=lambda: [next(reads)])), asyncio.get_running_loop().time
    began, story = clock(), asyncio.create_task(asyncio.sleep(story_s))
    await await_effects(monitor, story, 31)
    story.cancel()
    assert clock() - began == pytest.approx(ends_at)
