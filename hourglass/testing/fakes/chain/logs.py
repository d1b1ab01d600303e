"""Encodes the fake chain's events as raw EVM logs, the inverse of event decoding. No I/O."""

from dataclasses import fields
from functools import lru_cache

from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.encoding.decoding import to_camel_case
from hourglass.chain.port import ChainLog
from hourglass.extensions.delivery.contracts.port import Delivered, LoggedDeliveryEvent
from hourglass.workflow.definition import Consumer
from hourglass.workflow.execution.events import LoggedEvent, PhaseFailed, PhaseStarted, WorkflowEvent
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
)


@lru_cache(4_096)  # schedules read the same blocks again after each new one
def raw_log(state_machine: Address, logged: LoggedEvent) -> ChainLog:
    """The log that eth_getLogs returns for this event."""
    topics, data = raw_event(load_contract("WorkflowStateMachine"), logged.event)
    return ChainLog(logged.block, state_machine, topics, data, logged.tx_hash, logged.log_index)


def raw_event(machine: Contract, event: WorkflowEvent) -> tuple[tuple[bytes, ...], bytes]:
    """Encode an event as topics and data. Field names map directly to the ABI, apart from the special cases below."""
    name = type(event).__name__
    values = {to_camel_case(field.name): getattr(event, field.name) for field in fields(event)}
    match event:
        case PhaseStarted(operator_set=operator_set, waiting=waiting):
            values |= {"avs": operator_set.avs, "operatorSetId": operator_set.number}
            name = "ConditionalTriggerSet" if waiting else name
        case PhaseFailed(error=error):
            values["errorSelector"] = machine.error_selector(error)
        case _:
            pass
    return machine.encode_log(name, values)


def raw_delivery_log(deliveries: Address, logged: LoggedDeliveryEvent) -> ChainLog:
    """Return the log that eth_getLogs would return for an event of `Deliveries`."""
    event = logged.event
    values: dict[str, object]
    if isinstance(event, Delivered):
        values = {"executionId": event.execution_id, "consumer": event.consumer}
    else:
        consumer = event.consumer or Consumer(ZERO_ADDRESS, 0)
        values = {
            "workflowId": event.workflow_id,
            "consumer": consumer.account,
            "gasLimit": consumer.gas_limit,
        }
    values["phaseIndex"] = event.phase_index
    topics, data = load_contract("Deliveries").encode_log(type(event).__name__, values)
    return ChainLog(logged.block, deliveries, topics, data, logged.tx_hash, logged.log_index)
