"""The results of a deployment step: missing calls, and notes about what no call can fix."""

from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import Any

from hourglass.avs.deployment import AvsDeployment, AvsSite
from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Change:
    """A call that brings a chain closer to the AVS file."""

    chain_id: int
    description: str
    call: CallContract
    sender: Address | None
    """The only account that may make the call, or None for a deployment, which anyone may send."""
    creates: Address | None = None
    is_separate: bool = False
    """True if a timelock with a delay makes the call in an operation of its own."""
    follows_shared: bool = False
    """True if that operation is scheduled with the operation of the other changes, but executed only after it."""
    is_cancellation: bool = False
    """True if the call cancels a timelock operation. It is sent together with the timelock's next calls."""


@dataclass(frozen=True, slots=True)
class Note:
    """A fact that the user should know, or something that the AVS is waiting for."""

    chain_id: int
    text: str
    waits_for: str | None = None
    """The subject of a wait, such as "table"."""


Findings = AsyncIterator[Change | Note]
AvsStep = Callable[[AvsDeployment], Findings]
"""A function that reads the chains and yields what is missing. It assumes that the earlier steps' calls come first."""


@dataclass(frozen=True, slots=True)
class Target:
    """A contract that a step reads and changes. It may not be deployed yet."""

    site: AvsSite
    contract: str
    address: Address

    @property
    def abi(self) -> Contract:
        """The contract's ABI."""
        return load_contract(self.contract)

    async def read(self, function: str, *arguments: Any, default: Any = None) -> Any:
        """Return a view function's first result, or `default`, which describes a newly deployed contract."""
        return await self.site.read(self.contract, self.address, function, *arguments, default=default)

    def change(self, description: str, function: str, *arguments: Any, by: Address | None = None) -> Change:
        """Describe a call by the timelock, or by the account `by`."""
        call = CallContract(self.address, self.abi.encode_call(function, *arguments))
        return Change(self.site.chain_id, description, call, by or self.site.timelock)
