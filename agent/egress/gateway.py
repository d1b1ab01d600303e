"""Performs HTTP requests for one author. All of the author's releases share its secrets, limits and cache."""

import asyncio
import random
import time
import traceback
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from functools import partial
from typing import Self

from agent.egress.cache import ResponseCache
from agent.egress.config import EgressConfig
from agent.egress.limits import RequestLimits
from agent.egress.mock_hosts import MockHostSender
from agent.egress.placement import insert_secrets
from agent.egress.requests import Request, Response, canonical_name, parse_request
from agent.egress.responses import prepare_response, without_quotes
from agent.egress.retries import is_retryable, retry_delay_s
from agent.egress.secret_history import SecretHistory
from agent.egress.secrets import BoundSecret, OnNewValue, bind_secrets, refresh_secrets
from agent.egress.sender import NetworkSender, Sender
from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.address_guard import AddressGuard, Resolve
from hourglass.runtime.bounded_connector import bounded_tls_context
from hourglass.runtime.cpu_budget import Steps
from hourglass.secrets.known import KNOWN, KnownSecrets
from hourglass.workflow.handler.permissions import Permissions, covers

RANGE_HEADERS = frozenset({"range", "if-range", "request-range", "x-range", "x-ms-range"})
STEPS_PER_TURN = 32


class Gateway:
    """One author's connections, secrets, limits and cache. Use it as an async context manager, or call `close`.

    Nothing here limits CPU time, so an agent runs each gateway in a host process (`agent.host`).

    Args:
        config: The operator's policy for the author.
        resolve: The DNS lookup. Default: the system's.
        sender: Replaces the network, in tests.
        secrets: Secrets in addition to those in `config`.
        sleep: Waits before a retry.
        known: The registry against which the author's results and errors are checked. The secrets are added to it.
        histories: The histories of the author's secrets by name, shared with the gateways of earlier settings.
        on_new_value: Receives a secret's name and value whenever the secret's file has changed.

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
        histories: dict[str, SecretHistory] | None = None,
        on_new_value: OnNewValue = lambda *_: None,
    ) -> None:
        self.config = config
        self.known = known
        self._histories = {} if histories is None else histories
        self.secrets = bind_secrets(config.secrets, known, self._histories, on_new_value)
        for secret in secrets:
            self.secrets[secret.name] = secret
            self._histories[secret.name] = secret.history
        tls = None if config.ca_file is None else bounded_tls_context(config.ca_file)
        self._guard = AddressGuard(
            config.private_hosts,
            resolve=resolve,
            tls=tls,
            allow_plain_http=True,
            allowed_hosts=config.allowed_hosts,
            proxy=config.proxy,
        )
        self._sender: Sender = sender or NetworkSender(self._guard, config.max_concurrent)
        if config.mock_hosts:
            self._sender = MockHostSender(config.mock_hosts, self._sender, config.max_concurrent)
        self._limits = RequestLimits(config.max_concurrent, config.requests_per_second)
        self._cache = ResponseCache(config.cache_bytes)
        self._sleep = sleep
        refresh_secrets(self.secrets.values())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close all connections."""
        await self._sender.close()

    def prepare(self) -> None:
        """Do nothing: this gateway needs no process."""

    async def perform(self, message: object, permissions: Permissions, deadline: float) -> Response:
        """Validate and perform a handler's request before `deadline`, in event loop time. Raises RefusedError.

        Redirects are not followed here. The handler's HTTP client sends a new request for each redirect, and that
        request is checked too.
        """
        now = asyncio.get_running_loop().time()
        timeout_s = min(self.config.timeout_s, max(0.0, deadline - now))
        subject = "The request"
        try:
            async with asyncio.timeout(timeout_s) as timeout:
                request = await self._admit(message, permissions)
                subject = f"The request to {request.host}"
                if request.timeout_s is not None and request.timeout_s < timeout_s:
                    timeout_s = request.timeout_s
                    timeout.reschedule(now + timeout_s)
                if self._cache.get(request, now) is not None:
                    # Copying a large response to the handler costs CPU, so cache hits are rate-limited too.
                    async with self._limits.slot():
                        # The entry may have expired during the wait.
                        cached = self._cache.get(request, asyncio.get_running_loop().time())
                    if cached is not None:
                        return cached
                response = await self._send_with_retries(request, now + timeout_s)
        except TimeoutError:
            raise RefusedError(Reason.HTTP_TIMED_OUT, f"{subject} took over {timeout_s:.3g} s.") from None
        self._cache.put(request, response, now)
        return response

    async def _admit(self, message: object, permissions: Permissions) -> Request:
        """Validate and build the request. A refused request still counts towards the rate limit."""
        try:
            return self._build_request(message, permissions)
        except Exception:
            await self._limits.count()
            raise

    def _build_request(self, message: object, permissions: Permissions) -> Request:
        request = parse_request(message, self._guard, self.config.max_request_bytes)
        host = request.host
        port = request.url.port
        if not covers(permissions.hosts, host, port):
            raise RefusedError(
                Reason.HOST_NOT_DECLARED, f"{host} (port {port}) is not in the workflow's `hosts`."
            )
        self._guard.require_allowed(host, port)
        request = insert_secrets(request, partial(self._secret_for, request, permissions))
        # `admit` replaces a history's values rather than changing them, so a shallow copy keeps the current ones.
        request = replace(request, histories=tuple(map(replace, self._secrets_known_to(request))))
        return _negotiate(request, bool(request.histories))

    def _secrets_known_to(self, request: Request) -> list[SecretHistory]:
        """Return the secrets that this host may have received, now or earlier, and could therefore repeat in a
        response.
        """
        host = request.host
        port = request.url.port
        bound = [secret for secret in self.secrets.values() if secret.is_bound_to(host, port)]
        refresh_secrets(bound)
        return [
            history
            for history in self._histories.values()
            if covers(tuple(history.hosts), host, port) or any(secret.history is history for secret in bound)
        ]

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

    async def _send_with_retries(self, request: Request, deadline: float) -> Response:
        retries = (
            self.config.retries if request.retries is None else min(request.retries, self.config.retries)
        )
        attempt = 0
        while True:
            try:
                outcome: Response | RefusedError = await self._send(request)
            except RefusedError as error:
                outcome = RefusedError(error.reason, error.detail)
            delay_s = retry_delay_s(outcome, attempt, time.time(), random.random())
            has_time = asyncio.get_running_loop().time() + delay_s < deadline
            if attempt >= retries or not has_time or not is_retryable(request, outcome):
                if isinstance(outcome, RefusedError):
                    # Raising `outcome` itself would form a reference cycle with this frame, which holds the request.
                    raise RefusedError(outcome.reason, outcome.detail)
                return outcome
            del outcome  # a waiting request holds no slot, so it must not hold a response either
            await self._sleep(delay_s)
            attempt += 1

    async def _send(self, request: Request) -> Response:
        async with self._limits.slot():
            try:
                return await self._receive(request)
            except BaseException as error:
                _release_buffers(error)
                raise

    async def _receive(self, request: Request) -> Response:
        response = await self._sender.send(request, self.config.max_response_bytes)
        secrets = self._secrets_known_to(request)
        # Rotations during a slow request may have pushed the value that it carries out of the history.
        kept = {(history.name, value) for history in secrets for value in history.values}
        secrets += [old for old in request.histories if any((old.name, v) not in kept for v in old.values)]
        if request.has_secret_in_url:
            response = without_quotes(response)
        return await _run_in_turns(prepare_response(response, secrets, self.config.max_response_bytes))


async def _run_in_turns(steps: Steps[Response]) -> Response:
    """Let other tasks run between steps, so that one server's large response does not hold up the other requests."""
    while True:
        try:
            for _ in range(STEPS_PER_TURN):
                next(steps)
        except StopIteration as done:
            response: Response = done.value
            return response
        await asyncio.sleep(0)


def _negotiate(request: Request, host_has_secrets: bool) -> Request:
    """Set the headers that select the response's encoding, and decide whether the connection may be shared.

    A host that may know a secret is asked for complete, uncompressed responses, so that the secret can be found and
    removed. Each request to it gets its own connection, so that the server cannot read a secret as a part of another
    request.
    """
    if not host_has_secrets:
        return replace(request, headers=(*request.headers, ("Accept-Encoding", "gzip")))
    if any(canonical_name(name) in RANGE_HEADERS for name, _ in request.headers):
        raise RefusedError(
            Reason.SECRET_NOT_ALLOWED,
            f"{request.host} receives a secret, so range requests to it are not allowed.",
        )
    return replace(request, headers=(*request.headers, ("Accept-Encoding", "identity")), is_isolated=True)


def _release_buffers(error: BaseException | None) -> None:
    """Clear the finished frames of an exception and its context, which may hold a partial response.

    Exceptions easily end up in reference cycles, and nodes run the garbage collector rarely.
    """
    while error is not None:
        traceback.clear_frames(error.__traceback__)
        error = error.__context__
