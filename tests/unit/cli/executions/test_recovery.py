"""`hourglass why` never advises a second execution while the first one's call can still act."""

from unittest.mock import AsyncMock, Mock

import pytest

from hourglass.cli.common.delivery_states import DeliveryState
from hourglass.cli.executions.explaining import PENDING_ADVICE, advise_recovery
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from hourglass.workflow.starting_event import StartingEvent, encode_event_payload

FORWARDER = Address(b"\xf0" * 20)
PAYLOAD = encode_event_payload(StartingEvent(Address(b"\x11" * 20), bytes(32), 0, (bytes(32),), b"claim"))
STUCK = DeliveryState(FORWARDER, False, f"the call pay(uint256) to {FORWARDER} reverts with WrongAmount(1)")


async def advise(cause: Reason, *states: DeliveryState) -> dict:
    execution = Mock(execution_id=bytes(32), payload=PAYLOAD)
    story = Mock(
        execution=execution, deliveries={0: states}, log=Mock(workflow_of=AsyncMock(return_value=Mock()))
    )
    return await advise_recovery(Mock(), story, cause)


@pytest.mark.parametrize("cause", [Reason.CONSUMER_FAILED, Reason.EXECUTION_CANCELLED])
async def test_a_reverting_call_is_dropped_before_its_event_runs_again(cause: Reason) -> None:
    steps = " ".join((await advise(cause, STUCK))["steps"])
    assert (
        steps.index("workflow cancel 0x")
        < steps.index("ignoreEarlier()")
        < steps.index("cancel --dismiss")
        < steps.index("allow-starter")
        < steps.index(PAYLOAD.hex())
    )


@pytest.mark.parametrize("is_delivered", [True, False])
async def test_an_event_of_which_another_call_has_acted_or_can_act_is_not_run_again(
    is_delivered: bool,
) -> None:
    assert list(await advise(Reason.CONSUMER_FAILED, DeliveryState(FORWARDER, is_delivered), STUCK)) == [
        "advice"
    ]


async def test_a_cancelled_execution_with_a_pending_result_gets_a_warning() -> None:
    assert await advise(Reason.EXECUTION_CANCELLED, DeliveryState(FORWARDER, False)) == {
        "advice": PENDING_ADVICE
    }
