"""Reads a service's consumers and feeds on one chain: their last effect, and what would reject the next one.

Copying a contract's conditions would miss some of them, and whatever an author's own contract overrides. The probes run
the contract's code instead, and count the errors that no result could avoid.
"""

from collections.abc import AsyncIterator, Awaitable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import zip_longest

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.catalogue import decode_bundled_error
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import GasDeposits, build_call
from hourglass.chain.port import ChainLog
from hourglass.chain.reading.scan_cache import narrow_range_of
from hourglass.chain.transactions.measured_gas import OWN_NON_SIGNER_GAS, non_signer_gas
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.extensions.delivery.contracts.feed_events import decode_feed_value
from hourglass.extensions.delivery.contracts.forwarder import (
    STREAM_FORWARDER,
    ignores_false,
    name_earlier_build,
)
from hourglass.extensions.delivery.contracts.measured_gas import ACTION
from hourglass.extensions.delivery.contracts.reimbursement import Offer, Reimbursements, advise_higher_max_gas
from hourglass.extensions.delivery.contracts.stream_feed import read_stored_non_signers
from hourglass.extensions.delivery.contracts.target_access import rejects_sender
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.services.consumers import ConsumerReader
from hourglass.extensions.services.facts import FeedFacts, Obstacle, Receiver, Retirement
from hourglass.extensions.services.health import ServiceEffect
from hourglass.extensions.services.sources import Window, fields_of
from hourglass.reasons import Reason
from hourglass.records.typed_results import format_scaled
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import WORD_BYTES, ZERO_ADDRESS, Address, PhaseIndex
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.series import decode_continuous_metadata, keyed_plan_of, sends_calls

FEED = "GuardedStreamFeed"
POLICY = "TrustPolicy"
DELIVERY_ERRORS = {
    "InitiatorNotTrusted": Reason.START_UNAUTHORIZED,
    **dict.fromkeys(
        ("NotDeliveries", "OtherWorkflow", "OtherPhase", "OtherPayload", "OtherMeaning"),
        Reason.CONSUMER_FAILED,
    ),
}
"""The errors with which a consumer rejects every result of a schedule."""
READ_ERRORS = {"FeedHalted": Reason.FEED_HALTED, "AnswerStale": Reason.FEED_OVERDUE}
TICK_ERRORS = dict.fromkeys(
    ("NotCalls", "CallExpired", "TooEarly", "BeforeResume", "PaidTooRecently", "ValueBeforeInterval")
)
"""The errors of an idle tick that a later tick with calls avoids."""
LATEST_NUMBER = 2**64 - 1
EVENT_PAYLOAD = b"an event"


def _refusal_of(offer: Offer, least_gas: int) -> str:
    if offer.is_covered and not offer.refusal and (gas := min(offer.max_gas, offer.max_call_gas)) < least_gas:
        text = f"An action needs about {least_gas:,} gas, but the deposit now pays an aggregator for at most {gas:,}."
        return f"{text} {advise_higher_max_gas(offer.chain_id)}" if offer.max_call_gas < least_gas else text
    return offer.refusal if offer.is_covered else ""


@dataclass(frozen=True, slots=True)
class ReceiverReader(ConsumerReader):
    """Reads the receivers of the latest version on one chain. Every coroutine may raise ChainError."""

    async def read_all(self, contracts: Iterable[Address]) -> list[Receiver]:
        """Return the receiver of each phase that has one on this chain, and the stream's feeds among `contracts`."""
        receivers = []
        for index, phase in enumerate(self.latest.definition.phases):
            if (consumer := await self._consumer_of(self.latest, PhaseIndex(index))) is not None:
                receiver = Receiver(
                    self.window.chain.chain_id,
                    consumer.account,
                    PhaseIndex(index),
                    is_on_source=self._is_source,
                )
                receiver = await (
                    self._add_feed(receiver) if phase.is_stream else self._add_deliveries(receiver, consumer)
                )
                receivers.append(receiver)
        for address in sorted(set(contracts).difference(known.address for known in receivers)):
            receivers += filter(None, [await self._as_pulled_feed(address)])
        return [await self._add_outlook(receiver) for receiver in receivers]

    async def _add_outlook(self, receiver: Receiver) -> Receiver:
        receiver = replace(
            receiver, obstacles=tuple([obstacle async for obstacle in self._obstacles(receiver)])
        )
        if not receiver.is_pulled and (receiver.feed is not None or not self._is_source):
            receiver = await self._add_sending(receiver)
        policy = await self.window.view("GuardedFixedCall", receiver.address, "policy")
        retirement = policy and await find_retirement(self.window, policy, self.latest.definition_hash)
        code = await self.window.chain.code_at(receiver.address, self.window.head)
        return replace(
            receiver,
            retirement=retirement,
            earlier_build=name_earlier_build(code),
            ignores_false=ignores_false(code),
        )

    async def _as_pulled_feed(self, address: Address) -> Receiver | None:
        window = self.window
        definition = self.latest.definition
        if await window.view(FEED, address, "workflowNameHash") != keccak(definition.name.encode()):
            return None
        index, creator = [
            await window.view(FEED, address, view) for view in ("phaseIndex", "workflowCreator")
        ]
        if (
            creator != self.latest.creator
            or index not in range(len(definition.phases))
            or not definition.phases[index].is_stream
            or sends_calls(definition.phases[index])
        ):
            return None
        receiver = Receiver(
            window.chain.chain_id, address, index, is_on_source=self._is_source, is_pulled=True
        )
        read = await self._add_feed(receiver)
        assert read.feed is not None
        return replace(read, feed=FeedFacts(0, read.feed.is_halted))

    async def _obstacles(self, receiver: Receiver) -> AsyncIterator[Obstacle]:
        window = self.window
        where = f"{receiver.address} on chain {receiver.chain_id}"
        guard = await window.view(
            "GuardedDeliveries", receiver.address if receiver.feed else self.deliveries, "guard"
        )
        if guard not in (None, ZERO_ADDRESS) and await window.view("Guard", guard, "stopped"):
            yield Obstacle(
                Reason.GUARD_STOPPED, f"The guardian has stopped deliveries on chain {receiver.chain_id}."
            )
        policy = await window.view("GuardedFixedCall", receiver.address, "policy")
        is_trusted = policy and await window.view(
            "TrustPolicy", policy, "isTrusted", self.latest.definition_hash
        )
        if is_trusted is False:
            detail = f"The policy {policy} of {where} does not admit version {self.latest.version}."
            yield Obstacle(Reason.VERSION_NOT_TRUSTED, detail)
        if receiver.feed is None and (obstacle := await self._find_doomed_run(receiver, guard, policy)):
            yield obstacle
        is_forwarder = sends_calls(self.latest.definition.phases[receiver.phase])
        if is_forwarder and (obstacle := await probe_forwarder(window, self.latest, receiver)):
            yield obstacle
        for call in sorted(self.fixed_calls):
            if (call.chain_id, call.forwarder) == (
                receiver.chain_id,
                receiver.address,
            ) and await rejects_sender(
                window.chain, call.forwarder, CallContract(call.target, call.data), self.latest.creator
            ):
                detail = (
                    f"The call {call.signature} to {call.target} rejects the forwarder {where} as its sender."
                )
                yield Obstacle(Reason.CALL_FAILS, detail)
        # A pulled feed is stale whenever nobody has needed it.
        probes = [] if receiver.is_pulled else [await probe_read(window, receiver)]
        probes += [
            await probe_delivery(window, self.deliveries, self.latest, receiver, schedule)
            for schedule in self.schedules
            if schedule.is_active
        ]
        for obstacle in filter(None, probes):
            yield obstacle

    async def _find_doomed_run(
        self, receiver: Receiver, guard: Address | None, policy: Address | None
    ) -> Obstacle | None:
        """Return an obstacle if the consumer is certain to reject the result that a running execution still owes."""
        window = self.window
        waiting = [
            run
            for run in self.runs
            if run.state.open_phases
            and receiver.phase not in run.completions
            and await self._is_receiver_of(run, receiver)
        ]
        if not waiting:
            return None
        resumed_at = (guard and await window.view("Guard", guard, "resumedAt")) or 0
        not_before = await window.view("GuardedFixedCall", receiver.address, "notBefore") or 0
        for run in waiting:
            subject = f"{receiver.address} on chain {receiver.chain_id} will reject the result of execution {run.label}"
            if run.started_at <= resumed_at:
                return Obstacle(
                    Reason.GUARD_STOPPED, f"{subject}, which started before the guard was resumed."
                )
            if run.started_at < not_before:
                return Obstacle(
                    Reason.CONSUMER_FAILED, f"{subject}, because it ignores executions that started so early."
                )
            if (
                policy
                and run.version != self.latest
                and await window.view("TrustPolicy", policy, "isTrusted", run.version.definition_hash)
                is False
            ):
                return Obstacle(
                    Reason.VERSION_NOT_TRUSTED, f"{subject}, because its policy has retired that version."
                )
        return None

    async def _expected_action_gas(self, receiver: Receiver) -> int:
        """Return the gas of the forwarder's latest action, or else that of its checks alone."""
        logs = await self._latest_actions(receiver)
        receipt = await self.window.chain.receipt(logs[-1].tx_hash) if logs else None
        forwarder = await self._consumer_of(self.latest, receiver.phase)
        if receipt is None or forwarder is None:
            return ACTION.gas
        # Anyone can relay an action inside a larger transaction.
        return min(max(receipt.gas_used, ACTION.gas), ACTION.gas + forwarder.gas_limit)

    async def _first_absences_gas(self, receiver: Receiver) -> int:
        """Return the gas for the latest tick's absent operators that the verifier has not stored."""
        chain = self.window.chain
        count = 0
        weight_types = 1
        # An ECDSA certificate has no non-signers.
        with suppress(ValueError, RevertedError):
            certificate = Certificate.decode(StreamProof.decode(self._idle_proof(receiver)).certificate)
            stored = await read_stored_non_signers(chain, receiver.address, certificate)
            if stored is None:
                return len(certificate.non_signer_indices) * OWN_NON_SIGNER_GAS
            count = len(certificate.non_signer_indices - stored)
            witnesses = certificate.non_signer_witnesses
            weight_types = max((len(witness.operator_info.weights) for witness in witnesses), default=1)
        return count and count * non_signer_gas(await chain.new_storage_slot_gas(), weight_types)

    async def _add_sending(self, receiver: Receiver) -> Receiver:
        """Add what the current aggregators would meet. Without a deposit, one of them may pay by agreement."""
        chain = self.window.chain
        creator = self.latest.creator
        target = receiver.address if receiver.feed else self.deliveries
        deposits = await GasDeposits.of_sponsor(chain, creator)
        listed = (await deposits.account(creator)).relayers
        aggregators = await self.sources.chain.aggregators() or listed or (creator,)
        is_forwarder = sends_calls(self.latest.definition.phases[receiver.phase])
        # A rare need would show too late that the deposit cannot pay for an action.
        least_gas = 0
        refusals = []
        if is_forwarder:
            least_gas = await self._expected_action_gas(receiver) + await self._first_absences_gas(receiver)
        for sender in aggregators:
            offer = await Reimbursements(chain, sender).offer(
                creator, target, is_feed=receiver.feed is not None
            )
            if not (refusal := _refusal_of(offer, least_gas)):
                break
            refusals.append((offer.pays_only_others, refusal))
        else:
            reason = Reason.FEED_UNPAID if receiver.feed else Reason.DELIVERY_UNPAID
            detail = f"Nothing pays for the next call to {receiver.address} on chain {receiver.chain_id}."
            return replace(
                receiver, obstacles=(*receiver.obstacles, Obstacle(reason, f"{detail} {min(refusals)[1]}"))
            )
        if not offer.is_covered and await self._was_reimbursed(receiver, deposits, target):
            reason = Reason.FEED_UNPAID if receiver.feed else Reason.DELIVERY_UNPAID
            detail = (
                f"The gas deposit paid for the latest call to {receiver.address} on chain {receiver.chain_id}, but no "
                f"longer covers {target}."
            )
            return replace(receiver, obstacles=(*receiver.obstacles, Obstacle(reason, detail)))
        # An author may choose some of the aggregators, but hardly an account that has ceased to be one.
        if offer.is_covered and not set(listed).issubset(aggregators):
            receiver = replace(
                receiver, unlisted=tuple(aggregator for aggregator in aggregators if aggregator not in listed)
            )
        if is_forwarder and not receiver.obstacles and (proof := self._idle_proof(receiver)):
            obstacle = await probe_idle_tick(self.window, receiver, proof, creator, sender, offer)
            return replace(receiver, obstacles=(obstacle,) if obstacle else ())
        return receiver

    async def _was_reimbursed(self, receiver: Receiver, deposits: GasDeposits, target: Address) -> bool:
        """Return True if the deposit paid for the last effect, which then shows no agreement with an aggregator."""
        if receiver.last_effect is None:
            return False
        payments = await self.window.logs("GasDeposits", deposits.address, "Reimbursed", self.latest.creator)
        own = [log for log in payments if fields_of("GasDeposits", log)["target"] == target]
        return bool(own) and await self.window.time_of(own[-1].block) >= receiver.last_effect.at

    def _idle_proof(self, receiver: Receiver) -> bytes:
        own = {(run.label, receiver.phase) for run in self.runs if run.version == self.latest}
        records = (record for report in self.reports for record in report.get("forwarders", ()))
        ticks = (
            (record["checked_at"], record["idle_proof"])
            for record in records
            if (record["execution"], record["phase"]) in own
        )
        return bytes.fromhex(max(ticks, default=(0, "0x"))[1][2:])

    # ── Feeds ─────────────────────────────────────────────────────────────────────────────────────────

    async def update_logs(self, receiver: Receiver) -> tuple[ChainLog, ...]:
        """Return a feed's events for its stored values, or a forwarder's for its actions, oldest first."""
        if sends_calls(self.latest.definition.phases[receiver.phase]):
            return await self.window.logs(STREAM_FORWARDER, receiver.address, "Forwarded")
        if keyed_plan_of(self.latest.definition.phases[receiver.phase]):
            return await self.window.logs("KeyedFeed", receiver.address, "PriceFeedUpdate")
        return await self.window.logs(FEED, receiver.address, "AnswerUpdated")

    async def _latest_actions(self, receiver: Receiver) -> tuple[ChainLog, ...]:
        chain = self.window.chain
        topic = load_contract(STREAM_FORWARDER).event_topic("Forwarded")
        if not narrow_range_of(chain):
            return await self.update_logs(receiver)
        block = await self.window.view(STREAM_FORWARDER, receiver.address, "actedInBlock")
        return await chain.logs_matching(receiver.address, (topic,), block, block) if block else ()

    async def _add_forwarder(self, receiver: Receiver) -> Receiver:
        effect = None
        where = "" if self._is_source else f" on chain {receiver.chain_id}"
        if logs := await self._latest_actions(receiver):
            at = await self.window.time_of(logs[-1].block)
            effect = ServiceEffect(at, f"acted through {receiver.address}{where}", receiver=receiver.address)
        is_paid = await self._is_covered(receiver.address)
        return replace(receiver, last_effect=effect, feed=FeedFacts(0, False), is_paid=is_paid)

    async def _add_feed(self, receiver: Receiver) -> Receiver:
        window = self.window
        feed = receiver.address
        phase = self.latest.definition.phases[receiver.phase]
        if sends_calls(phase):
            return await self._add_forwarder(receiver)
        rule = decode_continuous_metadata(phase.metadata).deliver_when
        heartbeat_s = 0 if rule is None else min(part.heartbeat_s for part in rule.parts)
        if keyed_plan_of(phase):
            values = list(filter(None, map(decode_feed_value, await self.update_logs(receiver))))
            rejected = filter(
                None, map(decode_feed_value, await window.logs("KeyedFeed", feed, "PriceRejected"))
            )
            stored_at = {value.key: value.time for value in values}
            is_halted = any(value.time > stored_at.get(value.key, value.time) for value in rejected)
            price = None
            time = max(stored_at.values(), default=0)
        else:
            price, time = await window.view(FEED, feed, "stored") or (
                await window.view(FEED, feed, "latestAnswer"),
                await window.view(FEED, feed, "latestRound"),
            )
            is_halted = not time and bool(await window.view(FEED, feed, "rejectedAt"))
            if (
                is_halted
                and (logs := await self.update_logs(receiver))
                and (value := decode_feed_value(logs[-1]))
            ):
                price = value.price
                time = value.time
        effect = None
        if time:
            decimals = await window.view(FEED, feed, "decimals") or 0
            shown = "" if price is None else format_scaled(price, decimals)
            where = "" if self._is_source else f" on chain {receiver.chain_id}"
            effect = ServiceEffect(time, f"updated {feed}{where}", shown, feed)
        deposits = await GasDeposits.of_sponsor(window.chain, self.latest.creator)
        reserve = (
            "" if rule is None else await deposits.explain_low_reserve(self.latest.creator, feed, rule.keys)
        )
        return replace(receiver, last_effect=effect, feed=FeedFacts(heartbeat_s, is_halted, reserve))


async def find_retirement(window: Window, policy: Address, definition: bytes) -> Retirement | None:
    """Return the retirement that the proposals of other definitions have scheduled. Raises ChainError."""
    current, pending = [await window.view(POLICY, policy, view) for view in ("current", "pending")]
    if pending is None or (current == definition and not any(pending[0])):
        return None
    *_, delay_s, overlap_s, _ = await window.view(POLICY, policy, "rules")
    if current == definition != pending[0]:
        return Retirement(policy, pending[1], pending[1] + overlap_s)
    since = (window.head.timestamp - delay_s - overlap_s) // DAY_S * DAY_S
    first = (await window.with_earlier_blocks(since)).first
    retirement = None
    topics = [load_contract(POLICY).event_topic(name) for name in ("DefinitionProposed", "Vetoed")]
    logs = await window.cache.find(policy, (None,), first, window.head, window.may_stop)
    events = [log for log in logs if log.topics[0] in topics]
    for log, following in zip_longest(events, events[1:]):
        admitted_at = fields_of(POLICY, log).get("admittedAt", 0)
        # A veto or the next proposal drops a pending one.
        is_dropped = following is not None and await window.time_of(following.block) < admitted_at
        if admitted_at + overlap_s > window.head.timestamp and not is_dropped:
            # The definition's own proposal renews the trust, unless that ends first.
            is_renewed = log.topics[1] == definition and (
                retirement is None or admitted_at <= retirement.retired_at
            )
            retirement = (
                None if is_renewed else retirement or Retirement(policy, admitted_at, admitted_at + overlap_s)
            )
    return retirement if await window.view(POLICY, policy, "isTrusted", definition) else None


async def probe_delivery(
    window: Window,
    deliveries: Address,
    version: RegisteredWorkflow,
    receiver: Receiver,
    schedule: ScheduleOverview,
) -> Obstacle | None:
    """Simulate the delivery of an empty result of the schedule's next execution. Raises ChainError."""
    timing = schedule.usage and schedule.usage.timing
    now = window.head.timestamp
    payload = timing.payload if timing else EVENT_PAYLOAD
    subject = f"{receiver.address} on chain {receiver.chain_id} rejects what the schedule {schedule.schedule} starts"
    if receiver.feed is not None:
        return await _probe_stream(window, version, receiver, schedule.schedule, payload, subject)
    initiator = schedule.schedule
    errors = dict[str, Reason | None](DELIVERY_ERRORS)
    if not receiver.is_on_source and not (
        (policy := await window.view("GuardedFixedCall", receiver.address, "policy"))
        and await window.view("TrustPolicy", policy, "listsStarters")
    ):
        # `RemoteDeliveries` confirms a starter only during a delivery. The trigger's rule checks the source chain.
        initiator = version.creator
        errors["InitiatorNotTrusted"] = None
    workflow = version.workflow_id, version.creator, version.definition.name, version.version
    result = bytes(WORD_BYTES), LATEST_NUMBER, *workflow, initiator, now, receiver.phase, now, payload, b""
    call = CallContract(receiver.address, load_contract("GuardedFixedCall").encode_call("onResult", result))
    return await _explain_revert(window.chain.estimate_gas(call, deliveries), errors, subject)


async def _probe_stream(
    window: Window,
    version: RegisteredWorkflow,
    receiver: Receiver,
    initiator: Address,
    payload: bytes,
    subject: str,
) -> Obstacle | None:
    """Ask the feed's policy, because an update cannot be simulated without a certificate."""
    if await window.view("GuardedStreamFeed", receiver.address, "payloadHash") not in (None, keccak(payload)):
        return Obstacle(Reason.CONSUMER_FAILED, f"{subject}: it accepts another payload.")
    if (policy := await window.view("GuardedStreamFeed", receiver.address, "policy")) is None:
        return None
    data = load_contract("TrustPolicy").encode_call(
        "requireTrustedExecution", version.definition_hash, initiator
    )
    return await _explain_revert(window.chain.call_latest(policy, data), DELIVERY_ERRORS, subject)


async def probe_idle_tick(
    window: Window, receiver: Receiver, proof: bytes, creator: Address, sender: Address, offer: Offer
) -> Obstacle | None:
    """Simulate sending an idle tick, which a forwarder rejects only after all other checks. Raises ChainError."""
    call = CallContract(receiver.address, load_contract(STREAM_FORWARDER).encode_call("update", proof))
    if offer.is_covered:
        call = build_call(offer.deposits, "updateFeed", creator, receiver.address, proof)
    subject = f"The forwarder {receiver.address} on chain {receiver.chain_id} would reject the next call"
    return await _explain_revert(
        window.chain.estimate_gas(call, sender), TICK_ERRORS, subject, Reason.CONSUMER_FAILED
    )


async def probe_forwarder(window: Window, version: RegisteredWorkflow, receiver: Receiver) -> Obstacle | None:
    """Name the setting that does not fit the `watch`. This needs no tick, and works with release 0.8.0's build."""
    subject = f"{receiver.address} on chain {receiver.chain_id}"
    index = receiver.phase
    if await window.view(STREAM_FORWARDER, receiver.address, "actedInBlock") is None:
        return Obstacle(Reason.CONSUMER_FAILED, f"{subject} is not a {STREAM_FORWARDER}.")
    phase = version.definition.phases[index]
    operator_set = version.operator_set(index)
    expected = {
        "workflowCreator": version.creator,
        "workflowNameHash": keccak(version.definition.name.encode()),
        "phaseIndex": index,
        "avs": operator_set.avs,
        "operatorSetId": operator_set.number,
    }
    for view, value in expected.items():
        if await window.view(STREAM_FORWARDER, receiver.address, view) != value:
            return Obstacle(
                Reason.CONSUMER_FAILED, f"The forwarder {subject} has another `{view}` than {phase.name!r}."
            )
    if await window.view(STREAM_FORWARDER, receiver.address, "threshold") > phase.consensus_threshold:
        return Obstacle(
            Reason.CONSUMER_FAILED,
            f"The forwarder {subject} needs a higher threshold than {phase.name!r} has.",
        )
    return None


async def probe_read(window: Window, receiver: Receiver) -> Obstacle | None:
    """Read a price as a feed's users do. A feed that halts still accepts the delivery. Raises ChainError."""
    read = window.chain.call_latest(
        receiver.address, load_contract("GuardedPriceFeed").encode_call("latestRoundData")
    )
    return await _explain_revert(
        read, READ_ERRORS, f"Reads of {receiver.address} on chain {receiver.chain_id} revert"
    )


async def _explain_revert(
    call: Awaitable[object],
    reasons: Mapping[str, Reason | None],
    subject: str,
    otherwise: Reason | None = None,
) -> Obstacle | None:
    try:
        await call
    except RevertedError as error:
        # The in-memory chain's errors have only a name.
        name, _ = decode_bundled_error(error.data) or (error.error_name, ())
        if reason := reasons.get(name, otherwise):
            return Obstacle(reason, f"{subject}: {error_text(error.data) if error.data else error.detail}")
    return None
