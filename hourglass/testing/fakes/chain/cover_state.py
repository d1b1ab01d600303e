"""The twin's state of `ExecutionCover`. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, ExecutionId, WorkflowId

COVER = Address(b"\xc0" * ADDRESS_BYTES)
"""The twin's address."""


@dataclass(frozen=True, slots=True)
class Offer:
    """An underwriter's offer."""

    underwriter: Address
    workflow_id: WorkflowId
    payload_hash: bytes
    most_wei: int
    """The most that is covered at a time."""
    premium_bps: int
    free_wei: int
    covered_wei: int = 0
    rests: bool = False
    """Has something been paid out since the underwriter last renewed it?"""


@dataclass(frozen=True, slots=True)
class Cover:
    """Cover of one execution."""

    buyer: Address
    offer: int
    amount_wei: int
    """0 once it is settled."""
    paid_wei: int = 0


@dataclass(frozen=True, slots=True)
class CoverState:
    """The contract, with the accounts that start covered executions."""

    balance_wei: int = 0
    offers: tuple[Offer, ...] = ()
    covers: Mapping[ExecutionId, Cover] = field(default_factory=dict)
    owed_wei: Mapping[Address, int] = field(default_factory=dict)
    buyers: Mapping[Address, Address] = field(default_factory=dict)
    """The buyers, by the accounts that act for them."""


def account_of(buyer: Address) -> Address:
    """The account that starts this buyer's covered executions."""
    return Address(keccak(COVER + buyer)[-ADDRESS_BYTES:])
