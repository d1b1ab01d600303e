"""Calls contract functions that change nothing, and turns an endpoint's answers and errors into this project's."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar

from hourglass.chain import decoding
from hourglass.chain.codec import Contract, error_among, load_contract
from hourglass.chain.contract_errors import reason_of
from hourglass.chain.endpoints.provider_errors import (
    BLOCK_MISSING,
    OUT_OF_GAS,
    SIMULATION_CODES,
    pool_refusal,
)
from hourglass.chain.endpoints.rpc import Requests, RpcRefusedError
from hourglass.chain.endpoints.urls import masked
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.other_errors import other_error
from hourglass.chain.port import Block
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow import abi, trigger_encoding
from hourglass.workflow.approval_encoding import contract_approval
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId, Digest
from hourglass.workflow.trigger_conditions import MultiSig

T = TypeVar("T")

BESIDE = (
    "TaskMailbox",
    "Deliveries",
    "RemoteDeliveries",
    "TimedSchedule",
    "EventSchedule",
    "ExecutionCover",
    "CoverAccount",
    "LocalCore",
    "StreamFeed",
)
"""Other contracts that accounts call, whose errors have names, too."""
UNKNOWN = frozenset({"UnknownWorkflow", "UnknownExecution", "UnknownPhase"})
"""The contract's errors for ids that it does not know: an answer, not a failure."""
UNNAMED = "unknown"
"""Stands for a custom error's name where a contract refuses without one, as for a function that it does not have."""


@dataclass
class ContractCalls:
    """Calls one state machine and the contracts around it, through one endpoint."""

    rpc: Requests
    chain_id: ChainId
    state_machine: Address
    machine: Contract

    async def call_at(self, to: Address, data: bytes, block: Block) -> bytes:
        """What any contract answers as of exactly this block (EIP-1898)."""
        return await self._call_any(to, data, exactly(block))

    async def call_latest(self, to: Address, data: bytes) -> bytes:
        """Like `call_at`, at the latest block."""
        return await self._call_any(to, data, "latest")

    async def _call_any(self, to: Address, data: bytes, block: dict[str, Any] | str) -> bytes:
        # Endpoints differ in how much gas they give a call that names none.
        question = {"to": str(to), "data": "0x" + data.hex(), "gas": hex(GAS_CAP)}
        try:
            answer = await self.rpc.request("eth_call", question, block)
        except RpcRefusedError as error:
            if error.is_revert:
                from hourglass.workflow.abi_signatures import revert_in

                # The endpoint's own words differ from client to client.
                words = revert_in(error.data)
                raise RevertedError(Reason.CALL_REFUSED, UNNAMED, words, error.data) from error
            raise self.refused("eth_call", error) from error
        return self.understood(as_bytes, answer)

    async def accepts_approval(
        self, digest: Digest, account: Address, signature: bytes, block: Block | None = None
    ) -> bool:
        """Have the deployed `TriggerConditions` judge the approval, so that caller and gas are those of a trigger."""
        (address,) = await self.read("triggerConditions")
        conditions = load_contract("TriggerConditions")
        call = conditions.call(
            "holds",
            trigger_encoding.encode(MultiSig((account,), 1)),
            (0, 0, digest, (), (), ()),
            abi.encode(["bytes[]"], [[contract_approval(account, signature)]]),
        )
        try:
            answer = await self._call_any(
                Address.parse(address), call, "latest" if block is None else exactly(block)
            )
        except RevertedError:
            return False  # releases before 0.6.0 reject the encoding
        return answer == abi.encode(["bool"], [True])

    async def schedule_since(self, account: Address, block: Block) -> BlockNumber | None:
        """The block from which on this schedule counts events; None if it is another account."""
        contract = load_contract("EventSchedule")
        try:
            (since,) = contract.answer("since", await self.call_at(account, contract.call("since"), block))
        except (RevertedError, ValueError):
            return None
        except ChainError as error:
            # A contract without this function may use up all gas.
            if any(words in error.detail.lower() for words in OUT_OF_GAS):
                return None
            raise
        return BlockNumber(since)

    async def balance_at(self, account: Address, block: Block) -> int:
        """The account's ether as of exactly this block, in wei."""
        return await self.answer(as_number, "eth_getBalance", str(account), exactly(block))

    async def check_id(self) -> None:
        """Raises ChainError(WRONG_CHAIN) if the endpoint serves another chain by now."""
        found = await self.answer(as_number, "eth_chainId")
        if found != self.chain_id:
            detail = f"{masked(self.rpc.url)} is chain {found}, not {self.chain_id}."
            raise ChainError(Reason.WRONG_CHAIN, detail)

    async def balance(self, account: Address) -> int:
        """The account's ether, in wei."""
        return await self.answer(as_number, "eth_getBalance", str(account), "latest")

    async def word_at(self, account: Address, slot: int, block: Block) -> bytes:
        """The word in this slot of a contract's storage as of exactly this block."""
        return await self.answer(as_bytes, "eth_getStorageAt", str(account), hex(slot), exactly(block))

    async def code(self, address: Address) -> bytes:
        """The contract's code; empty for any other account."""
        return await self.answer(as_bytes, "eth_getCode", str(address), "latest")

    async def has_code(self, address: Address) -> bool:
        """Is there a contract?"""
        return bool(await self.code(address))

    async def view(self, contract: Contract, to: Address, function: str, *arguments: Any) -> tuple[Any, ...]:
        """What a view function of any contract answers. Raises ChainError(CONTRACT_MISSING) if it is another one."""
        data = await self.call(to, contract.call(function, *arguments))
        try:
            return contract.answer(function, data)
        except ValueError as error:
            detail = f"{to} does not answer {function} as it should."
            raise ChainError(Reason.CONTRACT_MISSING, detail) from error

    async def read(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        """What a view function of the state machine answers."""
        return await self.view(self.machine, self.state_machine, function, *arguments)

    async def read_known(self, function: str, *arguments: Any) -> tuple[Any, ...] | None:
        """The same; None if the state machine does not know the id."""
        try:
            return await self.read(function, *arguments)
        except RevertedError as error:
            if error.error_name in UNKNOWN:
                return None
            raise

    async def call(self, to: Address, data: bytes, block: BlockNumber | None = None) -> bytes:
        """What any contract answers as of this block, or the newest."""
        at = "latest" if block is None else hex(block)
        return await self.answer(as_bytes, "eth_call", {"to": str(to), "data": "0x" + data.hex()}, at)

    async def answer(self, convert: Callable[[Any], T], method: str, *parameters: Any) -> T:
        """The endpoint's answer to a request, converted. Raises ChainError, or RevertedError if a contract refuses."""
        return self.understood(convert, await self.ask(method, *parameters))

    async def ask(self, method: str, *parameters: Any) -> Any:
        """The same, as it is."""
        try:
            return await self.rpc.request(method, *parameters)
        except RpcRefusedError as error:
            raise self.refused(method, error) from error

    def understood(self, convert: Callable[[Any], T], found: Any) -> T:
        """An answer, converted. Raises ChainError: what cannot be read is as good as no answer."""
        try:
            return convert(found)
        except decoding.NOT_UNDERSTOOD as error:
            detail = f"{masked(self.rpc.url)} answers in no form that is known: {type(error).__name__}."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error

    def refused(self, method: str, error: RpcRefusedError) -> ChainError:
        """The exception for what the endpoint, or a contract, has refused."""
        lacks_state = any(words in str(error).lower() for words in BLOCK_MISSING)
        simulated = method == "eth_estimateGas" and error.code in SIMULATION_CODES and not lacks_state
        if error.is_revert or simulated:
            name, fields = self._error(error.data)
            reason = reason_of(name, fields)
            if not error.is_revert and pool_refusal(str(error)) is Reason.INSUFFICIENT_FUNDS:
                # The contract was not even asked: the sender has less than it would be paid.
                reason = Reason.INSUFFICIENT_FUNDS
            return RevertedError(reason, name or UNNAMED, decoding.in_words(name or str(error), fields))
        reason = pool_refusal(str(error)) if method.startswith("eth_send") else Reason.ENDPOINT_REFUSED
        return ChainError(reason, f"{masked(self.rpc.url)} on {method}: {error}")

    def _error(self, data: bytes) -> tuple[str, tuple[Any, ...]]:
        """A custom error's name and fields: of the state machine and what it calls, or of a contract beside it."""
        name, fields = self.machine.error(data)
        return (name, fields) if name else error_among(BESIDE, data) or other_error(data)


def exactly(block: Block) -> dict[str, Any]:
    """A block as a parameter, by its hash (EIP-1898)."""
    return {"blockHash": "0x" + block.hash.hex(), "requireCanonical": True}


def as_number(text: str) -> int:
    """An endpoint's hexadecimal quantity."""
    return int(text, 16)


def as_bytes(text: str) -> bytes:
    """An endpoint's hexadecimal bytes."""
    return bytes.fromhex(text[2:])
