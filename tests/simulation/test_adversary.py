"""The adversary's moves follow from the message schema, and honest quorums finish in spite of them."""

from dataclasses import dataclass, fields
from random import Random
from typing import Any, get_args

import msgpack
import pytest

from hourglass.devtools.simulator import workloads
from hourglass.devtools.simulator.adversary.moves import Mutation, MutationKind, Mutator
from hourglass.devtools.simulator.adversary.schema import (
    AbsentValue,
    Binary,
    Choice,
    Integer,
    Layout,
    ListOf,
    Row,
    Tables,
    Text,
    layout_from_schema,
    message_layout,
)
from hourglass.devtools.simulator.plan import (
    FaultKind,
    Plan,
    choose_byzantine_aggregators,
    choose_byzantine_operators,
    generate_stakes,
)
from hourglass.devtools.simulator.simulate import simulate
from messages.fields import UINT32_FIELD, WORD, FieldCodec, list_codec, optional_codec, record_codec
from messages.types import TickCertificate
from messages.wire import MESSAGE_CODECS, Message

MAX_DECKS = 30


def random_value(layout: Layout, random: Random) -> Any:
    match layout:
        case Integer(maximum):
            return random.randint(0, maximum)
        case Binary(shortest, longest):
            return random.randbytes(random.randint(shortest, min(longest, shortest + 8)))
        case Text():
            return str(random.random())
        case ListOf(item):
            return [random_value(item, random) for _ in range(random.randrange(3))]
        case Row(_, members):
            return [random_value(member, random) for member in members]
        case Choice(options):
            return random_value(random.choice(options), random)
        case AbsentValue():
            return None


def random_message(tables: Tables, kind: str, random: Random) -> bytes:
    layout = message_layout(tables[kind][1])
    pairs = zip(layout.names, random_value(layout, random), strict=True)
    body = {name: value for name, value in pairs if value is not None}
    return bytes(msgpack.packb({"v": 1, "t": kind, "b": body}))


def mutations(tables: Tables, kind: str) -> dict[Mutation, tuple[dict[str, Any], dict[str, Any] | None]]:
    """Mutate random messages until each play has changed one alone. Return the bodies before and after."""
    random = Random(kind)
    mutator = Mutator(tables, random)
    wanted, found = mutator.all_mutations(kind), {}
    for _ in range(MAX_DECKS * len(wanted)):
        data = random_message(tables, kind, random)
        mutator.record_message(data)
        changed, plays = mutator.mutate(data)
        if len(plays) == 1:
            after = None if changed is None else msgpack.unpackb(changed)["b"]
            found[plays[0]] = msgpack.unpackb(data)["b"], after
        if len(found) == len(wanted):
            break
    assert found.keys() == set(wanted)
    return found


def test_the_schema_has_every_message_type() -> None:
    assert {message_type for message_type, _ in MESSAGE_CODECS.values()} == set(get_args(Message))


@pytest.mark.parametrize("kind", MESSAGE_CODECS)
def test_every_move_is_played_on_every_field(kind: str) -> None:
    played = mutations(MESSAGE_CODECS, kind)
    names = {field.name for field in fields(MESSAGE_CODECS[kind][0])}
    assert {Mutation(kind, (name,), move) for name in names for move in MutationKind} <= played.keys()
    assert {Mutation(kind, ("operator_set", "number"), move) for move in MutationKind} <= played.keys()
    for play, (before, after) in played.items():
        assert after != before, play
        if play.path and after is not None:
            assert {name for name in names if before.get(name) != after.get(name)} == {play.path[0]}, play


def test_an_added_field_gets_every_move_at_every_depth() -> None:
    @dataclass(frozen=True)
    class WithReceipts(TickCertificate):
        receipts: tuple[tuple[int, bytes | None], ...] | None = None

    receipts = optional_codec(
        list_codec(
            record_codec(lambda *parts: parts, tuple, block=UINT32_FIELD, proof=optional_codec(WORD)), 4
        )
    )
    tables = {
        "with_receipts": (WithReceipts, {**MESSAGE_CODECS["tick_certificate"][1], "receipts": receipts})
    }
    played = mutations(tables, "with_receipts")
    paths = [("receipts",), ("receipts", "[]"), ("receipts", "[]", "block"), ("receipts", "[]", "proof")]
    assert {(play.path, play.move) for play in played if play.path[:1] == ("receipts",)} == {
        (path, move) for path in paths for move in MutationKind
    }
    before, dropped = played[Mutation("with_receipts", ("receipts",), MutationKind.DROP)]
    assert "receipts" in before
    assert dropped is not None
    assert "receipts" not in dropped


def test_an_absent_optional_field_becomes_present() -> None:
    tables = {"note": (object, {"number": UINT32_FIELD, "proofs": optional_codec(list_codec(WORD, 4))})}
    mutator, data = Mutator(tables, Random(0)), msgpack.packb({"v": 1, "t": "note", "b": {"number": 1}})
    results = [changed for changed, _ in (mutator.mutate(data) for _ in range(60)) if changed is not None]
    proofs = [msgpack.unpackb(changed)["b"].get("proofs") for changed in results]
    assert [] in proofs
    assert any(found and len(found[0]) == 32 for found in proofs)


def test_an_unknown_schema_construct_is_an_error() -> None:
    with pytest.raises(ValueError, match="cannot mutate the schema"):
        layout_from_schema(FieldCodec(bool, bool, {"type": "boolean"}))


def test_honest_quorums_finish_every_workload_under_the_adversary(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without other faults, the simulator fails a seed in which any legitimate attempt times out."""
    monkeypatch.setattr(workloads, "WORKLOAD_PROBABILITY", 1.0)
    kinds = frozenset({FaultKind.OPERATOR_LIES, FaultKind.AGGREGATOR_LIES, FaultKind.WORKLOADS})
    plan = Plan(operators=4, aggregators=2, phases=4, faults=kinds, other_chain=True)
    seed = next(
        seed
        for seed in range(0, 400, 4)  # these begin with the workflow that has all five phase types
        if choose_byzantine_aggregators(plan, seed)
        and choose_byzantine_operators(plan, seed, generate_stakes(plan, seed))
    )
    result = simulate(plan, seed)
    assert result.violations == ()
    # Only an AVS's own tables are handed over. `test_handovers.py` requires mutations of that request.
    assert {play.kind for play in result.counts.mutations} == MESSAGE_CODECS.keys() - {"handover_request"}
    assert result.counts.checked_signatures.keys() >= {
        *("observation", "attestation", "speculative attestation"),
        *("tick observation", "tick attestation", "task", "report"),
    }
