"""Asks a receiver itself whether it would take the next result, and serve it to its readers.

Copying a contract's conditions would miss some of them, and whatever an author's own contract overrides. The probes run
the contract's code instead, and count the errors that no result could avoid.
"""

from collections.abc import Awaitable, Mapping

from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.catalogue import decode_bundled_error
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import build_call
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.extensions.delivery.contracts.forwarder import STREAM_FORWARDER
from hourglass.extensions.delivery.contracts.reimbursement import Offer
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.services.facts import Obstacle, Receiver
from hourglass.extensions.services.sources import Window
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import WORD_BYTES, Address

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


async def probe_delivery(
    window: Window,
    deliveries: Address,
    version: RegisteredWorkflow,
    receiver: Receiver,
    schedule: ScheduleOverview,
) -> Obstacle | None:
    """Simulate the delivery of an empty result of the schedule's next execution. Raises ChainError."""
    timing, now = schedule.usage and schedule.usage.timing, window.head.timestamp
    payload = timing.payload if timing else EVENT_PAYLOAD
    subject = f"{receiver.address} on chain {receiver.chain_id} rejects what the schedule {schedule.schedule} starts"
    if receiver.feed is not None:
        return await _probe_stream(window, version, receiver, schedule.schedule, payload, subject)
    initiator, errors = schedule.schedule, dict[str, Reason | None](DELIVERY_ERRORS)
    if not receiver.is_on_source and not (
        (policy := await window.view("GuardedFixedCall", receiver.address, "policy"))
        and await window.view("TrustPolicy", policy, "listsStarters")
    ):
        # `RemoteDeliveries` confirms a starter only during a delivery. The trigger's rule checks the source chain.
        initiator, errors["InitiatorNotTrusted"] = version.creator, None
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
    subject, index = f"{receiver.address} on chain {receiver.chain_id}", receiver.phase
    if await window.view(STREAM_FORWARDER, receiver.address, "actedInBlock") is None:
        return Obstacle(Reason.CONSUMER_FAILED, f"{subject} is not a {STREAM_FORWARDER}.")
    phase, operator_set = version.definition.phases[index], version.operator_set(index)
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
