"""Performs HTTP requests for one author. All of the author's releases share its secrets, limits and cache."""

import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Self

from agent.egress.cache import ResponseCache
from agent.egress.config import EgressConfig
from agent.egress.limits import RequestLimits
from agent.egress.mock_hosts import MockHostSender
from agent.egress.placement import insert_secrets
from agent.egress.requests import Request, Response, canonical_name, parse_request
from agent.egress.responses import prepare_response
from agent.egress.retries import is_retryable, retry_delay_s
from agent.egress.secrets import BoundSecret
from agent.egress.sender import NetworkSender, Sender
from hourglass.errors import ConfigError, RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.address_guard import AddressGuard, Resolve
from hourglass.runtime.cpu_budget import CpuBudget
from hourglass.secrets.files import build_client_tls_context
from hourglass.secrets.known import KNOWN, KnownSecrets
from hourglass.workflow.permissions import Permissions, covers

RANGE_HEADERS = frozenset({"range", "if-range", "request-range", "x-range", "x-ms-range"})


class Gateway:
    """One author's connections, secrets, limits and cache. Use it as an async context manager, or call `close`.

    Args:
        config: The operator's policy for the author.
        resolve: The DNS lookup. Default: the system's.
        sender: Replaces the network, in tests.
        secrets: Secrets in addition to those in `config`.
        sleep: Waits before a retry.
        known: The registry against which the author's results and errors are checked. The secrets are added to it.

    Raises:
        ConfigError: `ca_file` is unusable.
    """

    def __init__(
        self,
        config: EgressConfig,
        *,
        resolve: Resolve | None = None,
        sender: Sender | None = None,
        secrets: Iterable[BoundSecret] = (),
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        known: KnownSecrets = KNOWN,
    ) -> None:
        self.config, self.known = config, known
        self._budget = CpuBudget(config.cpu_share)
        from_files = [BoundSecret.from_config(name, secret, known) for name, secret in config.secrets.items()]
        self.secrets = {secret.name: secret for secret in (*from_files, *secrets)}
        tls = None if config.ca_file is None else build_client_tls_context(config.ca_file, None, None)
        self._guard = AddressGuard(
            config.private_hosts, resolve=resolve, tls=tls, allow_plain_http=True, budget=self._budget
        )
        self._sender: Sender = sender or NetworkSender(self._guard, config.max_concurrent)
        if config.mock_hosts:
            self._sender = MockHostSender(config.mock_hosts, self._sender, config.max_concurrent)
        self._limits = RequestLimits(config.max_concurrent, config.requests_per_second)
        self._cache = ResponseCache(config.cache_bytes)
        self._sleep = sleep
        _refresh(self.secrets.values())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close all connections."""
        await self._sender.close()

    async def perform(self, message: object, permissions: Permissions, deadline: float) -> Response:
        """Validate and perform a handler's request before `deadline`, in event loop time. Raises RefusedError.

        Redirects are returned to the handler's client, so each hop passes through these checks.
        """
        request = parse_request(message, self._guard, self.config.max_request_bytes)
        host, port = request.host, request.url.port
        if not covers(permissions.hosts, host, port):
            raise RefusedError(
                Reason.HOST_NOT_DECLARED, f"{host} (port {port}) is not in the workflow's `hosts`."
            )
        # Scrub even if this request has no secret: the host may have stored one from an earlier request.
        bound = [secret for secret in self.secrets.values() if secret.is_bound_to(host, port)]
        request = _negotiate(
            insert_secrets(request, partial(self._secret_for, request, permissions)), bool(bound)
        )
        now = asyncio.get_running_loop().time()
        timeouts = (request.timeout_s, self.config.timeout_s, max(0.0, deadline - now))
        timeout_s = min(timeout for timeout in timeouts if timeout is not None)
        try:
            async with asyncio.timeout(timeout_s):
                if (cached := self._cache.get(request, now)) is not None:
                    # Copying a large response to the handler costs CPU, so cache hits are rate-limited too.
                    async with self._limits.slot():
                        return cached
                response = await self._send_with_retries(request, bound, now + timeout_s)
        except TimeoutError:
            raise RefusedError(
                Reason.HTTP_TIMED_OUT, f"The request to {host} took over {timeout_s:.3g} s."
            ) from None
        self._cache.put(request, response, now)
        return response

    def _secret_for(self, request: Request, permissions: Permissions, name: str) -> BoundSecret:
        if name not in permissions.secrets:
            raise RefusedError(Reason.SECRET_NOT_ALLOWED, f"{name} is not in the workflow's `secrets`.")
        if (secret := self.secrets.get(name)) is None:
            raise RefusedError(Reason.SECRET_MISSING, f"The operator has not supplied {name}.")
        if not secret.is_bound_to(request.host, request.url.port):
            raise RefusedError(
                Reason.SECRET_NOT_ALLOWED, f"The operator has not bound {name} to {request.host}."
            )
        return secret

    async def _send_with_retries(
        self, request: Request, bound: list[BoundSecret], deadline: float
    ) -> Response:
        retries = (
            self.config.retries if request.retries is None else min(request.retries, self.config.retries)
        )
        attempt = 0
        while True:
            try:
                outcome: Response | RefusedError = await self._send(request, bound)
            except RefusedError as error:
                outcome = error
            delay_s = retry_delay_s(outcome, attempt, time.time(), random.random())
            has_time = asyncio.get_running_loop().time() + delay_s < deadline
            if attempt >= retries or not has_time or not is_retryable(request, outcome):
                if isinstance(outcome, RefusedError):
                    raise outcome
                return outcome
            del outcome  # a waiting request holds no slot, so it must not hold a response either
            await self._sleep(delay_s)
            attempt += 1

    async def _send(self, request: Request, bound: list[BoundSecret]) -> Response:
        max_bytes = self.config.max_response_bytes
        async with self._limits.slot():
            response = await self._sender.send(request, max_bytes)
            _refresh(bound)
            return await self._budget.run(prepare_response(response, bound, max_bytes))


def _negotiate(request: Request, host_has_secrets: bool) -> Request:
    """Choose the response's encoding. A host that may echo a secret is asked for whole, uncompressed responses."""
    if not host_has_secrets:
        return replace(request, headers=(*request.headers, ("Accept-Encoding", "gzip")))
    if any(canonical_name(name) in RANGE_HEADERS for name, _ in request.headers):
        raise RefusedError(
            Reason.SECRET_NOT_ALLOWED,
            f"{request.host} receives a secret, so range requests to it are not allowed.",
        )
    return replace(request, headers=(*request.headers, ("Accept-Encoding", "identity")))


def _refresh(secrets: Iterable[BoundSecret]) -> None:
    """Read the current values, so that they are scrubbed. A missing secret fails only the requests that use it."""
    for secret in secrets:
        with suppress(ConfigError):
            secret.value()
