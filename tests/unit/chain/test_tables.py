"""Operator tables are believed only if they hash to what the verifier holds, whatever an endpoint says."""

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, cast
from unittest.mock import AsyncMock, Mock

import pytest
from eth_abi.abi import encode
from hypothesis import given, settings
from hypothesis import strategies as st

from hourglass.bls.signatures import PublicKey, SecretKey, default_backend
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.reading.state_reader import MAX_TABLES, StateReader
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.chain.tables.eigenlayer import CoreContracts, EigenLayerTables
from hourglass.chain.tables.verifier import read_table
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    BlockNumber,
    OperatorSetId,
    ReferenceTimestamp,
    StakeWeight,
)

ENTRIES_ABI = "(address,(uint256,uint256),(uint256[2],uint256[2]),uint256[])[]"
INFO_ABI = "(bytes32,uint256,(uint256,uint256),uint256[])"
SET = OperatorSetId(Address(b"\xbb" * 20), 1)
TIME = ReferenceTimestamp(1_700_000_000)
STALENESS_S = 3_600
KEYS = tuple(SecretKey(50 + index).public_key(default_backend()) for index in range(5))
OTHER_KEY = SecretKey(99).public_key(default_backend())

Entry = tuple[str, tuple[int, int], tuple[tuple[int, int], tuple[int, int]], list[int]]


def table_of(weights: Sequence[tuple[int, ...]]) -> OperatorTable:
    operators = tuple(
        Operator(Address(bytes([index + 1]) * 20), key.g1, key.g2, tuple(map(StakeWeight, columns)))
        for index, (key, columns) in enumerate(zip(KEYS, weights, strict=False))
    )
    return OperatorTable(SET, TIME, STALENESS_S, operators)


def entry_of(operator: Operator) -> Entry:
    g1, g2 = operator.pubkey_g1, operator.pubkey_g2.words
    return str(operator.address), (g1.x, g1.y), (g2[:2], g2[2:]), list(operator.weights)


@dataclass
class Verifier:
    """A verifier that holds one table, behind an endpoint that may alter its rows."""

    table: OperatorTable
    alter: Callable[[list[Entry]], list[Entry]] = lambda entries: entries
    asked: int = 0
    contract: Any = field(default_factory=lambda: load_contract("OperatorTable"))

    async def ask(self, data: bytes) -> bytes:
        self.asked += 1
        key = self.table.aggregate_g1
        which = ((str(SET.avs), SET.number), TIME)
        info = (self.table.root, len(self.table.operators), (key.x, key.y), self.table.total_weights)
        rows = self.alter([entry_of(operator) for operator in self.table.operators])
        return {
            self.contract.encode_call("getOperatorTable", *which): encode([ENTRIES_ABI], [rows]),
            self.contract.encode_call("getOperatorSetInfo", *which): encode([INFO_ABI], [info]),
            self.contract.encode_call("maxOperatorTableStaleness", which[0]): encode(
                ["uint32"], [STALENESS_S]
            ),
        }[data]

    async def read(self) -> OperatorTable:
        return await read_table(self.ask, SET, TIME)


TRUE = table_of([(10,), (20,), (30,)])


@settings(max_examples=20)
@given(st.lists(st.tuples(st.integers(1, 2**96), st.integers(0, 2**96)), min_size=1, max_size=5))
async def test_a_true_table_is_read_as_it_is(weights: list[tuple[int, int]]) -> None:
    table = table_of(weights)
    assert await Verifier(table).read() == table


def _with_weight(entries: list[Entry]) -> list[Entry]:
    address, g1, g2, _ = entries[0]
    return [(address, g1, g2, [11]), *entries[1:]]


def _with_key(key: PublicKey) -> Callable[[list[Entry]], list[Entry]]:
    def alter(entries: list[Entry]) -> list[Entry]:
        address, _, _, weights = entries[0]
        words = key.g2.words
        return [(address, (key.g1.x, key.g1.y), (words[:2], words[2:]), weights), *entries[1:]]

    return alter


def _with_g2_of_another(entries: list[Entry]) -> list[Entry]:
    address, g1, _, weights = entries[0]
    words = OTHER_KEY.g2.words
    return [(address, g1, (words[:2], words[2:]), weights), *entries[1:]]


def _with_g2_swapped(entries: list[Entry]) -> list[Entry]:
    """The sum stays what it is, the two operators' keys in G2 change places."""
    (a, a1, a2, aw), (b, b1, b2, bw), *others = entries
    return [(a, a1, b2, aw), (b, b1, a2, bw), *others]


def _with_point_off_the_curve(entries: list[Entry]) -> list[Entry]:
    address, _, g2, weights = entries[0]
    return [(address, (1, 1), g2, weights), *entries[1:]]


LIES: dict[str, Callable[[list[Entry]], list[Entry]]] = {
    "a weight": _with_weight,
    "a key": _with_key(OTHER_KEY),
    "a key in G2": _with_g2_of_another,
    "two keys in G2 swapped": _with_g2_swapped,
    "a point off the curve": _with_point_off_the_curve,
    "one missing": lambda entries: entries[1:],
    "one twice": lambda entries: [*entries, entries[0]],
    "another order": lambda entries: entries[::-1],
}


@pytest.mark.parametrize("lie", LIES.values(), ids=LIES.keys())
async def test_a_table_that_is_not_the_verifiers_is_rejected(
    lie: Callable[[list[Entry]], list[Entry]],
) -> None:
    with pytest.raises(ChainError) as refused:
        await Verifier(TRUE, lie).read()
    assert refused.value.reason is Reason.TABLE_MISMATCH


async def test_a_table_without_rows_is_unavailable() -> None:
    with pytest.raises(ChainError) as refused:
        await Verifier(TRUE, lambda _: []).read()
    assert refused.value.reason is Reason.TABLE_UNAVAILABLE


async def test_a_table_is_asked_for_once_and_the_oldest_read_are_forgotten() -> None:
    verifier = Verifier(TRUE)

    class Calls:
        """A state machine with this verifier, which has the same table at any time."""

        async def read(self, function: str) -> tuple[Address]:
            return (SET.avs if function == "verifier" else ZERO_ADDRESS,)

        async def call(self, _: Address, data: bytes) -> bytes:
            return await verifier.ask(data[:68] + TIME.to_bytes(32, "big") if len(data) > 68 else data)

        async def view(self, *_: object) -> None:
            raise RevertedError(Reason.CALL_REFUSED, "unknown", "The verifier is not an AVS's own.")

    reader = StateReader(cast(ContractCalls, Calls()), AsyncMock())
    table = await reader.operator_table(SET, TIME)
    assert await reader.operator_table(SET, TIME) is table
    later = [await reader.operator_table(SET, ReferenceTimestamp(TIME + 1 + n)) for n in range(MAX_TABLES)]
    assert [table.reference_timestamp for table in later] == [TIME + 1 + n for n in range(MAX_TABLES)]
    asked = verifier.asked
    for operator_table in later:
        assert await reader.operator_table(SET, operator_table.reference_timestamp) is operator_table
    assert verifier.asked == asked
    assert await reader.operator_table(SET, TIME) is not table


class Rationed:
    """EigenLayer's contracts, behind an endpoint that answers few requests in a second."""

    members = tuple(Address(number.to_bytes(20, "big")) for number in range(1, 201))
    core = load_contract("LocalCore")
    most = 20

    def __init__(self) -> None:
        self.asked: Counter[int] = Counter()

    async def ask(self, _: Address, data: bytes, __: BlockNumber | None) -> bytes:
        await asyncio.sleep(0.05)
        second = int(asyncio.get_running_loop().time())
        self.asked[second] += 1
        if self.asked[second] > self.most:
            raise ChainError(Reason.CHAIN_UNREACHABLE, "HTTP 429")
        which, anybody = (str(SET.avs), SET.number), str(self.members[0])
        if data == self.core.encode_call("getOperatorTableCalculator", which):
            return encode(["address"], [anybody])
        if data == self.core.encode_call("getOperatorSetWeights", which):
            weights = [[1]] * len(self.members)
            return encode(["address[]", "uint256[][]"], [list(map(str, self.members)), weights])
        if data[:4] == self.core.encode_call("getOperatorFromSigningKey", which, b"")[:4]:
            return encode(["address", "bool"], [anybody, True])
        key = KEYS[0]
        words = key.g2.words
        return encode(
            ["(uint256,uint256)", "(uint256[2],uint256[2])"], [(key.g1.x, key.g1.y), (words[:2], words[2:])]
        )


def test_a_large_sets_keys_are_read_also_where_an_endpoint_answers_few_requests_in_a_second() -> None:
    async def main() -> None:
        chain = Rationed()
        contracts = CoreContracts(chain.members[0], chain.members[0])
        tables = EigenLayerTables(contracts, chain.core, load_contract("TransportedTables"), chain.ask)
        members = await tables._read_weights(SET, BlockNumber(1))
        assert len(await tables._read_operators(SET, BlockNumber(1), members)) == len(chain.members)
        keys = await asyncio.gather(*(tables.operator_for_key(SET, address) for address in chain.members))
        assert len(keys) == len(chain.members)
        assert asyncio.get_running_loop().time() < 2 * 2 * len(chain.members) / chain.most
        chain.most = 0
        with pytest.raises(ChainError):
            await gather_or_cancel(tables.operator_for_key(SET, address) for address in chain.members)
        asked = chain.asked.total()
        await asyncio.sleep(60)
        assert chain.asked.total() == asked, "nobody goes on with what has failed"

    run_simulated(main, 0)


async def transported(
    info: tuple[Any, ...], rows: Sequence[Entry], more_weights: Sequence[list[int]] = ()
) -> OperatorTable:
    """Read where EigenLayer's verifier holds this, and its core says that these are the members."""
    which, somebody = (str(SET.avs), SET.number), str(SET.avs)
    core, verifier = load_contract("LocalCore"), load_contract("TransportedTables")
    answers = {
        verifier.encode_call("getOperatorSetInfo", which, TIME): encode([INFO_ABI], [info]),
        verifier.encode_call("maxOperatorTableStaleness", which): encode(["uint32"], [STALENESS_S]),
        verifier.encode_call("operatorTableUpdater"): encode(["address"], [somebody]),
        verifier.encode_call("isRootValidByTimestamp", TIME): encode(["bool"], [True]),
        verifier.encode_call("getReferenceBlockNumberByTimestamp", TIME): encode(["uint32"], [1]),
        core.encode_call("getOperatorTableCalculator", which): encode(["address"], [somebody]),
        core.encode_call("getOperatorSetWeights", which): encode(
            ["address[]", "uint256[][]"],
            [[who for who, *_ in rows], [*(weights for *_, weights in rows), *more_weights]],
        ),
    } | {
        core.encode_call("getBN254Key", which, who): encode(
            ["(uint256,uint256)", "(uint256[2],uint256[2])"], [g1, g2]
        )
        for who, g1, g2, _ in rows
    }

    async def ask(data: bytes) -> bytes:
        return answers[data]

    async def ask_at(_: Address, data: bytes, __: BlockNumber | None) -> bytes:
        return answers[data]

    return await EigenLayerTables(CoreContracts(SET.avs, SET.avs), core, verifier, ask_at).read(
        ask, ask_at, SET, TIME, Mock()
    )


async def test_operator_listed_without_weight_by_a_custom_calculator_is_in_the_table() -> None:
    """EigenLayer's calculators list nobody without weight; the table has whoever is listed and has a key."""
    table = table_of([(0,), (20,), (0,)])
    key = table.aggregate_g1
    info = table.root, len(table.operators), (key.x, key.y), table.total_weights
    assert await transported(info, [entry_of(operator) for operator in table.operators]) == table


async def test_a_calculator_that_gives_weights_to_nobody_makes_no_table() -> None:
    """An AVS's own may answer anything. What is no ChainError would keep the phase from being closed, too."""
    key = TRUE.aggregate_g1
    info = TRUE.root, len(TRUE.operators), (key.x, key.y), TRUE.total_weights
    with pytest.raises(ChainError) as refused:
        await transported(info, [entry_of(operator) for operator in TRUE.operators], [[1]])
    assert refused.value.reason is Reason.TABLE_UNAVAILABLE


async def test_a_set_in_which_nobody_has_stake_is_unavailable_and_no_lie() -> None:
    with pytest.raises(ChainError) as refused:
        await transported((bytes(32), 0, (0, 0), ()), [])
    assert refused.value.reason is Reason.TABLE_UNAVAILABLE
