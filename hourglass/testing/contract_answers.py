"""Mocks the contracts that handlers read in a test, using plain values and functions.

chain={
    TOKEN: {
        "decimals()(uint8)": 6,
        "balanceOf(address)(uint256)": lambda holder: 5 if holder == ALICE else 0,
        "Transfer(address,address,uint256)": [(ALICE, BOB, 5)],
    },
    target: {"checkUpkeep": (True, b"")},  # a contract object needs only the names
    ALICE: 10**18,  # ether balance in wei
    VAULT: lambda block: {"balance": 5 if block < 100 else 0},  # state that depends on the block
}

A contract may also have the keys "balance", "nonce", "code", "storage" (words by slot) and "transactions". To place
events in blocks, map each block number to its list.
"""

import inspect
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from hourglass.chain.encoding.call_batches import CallOutcome
from hourglass.testing.argument_checks import require_kind
from hourglass.workflow.encoding.abi_json import read_declarations
from hourglass.workflow.encoding.abi_signatures import (
    SELECTOR_BYTES,
    EventSignature,
    FunctionSignature,
    Overloads,
    parse_event_signature,
    parse_function_signature,
)
from hourglass.workflow.encoding.calls import Contract
from hourglass.workflow.handler.chain_reads import ContractError, Transaction, to_slot
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, to_address

ContractSpec = int | Mapping[Any, Any] | Callable[[int], int | Mapping[Any, Any]]
"""The description of one mocked address. For a contract, it maps signatures to return values or events. For a plain
account, it is the balance in wei. A function returns either for a block number.
"""
MockContracts = Mapping[Any, ContractSpec]
"""The mocks of one chain. Each key is an address in any form, or a contract object."""
ACCOUNT_KEYS = ("balance", "nonce", "code", "storage", "transactions")
"""The keys that set the attribute of `StubContract` with the same name, unless the contract has such a function."""
MOCK_CODE = b"\xfe"


@dataclass(frozen=True, slots=True)
class Log:
    """An event log of a mock contract."""

    topics: tuple[bytes, ...]
    data: bytes
    block: BlockNumber | None = None
    """The log's block, or None if the test names none."""


@dataclass(slots=True)
class StubContract:
    """A mock contract or account."""

    address: Address
    balance: int = 0
    functions: dict[bytes, tuple[FunctionSignature, Any]] = field(default_factory=dict)
    """Maps each function selector to the mocked return value. An entry may also be a Python function that computes the
    value.
    """
    logs: list[Log] = field(default_factory=list)
    nonce: int = 0
    code: bytes | None = None
    """The runtime code. By default, an account has a placeholder if it has mock functions or events."""
    storage: Mapping[int, int | bytes] = field(default_factory=dict)
    transactions: Sequence[Transaction] = ()
    history: Callable[[int], StubContract] | None = None
    """Returns the state for a block number, if the state depends on the block."""

    def at(self, block: int) -> StubContract:
        """Return the contract's state at a block."""
        return self if self.history is None else self.history(block)

    @property
    def runtime_code(self) -> bytes:
        """The code that a handler reads."""
        return MOCK_CODE * bool(self.functions or self.logs) if self.code is None else self.code

    def word(self, slot: int) -> bytes:
        """Return the 32 bytes in a storage slot."""
        value = self.storage.get(slot, 0)
        return value.to_bytes(WORD_BYTES) if isinstance(value, int) else bytes(value).rjust(WORD_BYTES, b"\0")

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

    def simulate(self, data: bytes) -> CallOutcome | None:
        """Return the outcome of a forwarder's call, or None if the account has no code."""
        try:
            return CallOutcome(False, self.call(data)) if self.runtime_code else None
        except ContractError as error:
            return CallOutcome(True, error.data)


def build_mock_contracts(specs: MockContracts) -> dict[Address, StubContract]:
    """Build mock contracts from their specifications. Raises ValueError for an invalid function, event or value."""
    require_kind("chain", specs, Mapping, "a dict of mocks by address")
    contracts: dict[Address, StubContract] = {}
    for address, spec in specs.items():
        contract = contracts.setdefault(to_address(address), StubContract(to_address(address)))
        if isinstance(spec, int):
            contract.balance = spec
            continue
        if callable(spec):
            contract.history = partial(_build_at_block, address, spec)
            continue
        require_kind("chain", spec, Mapping, "a dict in which each mock is a dict, a balance or a function")
        for signature, value in spec.items():
            if inspect.iscoroutinefunction(value):
                raise ValueError(
                    f"the mock function for {signature!r} must be synchronous: write it as `def`, not `async "
                    "def`"
                )
            is_account_key = isinstance(signature, str) and signature in ACCOUNT_KEYS
            if is_account_key and not (isinstance(address, Contract) and signature in dir(address)):
                is_storage = signature == "storage"
                setattr(
                    contract,
                    signature,
                    {to_slot(slot): value[slot] for slot in value} if is_storage else value,
                )
            elif isinstance(member := _find_member(address, signature), Overloads):
                for function in member.functions:
                    contract.functions[function.selector] = function, value
                    if not callable(value):
                        _check_return_value(function, value)
            else:
                contract.logs += [
                    Log(*member.encode_log(arguments), block)
                    for block, events in (value.items() if isinstance(value, Mapping) else [(None, value)])
                    for arguments in _require_event_list(signature, events)
                ]
    return contracts


def _build_at_block(address: object, spec_at: Callable[[int], ContractSpec], block: int) -> StubContract:
    return build_mock_contracts({address: spec_at(block)})[to_address(address)]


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
    if any(declaration.kind == "function" or declaration.outputs is not None for declaration in declarations):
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
