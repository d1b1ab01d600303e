"""`hourglass alerts test`: does anybody hear?"""

import asyncio
from pathlib import Path

import pytest
import yaml
from support import commands
from support.closed_port import CLOSED_URL
from support.servers.webhook_receiver import PATH, TOKEN, open_pager

pytestmark = pytest.mark.processes


SETTINGS = {
    "chain": {"rpc_url": CLOSED_URL, "chain_id": 1, "state_machine": "0x" + "11" * 20},
    "bus": {},
    "key": {"file": "account.key"},
}


def settings(folder: Path, **more: object) -> str:
    file = folder / "aggregator.yaml"
    file.write_text(yaml.safe_dump(SETTINGS | more), "utf-8")
    return str(file)


async def test_the_webhook_gets_an_alert_and_its_end_and_a_wrong_token_is_told_without_being_shown(
    tmp_path: Path,
) -> None:
    token = tmp_path / "token"
    token.write_text(TOKEN)
    async with open_pager() as pager:
        file = settings(tmp_path, alerts={"url": pager.url, "token_file": str(token)})
        ask = ("alerts", "test", "aggregator", "--config", file)
        ran = await asyncio.to_thread(commands.run, *ask, cwd=tmp_path)
        assert ran.returncode == 0, ran.stderr
        assert [status for status, _ in pager.alerts_named("HourglassTest")] == ["firing", "resolved"]
        assert PATH not in ran.stdout

        token.write_text("another token")
        refused = commands.error_message(await asyncio.to_thread(commands.run, *ask, cwd=tmp_path))
        assert "HTTP status 401" in refused
        assert PATH not in refused
        assert "another token" not in refused
    away = await asyncio.to_thread(commands.run, *ask, cwd=tmp_path)
    assert "does not respond" in commands.error_message(away, code=3)


def test_missing_and_invalid_alert_settings_get_distinct_errors(tmp_path: Path) -> None:
    ask = ("alerts", "test", "--config")
    assert "`alerts` is not configured" in commands.error_message(
        commands.run(*ask, settings(tmp_path), cwd=tmp_path)
    )
    wrong = {"url": "https://alerts.example.org/a-secret", "after_s": {"HourglassBalanceLo": 1}}
    said = commands.error_message(commands.run(*ask, settings(tmp_path, alerts=wrong), cwd=tmp_path))
    assert "unknown alert HourglassBalanceLo" in said
    wrong = {"url": "https://somebody:a-secret@alerts.example.org"}
    said = commands.error_message(commands.run(*ask, settings(tmp_path, alerts=wrong), cwd=tmp_path))
    assert "in token_file" in said
    assert "a-secret" not in said
