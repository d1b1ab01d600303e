"""Answers the JSON-RPC reads of a full node, which has pruned the state of old blocks."""

import json
from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.testing.life.chain.blocks import timestamp_of
from hourglass.testing.life.chain.evm import STATE_BLOCKS, Json
from hourglass.testing.life.chain.ledger import TIP_WEI, Ledger

BLOCKS_BEHIND = {"latest": 0, "pending": 0, "safe": 32, "finalized": 64}
BLOCK_PARAMETER = {
    "eth_call": 1,
    "eth_getBalance": 1,
    "eth_getCode": 1,
    "eth_getTransactionCount": 1,
    "eth_getStorageAt": 2,
    "eth_getProof": 2,
    "eth_estimateGas": 1,
    "eth_createAccessList": 1,
    "eth_simulateV1": 1,
    "debug_traceCall": 1,
}
"""The methods that read state, with the position of the parameter that names the block."""
SIMULATIONS = frozenset({"eth_estimateGas", "eth_createAccessList", "eth_simulateV1", "debug_traceCall"})
TRANSACTION_READS = frozenset({"eth_getTransactionReceipt", "eth_getTransactionByHash"})
SERVER_ERROR = -32_000


def refusal(message: str) -> RpcRefusedError:
    """Return an error with go-ethereum's general code."""
    return RpcRefusedError({"code": SERVER_ERROR, "message": message})


@dataclass(slots=True)
class Reads:
    """The reads of all endpoints. Nodes ask the same questions, so each answer is kept until the chain changes."""

    ledger: Ledger
    _answers: dict[str, Any] = field(default_factory=dict)
    _version: int = -1

    def answer(self, method: str, parameters: tuple[Any, ...], head: int) -> Any:
        """Answer a request for an endpoint that has the blocks up to `head`. Raises RpcRefusedError."""
        blocks = self.ledger.blocks
        match method:
            case "eth_blockNumber":
                return hex(head)
            case "eth_maxPriorityFeePerGas":
                return hex(TIP_WEI)
            case "eth_gasPrice":
                return hex(blocks.base_fee_of(head + 1) + TIP_WEI)
            case "eth_getBlockByNumber":
                return self._read_block(self._find_number(parameters[0], head), parameters[1])
            case "eth_getBlockByHash":
                return self._read_block(self._find_number({"blockHash": parameters[0]}, head), parameters[1])
            case "eth_getLogs":
                return self._read_logs(parameters[0], head)
        if method in BLOCK_PARAMETER:
            return self._read_state(method, list(parameters), head)
        result = self._ask(method, *parameters)
        if method in TRANSACTION_READS and result and int(result["blockNumber"] or "0x0", 16) > head:
            return None
        return result

    def _ask(self, method: str, *parameters: Any) -> Any:
        if self._version != self.ledger.version:
            self._answers = {}
            self._version = self.ledger.version
        key = json.dumps([method, parameters])
        if key not in self._answers:
            try:
                self._answers[key] = self.ledger.evm.request(method, *parameters)
            except RpcRefusedError as error:
                self._answers[key] = error
        if isinstance(answer := self._answers[key], RpcRefusedError):
            raise RpcRefusedError(
                {"code": answer.code, "message": str(answer), "data": "0x" + answer.data.hex()}
            )
        return answer

    def _find_number(self, block: str | Json, head: int) -> int | None:
        """Return the number of a tag, a number or an EIP-1898 object, or None if the endpoint lacks the block."""
        if isinstance(block, dict):
            if "blockHash" not in block:
                return self._find_number(block["blockNumber"], head)
            number = self.ledger.blocks.number_of(block["blockHash"])
        elif block in BLOCKS_BEHIND:
            number = max(0, head - BLOCKS_BEHIND[block])
        else:
            number = 0 if block == "earliest" else int(block, 16)
        return None if number is None or number > head else number

    def _require_number(self, block: str | Json, head: int) -> int:
        if (number := self._find_number(block, head)) is None:
            raise refusal("header not found")
        return number

    def _read_block(self, number: int | None, with_transactions: bool) -> Json | None:
        if number is None:
            return None
        header = self.ledger.blocks.header(number)
        if with_transactions and header["transactions"]:
            return header | {
                "transactions": self._ask("eth_getBlockByNumber", hex(number), True)["transactions"]
            }
        return header

    def _read_logs(self, query: Json, head: int) -> Any:
        if "blockHash" in query:
            first = last = self._require_number({"blockHash": query["blockHash"]}, head)
        else:
            first = self._require_number(query.get("fromBlock", "latest"), head)
            last = self._require_number(query.get("toBlock", "latest"), head)
        if not (mined := self.ledger.blocks.mined_between(first, last)):
            return []
        filters = {key: query[key] for key in ("address", "topics") if key in query}
        return self._ask("eth_getLogs", filters | {"fromBlock": hex(mined[0]), "toBlock": hex(mined[-1])})

    def _read_state(self, method: str, parameters: list[Any], head: int) -> Any:
        position = BLOCK_PARAMETER[method]
        blocks = self.ledger.blocks
        block = parameters[position] if len(parameters) > position else "latest"
        if block == "pending" and head == blocks.head:
            self.ledger.catch_up()
            return self._ask(method, *parameters)
        number = self._require_number(block, head)
        if number <= head - STATE_BLOCKS:
            raise refusal(f"missing trie node: the state of block {number} is pruned")
        if method in SIMULATIONS:  # These run in the environment of anvil's own head.
            self.ledger.catch_up()
        # Anvil stores a state under the parent of the block that changes it.
        changed_in = blocks.next_mined_after(number)
        state = "latest" if changed_in is None else hex(changed_in - 1)
        before = parameters[:position]
        after = parameters[position + 1 :]
        if method != "eth_call":
            return self._ask(method, *before, state, *after)
        environment = {
            "number": hex(number),
            "time": hex(timestamp_of(number)),
            "baseFeePerGas": hex(blocks.base_fee_of(number)),
        }
        state_overrides = after[0] if after else None
        block_overrides = after[1] if len(after) > 1 else None
        return self._ask(method, *before, state, state_overrides or {}, environment | (block_overrides or {}))
