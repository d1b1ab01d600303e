"""Contract objects, and the `Call` that a handler reads with, or returns for a forwarder to make."""

from dataclasses import dataclass, field
from typing import Any

from hourglass.workflow.encoding.abi_declarations import Declaration
from hourglass.workflow.encoding.abi_signatures import (
    EventSignature,
    FunctionSignature,
    Overloads,
    ambiguity_error,
    describe_revert,
)
from hourglass.workflow.encoding.abi_values import bind_arguments
from hourglass.workflow.encoding.addresses import ComparesAsAddress, address_text, author_address
from hourglass.workflow.encoding.comparable_bytes import UndecodedBytes
from hourglass.workflow.encoding.contract_abi import ContractAbi
from hourglass.workflow.encoding.return_values import is_checker
from hourglass.workflow.encoding.slips import reject_slip
from hourglass.workflow.encoding.topics import parse_bytes
from hourglass.workflow.encoding.unread import Unread, check_not_unread
from hourglass.workflow.identifiers import Address, HasAddress

TRANSACTION_OPTIONS = (
    "sender",
    "from",
    "from_",
    "value",
    "gas",
    "gas_limit",
    "gasLimit",
    "block_id",
    "blockTag",
)
"""The options that Ape, web3.py and ethers take beside a call's arguments."""
ERC20_ACTIONS = ("approve", "transfer", "transferFrom")
NAMESPACES = ("functions", "caller", "events", "filters", "callStatic")
"""The attributes under which web3.py and ethers keep a contract's members."""


@dataclass(frozen=True, slots=True, init=False, eq=False)
class Call(Unread):
    """A call of a contract function, with its arguments encoded. Creating it sends nothing.

    A contract object creates one, as in `target.performUpkeep(data)`. For calldata that is already encoded, such as
    the result of Gelato's `checker()`, write `Call(target, calldata)`.

    Attributes:
        to: The contract's address.
        data: The calldata: the selector and the ABI-encoded arguments.
        chain_id: The ID of the contract's chain, or None for the source chain.
    """

    to: Address
    data: bytes
    chain_id: int | None
    function: FunctionSignature | None = field(compare=False, repr=False)
    """The declaration that decodes the return data, or None for raw calldata."""
    errors: tuple[FunctionSignature, ...] = field(compare=False, repr=False)
    """The custom errors that `describe_revert` decodes."""
    _contract_name: str = field(init=False, compare=False, repr=False)

    def __init__(
        self,
        to: Contract | Address | bytes | str,
        data: bytes | str,
        *,
        chain_id: int | None = None,
        function: FunctionSignature | None = None,
        errors: tuple[FunctionSignature, ...] = (),
    ) -> None:
        """Create a call. A contract object supplies its chain and errors. Raises ValueError for an invalid value."""
        if isinstance(to, Contract):
            chain_id = chain_of(to, chain_id)
            errors = errors or to._abi.errors
        assign = object.__setattr__
        check_not_unread(to)
        assign(self, "to", author_address(to))
        assign(self, "data", bytes(parse_bytes(data, "calldata")))
        assign(self, "chain_id", chain_id)
        assign(self, "function", function)
        assign(self, "errors", errors)
        assign(self, "_contract_name", to._abi.contract_name if isinstance(to, Contract) else "")

    def __bool__(self) -> bool:
        if (function := self._unread_function()) is None:
            return True
        if function.is_view:
            self._reject()  # under all rules, as in every release
        # An action in Foundry's notation may have a return type for `simulate`, but rarely a bool.
        is_flag = is_read(function) and any(output.type == "bool" for output in function.outputs or ())
        if is_flag or (is_checker(function) and function.name.startswith("check")):
            reject_slip(self._describe_unread())
        return True

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Call):
            self._check_comparison(other)
            return NotImplemented
        return (self.to, self.data, self.chain_id) == (other.to, other.data, other.chain_id)

    def __ne__(self, other: object) -> bool:
        # Lists and dicts of calls need `==` between reads. They never use `!=`, so that compares results.
        if self == other:
            return False
        if isinstance(other, Call) and self.function is not None and is_read(self.function.declaration):
            reject_slip(self._describe_unread())
        return True

    def __hash__(self) -> int:
        return hash((self.to, self.data, self.chain_id))

    def _unread_function(self) -> Declaration | None:
        declared = None if self.function is None else self.function.declaration
        return declared if declared is not None and (declared.outputs or declared.is_view) else None

    def decode_result(self, data: bytes) -> Any:
        """Decode the call's return data.

        Args:
            data: The bytes that the contract returned.

        Returns:
            The value, a tuple with named fields if there are several, or the bytes if no return types are declared.

        Raises:
            ValueError: The data does not match the declaration.
        """
        return UndecodedBytes(data) if self.function is None else self.function.decode_return_data(data)

    def describe_revert(self, data: bytes) -> str:
        """Describe the call's revert data for an error message.

        Args:
            data: The bytes with which the contract reverted.

        Returns:
            A phrase with the revert string, the panic or the custom error, and otherwise with the bytes.
        """
        return describe_revert(data, self.errors)


class Contract(ComparesAsAddress, HasAddress):
    """A contract's address and ABI, as `contract` returns them. It is accepted wherever an address is.

    Its functions and events are attributes. `target["name"]` returns one with any name, and
    `target["name(uint256)"]` selects an overload.

    Attributes:
        address: The contract's address, as the checksummed string that calls and events return.
    """

    # `address` is a keyword in Solidity, so the only public attribute hides no function.
    __slots__ = ("_abi", "_chain_id", "_members", "address")
    __iter__ = None

    def __init__(self, address: Address | str, abi: ContractAbi, chain_id: int | None = None) -> None:
        self.address = address_text(address)
        self._abi = abi
        self._chain_id = chain_id
        self._members: dict[str, ContractFunction | EventSignature] = {}

    def __getitem__(self, key: str) -> Any:
        if key not in self._members:
            member = self._abi.find(key)
            self._members[key] = (
                ContractFunction(member.functions, self) if isinstance(member, Overloads) else member
            )
        return self._members[key]

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__") and name.endswith("__"):
            raise AttributeError(name)
        try:
            return self[name]
        except ValueError as error:
            remedy = ". Write the function or event directly after the contract, as in `token.totalSupply()`"
            raise AttributeError(f"{error}{remedy * (name in NAMESPACES)}") from None

    def __dir__(self) -> list[str]:
        return ["address", *self._abi.functions, *self._abi.events]

    def __reduce__(self) -> tuple[Any, ...]:
        return Contract, (self.address, self._abi, self._chain_id)

    def __hash__(self) -> int:
        # The hash of the addresses that calls and events return, so that those find a contract object in a dict.
        return hash(self.address)

    def __str__(self) -> str:
        return str(self.address)

    def __repr__(self) -> str:
        return f"Contract({self.address})"


def is_read(function: Declaration) -> bool:
    """Return True for a view. Foundry's notation cannot declare one, and has return types in order to be read."""
    return function.is_view or (
        function.kind is None and bool(function.outputs) and function.name not in ERC20_ACTIONS
    )


def chain_of(account: object, chain_id: int | None = None) -> int | None:
    """Return the chain of a contract object, or else `chain_id`. Raises ValueError if both are set and differ."""
    own = account._chain_id if isinstance(account, Contract) else None
    if own is not None and chain_id not in (None, own):
        raise ValueError(
            f"the contract {account} is on chain {own}, not on chain {chain_id}: remove `chain_id`, or pass its "
            "`.address` for the same address on that chain"
        )
    return chain_id if own is None else own


@dataclass(frozen=True, eq=False, repr=False)
class ContractFunction(Unread, Overloads):
    """A function of a contract object, with all its overloads."""

    contract: Contract

    def __call__(self, /, *arguments: Any, **named: Any) -> Call:
        """Encode a call. Raises ValueError unless the arguments fit exactly one overload."""
        fitting = []
        problems = []
        for function in self.functions:
            try:
                fitting.append((function, function.encode_calldata(bind_call(function, arguments, named))))
            except ValueError as error:
                problems.append(str(error))
        if not fitting:
            raise ValueError("; ".join(problems))
        if len(fitting) > 1:
            raise ambiguity_error([function.signature for function, _ in fitting])
        function, data = fitting[0]
        return Call(self.contract, data, function=function)

    def __bool__(self) -> bool:
        self._reject()

    def __eq__(self, other: object) -> bool:
        self._check_comparison(other)
        return self is other

    __hash__ = object.__hash__

    def _unread_function(self) -> Declaration:
        return self.functions[0].declaration

    def __repr__(self) -> str:
        return f"<function {' or '.join(function.signature for function in self.functions)}>"


def bind_call(function: FunctionSignature, arguments: tuple[Any, ...], named: dict[str, Any]) -> list[Any]:
    """Return one argument per parameter. Raises ValueError if their number or a name is wrong."""
    try:
        return bind_arguments(function.declaration.inputs, arguments, named)
    except ValueError as error:
        extra = arguments[len(function.declaration.inputs) :]
        keys = [*named, *(key for options in extra if isinstance(options, dict) for key in options)]
        remedy = ". A call takes no options: the forwarder sends it without ether, and a reader has one block"
        has_options = any(key in TRANSACTION_OPTIONS for key in keys)
        raise ValueError(f"{function.signature}: {error}{remedy * has_options}") from error
