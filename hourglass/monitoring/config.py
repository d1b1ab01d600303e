"""Settings of a node's status API, traces and alerts."""

from typing import Annotated
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, field_validator

from hourglass.monitoring.alerts.rules import RULES
from hourglass.settings.quantities import Ratio
from hourglass.settings.types import FilePath, StrictModel
from hourglass.settings.urls import UrlRule


class ApiConfig(StrictModel):
    """The address on which the node's read-only status API listens."""

    host: str = "127.0.0.1"
    """The address to bind to. Use 0.0.0.0 to listen on all interfaces."""
    port: int = Field(default=9000, ge=0, le=65_535)
    """The TCP port. Use 0 to let the operating system choose a free port."""


class TracingConfig(StrictModel):
    """Export of execution traces to an OpenTelemetry collector, using OTLP over HTTP."""

    endpoint: Annotated[str, AfterValidator(UrlRule(if_credentials="put credentials in headers_file"))]
    """The collector's URL without `/v1/traces`, like http://127.0.0.1:4318."""
    headers_file: FilePath | None = None
    """A file with HTTP headers for the collector, one per line, like `Authorization: Bearer …`."""
    sample_ratio: Ratio = 1.0
    """The fraction of executions to trace. Nodes with the same ratio sample the same executions."""
    service_name: str | None = None
    """This node's name in traces. Default: hourglass-agent or hourglass-aggregator."""


ALERT_NAMES = frozenset(rule.name for rule in RULES)


class AlertsConfig(StrictModel):
    """A webhook that receives this node's alerts, for deployments without Prometheus."""

    url: str
    """The webhook's URL. Alerts are posted in the Prometheus Alertmanager webhook format, version 4."""
    token_file: FilePath | None = None
    """A file with the bearer token that the webhook requires."""
    after_s: dict[str, float | None] = Field(default={})
    """The seconds that a condition must hold before its alert fires, by alert name. Each entry overrides the alert's
    default. Use null to disable an alert.
    """

    @field_validator("url")
    @classmethod
    def _validate_url(cls, value: str) -> str:
        parts = urlsplit(UrlRule(expected="an HTTP or HTTPS URL like https://alerts.example.org/hook")(value))
        if parts.username or parts.password:
            raise ValueError("the URL must not contain credentials; put the bearer token in token_file")
        return value

    @field_validator("after_s")
    @classmethod
    def _validate_after_s(cls, values: dict[str, float | None]) -> dict[str, float | None]:
        if unknown := sorted(values.keys() - ALERT_NAMES):
            raise ValueError(f"unknown alert {unknown[0]}; choose from {', '.join(sorted(ALERT_NAMES))}")
        if any(seconds is not None and not 0 <= seconds < float("inf") for seconds in values.values()):
            raise ValueError("each duration must be a finite number of seconds, 0 or more")
        return values
