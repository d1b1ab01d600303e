"""Uses anvil as an EVM whose block number can jump."""

import gzip
import json
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from typing import Any
from urllib.parse import urlsplit

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.localnet.development_chain import RPC_TIMEOUT_S
from hourglass.testing.life.units import EPOCH

Json = dict[str, Any]
STATE_BLOCKS = 128
"""The number of recent blocks whose state go-ethereum keeps by default."""
ANVIL_ARGUMENTS = (
    *("--no-mining", "--auto-impersonate", "--disable-min-priority-fee"),
    *("--order", "fifo"),
    *("--prune-history", str(STATE_BLOCKS + 2)),
    *("--timestamp", str(EPOCH)),
)


class EvmStoppedError(RuntimeError):
    """Anvil no longer answers. Nodes must not take that for an ordinary outage."""


@dataclass(slots=True)
class Evm:
    """A connection to an anvil that was started with `ANVIL_ARGUMENTS`. Requests block, and take no virtual time."""

    url: str
    _connection: HTTPConnection = field(init=False)
    _genesis: Json = field(init=False)

    def __post_init__(self) -> None:
        self._connection = HTTPConnection(urlsplit(self.url).netloc, timeout=RPC_TIMEOUT_S)
        self._genesis = json.loads(gzip.decompress(bytes.fromhex(self.request("anvil_dumpState")[2:])))

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()

    def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request, and return its result. Raises RpcRefusedError or EvmStoppedError."""
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}).encode()
        try:
            self._connection.request("POST", "/", body, {"Content-Type": "application/json"})
            response = json.load(self._connection.getresponse())
        except (OSError, HTTPException) as error:
            raise EvmStoppedError(f"anvil did not answer {method}: {error}") from error
        if "error" in response:
            raise RpcRefusedError(response["error"])
        return response["result"]

    def jump(self, number: int, timestamp: int, base_fee_wei: int) -> None:
        """Make an empty block with this number the head. The state and the mempool stay as they are.

        Anvil has no method for that, but it adopts the head of a loaded state, and merges the rest into its own.
        """
        place = {"number": hex(number), "timestamp": hex(timestamp)}
        (genesis,) = self._genesis["blocks"]
        state = {
            "block": self._genesis["block"] | place | {"basefee": base_fee_wei},
            "best_block_number": number,
            "blocks": [
                genesis | {"header": genesis["header"] | place | {"baseFeePerGas": hex(base_fee_wei)}}
            ],
            "accounts": {},
            "transactions": [],
        }
        self.request("anvil_loadState", "0x" + json.dumps(state).encode().hex())
