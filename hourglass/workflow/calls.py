"""`Call`: a contract call that a handler reads with, or returns for a forwarder to make."""

from dataclasses import dataclass, field
from typing import Any

from hourglass.workflow.abi_signatures import FunctionSignature, describe_revert
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Call:
    """A call of a contract function, with its arguments encoded. Creating it sends nothing.

    Attributes:
        to: The contract's address.
        data: The calldata: the selector and the ABI-encoded arguments.
        chain_id: The ID of the contract's chain, or None for the source chain.
    """

    to: Address
    data: bytes
    chain_id: int | None = field(default=None, kw_only=True)
    function: FunctionSignature | None = field(default=None, kw_only=True, compare=False, repr=False)
    """The declaration that decodes the return data, or None for raw calldata."""

    def decode_result(self, data: bytes) -> Any:
        """Decode the call's return data. Raises ValueError if it does not match the declaration."""
        return data if self.function is None else self.function.decode_return_data(data)

    def describe_revert(self, data: bytes) -> str:
        """Describe the call's revert data for an error message."""
        return describe_revert(data)
