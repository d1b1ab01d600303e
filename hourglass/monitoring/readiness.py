"""On-demand readiness checks of a node and its dependencies."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from hourglass.bus.permissions import Access
from hourglass.bus.port import Bus
from hourglass.chain.endpoints.pacing import limit_rate_limit_waits
from hourglass.chain.port import Block, Chain
from hourglass.errors import BusError, HourglassError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import redact_for_publication
from messages.subjects import STREAMS

CHECK_TIMEOUT_S = 2.0
"""Seconds after which a readiness check fails. The limit is short because container probes wait only a few seconds."""
CERTIFICATE_CHECK_INTERVAL_S = 3_600.0
"""Interval between reads of the bus servers' TLS certificates. Each read opens a new connection."""
CACHE_TTL_S = 1.0
"""How long a result is cached, so that frequent requests do not load the node or the RPC endpoint."""
CHAIN_CHECK_REUSE_S = 60.0
"""Seconds for which alerts reuse a passed readiness check of the chain.

The value is half of the related alert's delay.
"""
RECENT_BLOCK_S = 90.0
"""The age up to which a block that the node's work has read replaces that check. It is below the two minutes at which
an alert reports the head's age, and above that of the block that a tick read a minute ago.
"""


@dataclass(slots=True)
class CachedResult[T]:
    """Caches the result of an expensive coroutine function for a short time."""

    compute: Callable[[], Awaitable[T]]
    _result: list[T] = field(default_factory=list)
    """A container for the cached result. It is empty until the first call."""
    _expires_at: float = 0.0
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def get(self) -> T:
        """Return the cached result, refreshing it if it is older than `CACHE_TTL_S`."""
        async with self._lock:
            clock = asyncio.get_running_loop().time
            if not self._result or clock() >= self._expires_at:
                self._result = [await self.compute()]
                self._expires_at = clock() + CACHE_TTL_S
            return self._result[0]


@dataclass(frozen=True, slots=True)
class ReadinessCheck:
    """A named check of one of a node's dependencies."""

    name: str
    run: Callable[[], Awaitable[object]]
    """Runs the check, and raises a `HourglassError` with the reason if the check fails."""
    timeout_reason: Reason
    """The reason code to report if the check times out."""
    reuse_for_s: float = 0.0
    """Seconds for which alerts may reuse this check's result after the check has passed.

    Set a value above 0 for a check that sends requests to the RPC endpoint.
    """
    depends_on: Callable[[], object] = lambda: None
    """A function whose return value tells when a cached result is outdated. If the value changes, the check runs again.
    """
    is_implied: Callable[[], bool] = lambda: False
    """A function that returns True if the node's own work shows that a check that has passed would pass again."""

    async def run_check(self) -> HourglassError | None:
        """Run the check, and return its error or None if it passes."""
        try:
            async with asyncio.timeout(CHECK_TIMEOUT_S):
                with limit_rate_limit_waits(CHECK_TIMEOUT_S / 2):
                    await self.run()
        except HourglassError as error:
            return error
        except TimeoutError:
            return HourglassError(self.timeout_reason, f"The check timed out after {CHECK_TIMEOUT_S:g} s.")
        return None


@dataclass(slots=True)
class NodeDependencies:
    """The chain and the bus, on which every node depends."""

    chain: Chain
    bus: Bus
    access: Access | None = None
    """The bus permissions that the node needs, or None to skip the permission check."""
    head: Block | None = None
    """The head block as of the last chain check."""
    certified_until: float | None = None
    """The earliest expiry time of the bus servers' TLS certificates, as a Unix timestamp.

    The value is None if the time is unknown or the bus does not use TLS.
    """
    _certificate_due: float = 0.0

    @property
    def checks(self) -> tuple[ReadinessCheck, ...]:
        """The readiness checks for the chain and the bus."""
        return (
            ReadinessCheck(
                "chain",
                self._check_chain,
                Reason.CHAIN_UNREACHABLE,
                CHAIN_CHECK_REUSE_S,
                is_implied=self._adopt_recent_block,
            ),
            ReadinessCheck("bus", partial(self.bus.check, STREAMS, self.access), Reason.BUS_UNREACHABLE),
        )

    async def refresh_certificate_expiry(self) -> None:
        """Read the expiry of the bus servers' TLS certificates, at most once an hour."""
        now = asyncio.get_running_loop().time()
        if now < self._certificate_due:
            return
        self._certificate_due = now + CERTIFICATE_CHECK_INTERVAL_S
        with suppress(BusError, TimeoutError):
            async with asyncio.timeout(CHECK_TIMEOUT_S):
                self.certified_until = await self.bus.certificate_expiry()

    def _adopt_recent_block(self) -> bool:
        """Take a block that the node has read anyway for the head, and return False if there is none."""
        if (recent := self.chain.recent_block(RECENT_BLOCK_S)) is not None:
            self.head = recent
        return recent is not None

    async def _check_chain(self) -> None:
        newest, _ = await asyncio.gather(self.chain.head(), self.chain.check_chain_id())
        self.head = newest
        await self.chain.check_lag(newest, time.time() - max(0.0, self.bus.clock_ahead_s))


class Readiness:
    """Runs a node's readiness checks.

    `obstacle` is a function that reports the node's own state. It returns a reason while the node is starting, stopping
    or overloaded, and None otherwise. `warnings` returns problems that leave the node ready, because a restart or a
    change of routing would not fix them.
    """

    def __init__(
        self,
        obstacle: Callable[[], Reason | None],
        checks: tuple[ReadinessCheck, ...],
        warnings: Callable[[], Sequence[HourglassError]] = tuple,
    ) -> None:
        async def read_warnings() -> Sequence[HourglassError]:
            return warnings()

        self.warnings = CachedResult(read_warnings)
        self._not_ready_reason = obstacle
        self._checks = checks
        self._cached_results = CachedResult(self._run_all)
        self._passed: dict[str, tuple[float, object]] = {}
        """For each check that last passed: the time of the check, and the value that `depends_on` returned."""

    async def run_checks(self, reuse: float = 0.0) -> dict[str, HourglassError | None]:
        """Run the readiness checks. For each check, return its error, or None if the check passed.

        A passed check is reused for its `reuse_for_s` seconds, multiplied by `reuse`. Health probes set `reuse` to 0 to
        get fresh results.
        """
        results = await (self._run_all(reuse) if reuse else self._cached_results.get())
        reason = self._not_ready_reason()
        return {"work": None if reason is None else HourglassError(reason), **results}

    async def _run_all(self, reuse: float = 0.0) -> dict[str, HourglassError | None]:
        results = await asyncio.gather(*(self._run(check, reuse) for check in self._checks))
        return {check.name: failure for check, failure in zip(self._checks, results, strict=True)}

    async def _run(self, check: ReadinessCheck, reuse: float) -> HourglassError | None:
        now = asyncio.get_running_loop().time()
        value = check.depends_on()
        if check.name in self._passed:
            passed_at, passed_with = self._passed[check.name]
            if now < passed_at + reuse * check.reuse_for_s and value == passed_with:
                return None
            if reuse >= 1 and check.is_implied():
                return None
        failure = await check.run_check()
        if failure is None:
            self._passed[check.name] = now, value
        else:
            self._passed.pop(check.name, None)
        return failure


def readiness_report(
    failures: dict[str, HourglassError | None], warnings: Sequence[HourglassError] = ()
) -> dict[str, Any]:
    """Convert check results to the JSON body of `/readyz`, which `probe.py` parses."""
    return {
        "ready": not any(failures.values()),
        "checks": {name: _format_check(failure) for name, failure in failures.items()},
        "warnings": [_format_problem(warning) for warning in warnings],
    }


def _format_check(failure: HourglassError | None) -> dict[str, Any]:
    if failure is None:
        return {"passes": True}
    return {"passes": False, **_format_problem(failure)}


def _format_problem(problem: HourglassError) -> dict[str, str]:
    return {"reason": problem.reason.code, "says": redact_for_publication(str(problem))}
