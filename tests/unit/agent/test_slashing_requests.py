"""The slashing watch on plans that serve 5 or 10 blocks per log query."""

import asyncio
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from support.chain.log_node import HEAD, MACHINE, LogNode
from support.waiting import on_virtual_time

from agent.slashing import log_window
from agent.slashing.log_window import LogWindow
from agent.slashing.notices import SLASHED, SlashingNotices
from agent.slashing.watch import INTERVAL_S, SetWatch
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.slashing import MANAGER, OPERATOR_SLASHED, SLASHER, WAD
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.agreement import comparable_proof
from hourglass.chain.endpoints.endpoint_health import Endpoint
from hourglass.chain.endpoints.monotonic_reads import MonotonicReads
from hourglass.chain.endpoints.pool import EndpointPool
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.common.keccak import keccak
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import Address, OperatorSetId

MANAGER_AT, SLASHER_AT, OPERATOR, AVS = (Address(bytes([number]) * 20) for number in (1, 2, 3, 4))
KEY, READS_PER_DAY, STEP = OperatorSetId(AVS, 0), 86_400 // INTERVAL_S, INTERVAL_S // 12


@pytest.fixture(autouse=True)
def _own_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))

    async def never_lags(*_: object) -> None:
        """The node's timestamps are not today's."""

    monkeypatch.setattr(EvmChain, "check_lag", never_lags)


@dataclass
class Stake:
    """EigenLayer's manager and a slasher, whose state follows from their logs."""

    node: LogNode
    notices: SlashingNotices = field(default_factory=lambda: SlashingNotices("operator"))

    def __post_init__(self) -> None:
        self.node.methods = {"eth_call": self._call, "eth_getProof": self._proof}
        self.restart()

    def restart(self) -> None:
        self.chain, self.watch = (
            self.node.connect(monotonic=True),
            SetWatch(MANAGER_AT, KEY, OPERATOR, self.notices),
        )

    def require_two_of(self, stakes: list[Stake]) -> None:
        """Read through a pool of the stakes' nodes, with a quorum of two."""
        for stake in stakes:
            stake.node.methods["eth_chainId"] = lambda: "0x1"
        pool, old = EndpointPool(tuple(Endpoint(stake.node) for stake in stakes), 1, 2), self.chain
        self.chain = EvmChain(MonotonicReads(pool), old.chain_id, MACHINE, old.machine, scans=old.scans)

    async def read(self, blocks: int = STEP) -> int:
        """Mine, read, and return the number of requests."""
        self.node.requests.clear()
        self.node.head += blocks
        await self.watch.read(self.chain)
        return self.node.requests.total()

    def slash(self, block: int) -> None:
        types = "address", "address", "uint32", "address[]", "uint256[]"
        data = encode(types, (str(OPERATOR), str(AVS), 0, [str(AVS)], [WAD // 2]))
        self.node.emit(block, OPERATOR_SLASHED, emitter=MANAGER_AT, data=data)

    def accuse(self, block: int) -> None:
        topics = (
            load_contract(SLASHER).event_topic("SlashProposed"),
            block.to_bytes(32),
            OPERATOR.rjust(32, b"\0"),
        )
        self.node.emit(block, *topics, emitter=SLASHER_AT, data=encode(("address", "uint32"), KEY))

    def found(self) -> tuple[list[int], list[int]]:
        """Return the blocks of the reported slashes and accusations."""
        slashes = [int(labels[0], 16) for labels in self.notices._samples[SLASHED.name, KEY]]
        return sorted(slashes), [
            int.from_bytes(each) for each in self.watch._accusations[SLASHER_AT].deadlines
        ]

    def _count(self, emitter: Address, tag: str) -> int:
        own = (log for log in self.node.logs if log["address"] == str(emitter).lower())
        return sum(int(log["blockNumber"], 16) <= int(tag, 16) for log in own)

    def _proof(self, _account: str, _slots: list[str], tag: str) -> dict[str, str]:
        return {"storageHash": f"0x{1 + self._count(SLASHER_AT, tag):064x}", "codeHash": "0x" + "11" * 32}

    def _call(self, call: dict[str, str], block: Any) -> str:
        slasher = SLASHER_AT.rjust(32, b"\0")
        if "to" not in call:
            words = slasher, bytes(32), self._count(MANAGER_AT, block).to_bytes(32)
            return "0x" + b"".join(b"\1" + word for word in words).hex()
        if call["data"][2:10] == load_contract(MANAGER).encode_call("getSlasher", KEY)[:4].hex():
            return "0x" + slasher.hex()
        if call["to"] == str(MANAGER_AT):
            return "0x" + bytes(64).hex()
        if call["data"][2:10] == load_contract(SLASHER).encode_call("sentenceOf", bytes(32))[:4].hex():
            sentence = (str(AVS), 0), str(OPERATOR), 2**31, 2**31, 1, b""
            return "0x" + encode(("((address,uint32),address,uint64,uint64,uint8,bytes)",), (sentence,)).hex()
        raise RpcRefusedError({"code": 3, "message": "execution reverted", "data": "0x"})


@pytest.mark.parametrize("limit", [5, 10])
async def test_a_quiet_set_takes_few_requests_at_each_start_and_under_1200_a_day(limit: int) -> None:
    stake = Stake(LogNode(limit))
    starts = [await stake.read()]
    for _ in range(2):
        await stake.read()
    assert await stake.read() * READS_PER_DAY <= 1_200
    stake.restart()
    starts.append(await stake.read())
    assert max(starts) <= 60


@pytest.mark.parametrize("limit", [5, 10_000])
async def test_old_and_new_events_are_found_without_reading_every_block(limit: int) -> None:
    stake = Stake(LogNode(limit))
    stake.slash(HEAD - 40_000)
    stake.accuse(HEAD - 200_000)
    assert await stake.read(0) < 200
    assert stake.found() == ([HEAD - 40_000], [HEAD - 200_000])
    for _ in range(3):
        await stake.read()
    # A reorg adds the accusation to a block that was searched, and the endpoint's logs lag behind its state.
    stake.accuse(accused := stake.node.head - 40)
    stake.slash(slashed := stake.node.head + STEP)
    for stake.node.lag in (1, 0):
        await stake.read()
    assert stake.found() == ([HEAD - 40_000, slashed], [HEAD - 200_000, accused])


async def test_without_state_a_window_takes_under_1200_requests_a_day_and_a_restart_only_new_blocks() -> None:
    node = LogNode()
    node.emit(HEAD - 900, emitter=SLASHER_AT)
    for earliest in (HEAD - 1_000, HEAD - 63):
        chain, window = node.connect(), LogWindow(SLASHER_AT, (), lambda log: log.block)
        await window.advance(chain, HEAD - 1_000, (await chain.head()).number)
        await window.backfill(chain, HEAD - 1_000)
        assert (window.events, min(blocks.start for blocks in node.read)) == ([HEAD - 900], earliest)
    node.head += STEP
    head = await chain.head()
    node.requests.clear()
    await window.advance(chain, HEAD - 1_000, head.number)
    assert node.requests.total() * READS_PER_DAY <= 1_200


@on_virtual_time
async def test_a_read_without_findings_takes_six_requests() -> None:
    stake = Stake(LogNode(limit=10**7))
    await stake.read()
    await asyncio.sleep(300)
    await stake.read()
    assert stake.node.requests == {"eth_getBlockByNumber": 1, "eth_call": 2, "eth_getLogs": 3}


@pytest.mark.parametrize("message", ["header not found", "Unknown block", None])
@on_virtual_time
async def test_logs_are_searched_if_pruned_state_looks_like_lag(
    monkeypatch: pytest.MonkeyPatch, message: str | None
) -> None:
    def call(*_: object) -> None:
        if message:
            raise RpcRefusedError({"code": -32000, "message": message})

    monkeypatch.setattr(log_window, "STATE_TIMEOUT_S", 0.005)
    node = LogNode(methods={"eth_call": call})
    node.emit(HEAD - 150, emitter=SLASHER_AT)
    chain = node.connect(monotonic=True)
    window = LogWindow(SLASHER_AT, (), lambda log: log.block, lambda chain, at: chain.call_views([], hex(at)))
    async with asyncio.timeout(10):
        await window.advance(chain, HEAD - 200, (await chain.head()).number)
        await window.backfill(chain, HEAD - 200)
    assert node.requests["eth_call"]
    assert window.events == [HEAD - 150]


@pytest.mark.parametrize("is_faulty", [False, True])
async def test_one_faulty_endpoint_of_three_cannot_hide_an_accusation(is_faulty):
    stakes = [Stake(LogNode(10, url=f"https://p{n}.example")) for n in range(3)]
    first = stakes[0]
    if is_faulty:
        first.node.methods["eth_getProof"] = lambda *_: {
            "storageHash": "0x" + "22" * 32,
            "codeHash": "0x" + "11" * 32,
        }
    first.require_two_of(stakes)

    async def read():
        for each in stakes[1:]:
            each.node.head += 25
        await first.read(25)

    for _ in range(4):
        await read()
    block = first.node.head + 5
    for each in stakes:
        each.accuse(block)
    for _ in range(5):
        await read()
    assert first.found()[1] == [block]


async def test_clients_that_describe_an_absent_account_differently_form_a_quorum():
    async def read_queries(*absent_hashes):
        stakes = [Stake(LogNode(10, url=f"https://p{n}.example")) for n in range(2)]
        for stake, hashes in zip(stakes, absent_hashes, strict=True):
            absent, present = dict(zip(("storageHash", "codeHash"), hashes, strict=True)), stake._proof

            def prove(account, slots, tag, absent=absent, present=present):
                return absent if int(tag, 16) < HEAD - 500 else present(account, slots, tag)

            stake.node.methods["eth_getProof"] = prove
            stake.accuse(HEAD - 300)
        (first := stakes[0]).require_two_of(stakes)
        await first.read(0)
        assert first.found()[1] == [HEAD - 300]
        return first.node.requests["eth_getLogs"]

    geth = "0x" + "00" * 32, "0x" + "00" * 32
    reth = "0x" + keccak(b"\x80").hex(), "0x" + keccak(b"").hex()
    assert await read_queries(geth, reth) <= await read_queries(geth, geth) + 20


def test_an_account_with_storage_but_no_code_keeps_its_root():
    """An EIP-7702 account can accuse, and then clear its delegation."""
    proof = {"storageHash": "0x" + "22" * 32, "codeHash": "0x" + keccak(b"").hex()}
    assert comparable_proof(proof) == proof


async def test_an_accusation_is_found_after_a_lagging_endpoint_and_a_long_interval():
    stake = Stake(LogNode(10))
    for _ in range(4):
        await stake.read()
    stake.accuse(block := stake.node.head + 5)
    for lag in (30, 50, 0, 0, 0):
        stake.node.lag = lag
        await stake.read()
    assert stake.found()[1] == [block]
