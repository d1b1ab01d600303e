"""Posts alert notifications to a webhook. Logs and errors show only the URL's host, and never the token."""

import json
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import aiohttp

from hourglass.chain.endpoints.urls import mask_url
from hourglass.errors import WebhookError
from hourglass.monitoring.config import AlertsConfig
from hourglass.reasons import Reason
from hourglass.secrets.files import read_plaintext_secret
from hourglass.secrets.redaction import redact_json
from hourglass.settings.usage_errors import unusable_key_error

REQUEST_TIMEOUT_S = 10.0
TOO_MANY_REQUESTS = 429


@dataclass(frozen=True, slots=True)
class Webhook:
    """A webhook client. It opens a new connection for each notification, because notifications are rare."""

    url: str = field(repr=False)
    _headers: dict[str, str] = field(default_factory=dict, repr=False)

    @classmethod
    def from_config(cls, config: AlertsConfig) -> Webhook:
        """Create a client without connecting. Raises `ConfigError(KEY_UNUSABLE)` if the token file is invalid."""
        return cls(config.url, {} if config.token_file is None else _read_auth_header(config.token_file))

    @property
    def host(self) -> str:
        """The URL's host, which is safe to log."""
        return mask_url(self.url)

    async def post(self, body: dict[str, Any]) -> None:
        """Post a notification and wait for the response. Raises `WebhookError` unless the status is 2xx."""
        timeout = aiohttp.ClientTimeout(total=REQUEST_TIMEOUT_S)
        try:
            async with (
                aiohttp.ClientSession(
                    timeout=timeout,
                    headers=self._headers,
                    json_serialize=lambda value: redact_json(json.dumps(value)),
                ) as session,
                # Do not follow redirects, which could send the token to another server.
                session.post(self.url, json=body, allow_redirects=False) as response,
            ):
                status = response.status
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            # Drop the original exception, because its message may contain the URL.
            raise self._webhook_error(Reason.WEBHOOK_UNREACHABLE, type(error).__name__) from None
        if not 200 <= status < 300:
            is_transient = status >= 500 or status == TOO_MANY_REQUESTS
            reason = Reason.WEBHOOK_UNREACHABLE if is_transient else Reason.WEBHOOK_REFUSED
            raise self._webhook_error(reason, f"HTTP status {status}")

    def _webhook_error(self, reason: Reason, problem: str) -> WebhookError:
        return WebhookError(reason, f"{self.host}: {problem}.")


def _read_auth_header(file: Path) -> dict[str, str]:
    token = read_plaintext_secret(file)
    if not token or not token.isascii() or not token.isprintable():
        raise unusable_key_error(
            f"`alerts.token_file`: {file} must contain the token as a single line of printable ASCII."
        )
    return {"Authorization": f"Bearer {token}"}
