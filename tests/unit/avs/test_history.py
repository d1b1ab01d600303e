"""Timelock searches on a chain with Base's block rate, whose provider limits a query to 10,000 blocks."""

from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from hourglass.avs.history import ROLE_GRANTED, Grants, LogHistory
from hourglass.avs.log_cache import LogCache
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.timelock import ZERO_WORD, Operation, Timelock
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Block, ChainLog
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime

DAY_S, DAY, RANGE_LIMIT, LAUNCH = 86_400, 5 * 86_400, 10_000, 40_000_000
TIMELOCK, OWNER, NEWCOMER = (Address(bytes([number]) * 20) for number in (1, 2, 3))
PROPOSER, ADMIN_OF_4 = keccak(b"PROPOSER_ROLE"), keccak(b"TIMELOCK_ADMIN_ROLE")
ABI = load_contract("TimelockController")


@dataclass
class Base:
    """A mock chain with one timelock."""

    number: int = LAUNCH
    admin_role: bytes = ZERO_WORD
    has_proofs: bool = True
    fork: bytes = b"a"
    chain_id: int = 8453
    rpc: Any = field(default_factory=lambda: SimpleNamespace(url="https://provider.example/key"))
    logs: list[ChainLog] = field(default_factory=list)
    requests: int = 0

    def emit(self, *topics: bytes, data: bytes = b"", block: int | None = None) -> None:
        words = tuple(topic.rjust(32, b"\0") for topic in topics)
        self.logs.append(ChainLog(BlockNumber(block or self.number), TIMELOCK, words, data))

    def launch(self) -> Base:
        self.emit(ROLE_GRANTED, self.admin_role, TIMELOCK)
        self.emit(ROLE_GRANTED, PROPOSER, OWNER)
        return self

    def isolated(self) -> Base:
        return self

    async def head(self) -> Block:
        return await self.block(self.number)

    async def block(self, number: int) -> Block:
        return Block(BlockNumber(number), self.fork + number.to_bytes(31, "big"), b"", ChainTime(number // 5))

    async def view_or_none(self, *call: Any) -> bytes:
        return self.admin_role

    async def storage_root(self, account: Address) -> bytes:
        if not self.has_proofs:
            raise ChainError(Reason.ENDPOINT_REFUSED, "the method does not exist")
        return keccak(repr([log.topics for log in self.logs]).encode())

    async def logs_matching(self, emitter: Address, topics: Any, first: int, last: int) -> list[ChainLog]:
        self.requests += 1
        if last - first >= RANGE_LIMIT:
            raise ChainError(Reason.ENDPOINT_REFUSED, "the block range is too wide")
        return [
            log
            for log in self.logs
            if first <= log.block <= last
            and all(topic in (None, actual) for topic, actual in zip(topics, log.topics, strict=False))
        ]


@dataclass
class User:
    """Runs commands, which share nothing but the cache folder."""

    folder: Path
    notes: list[str] = field(default_factory=list)

    def start(self, chain: Base) -> LogHistory:
        chain.requests, self.notes = 0, []
        return LogHistory(cast(EvmChain, chain), LogCache(self.folder, self.notes.append))

    async def grants(self, chain: Base) -> Grants:
        return await self.start(chain).timelock_grants(TIMELOCK, LAUNCH - 64)


@pytest.fixture
def user(tmp_path: Path) -> User:
    return User(tmp_path / "logs")


@pytest.mark.parametrize("admin_role", [ZERO_WORD, ADMIN_OF_4], ids=["version 5", "version 4"])
async def test_the_creation_of_a_timelock_is_recognized_by_its_own_admin_role(
    user: User, admin_role: bytes
) -> None:
    grants = await user.grants(Base(admin_role=admin_role).launch())
    assert grants == Grants(((admin_role, TIMELOCK), (PROPOSER, OWNER)), LAUNCH - 64, admin_role)


async def test_a_grant_of_the_other_versions_admin_role_does_not_end_the_search(user: User) -> None:
    chain = Base(number=20_000).launch()
    chain.emit(ROLE_GRANTED, ADMIN_OF_4, TIMELOCK, block=40_000)
    chain.number = 50_000
    assert (PROPOSER, OWNER) in (await user.start(chain).timelock_grants(TIMELOCK, 30_000)).pairs


async def test_an_unchanged_timelock_takes_two_requests_after_a_year_and_the_cache_is_named(
    user: User,
) -> None:
    chain = Base().launch()
    at_launch = await user.grants(chain)
    assert user.notes == []
    for _ in range(2):
        chain.number += 365 * DAY
        assert await user.grants(chain) == at_launch
        assert chain.requests == 2
        assert [str(user.folder) in note for note in user.notes] == [True]


async def test_operations_are_not_searched_before_the_timelocks_creation(user: User) -> None:
    chain = Base().launch()
    await user.grants(chain)
    chain.number += DAY
    assert await user.start(chain).timelock_logs(chain.number - 32 * DAY, TIMELOCK) == chain.logs
    assert chain.requests == 2


@pytest.mark.parametrize("has_proofs", [True, False])
async def test_a_later_grant_is_found_in_the_blocks_since_the_last_run(user: User, has_proofs: bool) -> None:
    chain = Base(has_proofs=has_proofs).launch()
    await user.grants(chain)
    chain.number += 3 * DAY
    await user.grants(chain)
    chain.emit(ROLE_GRANTED, PROPOSER, NEWCOMER, block=chain.number + DAY // 2)
    chain.number += DAY
    assert (await user.grants(chain)).pairs[1:] == ((PROPOSER, OWNER), (PROPOSER, NEWCOMER))
    assert chain.requests < 2 * DAY // RANGE_LIMIT


@pytest.mark.parametrize(("depth", "fork"), [(100, b"a"), (5_000, b"b")], ids=["shallow", "deep"])
async def test_a_reorg_does_not_hide_a_grant(user: User, depth: int, fork: bytes) -> None:
    chain = Base().launch()
    chain.number += 50_000
    await user.grants(chain)
    chain.emit(ROLE_GRANTED, PROPOSER, NEWCOMER, block=chain.number - depth)
    chain.fork, chain.number = fork, chain.number + 50_000
    assert (PROPOSER, NEWCOMER) in (await user.grants(chain)).pairs


async def test_a_root_from_a_node_that_is_ahead_does_not_hide_a_grant(user: User) -> None:
    chain = Base().launch()
    chain.emit(ROLE_GRANTED, PROPOSER, NEWCOMER, block=chain.number + 3)
    await user.grants(chain)
    chain.number += DAY
    assert (PROPOSER, NEWCOMER) in (await user.grants(chain)).pairs


async def test_another_provider_or_a_damaged_file_starts_a_new_search(user: User) -> None:
    chain = Base().launch()
    expected = await user.grants(chain)
    (file,) = user.folder.iterdir()
    file.write_text('{"first": "')
    assert (await user.grants(chain), user.notes) == (expected, [])
    chain.rpc.url = "https://other.example"
    assert (await user.grants(chain), user.notes) == (expected, [])


async def test_an_unwritable_cache_does_not_stop_a_search(user: User) -> None:
    user.folder.touch()
    assert (await user.grants(Base().launch())).since is not None


def operation_with(salt: bytes) -> Operation:
    """Return a single call's operation as a timelock without `CallSalt` logs it."""
    types = ["address", "uint256", "bytes", "bytes32", "bytes32"]
    operation_id = keccak(encode(types, [str(OWNER), 0, b"call", ZERO_WORD, salt]))
    return Operation(operation_id, (CallContract(OWNER, b"call"),), ZERO_WORD, LAUNCH // 5 + 2 * DAY_S)


@pytest.mark.parametrize(
    ("min_delay_s", "max_requests"),
    [(2 * DAY_S, 10), (3 * DAY_S, 70), (DAY_S, 120)],
    ids=["same delay", "delay raised since", "longer than the minimum"],
)
async def test_an_operation_is_found_near_the_time_that_its_delay_implies(
    monkeypatch: pytest.MonkeyPatch, min_delay_s: int, max_requests: int
) -> None:
    chain, operation = Base(), operation_with(ZERO_WORD)
    fields = encode(
        ["address", "uint256", "bytes", "bytes32", "uint256"], [str(OWNER), 0, b"call", ZERO_WORD, 2 * DAY_S]
    )
    chain.emit(ABI.event_topic("CallScheduled"), operation.id, ZERO_WORD, data=fields)
    chain.number += 20 * DAY

    async def read_one(_: Timelock, function: str, *arguments: Any) -> int:
        return {"getMinDelay": min_delay_s, "getTimestamp": operation.ready_at}[function]

    monkeypatch.setattr(Timelock, "read_one", read_one)
    timelock = Timelock(cast(EvmChain, chain), TIMELOCK, ABI)
    assert await timelock.find_operation(operation.id, operation.ready_at, 0) == operation
    assert chain.requests <= max_requests


def test_a_salt_that_is_not_logged_must_be_given_unless_it_counts_repetitions() -> None:
    timelock, salt, third = (
        Timelock(cast(EvmChain, Base()), TIMELOCK, ABI),
        b"\7" * 32,
        (2).to_bytes(32, "big"),
    )
    assert timelock.with_salt(operation_with(salt)) is None
    assert timelock.with_salt(operation_with(salt), b"\6" * 32) is None
    for expected, given in ((salt, salt), (third, None)):
        found = timelock.with_salt(operation_with(expected), given)
        assert found is not None
        call = ABI.encode_call("execute", str(OWNER), 0, b"call", ZERO_WORD, expected)
        assert timelock.build_execute_call(found).data == call
