"""Every failed execution leads back to its event, whatever becomes of the other lookups."""

import asyncio
from types import SimpleNamespace

from support.waiting import on_virtual_time

from aggregator.extensions.schedules.jobs.failed_executions import LONGEST_DELAY_S, FailedExecutions
from hourglass.chain.port import ChainLog
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from hourglass.workflow.starting_event import StartingEvent, encode_event_payload

SCHEDULE, EMITTER, TOPICS = Address(b"\x01" * 20), Address(b"\x02" * 20), (b"\x03" * 32,)


@on_virtual_time
async def test_a_lookup_that_keeps_failing_delays_no_other_and_is_repeated():
    """A third party's event can name a state machine whose views revert."""
    stuck, sound, found = b"\x0a" * 32, b"\x0b" * 32, []
    failing = {stuck}

    async def execution(execution_id):
        event = StartingEvent(EMITTER, execution_id, 0, TOPICS, b"")
        return SimpleNamespace(initiator=SCHEDULE, payload=encode_event_payload(event))

    async def transaction_logs(transaction):
        if transaction in failing:
            raise ChainError(Reason.CALL_REFUSED)
        return (ChainLog(block=1, tx_hash=transaction, emitter=EMITTER, topics=TOPICS, data=b""),)

    chain = SimpleNamespace(execution=execution, transaction_logs=transaction_logs)
    job = FailedExecutions(chain, lambda _: None, lambda _: True, found.append)
    running = asyncio.create_task(job.run())
    job.record_end(stuck)
    job.record_end(sound)
    await asyncio.sleep(1)
    assert [each.event.transaction_hash for each in found] == [sound]
    await asyncio.sleep(3_600)
    failing.clear()
    await asyncio.sleep(LONGEST_DELAY_S)
    running.cancel()
    assert [each.event.transaction_hash for each in found] == [sound, stuck]
