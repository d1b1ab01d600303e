"""An operator with several agents has several journals. None is trusted for a set that another one protected."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from support import samples

from agent.journal.interchange import decode_journal, encode_journal, journal_contents, merge
from agent.journal.sqlite import Journal
from agent.signer.signer import OperatorKeys, Signer
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainTime, ExecutionId, OperatorSetId

FIRST, SECOND = samples.SET, OperatorSetId(Address(b"\xb6" * 20), 1)
KEYS = {FIRST: samples.cold_keys(0).bls[FIRST], SECOND: samples.cold_keys(1).bls[FIRST]}


@contextmanager
def agent(path: Path, now: int, *sets: OperatorSetId) -> Iterator[Signer]:
    with Journal.open(path) as journal:
        signer = Signer(journal, OperatorKeys(samples.OPERATORS[0], {each: KEYS[each] for each in sets}))
        signer.check_freshness(ChainTime(now), 60)
        yield signer


def signs(signer: Signer, operator_set: OperatorSetId, began: int) -> bool:
    slot = samples.SLOT._replace(execution_id=ExecutionId(operator_set.avs + began.to_bytes(12, "big")))
    try:
        signer.attest(samples.unsigned(slot=slot, operator_set=operator_set, began=began))
    except SignerError as error:
        if error.reason is not Reason.BELOW_WATERMARK:
            raise
        return False
    return True


def export_and_import(source: Path, target: Path) -> None:
    with Journal.open(source) as old, Journal.open(target) as new:
        file = b"".join(encode_journal(journal_contents(samples.OPERATORS[0], old, *old.iter_contents())))
        merge(decode_journal(file), new)


def test_a_set_that_moves_between_journals_is_not_signed_twice(tmp_path: Path) -> None:
    with agent(tmp_path / "a", 100, FIRST) as a, agent(tmp_path / "b", 100, SECOND):
        assert signs(a, FIRST, 105)
    for restarted_at in (110, 115):
        with agent(tmp_path / "a", restarted_at, SECOND), agent(tmp_path / "b", restarted_at, FIRST) as b:
            assert not signs(b, FIRST, 105)
            assert signs(b, FIRST, 111)
    with agent(tmp_path / "a", 120, FIRST) as a:
        assert not signs(a, FIRST, 111), "the set was away in between"
        assert signs(a, FIRST, 105), "a journaled signature is resent"


def test_a_new_set_does_not_interrupt_the_others_and_its_watermark_is_exported(tmp_path: Path) -> None:
    with agent(tmp_path / "a", 100, FIRST):
        pass
    with agent(tmp_path / "a", 110, FIRST, SECOND) as signer:
        assert (signs(signer, FIRST, 105), signs(signer, SECOND, 110)) == (True, False)
        assert journal_contents(signer.operator, signer.journal, (), ()).watermark == 111


@pytest.mark.parametrize("has_signed", [False, True])
def test_an_imported_journal_is_trusted_only_for_the_sets_that_it_protected(
    tmp_path: Path, has_signed: bool
) -> None:
    with agent(tmp_path / "a", 100, FIRST) as a, agent(tmp_path / "b", 100, SECOND) as b:
        assert not has_signed or signs(a, FIRST, 101)
        assert signs(b, SECOND, 105)
    export_and_import(tmp_path / "a", tmp_path / "c")
    with agent(tmp_path / "c", 110, FIRST, SECOND) as c:
        assert (signs(c, FIRST, 105), signs(c, SECOND, 105)) == (True, False)


@pytest.mark.parametrize("order", ["ab", "ba"])
def test_importing_a_recent_journal_does_not_vouch_for_an_outdated_one(tmp_path: Path, order: str) -> None:
    with agent(tmp_path / "a", 100, FIRST) as a, agent(tmp_path / "b", 100, SECOND) as b:
        assert signs(a, FIRST, 101)
        assert signs(b, SECOND, 101)
        a.record_heartbeat(ChainTime(1_000))
    source, target = (tmp_path / name for name in order)
    export_and_import(source, target)
    with agent(target, 1_010, FIRST, SECOND) as merged:
        assert (signs(merged, FIRST, 500), signs(merged, SECOND, 500)) == (True, False)


@pytest.mark.parametrize(
    ("served", "is_trusted"), [((FIRST,), True), ((FIRST, SECOND), True), ((SECOND,), False)]
)
def test_a_journal_of_an_earlier_release_is_trusted_unless_it_signed_only_for_other_sets(
    tmp_path: Path, served: tuple[OperatorSetId, ...], is_trusted: bool
) -> None:
    with agent(tmp_path / "a", 100, FIRST) as signer:
        assert signs(signer, FIRST, 101)
    with closing(sqlite3.connect(tmp_path / "a")) as database:
        database.execute("DROP TABLE operator_sets")
    with agent(tmp_path / "a", 110, *served) as signer:
        assert signs(signer, served[-1], 105) == is_trusted
