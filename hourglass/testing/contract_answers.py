"""Plain values and functions that play the contracts which handlers read in a test.

chain={
    TOKEN: {
        "decimals()(uint8)": 6,
        "balanceOf(address)(uint256)": lambda holder: 5 if holder == ALICE else 0,
        "Transfer(address,address,uint256)": [(ALICE, BOB, 5)],
    },
    ALICE: 10**18,  # its ether, in wei
}
"""

import inspect
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from hourglass.workflow.abi_signatures import SELECTOR_BYTES, FunctionSignature, event, function, matches
from hourglass.workflow.chain_reads import ContractError, SeenEvent
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, address_in

Plays = int | Mapping[str, Any]
"""A contract: return values and logged events by signature; or an account's ether, in wei."""
BALANCE = "balance"
"""The key for a contract's ether."""


@dataclass(frozen=True, slots=True)
class Log:
    """An event of a played contract."""

    topics: tuple[bytes, ...]
    data: bytes


@dataclass(slots=True)
class StubContract:
    """A played contract. It answers the same at every block, unless its functions do otherwise."""

    address: Address
    balance: int = 0
    functions: dict[bytes, tuple[FunctionSignature, Any]] = field(default_factory=dict)
    """The return value, or a function that computes it, by selector."""
    logs: list[Log] = field(default_factory=list)

    def call(self, data: bytes) -> bytes:
        """The return data. Raises ContractError if the function raises or is missing."""
        if data[:SELECTOR_BYTES] not in self.functions:
            return b""
        known, gives = self.functions[data[:SELECTOR_BYTES]]
        if callable(gives):
            try:
                gives = gives(*known.arguments(data))
            except Exception as error:
                raise ContractError(f"it refuses: {error}") from error
        return known.given(gives)


def contracts_of(played: Mapping[Address | str, Plays]) -> dict[Address, StubContract]:
    """The played contracts. Raises ValueError for an invalid function, event or value."""
    found: dict[Address, StubContract] = {}
    for named, plays in played.items():
        contract = StubContract(address_in(named))
        found[contract.address] = contract
        if isinstance(plays, int):
            contract.balance = plays
            continue
        for signature, gives in plays.items():
            if inspect.iscoroutinefunction(gives):
                raise ValueError(f"the function for {signature!r} is not awaited: write it as `def`")
            if signature == BALANCE:
                contract.balance = gives
            elif (known := function(signature)).gives is not None:
                contract.functions[known.selector] = known, gives
                if not callable(gives):
                    contract.call(known.selector)
            else:
                # Only functions have return types: an event has none, and reading a function without any is useless.
                contract.logs += [Log(*event(signature).log(one)) for one in _listed(signature, gives)]
    return found


def _listed(signature: str, gives: Any) -> Iterable[Sequence[Any]]:
    if not isinstance(gives, list | tuple) or not all(isinstance(one, list | tuple) for one in gives):
        raise ValueError(
            f"{signature!r} is an event: give a list of its arguments, as [(1, 2), (3, 4)]. "
            "A function has what it gives after what it takes, as totalSupply()(uint256)."
        )
    return gives


@dataclass(frozen=True, slots=True)
class StubChain:
    """A `ChainSource` of played contracts, without a network. All their events are in the current block."""

    contracts: Mapping[Address, StubContract]
    block: BlockNumber

    async def call(self, to: Address, data: bytes) -> bytes:
        """The contract's return data; empty if there is no contract."""
        return self.contracts[to].call(data) if to in self.contracts else b""

    async def balance(self, account: Address) -> int:
        """The played balance; 0 by default."""
        return self.contracts[account].balance if account in self.contracts else 0

    async def blocks_within(self, _seconds: int) -> int:
        """All played events are in the current block."""
        return 1

    async def logs(
        self, emitter: Address, topics: Sequence[bytes | None], _blocks: int
    ) -> tuple[SeenEvent, ...]:
        """The played events."""
        logs = self.contracts[emitter].logs if emitter in self.contracts else []
        return tuple(
            SeenEvent(emitter, log.topics, log.data, self.block, index, bytes(WORD_BYTES))
            for index, log in enumerate(logs)
            if matches(log.topics, topics)
        )
