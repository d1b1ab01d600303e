"""Builds the chain's blocks from the transactions that wait, and undoes a block that is orphaned."""

import asyncio
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.testing.life.chain.blocks import Blocks, timestamp_of
from hourglass.testing.life.chain.evm import Evm, Json
from hourglass.testing.life.units import GWEI

USUAL_BASE_FEE_WEI = GWEI // 2
TIP_WEI = GWEI // 20


class _Unsigned(NamedTuple):
    """A story's transaction, which anvil sends in its sender's name."""

    request: Json
    mined: asyncio.Future[str]


class _Orphan(NamedTuple):
    """The head, if the next block will replace it."""

    snapshot: str
    signed: list[str]
    unsigned: list[_Unsigned]


@dataclass(slots=True)
class Ledger:
    """The chain's state and mempool."""

    evm: Evm
    blocks: Blocks = field(init=False)
    orphans_to_come: int = 0
    """The number of blocks with transactions that are still to be orphaned. Each one's successor stays."""
    version: int = 0
    """A number that changes whenever a read could get another answer."""
    _evm_head: int = 0
    """The block after which anvil is set to mine. It is behind the head until something needs it."""
    _may_have_signed: bool = False
    _unsigned: list[_Unsigned] = field(default_factory=list)
    _orphan: _Orphan | None = None

    def __post_init__(self) -> None:
        self.blocks = Blocks(self.evm.request("eth_getBlockByNumber", "0x0", False))
        self.set_base_fee(USUAL_BASE_FEE_WEI)

    @property
    def is_head_orphaned(self) -> bool:
        """True if the next block will replace the head."""
        return self._orphan is not None

    @property
    def is_idle(self) -> bool:
        """True if the next block will be empty, and replace none."""
        return not (self._may_have_signed or self._unsigned or self._orphan)

    def set_base_fee(self, wei: int) -> None:
        """Set the base fee from the next block on."""
        self.blocks.set_base_fee(wei)
        self._evm_head = -1

    def catch_up(self) -> None:
        """Give anvil the head's number and time, and the terms of the next block."""
        head = self.blocks.head
        if self._evm_head == head:
            return
        if not self.blocks.is_mined(head):
            self.evm.jump(head, timestamp_of(head), self.blocks.base_fee_of(head))
        self.evm.request("evm_setNextBlockTimestamp", timestamp_of(head + 1))
        self.evm.request("anvil_setNextBlockBaseFeePerGas", hex(self.blocks.base_fee_of(head + 1)))
        self._evm_head = head

    def change_state(self, method: str, *parameters: Any) -> Any:
        """Call one of anvil's methods that change an account without a transaction. Raises RpcRefusedError."""
        self.version += 1
        return self.evm.request(method, *parameters)

    def add_signed(self, raw: str) -> str:
        """Put a signed transaction into the mempool, and return its hash. Raises RpcRefusedError."""
        self.catch_up()
        self.version += 1
        self._may_have_signed = True
        return str(self.evm.request("eth_sendRawTransaction", raw))

    async def send_unsigned(self, request: Json) -> str:
        """Return a transaction's hash once it is in a block that stays. Raises RpcRefusedError."""
        self._unsigned.append(unsigned := _Unsigned(request, asyncio.get_running_loop().create_future()))
        return await unsigned.mined

    def skip(self, blocks: int) -> None:
        """Add empty blocks. The ledger must be idle."""
        self.blocks.head += blocks
        self.version += 1

    def mine(self) -> int | None:
        """Add a block. Return its number if it has transactions and will stay, and otherwise None."""
        follows_orphan = self._orphan is not None
        self._undo_orphan()
        if self.is_idle:
            self.skip(1)
            return None
        self.catch_up()
        sent = self._submit_unsigned()
        self._may_have_signed = False
        if not self._count_pending():
            self.skip(1)
            return None
        is_orphaned = self.orphans_to_come > 0 and not follows_orphan
        snapshot = self.evm.request("evm_snapshot") if is_orphaned else ""
        self.evm.request("evm_mine")
        header = self.evm.request("eth_getBlockByNumber", "latest", False)
        self.blocks.add_mined(header)
        self.version += 1
        self._may_have_signed = self._count_pending() > 0
        if is_orphaned:
            self.orphans_to_come -= 1
            signed = [tx_hash for tx_hash in header["transactions"] if tx_hash not in sent]
            raw = [self.evm.request("eth_getRawTransactionByHash", tx_hash) for tx_hash in signed]
            self._orphan = _Orphan(snapshot, raw, list(sent.values()))
            return None
        for tx_hash, unsigned in sent.items():
            self._resolve(unsigned, tx_hash, header)
        return self.blocks.head

    def _count_pending(self) -> int:
        return int(self.evm.request("txpool_status")["pending"], 16)

    def _submit_unsigned(self) -> dict[str, _Unsigned]:
        waiting = self._unsigned
        self._unsigned = []
        sent = {}
        most_wei = self.blocks.base_fee_of(self.blocks.head + 1) + TIP_WEI
        fees = {"maxFeePerGas": hex(most_wei), "maxPriorityFeePerGas": hex(TIP_WEI)}
        for unsigned in waiting:
            if unsigned.mined.done():
                continue
            request = unsigned.request if "gasPrice" in unsigned.request else unsigned.request | fees
            try:
                sent[self.evm.request("eth_sendTransaction", request)] = unsigned
            except RpcRefusedError as error:
                unsigned.mined.set_exception(error)
        return sent

    def _resolve(self, unsigned: _Unsigned, tx_hash: str, header: Json) -> None:
        if tx_hash in header["transactions"]:
            if not unsigned.mined.done():
                unsigned.mined.set_result(tx_hash)
            return
        # The block was full. The transaction is submitted again, with the next block's fee.
        self.evm.request("anvil_dropTransaction", tx_hash)
        self._unsigned.append(unsigned)

    def _undo_orphan(self) -> None:
        """Replace an orphaned head with an empty block, and return its transactions to the mempool."""
        if (orphan := self._orphan) is None:
            return
        waiting = self.evm.request("txpool_content")
        later = [
            self.evm.request("eth_getRawTransactionByHash", transaction["hash"])
            for senders in waiting.values()
            for transactions in senders.values()
            for transaction in transactions.values()
        ]
        self.evm.request("anvil_dropAllTransactions")
        self.evm.request("evm_revert", orphan.snapshot)
        self.blocks.empty_head()
        self._orphan = None
        self._evm_head = -1
        self._unsigned[:0] = orphan.unsigned
        for raw in filter(None, (*orphan.signed, *later)):
            try:
                self.add_signed(raw)
            except RpcRefusedError:  # For example, its fee is now too low. Its sender replaces it.
                continue
