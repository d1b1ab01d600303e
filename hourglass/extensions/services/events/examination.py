"""Decides what has become of one undelivered result.

A result is void or lost only on evidence that no later change can withdraw. Without any, it can still act.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from shlex import quote
from typing import NamedTuple

from hourglass.certificate.report_expiry import MAX_RESULT_AGE_S
from hourglass.chain.executions.report_finality import last_final_block
from hourglass.extensions.delivery.contracts.forwarder import RESULT_FORWARDER
from hourglass.extensions.delivery.contracts.port import DeliveryArguments, DeliveryRefusal, RefusalOutcome
from hourglass.extensions.schedules.contracts.status import format_time
from hourglass.extensions.services.consumers import describe_refusal, is_superseded, simulate_delivery
from hourglass.extensions.services.events.facts import Delivery, DeliveryState
from hourglass.extensions.services.events.memory import AccountMemory
from hourglass.extensions.services.facts import Obstacle
from hourglass.extensions.services.rules.common import GRACE_S, PUBLISH_ADVICE
from hourglass.extensions.services.sources import ServiceSources, Window
from hourglass.reasons import Reason
from hourglass.workflow.definition import FINALITY_S
from hourglass.workflow.execution.events import PhaseCompleted, PhaseStarted
from hourglass.workflow.identifiers import Address, ChainId
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.actions import holds_calls, split_terms

UNTRUSTED_STARTER_ERRORS = "InitiatorNotTrusted", "StartedByStranger"
"""The refusals that end once the schedule is trusted, after which anyone can deliver the result."""
LATEST_ONLY_VIEWS = {"PriceFeed": ("decimals", "description"), "FixedCall": ("target", "data")}
"""The views by which a consumer that needs only the latest result is recognized, guarded or not."""


class Fate(NamedTuple):
    """An undelivered result's state, and what holds it up."""

    state: DeliveryState
    obstacle: Obstacle | None = None


@dataclass(frozen=True, slots=True)
class Examiner:
    """One reading's examinations. Every coroutine may raise ChainError."""

    sources: ServiceSources
    window: Window
    memory: AccountMemory
    window_of: Callable[[ChainId], Awaitable[Window]]

    async def examine(self, delivery: Delivery) -> Fate:
        """Return the fate of a result that no log shows as delivered."""
        if not delivery.is_connected:
            version = delivery.execution.version.version
            detail = f"Version {version} has no consumer for that phase. {PUBLISH_ADVICE}"
            fate = Fate(DeliveryState.STRANDED, Obstacle(Reason.SERVICE_STOPPED, detail))
        elif delivery.is_on_source:
            if (simulated := await self._simulate(delivery)) is None:
                return Fate(DeliveryState.PENDING, await self._find_delay(delivery))
            fate = simulated
        else:
            # Without signatures, a delivery on a destination chain cannot be simulated.
            fate = Fate(DeliveryState.PENDING, await self._find_delay(delivery))
        if fate.state in (DeliveryState.DELIVERED, DeliveryState.VOID):
            return fate
        # A simulation shows only the first objection, which may be recent and hide a final one.
        if await self._is_overtaken(delivery):
            return Fate(DeliveryState.VOID)
        if fate.state is not DeliveryState.LOST and (end := await self._find_end(delivery)):
            fate = Fate(DeliveryState.LOST, end)
        if fate.state is DeliveryState.LOST and await self._is_false_alarm(delivery):
            return Fate(DeliveryState.VOID)
        return fate

    async def _is_false_alarm(self, delivery: Delivery) -> bool:
        """Return True if the result's own consumer is a `FixedCall`, which does nothing for a result of zeros."""
        if any(delivery.result) or (consumer := delivery.original) is None:
            return False
        return await _has_views_of(await self.window_of(delivery.chain_id), consumer, "FixedCall")

    async def _simulate(self, delivery: Delivery) -> Fate | None:
        """Return the fate of a result that cannot be delivered now."""
        execution = delivery.execution.start.execution
        version = delivery.execution.version
        number = await self._read_number(delivery)
        arguments = DeliveryArguments(execution, delivery.phase, number, delivery.result, version.workflow_id)
        if (refusal := await simulate_delivery(self.sources, arguments, version.creator)) is None:
            return None
        if refusal.outcome is RefusalOutcome.DELIVERED:
            return Fate(DeliveryState.DELIVERED)
        if await self._is_void(delivery, refusal):
            return Fate(DeliveryState.VOID)
        obstacle = describe_refusal(refusal, delivery.result)
        if refusal.error.startswith(UNTRUSTED_STARTER_ERRORS):
            return Fate(DeliveryState.STRANDED, obstacle)
        is_final = refusal.outcome in (RefusalOutcome.HOPELESS, RefusalOutcome.DECLINED)
        return Fate(DeliveryState.LOST if is_final else DeliveryState.PENDING, obstacle)

    async def _read_number(self, delivery: Delivery) -> int:
        assert self.sources.deliveries is not None
        execution = delivery.execution.start.execution
        number: int | None = self.memory.get("number", execution)
        if number is None:
            number = await self.sources.deliveries.get_execution_number(execution)
        return self.memory.put(number, "number", execution)

    async def _is_void(self, delivery: Delivery, refusal: DeliveryRefusal) -> bool:
        """Return True if a refusal shows that another result has served the need."""
        if not is_superseded(refusal, delivery.result):
            return False
        if not refusal.error.startswith("OldResult"):
            return True
        # Most consumers insist on the order of results, even those for which each event is a claim of its own.
        consumer = delivery.consumer
        assert consumer is not None
        if await self.window.view(RESULT_FORWARDER, consumer, "isAllowed", str(consumer), b"") is not None:
            return True
        return await _needs_only_latest(self.window, consumer)

    async def _is_overtaken(self, delivery: Delivery) -> bool:
        """Return True if the result's own consumer needs only the latest result, and has accepted a later one."""
        if (consumer := delivery.original) is None or self.sources.deliveries is None:
            return False
        window = await self.window_of(delivery.chain_id)
        if not await _needs_only_latest(window, consumer):
            return False
        latest: int = await window.view(RESULT_FORWARDER, consumer, "latestExecution") or 0
        return latest > await self._read_number(delivery)

    async def _find_end(self, delivery: Delivery) -> Obstacle | None:
        """Return an obstacle if the contracts' state shows that the consumer can never accept the result."""
        if (expiry := await self.find_expiry(delivery)) or (consumer := delivery.consumer) is None:
            return expiry or await self._find_replacement(delivery)
        window = await self.window_of(delivery.chain_id)
        contract = self.find_contract(delivery.chain_id)
        started_at = await self.window.time_of(delivery.execution.start.block)
        if started_at < (await window.view(RESULT_FORWARDER, consumer, "notBefore") or 0):
            detail = "Its execution started before the consumer's deployment or last `ignoreEarlier()`."
            return Obstacle(Reason.CONSUMER_FAILED, detail)
        guard = contract and await window.view("GuardedDeliveries", contract, "guard")
        if guard and (
            await window.view("Guard", guard, "stopped")
            or started_at <= (await window.view("Guard", guard, "resumedAt") or 0)
        ):
            return Obstacle(Reason.GUARD_STOPPED, f"A stop of guard {guard} has withdrawn it.")
        age_s = window.head.timestamp - await self.read_start(delivery)
        reason = Reason.CALL_EXPIRED if holds_calls(delivery.result) else Reason.CONSUMER_FAILED
        if 0 < (max_age_s := await window.view(RESULT_FORWARDER, consumer, "maxResultAge") or 0) < age_s:
            return Obstacle(reason, f"It is older than the {max_age_s:,} s that the consumer accepts.")
        if delivery.is_on_source or contract is None or age_s <= MAX_RESULT_AGE_S:
            return None
        # The reports for a contract of an earlier release, which lacks this view, never expire.
        if await window.view("RemoteDeliveries", contract, "minStake") is None:
            return None
        return Obstacle(reason, f"Its reports have expired after {MAX_RESULT_AGE_S // DAY_S} days.")

    async def _find_replacement(self, delivery: Delivery) -> Obstacle | None:
        """Return an obstacle if a version that has never had a consumer will get none. Commands connect the latest."""
        if (self.sources.deliveries if delivery.is_on_source else self.sources.reports) is None:
            return None
        version = delivery.execution.version
        latest = await self.window.chain.latest_workflow(version.creator, version.definition.name)
        if latest is None or latest.version <= version.version:
            return None
        detail = f"Version {version.version} was replaced before that phase had a consumer."
        return Obstacle(Reason.SERVICE_STOPPED, detail)

    def find_contract(self, chain_id: ChainId) -> Address | None:
        """Return a chain's deliveries contract, or None if the network file has none."""
        if chain_id == self.window.chain.chain_id:
            return self.sources.deliveries.address if self.sources.deliveries else None
        destination = self.sources.destinations.get(chain_id)
        return destination.deliveries if destination else None

    async def read_start(self, delivery: Delivery) -> int:
        """Return the time at which the phase's last attempt started."""
        execution = delivery.execution
        if not execution.version.definition.execution_timeout_s:
            return execution.earliest_start(delivery.phase)
        return await self.window.time_of(execution.last_log(PhaseStarted, delivery.phase).block)

    async def find_expiry(self, delivery: Delivery) -> Obstacle | None:
        """Return an obstacle if the result is calls whose own lifetime has ended."""
        if (terms := split_terms(delivery.result)[0]) is None or terms.is_owed:
            return None
        expires_at = (terms.read_at or await self.read_start(delivery)) + terms.lifetime_s
        if (await self.window_of(delivery.chain_id)).head.timestamp <= expires_at:
            return None
        return Obstacle(Reason.CALL_EXPIRED, f"Its calls expired at {format_time(expires_at)}.")

    async def _find_delay(self, delivery: Delivery) -> Obstacle | None:
        block = delivery.execution.last_log(PhaseCompleted, delivery.phase).block
        head = self.window.head
        confirmations = delivery.confirmations
        completed_at = await self.window.time_of(block)
        if head.timestamp <= completed_at + GRACE_S + FINALITY_S * bool(confirmations):
            return None
        if confirmations and block > await last_final_block(self.window.chain, confirmations, head.number):
            return None
        # Aggregators eventually give up a result that is not owed.
        command = f"hourglass workflow deliver {delivery.execution.label} {quote(delivery.name)}"
        command += "" if delivery.is_on_source else f" --chain {delivery.chain_id}"
        detail = f"It has been due since {format_time(completed_at)}. Anyone can send it with `{command}`."
        return Obstacle(Reason.DELIVERY_OVERDUE, detail)


async def _needs_only_latest(window: Window, consumer: Address) -> bool:
    for contract in LATEST_ONLY_VIEWS:
        if await _has_views_of(window, consumer, contract):
            return True
    return False


async def _has_views_of(window: Window, consumer: Address, contract: str) -> bool:
    return None not in [await window.view(contract, consumer, view) for view in LATEST_ONLY_VIEWS[contract]]
