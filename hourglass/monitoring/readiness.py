"""Checks, on request, whether a node works and can reach what it needs."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Generic, TypeVar

from hourglass.bus.permissions import Access
from hourglass.bus.port import Bus
from hourglass.chain.port import Block, Chain
from hourglass.errors import BusError, HourglassError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import without_secrets
from messages.subjects import STREAMS

ANSWER_S = 2.0
"""A slower answer would also delay work. Container engines give a whole probe a few seconds."""
CERTIFICATE_S = 3_600.0
"""The time between looks at the bus's certificates, each of which takes a connection."""
KEPT_S = 1.0
"""How long an answer is reused, so that frequent requests burden neither the node nor the chain."""
CHAIN_PASS_S = 60.0
"""How long alerts rely on a passed check of the chain: half of the time for which it must fail before one fires."""

T = TypeVar("T")


@dataclass(slots=True)
class Cached(Generic[T]):
    """Caches a costly answer for a moment."""

    ask: Callable[[], Awaitable[T]]
    _answers: list[T] = field(default_factory=list)
    """The latest answer, if any."""
    _good_until: float = 0.0
    _turn: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def get(self) -> T:
        """The answer, at most `KEPT_S` old."""
        async with self._turn:
            clock = asyncio.get_running_loop().time
            if not self._answers or clock() >= self._good_until:
                self._answers = [await self.ask()]
                self._good_until = clock() + KEPT_S
            return self._answers[0]


@dataclass(frozen=True, slots=True)
class ReadinessCheck:
    """A check of something that a node needs."""

    name: str
    ask: Callable[[], Awaitable[object]]
    """Raises the HourglassError with the reason if the check fails."""
    silence: Reason
    """The reason if there is no answer in time."""
    pass_lasts_s: float = 0.0
    """How long alerts may rely on a pass. For checks that cost requests to the chain's endpoint."""
    depends_on: Callable[[], object] = lambda: None
    """Returns a value whose change ends that time early."""

    async def failure(self) -> HourglassError | None:
        """The error; None if the check passes."""
        try:
            async with asyncio.timeout(ANSWER_S):
                await self.ask()
        except HourglassError as error:
            return error
        except TimeoutError:
            return HourglassError(self.silence, f"There was no answer within {ANSWER_S:g} s.")
        return None


@dataclass(slots=True)
class NodeDependencies:
    """The chain and the bus, on which every node depends."""

    chain: Chain
    bus: Bus
    access: Access | None = None
    """The node's permissions on the bus, if they are to be checked."""
    head: Block | None = None
    """The chain's head when it was last asked."""
    certified_until: float | None = None
    """When the bus's first certificate expires, in seconds since 1970; None: unknown, or it has none."""
    _certificate_due: float = 0.0

    @property
    def checks(self) -> tuple[ReadinessCheck, ...]:
        """Whether both answer."""
        return (
            ReadinessCheck("chain", self._look, Reason.CHAIN_UNREACHABLE, CHAIN_PASS_S),
            ReadinessCheck("bus", partial(self.bus.check, STREAMS, self.access), Reason.BUS_UNREACHABLE),
        )

    async def look_at_certificate(self) -> None:
        """Ask the bus's servers for their certificates, unless that was done in the last hour."""
        now = asyncio.get_running_loop().time()
        if now < self._certificate_due:
            return
        self._certificate_due = now + CERTIFICATE_S
        with suppress(BusError, TimeoutError):
            async with asyncio.timeout(ANSWER_S):
                self.certified_until = await self.bus.certified_until()

    async def _look(self) -> None:
        newest, _ = await asyncio.gather(self.chain.head(), self.chain.check_id())
        self.head = newest
        await self.chain.check_lag(newest, time.time() - max(0.0, self.bus.clock_ahead_s))


class Readiness:
    """A node's checks.

    `obstacle`: why the node itself can't work now: it starts, stops or is overloaded.
    """

    def __init__(self, obstacle: Callable[[], Reason | None], checks: tuple[ReadinessCheck, ...]) -> None:
        self._obstacle = obstacle
        self._checks = checks
        self._found = Cached(self._ask)
        self._passed: dict[str, tuple[float, object]] = {}
        """For each check that passed at its last run: when, and the value that it depended on."""

    async def failures(self, reuse: float = 0.0) -> dict[str, HourglassError | None]:
        """Return each check's error, or None.

        A check that passed is not repeated for this share of its `pass_lasts_s`. Probes use 0.
        """
        found = await (self._ask(reuse) if reuse else self._found.get())
        reason = self._obstacle()
        return {"work": None if reason is None else HourglassError(reason), **found}

    async def _ask(self, reuse: float = 0.0) -> dict[str, HourglassError | None]:
        found = await asyncio.gather(*(self._run(check, reuse) for check in self._checks))
        return {check.name: failure for check, failure in zip(self._checks, found, strict=True)}

    async def _run(self, check: ReadinessCheck, reuse: float) -> HourglassError | None:
        now, value = asyncio.get_running_loop().time(), check.depends_on()
        if check.name in self._passed:
            passed_at, passed_with = self._passed[check.name]
            if now < passed_at + reuse * check.pass_lasts_s and value == passed_with:
                return None
        failure = await check.failure()
        if failure is None:
            self._passed[check.name] = now, value
        else:
            self._passed.pop(check.name, None)
        return failure


def report(failures: dict[str, HourglassError | None]) -> dict[str, Any]:
    """The result as plain data, which `probe.py` reads."""
    return {
        "ready": not any(failures.values()),
        "checks": {name: _told(failure) for name, failure in failures.items()},
    }


def _told(failure: HourglassError | None) -> dict[str, Any]:
    if failure is None:
        return {"passes": True}
    return {"passes": False, "reason": failure.reason.code, "says": without_secrets(str(failure))}
