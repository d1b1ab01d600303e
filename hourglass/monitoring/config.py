"""Settings of a node's status API, traces and alerts."""

from urllib.parse import urlsplit

from pydantic import Field, field_validator

from hourglass.chain.endpoints.urls import is_http
from hourglass.monitoring.alerts.rules import RULES
from hourglass.settings.types import FilePath, StrictModel


class ApiConfig(StrictModel):
    """Where the read-only status API listens."""

    host: str = "127.0.0.1"
    """0.0.0.0 listens on all addresses."""
    port: int = Field(default=9000, ge=0, le=65_535)
    """0 takes a free port."""


class TracingConfig(StrictModel):
    """A collector that receives a trace of every execution, by OpenTelemetry's OTLP over HTTP."""

    endpoint: str
    """The collector's URL without `/v1/traces`, like http://127.0.0.1:4318."""
    headers_file: FilePath | None = None
    """A file with HTTP headers for the collector, one per line, like `Authorization: Bearer …`."""
    sample_ratio: float = Field(default=1.0, gt=0, le=1)
    """The share of executions to trace. Nodes with the same ratio choose the same executions."""
    service_name: str | None = None
    """This node's name in traces. Default: hourglass-agent or hourglass-aggregator."""

    @field_validator("endpoint")
    @classmethod
    def _is_plain_url(cls, value: str) -> str:
        if not is_http(value):
            raise ValueError("write a URL like http://127.0.0.1:4318")
        url = urlsplit(value)
        if url.username or url.password or url.query:
            raise ValueError("put credentials into headers_file, not into the URL")
        return value


ALERT_NAMES = frozenset(rule.name for rule in RULES)


class AlertsConfig(StrictModel):
    """A webhook that receives this node's alerts, for those who run no Prometheus."""

    url: str
    """The webhook's URL. Alerts have the format of Prometheus' Alertmanager, version 4."""
    token_file: FilePath | None = None
    """A file with the bearer token that the webhook requires."""
    after_s: dict[str, float | None] = Field(default={})
    """How long an alert must hold before it is sent, by its name, instead of the alert's own time; null turns it
    off."""

    @field_validator("url")
    @classmethod
    def _is_url(cls, value: str) -> str:
        if not is_http(value):
            raise ValueError("write a URL like https://alerts.example.org/hook")
        parts = urlsplit(value)
        if parts.username or parts.password:
            raise ValueError("put credentials into token_file, not into the URL")
        return value

    @field_validator("after_s")
    @classmethod
    def _names_alerts(cls, values: dict[str, float | None]) -> dict[str, float | None]:
        if unknown := sorted(values.keys() - ALERT_NAMES):
            raise ValueError(f"unknown alert {unknown[0]}; choose from {', '.join(sorted(ALERT_NAMES))}")
        if any(seconds is not None and not 0 <= seconds < float("inf") for seconds in values.values()):
            raise ValueError("a time must be 0 or more seconds")
        return values
