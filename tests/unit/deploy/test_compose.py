"""What the compose network lets visitors do."""

from pathlib import Path

import yaml

COMPOSE = Path(__file__).parents[3] / "deploy" / "compose" / "compose.yaml"


def test_anonymous_grafana_access_is_read_only():
    settings = yaml.safe_load(COMPOSE.read_text("utf-8"))["services"]["grafana"]["environment"]
    assert settings["GF_AUTH_ANONYMOUS_ORG_ROLE"] == "Viewer"
    assert settings["GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION"] == "true", "its password would be known"


def test_bus_servers_have_a_health_check_and_publish_no_port():
    services = yaml.safe_load(COMPOSE.read_text("utf-8"))["services"]
    for name in ("nats-1", "nats-2", "nats-3"):
        assert services[name]["healthcheck"]["test"][-1] == "http://127.0.0.1:8222/healthz"
        assert services[name]["stop_signal"] == "SIGUSR2"
        assert "ports" not in services[name]
    assert 'http: "127.0.0.1:8222"' in (COMPOSE.parent / "nats.conf").read_text("utf-8")


def test_every_service_rotates_its_log():
    for name, service in yaml.safe_load(COMPOSE.read_text("utf-8"))["services"].items():
        assert {"max-size", "max-file"} <= set(service["logging"]["options"]), name
