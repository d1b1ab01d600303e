"""A journal carried to another machine: nothing that was signed can be signed differently there."""

import json
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support import samples
from support.cases.task_samples import SLOT as TASK_SLOT
from support.nodes.mergeable_journal import MergeableMemoryJournal

from agent.journal.interchange import JournalContents, decode_journal, encode_journal, journal_contents, merge
from agent.journal.sqlite import Journal
from agent.signer.signer import Signer
from hourglass.certificate.slots import Slot
from hourglass.errors import DecodeError, SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainTime, PhaseIndex, Round, Tick

ME = samples.OPERATORS[0]
slots = st.builds(
    lambda phase, tick, round: samples.SLOT._replace(
        phase_index=PhaseIndex(phase), tick=Tick(tick), round=Round(round)
    ),
    st.integers(0, 2),
    st.integers(0, 2),
    st.integers(0, 1),
) | st.just(TASK_SLOT)
results = st.sampled_from([b"one", b"other", b""])
asked = st.lists(st.tuples(slots, results, st.booleans()), max_size=12)


def ask(
    journal: MergeableMemoryJournal | Journal, slot: Slot, result: bytes, observing: bool = False
) -> bytes | None:
    """What is signed, or None if that would be a second digest, or a tick's second value."""
    signer = Signer(journal, samples.operator_keys(0))
    if observing:
        return signer.observe(
            samples.unsigned_observation(result, slot.observation_slot)
        ).observation.signature
    try:
        return signer.attest(samples.unsigned(result, slot=slot)).signature
    except SignerError as error:
        assert error.reason in (Reason.WOULD_EQUIVOCATE, Reason.TICK_SIGNED)
        return None


def page(journal: MergeableMemoryJournal) -> JournalContents:
    entries = [entry for rounds in journal._attestations.values() for entry in rounds.values()]
    return journal_contents(ME, journal, entries, [*journal._observations.values()])


def written(one: JournalContents) -> bytes:
    return b"".join(encode_journal(one))


@settings(max_examples=60)
@given(asked, asked)
def test_after_a_move_every_question_has_the_answer_that_it_had(
    before: list[tuple[Slot, bytes, bool]], after: list[tuple[Slot, bytes, bool]]
) -> None:
    old, new = MergeableMemoryJournal(), MergeableMemoryJournal()
    for slot, result, observing in before:
        ask(old, slot, result, observing)
    old.record_heartbeat_time(ChainTime(1_000), ChainTime(500))
    merge(decode_journal(written(page(old))), new)
    assert page(new) == page(old)
    for slot, result, observing in [*before, *after]:
        assert ask(new, slot, result, observing) == ask(old, slot, result, observing)


def test_the_file_is_the_same_from_a_real_journal_and_comes_back_whole(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "old") as old:
        for number in range(3):
            ask(old, samples.OBSERVATION_SLOT.in_round(Round(number)), b"%d" % number)
        ask(old, TASK_SLOT, b"task")
        ask(old, samples.SLOT, b"seen", observing=True)
        old.record_heartbeat_time(ChainTime(9), ChainTime(5))
        file = written(journal_contents(ME, old, *old.iter_contents()))
    with Journal.open(tmp_path / "new") as new:
        before = new._generation
        assert merge(decode_journal(file), new) == 4
        assert new._generation == before + 1, "in one commit: a half would look whole"
        assert merge(decode_journal(file), new) == 0, "again changes nothing"
        assert written(journal_contents(ME, new, *new.iter_contents())) == file
        assert ask(new, TASK_SLOT, b"another") is None


def test_two_journals_that_contradict_each_other_are_not_merged_at_all() -> None:
    mine, other = MergeableMemoryJournal(), MergeableMemoryJournal()
    ask(mine, samples.SLOT, b"one")
    ask(other, samples.OBSERVATION_SLOT.in_round(Round(1)), b"fine")
    ask(other, samples.SLOT, b"other")
    with pytest.raises(SignerError) as refused:
        merge(page(other), mine)
    assert refused.value.reason is Reason.WOULD_EQUIVOCATE
    assert len([*page(mine).entries]) == 1, "nothing of it was taken"


def test_a_merge_raises_the_watermark_and_never_lowers_it() -> None:
    mine, other = MergeableMemoryJournal(), MergeableMemoryJournal()
    mine.record_heartbeat_time(ChainTime(20), ChainTime(10))
    other.record_heartbeat_time(ChainTime(15), ChainTime(12))
    merge(page(other), mine)
    assert (mine.watermark, mine.last_heartbeat) == (12, 20)


@pytest.mark.parametrize(
    "spoil",
    [
        lambda file: {**file, "version": 2},
        lambda file: {**file, "operator": str(samples.OPERATORS[1])},
        lambda file: {**file, "attestations": [{**file["attestations"][0], "message": "0x00"}]},
        lambda file: {**file, "attestations": [{**file["attestations"][0], "digest": "0x00"}]},
        lambda file: {**file, "watermark": -1},
        lambda file: {**file, "watermark": 2**70},
        lambda file: {**file, "alive": 2**50},
        lambda file: {**file, "surplus": 1},
        lambda file: [],
    ],
)
def test_a_spoilt_file_is_rejected(spoil: object) -> None:
    journal = MergeableMemoryJournal()
    ask(journal, samples.SLOT, b"one")
    file = json.loads(written(page(journal)))
    with pytest.raises(DecodeError):
        decode_journal(json.dumps(spoil(file)).encode())  # type: ignore[operator]
