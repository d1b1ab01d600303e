"""Decides whether a test's event would start a workflow, with the checks of an aggregator's scan. Performs no I/O."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from hourglass.chain.port import ChainLog
from hourglass.extensions.schedules.contracts.events import meets_minimum
from hourglass.extensions.schedules.contracts.port import LongEvent
from hourglass.workflow.authoring.start_rules import UNSIGNED, MinimumAmountEvent
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.encoding.abi_signatures import MAX_INDEXED, EventSignature
from hourglass.workflow.encoding.log_filters import matches_topics
from hourglass.workflow.encoding.topics import from_stored_filter
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber
from hourglass.workflow.starting_event import MAX_DATA_BYTES

UNMINED = BlockNumber(0)


def build_starting_log(
    workflow: Workflow, emitter: Address, event: EventSignature, arguments: Sequence[Any]
) -> ChainLog:
    """Encode an event as a log. Raises ValueError, with the reason, if the log would start no execution.

    A workflow without any rule takes every event, because another file may add its rule.
    """
    if not workflow.runs_by_itself:
        return _require_short(ChainLog(UNMINED, emitter, *event.encode_log(arguments)))
    event.encode_log(arguments)  # A wrong argument is the more useful error.
    rules = [rule for rule in workflow.awaited if rule.topics[0] == event.topic]
    mismatches = [] if rules else ["no `on_event` names this event"]
    for rule in rules:
        logs = [ChainLog(UNMINED, emitter, *form.encode_log(arguments)) for form in _list_forms(event, rule)]
        reasons = [_explain_mismatch(rule, log) for log in logs]
        if None in reasons:
            return _require_short(logs[reasons.index(None)])
        mismatches += filter(None, reasons[:1])
    hint = (
        " If the contract indexes other parameters than the first, write `indexed` after their types."
        if rules and not event.has_known_indexing
        else ""
    )
    raise ValueError(
        f"{event.signature} from {emitter} would not start {workflow.name!r}: {'; '.join(dict.fromkeys(mismatches))}. "
        f"Correct the event or the workflow's `on_event`, or emit the event with `log`, which starts nothing.{hint}"
    )


def _list_forms(event: EventSignature, rule: ChainEvent) -> list[EventSignature]:
    """Return the ways in which the contract may have indexed the event, the likeliest first.

    A signature without `indexed` marks is otherwise logged with three topics, which would hide the amount in one.
    """
    if event.is_marked or not isinstance(rule, MinimumAmountEvent):
        return [event]
    return list(_mark_before_each_amount(event, len(rule.topics) - 1)) or [event]


def _mark_before_each_amount(event: EventSignature, filter_count: int) -> Iterator[EventSignature]:
    for count in range(filter_count, min(len(event.arguments), MAX_INDEXED + 1)):
        if UNSIGNED.fullmatch(event.arguments[count].type):
            inputs = tuple(
                replace(parameter, is_indexed=position < count)
                for position, parameter in enumerate(event.arguments)
            )
            yield EventSignature(replace(event.declaration, kind="event", inputs=inputs))


def _explain_mismatch(rule: ChainEvent, log: ChainLog) -> str | None:
    if log.emitter != rule.emitter:
        return f"`on_event` names the contract {rule.emitter}"
    if not matches_topics(log.topics, from_stored_filter(rule.topics)):
        return "its indexed arguments do not match the filters of `on_event`"
    if isinstance(rule, MinimumAmountEvent) and not meets_minimum(rule.at_least, log):
        return f"its amount is {int.from_bytes(log.data[:WORD_BYTES]):,}, but `at_least` is {rule.at_least:,}"
    return None


def _require_short(log: ChainLog) -> ChainLog:
    if (long_event := LongEvent.from_log(log)) is not None:
        raise ValueError(
            f"the event has {long_event.data_bytes:,} bytes of data, but only one with at most {MAX_DATA_BYTES:,} "
            "starts an execution: emit less, and let a handler read the rest from the contract"
        )
    return log
