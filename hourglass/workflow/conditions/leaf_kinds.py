"""Classifies the leaves of a trigger condition, for code that treats all leaves of one kind alike."""

from collections.abc import Iterator
from enum import Enum, auto
from typing import TypeGuard, assert_never

from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Condition,
    DataHash,
    DynamicCondition,
    HasResult,
    Leaf,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    leaves_of,
)

Threshold = TimeThreshold | BlockThreshold
"""A leaf that comes true at a known time or block, and stays true."""
ResultTest = ResultCompare | ResultDelivered | HasResult
"""A leaf that holds only if the phase `phase_index` has a result."""


class LeafInput(Enum):
    """The data that decides a leaf."""

    RESULTS = auto()
    """Nothing but the results of earlier phases."""
    WATCHED_NUMBER = auto()
    """A number from the phase's `watch` function, its first dependency or a trigger source."""
    WATCHED_BYTES = auto()
    """Any bytes from the same sources."""
    APPROVALS = auto()
    """Signatures from the same sources."""
    BLOCK_HEADER = auto()
    """The header of a block of the workflow's own chain."""
    LOG = auto()
    """A log on the workflow's own chain."""
    REMOTE_LOG = auto()
    """A delivery on a destination chain, which no block of the workflow's own chain dates."""
    VIEW_CALL = auto()
    """A contract's state, which is known only at a block at which the call was made."""
    CODE = auto()
    """Any data that the workflow's code reads to compute the condition."""


def input_of(leaf: Leaf) -> LeafInput:
    """Return the data that decides this leaf."""
    match leaf:
        case Always() | ResultCompare() | HasResult():
            return LeafInput.RESULTS
        case PriceThreshold() | OracleValue():
            return LeafInput.WATCHED_NUMBER
        case DataHash():
            return LeafInput.WATCHED_BYTES
        case MultiSig():
            return LeafInput.APPROVALS
        case TimeThreshold() | BlockThreshold():
            return LeafInput.BLOCK_HEADER
        case ChainEvent():
            return LeafInput.LOG
        case ResultDelivered():
            return LeafInput.LOG if leaf.chain_id is None else LeafInput.REMOTE_LOG
        case CallReturnsTrue():
            return LeafInput.VIEW_CALL
        case DynamicCondition():
            return LeafInput.CODE
        case _:
            assert_never(leaf)


def is_awaited(leaf: Leaf) -> bool:
    """Return False for a leaf that earlier phases' results decide."""
    return input_of(leaf) is not LeafInput.RESULTS


def is_watched(leaf: Leaf) -> bool:
    """Return True for a leaf that tests a watched value."""
    return input_of(leaf) in (LeafInput.WATCHED_NUMBER, LeafInput.WATCHED_BYTES)


def is_logged(leaf: Leaf) -> bool:
    """Return True for an event, or a delivery on any chain."""
    return input_of(leaf) in (LeafInput.LOG, LeafInput.REMOTE_LOG)


def is_threshold(condition: Condition) -> TypeGuard[Threshold]:
    """Return True for a time or a block."""
    if isinstance(condition, Threshold):
        return True
    match condition:
        case (
            Always()
            | PriceThreshold()
            | OracleValue()
            | DataHash()
            | MultiSig()
            | ResultCompare()
            | HasResult()
            | ChainEvent()
            | ResultDelivered()
            | CallReturnsTrue()
            | DynamicCondition()
            | AllOf()
            | AnyOf()
            | Not()
        ):
            return False
        case _:
            assert_never(condition)


def is_result_test(condition: Condition) -> TypeGuard[ResultTest]:
    """Return True for a leaf that refers to an earlier phase."""
    if isinstance(condition, ResultTest):
        return True
    match condition:
        case (
            Always()
            | PriceThreshold()
            | OracleValue()
            | DataHash()
            | MultiSig()
            | TimeThreshold()
            | BlockThreshold()
            | ChainEvent()
            | CallReturnsTrue()
            | DynamicCondition()
            | AllOf()
            | AnyOf()
            | Not()
        ):
            return False
        case _:
            assert_never(condition)


def list_authored_tests(condition: Condition) -> Iterator[ResultCompare | ResultDelivered]:
    """Yield the leaves in which an author names a phase. Only the compiler writes `HasResult`."""
    for leaf in leaves_of(condition):
        if is_result_test(leaf) and not isinstance(leaf, HasResult):
            yield leaf
