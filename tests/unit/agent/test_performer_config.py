"""Which performers can be configured."""

from typing import Any

import pytest
from pydantic import ValidationError

from agent.performers.config import PerformerConfig

IMAGE = {"image": "avs/performer@sha256:00"}


@pytest.mark.parametrize(
    "settings",
    [
        {"address": "127.0.0.1:8080"},
        {"address": "performer.example.org:443", "ca_file": "ca.pem"},
        {"address": "[::1]:8080", "command": ["./performer"], "environment": {"L1_RPC_URL": "http://x"}},
        {"container": IMAGE},
        {"container": {**IMAGE, "network": "avs", "environment": {"TASK_MAILBOX": "0x0"}}},
    ],
)
def test_a_performer_is_at_an_address_or_in_a_container(settings: dict[str, Any]) -> None:
    made = PerformerConfig.model_validate(settings)
    assert (made.address is None) is (made.container is not None)


@pytest.mark.parametrize(
    ("settings", "wrong"),
    [
        ({}, "set exactly one of `address` and `container`"),
        ({"address": "a:1", "container": IMAGE}, "set exactly one of `address` and `container`"),
        ({"command": ["./performer"]}, "set exactly one of `address` and `container`"),
        ({"container": IMAGE, "command": ["x"]}, "`command` and `ca_file` cannot be set"),
        ({"container": IMAGE, "ca_file": "ca.pem"}, "`ca_file` cannot be set together with `container`"),
        ({"address": "a:1", "environment": {"A": "b"}}, "only together with `command`"),
        ({"container": {"image": "localhost:5000/avs/performer"}}, "tag or digest"),
        ({"address": "nowhere"}, "host:port"),
        ({"address": ":80"}, "host:port"),
        ({"address": "a:0"}, "host:port"),
        ({"address": "a:65536"}, "host:port"),
        ({"address": "a:٣"}, "host:port"),
        ({"address": "a:1", "retries": 5}, "Extra inputs"),
        ({"address": "a:1", "health_interval_s": 0}, "greater than 0"),
    ],
)
def test_contradictory_settings_are_rejected(settings: dict[str, Any], wrong: str) -> None:
    with pytest.raises(ValidationError, match=wrong):
        PerformerConfig.model_validate(settings)
