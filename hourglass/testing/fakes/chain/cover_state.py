"""State of the fake `ExecutionCover` insurance contract."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    Address,
    ExecutionId,
    WorkflowId,
)

COVER = Address(b"\xc0" * ADDRESS_BYTES)


@dataclass(frozen=True, slots=True)
class Offer:
    """An underwriter's offer to insure executions of a workflow."""

    underwriter: Address
    workflow_id: WorkflowId
    payload_hash: bytes
    max_wei: int
    """The maximum total amount that the offer insures at any one time."""
    premium_bps: int
    free_wei: int
    covered_wei: int = 0
    is_suspended: bool = False
    """True if the offer is suspended. A payout suspends the offer until the underwriter renews it."""


@dataclass(frozen=True, slots=True)
class Cover:
    """The insurance of one execution."""

    buyer: Address
    offer: int
    amount_wei: int
    """The insured amount, which becomes 0 on settlement."""
    paid_wei: int = 0


@dataclass(frozen=True, slots=True)
class CoverState:
    """The storage of the fake `ExecutionCover` contract, including the buyer accounts."""

    balance_wei: int = 0
    offers: tuple[Offer, ...] = ()
    covers: Mapping[ExecutionId, Cover] = field(default_factory=dict)
    owed_wei: Mapping[Address, int] = field(default_factory=dict)
    buyers: Mapping[Address, Address] = field(default_factory=dict)
    """Maps each `CoverAccount` address to the buyer that controls the account."""


def buyer_account_address(buyer: Address) -> Address:
    """Return the address of the account that starts a buyer's insured executions."""
    return Address(keccak(COVER + buyer)[-ADDRESS_BYTES:])
