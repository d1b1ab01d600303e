"""Decorators, flags and settings accept the same durations."""

import re
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pytest
import typer
from pydantic import ValidationError

from aggregator.config import PaceConfig
from hourglass import moved_by
from hourglass.cli.app import app
from hourglass.cli.common.arguments import parse_seconds
from hourglass.cli.common.settings_models import SettingsKind
from hourglass.cli.config.json_schema import build_schema
from hourglass.errors import ConfigError, DefinitionError
from hourglass.monitoring.alerts.rules import RULES
from hourglass.monitoring.config import AlertsConfig
from hourglass.operations.arguments import parse_duration_option
from hourglass.workflow.durations import parse_duration
from hourglass.workflow.schedules.terms import build_schedule

READERS: dict[str, Any] = {
    "decorator": lambda text: moved_by("1%", or_older_than=text).heartbeat_s,
    "schedule": lambda text: build_schedule(text).interval_s,
    "text flag": lambda text: parse_duration_option(text, "--heartbeat"),
    "number flag": parse_seconds,
    "setting": lambda text: PaceConfig(turn_s=text).turn_s,
}


@pytest.mark.parametrize("reader", READERS)
def test_all_readers_accept_and_reject_the_same_texts(reader: str) -> None:
    valid = {"90": 90, "30s": 30, "1h30m": 5_400, "1h 30m": 5_400, "1.5h": 5_400, "2 days": 172_800}
    valid |= {"1w": 604_800, "5min": 300, "2000ms": 2}
    assert {text: READERS[reader](text) for text in valid} == valid
    for text in ("", "soon", "1M", "1h30", "-5m", "5mo", "1,5h", "9" * 5_000 + "s"):
        with pytest.raises(
            (DefinitionError, ConfigError, typer.BadParameter, ValidationError), match="1h30m"
        ):
            READERS[reader](text)


def test_fractions_are_exact_and_rejected_where_the_chain_counts_seconds() -> None:
    assert parse_seconds("200ms") == PaceConfig.model_validate({"turn_s": "200ms"}).turn_s == 0.2
    assert parse_duration("0.1m") == parse_duration(timedelta(seconds=6)) == 6
    with pytest.raises(DefinitionError, match="whole"):
        moved_by("1%", or_older_than="1500ms")
    with pytest.raises(typer.BadParameter, match="whole"):
        parse_seconds("1.5", whole=True)


def test_ranges_apply_after_parsing() -> None:
    with pytest.raises(ValidationError, match="greater than 0"):
        PaceConfig.model_validate({"turn_s": "0s"})
    with pytest.raises(typer.BadParameter, match="1 to 60 seconds"):
        parse_seconds("2m", 1, 60)


def test_maps_of_durations_are_parsed() -> None:
    first, second = (rule.name for rule in RULES[:2])
    given = {"url": "https://alerts.example", "after_s": {first: "5m", second: None}}
    assert AlertsConfig.model_validate(given).after_s == {first: 300, second: None}


@pytest.mark.parametrize("kind", [SettingsKind.agent, SettingsKind.aggregator])
def test_schemas_allow_durations(kind: SettingsKind) -> None:
    setting = build_schema(kind)["properties"]["stop_grace_s"]
    assert setting["type"] == ["number", "string"]
    assert [bool(re.search(setting["pattern"], text)) for text in ("1m30s", "soon")] == [True, False]


def options(command: Any) -> Iterator[Any]:
    yield from command.params
    for child in getattr(command, "commands", {}).values():
        yield from options(child)


def test_no_flag_takes_seconds_as_a_plain_number_only() -> None:
    plain = [
        option.opts
        for option in options(typer.main.get_command(app))
        if re.search(r"\b[Ss]econds\b", getattr(option, "help", None) or "")
        and isinstance(option.default, int | float)
        and not isinstance(option.default, bool)
        and option.metavar != "DURATION"
    ]
    assert plain == []
