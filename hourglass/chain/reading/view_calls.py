"""Makes read-only contract calls, and converts RPC responses and errors to this package's types."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from hourglass.chain.encoding import decoding
from hourglass.chain.encoding.catalogue import decode_bundled_error
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.encoding.evm_code import op
from hourglass.chain.encoding.view_batches import ViewCall, decode_views, encode_views
from hourglass.chain.endpoints.followed_state import FollowedState
from hourglass.chain.endpoints.provider_errors import (
    ESTIMATE_FAILURE_MESSAGES,
    OUT_OF_GAS,
    mempool_rejection_reason,
    mentions,
)
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError, isolated
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.port import Block
from hourglass.chain.reverts.contract_errors import reason_for_contract_error
from hourglass.chain.reverts.error_notices import with_notice
from hourglass.chain.reverts.other_errors import decode_external_error
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId, Digest

UNKNOWN_ID_ERRORS = frozenset({"UnknownWorkflow", "UnknownExecution", "UnknownPhase"})
"""The state machine's errors for unknown IDs. They are treated as "not found" and not as failures."""
UNNAMED_ERROR = "unknown"
"""The error name used for a revert without a known custom error, as when calling a function that does not exist."""
GAS_PROBE = op("mstore", 0, op("gas")) + op("return", 0, 32)
"""Creation code that returns the gas with which it starts."""
LOW_PROBE_GAS = GAS_CAP // 8
IMPOSSIBLE_CALL_REASONS = (Reason.INSUFFICIENT_FUNDS, Reason.TOO_MUCH_GAS)
"""The rejections of a mempool that an estimate also reports, and that no other endpoint would avoid."""
METHOD_NOT_FOUND = -32601


@dataclass
class ContractCalls:
    """Makes read-only calls to one state machine and other contracts on its chain."""

    rpc: RpcConnection
    """The RPC connection. Do not reassign it; use `dataclasses.replace` to get a client with another connection."""
    chain_id: ChainId
    state_machine: Address
    machine: Contract
    followed: FollowedState = field(default_factory=FollowedState, init=False, repr=False, compare=False)
    _full_probe_gas: int | None = field(default=None, init=False, repr=False, compare=False)
    """The output of `GAS_PROBE` if the endpoint provides all of `GAS_CAP`."""

    async def call_at_block(self, to: Address, data: bytes, block: Block) -> bytes:
        """Call a contract at exactly this block (EIP-1898) and return its return data.

        A call that uses up all of `GAS_CAP` counts as a revert without data. It gets the same error as an invalid
        instruction, because clients differ in which of the two they report.
        """
        call = partial(self._call_contract, to, data, block_hash_param(block))
        is_shared = block == self.followed.head_for(to, data, is_pinned=True)
        try:
            return await (self.followed.read(to, data, block, call) if is_shared else call())
        except ChainError as error:
            if isinstance(error, RevertedError) or not _is_out_of_gas(error):
                raise
            if not await self._provides_full_gas(block):
                error.detail += f" (the endpoint must allow `eth_call` {GAS_CAP:,} gas)"
                raise
            raise _reverted_error(b"") from error

    async def _provides_full_gas(self, block: Block) -> bool:
        """Return True if the endpoint runs a call with all of `GAS_CAP`. Endpoints lower the gas to their cap silently.

        The cap is measured every time, because the connection may have failed over to another endpoint.
        """

        async def probe(gas: int) -> int:
            call = {"data": "0x" + GAS_PROBE.hex(), "gas": hex(gas)}
            response = await isolated(self.rpc).request("eth_call", call, block_hash_param(block))
            return self.decode(parse_hex_quantity, response)

        try:
            if (probed := await probe(GAS_CAP)) != self._full_probe_gas:
                # The intrinsic gas depends on the chain and the fork, and cancels out in the difference.
                self._full_probe_gas = await probe(LOW_PROBE_GAS) + GAS_CAP - LOW_PROBE_GAS
        except RpcRefusedError:
            return False
        return probed == self._full_probe_gas

    async def call_latest(self, to: Address, data: bytes) -> bytes:
        """Call a contract at the latest block and return its return data."""
        return await self._call_contract(to, data, "latest")

    async def call_views(self, calls: Sequence[ViewCall], block: str = "latest") -> list[bytes | None]:
        """Call cheap views in one request, and return each result's first word or None."""
        transaction = {"data": "0x" + encode_views(calls).hex(), "gas": hex(GAS_CAP)}
        try:
            response = await isolated(self.rpc).request("eth_call", transaction, block)
        except RpcRefusedError as error:
            raise self.translate_error("eth_call", error) from error
        return self.decode(lambda text: decode_views(len(calls), parse_hex_bytes(text)), response)

    async def _call_contract(self, to: Address, data: bytes, block: dict[str, Any] | str) -> bytes:
        # Set the gas explicitly, because endpoints have different defaults.
        transaction = {"to": str(to), "data": "0x" + data.hex(), "gas": hex(GAS_CAP)}
        try:
            response = await isolated(self.rpc).request("eth_call", transaction, block)
        except RpcRefusedError as error:
            if error.is_revert:
                raise _reverted_error(error.data) from error
            raise self.translate_error("eth_call", error) from error
        return self.decode(parse_hex_bytes, response)

    async def is_contract_approval_valid(
        self, digest: Digest, account: Address, signature: bytes, block: Block | None = None
    ) -> bool:
        """Check an ERC-1271 approval through `TriggerConditions`, so that the caller and gas match a real trigger."""
        # Imported lazily, because most commands need no conditions. Nodes have loaded these modules at their start.
        from hourglass.workflow.conditions import trigger_encoding
        from hourglass.workflow.conditions.approval_encoding import contract_approval
        from hourglass.workflow.conditions.trigger_conditions import MultiSig

        (address,) = await self.read("triggerConditions")
        conditions = load_contract("TriggerConditions")
        call = conditions.encode_call(
            "holds",
            trigger_encoding.encode(MultiSig((account,), 1)),
            (0, 0, digest, (), (), ()),
            abi.encode(["bytes[]"], [[contract_approval(account, signature)]]),
        )
        try:
            return_data = await self._call_contract(
                Address.parse(address), call, "latest" if block is None else block_hash_param(block)
            )
        except RevertedError:
            return False  # releases before 0.6.0 reject the encoding
        return return_data == abi.encode(["bool"], [True])

    async def schedule_start_block(self, account: Address, block: Block) -> BlockNumber | None:
        """Return the first block whose events the schedule accepts, or None if the account is not an event schedule."""
        contract = load_contract("EventSchedule")
        try:
            (since,) = contract.decode_result(
                "since", await self.call_at_block(account, contract.encode_call("since"), block)
            )
        except RevertedError, ValueError:
            return None
        except ChainError as error:
            # A contract without this function may use up all gas.
            if _is_out_of_gas(error):
                return None
            raise
        return BlockNumber(since)

    async def balance_at(self, account: Address, block: Block) -> int:
        """Return the account's balance in wei at exactly this block."""
        return await self.request_decoded(
            parse_hex_quantity, "eth_getBalance", str(account), block_hash_param(block)
        )

    async def check_chain_id(self) -> None:
        """Raise ChainError(WRONG_CHAIN) if the endpoint does not serve the configured chain."""
        served_id = await self.request_decoded(parse_hex_quantity, "eth_chainId")
        if served_id != self.chain_id:
            detail = f"{mask_url(self.rpc.url)} is chain {served_id}, not {self.chain_id}."
            raise ChainError(Reason.WRONG_CHAIN, detail)

    async def balance(self, account: Address) -> int:
        """Return the account's balance in wei."""
        return await self.request_decoded(parse_hex_quantity, "eth_getBalance", str(account), "latest")

    async def word_at(self, account: Address, slot: int, block: Block) -> bytes:
        """Return the value of a contract's storage slot at exactly this block."""
        return await self.request_decoded(
            parse_hex_bytes, "eth_getStorageAt", str(account), hex(slot), block_hash_param(block)
        )

    async def storage_root(self, account: Address) -> bytes | None:
        """Return the root of a contract's storage trie (EIP-1186), or None if it is empty or the chain has none."""
        root = await self.request_decoded(
            lambda proof: parse_hex_bytes(proof["storageHash"]), "eth_getProof", str(account), [], "latest"
        )
        return root if any(root) and root != decoding.EMPTY_TRIE_ROOT else None

    async def code(self, address: Address, block: int | None = None) -> bytes:
        """Return the runtime code at an address after `block` or now, which is empty if there is no contract."""
        tag = "latest" if block is None else hex(block)
        return await self.request_decoded(parse_hex_bytes, "eth_getCode", str(address), tag)

    async def has_code(self, address: Address) -> bool:
        """Return True if a contract is deployed at the address."""
        return bool(await self.code(address))

    async def view(self, contract: Contract, to: Address, function: str, *arguments: Any) -> tuple[Any, ...]:
        """Call a view function and decode the result.

        Raises ChainError(CONTRACT_MISSING) if it does not match the ABI.
        """
        try:
            data = await self.call(to, contract.encode_call(function, *arguments))
        except RevertedError as error:
            # Without a known error, nothing else shows which contract failed.
            if error.error_name == UNNAMED_ERROR:
                error.detail = f"{to} reverted on {function}: {error.detail}"
            raise
        try:
            return contract.decode_result(function, data)
        except ValueError as error:
            detail = f"{to} returned an invalid response to {function}."
            raise ChainError(Reason.CONTRACT_MISSING, detail) from error

    async def view_or_none(
        self, contract: Contract, to: Address, function: str, *arguments: Any, at: Block | None = None
    ) -> Any:
        """Call a view that the contract may lack. Return its value, or a tuple if the view has several.

        Returns None only on the contract's own evidence: the call reverts, or its return data does not match the ABI,
        as when the address has no code. Every failure of the endpoint raises ChainError.
        """
        call = contract.encode_call(function, *arguments)
        try:
            data = await (self.call_latest(to, call) if at is None else self.call_at_block(to, call, at))
        except RevertedError:
            return None
        try:
            values = contract.decode_result(function, data)
        except ValueError:
            return None
        return values[0] if len(values) == 1 else values

    async def read(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        """Call a view function of the state machine and return the decoded values."""
        return await self.view(self.machine, self.state_machine, function, *arguments)

    async def read_or_none(self, function: str, *arguments: Any) -> tuple[Any, ...] | None:
        """Call a view function of the state machine. Returns None if it reverts because an ID is unknown."""
        try:
            return await self.read(function, *arguments)
        except RevertedError as error:
            if error.error_name in UNKNOWN_ID_ERRORS:
                return None
            raise

    async def call(self, to: Address, data: bytes, block: BlockNumber | None = None) -> bytes:
        """Call a contract at the given block, by default the latest, and return its return data."""
        if block is None and (head := self.followed.head_for(to, data)):
            try:
                return await self.followed.read(to, data, head, partial(self.call, to, data, head.number))
            except ChainError as error:
                # A node behind a load balancer may lack the block, and can still serve its own latest.
                if isinstance(error, RevertedError):
                    raise
        at = "latest" if block is None else hex(block)
        return await self.request_decoded(
            parse_hex_bytes, "eth_call", {"to": str(to), "data": "0x" + data.hex()}, at
        )

    async def request_decoded[T](self, convert: Callable[[Any], T], method: str, *parameters: Any) -> T:
        """Send an RPC request and decode the result. Raises ChainError, or RevertedError if a contract reverts."""
        return self.decode(convert, await self.request(method, *parameters))

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send an RPC request and return the raw result. Raises ChainError, or RevertedError if a contract reverts."""
        try:
            return await self.rpc.request(method, *parameters)
        except RpcRefusedError as error:
            raise self.translate_error(method, error) from error

    def decode[T](self, convert: Callable[[Any], T], response: Any) -> T:
        """Decode an RPC result with `convert`. Raises ChainError(CHAIN_UNREACHABLE) if the result is malformed."""
        try:
            return convert(response)
        except decoding.DECODING_ERRORS as error:
            detail = f"{mask_url(self.rpc.url)} returned a malformed response: {type(error).__name__}."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error

    def translate_error(self, method: str, error: RpcRefusedError) -> ChainError:
        """Convert a JSON-RPC error to a RevertedError if a contract reverted, and otherwise to a ChainError."""
        rejection = mempool_rejection_reason(str(error))
        is_impossible = (
            mentions(str(error), ESTIMATE_FAILURE_MESSAGES) or rejection in IMPOSSIBLE_CALL_REASONS
        )
        if error.is_revert or (method == "eth_estimateGas" and is_impossible):
            name, fields = decode_bundled_error(error.data) or decode_external_error(error.data)
            reason = reason_for_contract_error(name, fields)
            if not error.is_revert and rejection is Reason.INSUFFICIENT_FUNDS:
                # The contract was never called: the sender's balance is less than the value to send.
                reason = Reason.INSUFFICIENT_FUNDS
            detail = decoding.format_contract_error(name or str(error), fields)
            return with_notice(RevertedError(reason, name or UNNAMED_ERROR, detail, error.data), error.data)
        reason = rejection if method.startswith("eth_send") else Reason.ENDPOINT_REFUSED
        return ChainError(reason, f"{mask_url(self.rpc.url)} on {method}: {error}")


def _is_out_of_gas(error: ChainError) -> bool:
    return mentions(error.detail, OUT_OF_GAS)


def _reverted_error(data: bytes) -> RevertedError:
    from hourglass.workflow.encoding.abi_signatures import describe_revert

    # Derive the message from the revert data, because the endpoint's own text differs between clients.
    return RevertedError(Reason.CALL_REFUSED, UNNAMED_ERROR, describe_revert(data), data)


def block_hash_param(block: Block) -> dict[str, Any]:
    """Return a JSON-RPC block parameter that selects this canonical block by hash (EIP-1898)."""
    return {"blockHash": "0x" + block.hash.hex(), "requireCanonical": True}


def parse_hex_quantity(text: str) -> int:
    """Parse a hexadecimal JSON-RPC quantity."""
    return int(text, 16)


def parse_hex_bytes(text: str) -> bytes:
    """Parse hexadecimal JSON-RPC data into bytes. Raises ValueError if it is malformed."""
    if text[:2] != "0x":
        # An empty string would otherwise pass for the response of an address without code.
        raise ValueError("the data does not start with 0x")
    return bytes.fromhex(text[2:])


async def simulate_block(rpc: RpcConnection, calls: Sequence[Mapping[str, str]]) -> list[Any] | None:
    """Return each call's outcome, or None if the endpoint cannot simulate the calls. Raises ChainError.

    No single request works with all clients. Some Reth versions reject gas limits whose sum exceeds the block's, and
    some Nethermind versions reject calls without a gas limit (Nethermind issues 8412 and 12692). A rejected request is
    therefore retried with gas limits.
    """
    for limit in ({}, {"gas": hex(GAS_CAP)}):
        block = {"calls": [{**call, **limit} for call in calls]}
        try:
            response = await rpc.request("eth_simulateV1", {"blockStateCalls": [block]}, "latest")
        except RpcRefusedError as error:
            if error.code == METHOD_NOT_FOUND:
                break
            continue
        match response:
            case [{"calls": [*outcomes]}] if len(outcomes) == len(calls):
                return outcomes
        break
    return None
