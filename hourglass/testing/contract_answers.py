"""Mocks the contracts that handlers read in a test, using plain values and functions.

chain={
    TOKEN: {
        "decimals()(uint8)": 6,
        "balanceOf(address)(uint256)": lambda holder: 5 if holder == ALICE else 0,
        "Transfer(address,address,uint256)": [(ALICE, BOB, 5)],
    },
    target: {"checkUpkeep": (True, b"")},  # a contract object needs only the names
    ALICE: 10**18,  # ether balance in wei
}
"""

import inspect
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from agent.chain_reads import ReadBudget
from hourglass.common.keccak import keccak
from hourglass.workflow.abi_json import read_declarations
from hourglass.workflow.abi_signatures import (
    SELECTOR_BYTES,
    EventSignature,
    FunctionSignature,
    Overloads,
    parse_event_signature,
    parse_function_signature,
    topics_match,
)
from hourglass.workflow.block_header import BlockHeader
from hourglass.workflow.calls import Contract
from hourglass.workflow.chain_reads import ContractError, SeenEvent
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ChainTime, to_address

ContractSpec = int | Mapping[Any, Any]
"""The description of one mocked address. For a contract, it maps signatures to return values or events. For a plain
account, it is the balance in wei.
"""
MockContracts = Mapping[Any, ContractSpec]
"""The mocks of one chain. Each key is an address in any form, or a contract object."""
BALANCE_KEY = "balance"
"""The key that sets a mock contract's ether balance."""


@dataclass(frozen=True, slots=True)
class Log:
    """An event log of a mock contract."""

    topics: tuple[bytes, ...]
    data: bytes


@dataclass(slots=True)
class StubContract:
    """A mock contract whose return values do not depend on the block."""

    address: Address
    balance: int = 0
    functions: dict[bytes, tuple[FunctionSignature, Any]] = field(default_factory=dict)
    """Maps each function selector to the mocked return value. An entry may also be a Python function that computes the
    value.
    """
    logs: list[Log] = field(default_factory=list)

    def call(self, data: bytes) -> bytes:
        """Return the encoded return value, or empty bytes for an unknown selector. Raises ContractError if the mock
        function raises.
        """
        if data[:SELECTOR_BYTES] not in self.functions:
            return b""
        parsed_function, value = self.functions[data[:SELECTOR_BYTES]]
        if callable(value):
            try:
                value = value(*parsed_function.decode_arguments(data))
            except Exception as error:
                revert_data = error.data if isinstance(error, ContractError) else b""
                raise ContractError(f"the call reverted: {error}", data=revert_data) from error
        return parsed_function.encode_return_data(value)


def build_mock_contracts(specs: MockContracts) -> dict[Address, StubContract]:
    """Build mock contracts from their specifications. Raises ValueError for an invalid function, event or value."""
    contracts: dict[Address, StubContract] = {}
    for address, spec in specs.items():
        contract = contracts.setdefault(to_address(address), StubContract(to_address(address)))
        if isinstance(spec, int):
            contract.balance = spec
            continue
        for signature, value in spec.items():
            if inspect.iscoroutinefunction(value):
                raise ValueError(
                    f"the mock function for {signature!r} must be synchronous: write it as `def`, not `async "
                    "def`"
                )
            if signature == BALANCE_KEY and not (isinstance(address, Contract) and signature in dir(address)):
                contract.balance = value
            elif isinstance(member := _find_member(address, signature), Overloads):
                for function in member.functions:
                    contract.functions[function.selector] = function, value
                    if not callable(value):
                        _check_return_value(function, value)
            else:
                contract.logs += [
                    Log(*member.encode_log(arguments)) for arguments in _require_event_list(signature, value)
                ]
    return contracts


def _find_member(address: object, key: Any) -> Overloads | EventSignature:
    if isinstance(key, Overloads | EventSignature):
        return key
    if isinstance(key, str) and key.isidentifier():
        if not isinstance(address, Contract):
            raise ValueError(
                f'{key!r} is not a function, such as "totalSupply()(uint256)": write its signature, or use a '
                "contract object as the mock's address"
            )
        return address._abi.find(key)
    declarations = read_declarations(key)
    if any(each.kind == "function" or each.outputs is not None for each in declarations):
        return Overloads((parse_function_signature(key),))
    if isinstance(address, Contract):
        # The ABI has the return types and the `indexed` marks that the key omits.
        with suppress(ValueError):
            return address._abi.find(key)
    # Foundry's notation without return types is treated as an event.
    return parse_event_signature(key)


def _check_return_value(function: FunctionSignature, value: Any) -> None:
    try:
        function.encode_return_data(value)
    except ValueError as error:
        raise ValueError(f"the mock of {function.signature}: {error}") from error


def _require_event_list(signature: str, value: Any) -> Iterable[Sequence[Any] | Mapping[str, Any]]:
    if not isinstance(value, list | tuple) or not all(
        isinstance(arguments, list | tuple | Mapping) for arguments in value
    ):
        raise ValueError(
            f"{signature!r} is an event, so its value must be a list of argument tuples, such as [(1, 2), (3, 4)]. "
            "To mock a function, add the return types to the signature, as in totalSupply()(uint256)."
        )
    return value


@dataclass(frozen=True, slots=True)
class StubChain:
    """An offline `ChainSource` with mock contracts and an agent's limits. All mock events are in the current block."""

    contracts: Mapping[Address, StubContract]
    block: BlockNumber
    budget: ReadBudget = field(default_factory=ReadBudget)
    time: int = 0

    async def header(self) -> BlockHeader:
        """Return a header whose hashes follow from the block's number."""
        own, parent = (keccak(str(number).encode()) for number in (self.block, self.block - 1))
        return BlockHeader(self.block, own, parent, ChainTime(self.time))

    async def call(self, to: Address, data: bytes) -> bytes:
        """The contract's return data; empty if there is no contract."""
        self.budget.count_read()
        self.budget.count_bytes(len(data))
        result = self.contracts[to].call(data) if to in self.contracts else b""
        self.budget.count_bytes(len(result))
        return result

    async def balance(self, account: Address) -> int:
        """Return the account's mocked balance in wei, or 0 by default."""
        self.budget.count_read()
        return self.contracts[account].balance if account in self.contracts else 0

    async def count_recent_blocks(self, _seconds: int) -> int:
        """Return 1, because all mock events are in the current block."""
        self.budget.count_read()
        return 1

    async def logs(
        self, emitter: Address, topics: Sequence[bytes | None], _blocks: int
    ) -> tuple[SeenEvent, ...]:
        """Return the emitter's mock events that match the topics."""
        self.budget.count_read()
        logs = self.contracts[emitter].logs if emitter in self.contracts else []
        found = tuple(
            SeenEvent(emitter, log.topics, log.data, self.block, index, bytes(WORD_BYTES))
            for index, log in enumerate(logs)
            if topics_match(log.topics, topics)
        )
        self.budget.count_logs(found)
        return found
