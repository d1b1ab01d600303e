"""Which release a rollback chooses, when a release has a quorum, and which options `release publish` rejects."""

from dataclasses import replace

import pytest
from support import samples
from support.samples import OPERATORS, SET, TABLE

from hourglass.chain.contracts.releases import Announcement
from hourglass.errors import ConfigError
from hourglass.operations.releases.history import ReleaseHistory
from hourglass.operations.releases.publishing import check_mirrors, project_label
from hourglass.operations.releases.readiness import Quorum, Readiness
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address, BasisPoints, ChainTime, OperatorSetId, WorkflowId
from hourglass.workflow.release import with_release
from messages.releases import ReleaseState, ReleaseStatus, encode_operator_sets, encode_release_states

CREATOR, OTHER = Address(b"\xcc" * 20), Address(b"\xdd" * 20)
READY = ReleaseState(ReleaseStatus.READY)


def digest(letter: str) -> bytes:
    return letter.encode() * 32


def history(registered: str, announced: str = "ABCDxy") -> ReleaseHistory:
    """Each letter is a release. Capitals belong to the project "shop", and the others to "feed"."""
    projects = {letter: "shop" if letter.isupper() else "feed" for letter in announced + registered}
    announcements = (
        Announcement(CREATOR, projects[each], digest(each), 1, (), ChainTime(0)) for each in announced
    )
    versions = (
        RegisteredWorkflow(
            *(WorkflowId(bytes(32)), CREATOR, number, b"", SET.avs, ()),
            with_release(WorkflowDefinition(projects[letter], (samples.phase(),)), digest(letter)),
        )
        for number, letter in enumerate(registered, 1)
    )
    return ReleaseHistory(CREATOR, tuple(announcements), tuple(versions))


@pytest.mark.parametrize(
    ("registered", "target"),
    [("AB", "A"), ("ABC", "B"), ("ABCB", "B"), ("ABCA", "A"), ("ABAC", "A"), ("ABAB", "A")],
)
def test_rollback_picks_the_previous_release_and_repeating_it_picks_the_same(
    registered: str, target: str
) -> None:
    assert history(registered).rollback_target(None).digest == digest(target)
    assert history(registered + target).rollback_target(None).digest == digest(target)


def test_a_withdrawal_never_redirects_a_rollback() -> None:
    assert history("ABCB", announced="AB").rollback_target(None).digest == digest("B")
    assert history("AxByz", announced="ABz").rollback_target("shop").digest == digest("A")
    for registered, announced in (("ABAC", "BC"), ("BAC", "BC"), ("ABC", "AC")):
        with pytest.raises(ConfigError, match="was withdrawn: name a digest"):
            history(registered, announced).rollback_target(None)


def test_rollback_skips_other_projects() -> None:
    assert history("AxBy").rollback_target("shop").digest == digest("A")
    with pytest.raises(ConfigError, match=r"several projects \(feed, shop\)"):
        history("AxBy").rollback_target(None)
    with pytest.raises(ConfigError, match="no earlier release"):
        history("AxB").rollback_target("feed")


@pytest.mark.parametrize(
    ("registered", "announced", "projects"),
    [
        pytest.param("AxB", "ABx", ["feed", "shop"], id="both run"),
        pytest.param("", "ABx", [], id="new state machine"),
        pytest.param("A", "Ax", ["shop"], id="never registered"),
        pytest.param("AxB", "Ax", ["feed"], id="latest release withdrawn"),
    ],
)
def test_a_project_is_current_only_if_a_latest_version_runs_an_announced_release(
    registered, announced, projects
):
    assert history(registered, announced).current_projects() == projects


def test_digest_prefix_must_be_long_enough_and_known() -> None:
    assert history("").find("0x42424242").digest == digest("B")
    for text, message in (("0x42", "too short"), ("\x1b[2J42424242", "no announced releases")):
        with pytest.raises(ConfigError, match=message) as raised:
            history("").find(text)
        assert "\x1b" not in str(raised.value)


def test_only_stake_with_this_creators_exact_release_counts() -> None:
    """The operators have 40, 25, 15, 12 and 8 % of the stake."""
    missing = ReleaseState(ReleaseStatus.MISSING_SECRET, "LLM_KEY\x1b[2J")
    notes = [
        encode_release_states({CREATOR: {digest("A"): READY}}),
        encode_release_states({CREATOR: {digest("B"): READY}}),
        encode_release_states({OTHER: {digest("A"): READY}}),
        encode_release_states({CREATOR: {digest("A"): missing}}),
        None,
    ]
    low, high = Quorum(SET, TABLE, BasisPoints(4_000)), Quorum(SET, TABLE, BasisPoints(4_001))
    readiness = Readiness.of((low,), dict(zip(OPERATORS, notes, strict=True)), CREATOR, digest("A"))
    assert readiness.has_quorum
    assert not replace(readiness, quorums=(low, high)).has_quorum
    assert not replace(readiness, quorums=(low, replace(low, table=None))).has_quorum
    assert not Readiness((replace(low, threshold=BasisPoints(0)),), {}).has_quorum
    assert readiness.waiting_lines({str(operator): f"op{n}" for n, operator in enumerate(OPERATORS)}) == [
        "op1: has not reported the release yet",
        "op2: does not accept this creator's releases",
        "op3: lacks a secret (LLM_KEY?[2J)",
        "op4: is offline",
    ]


@pytest.mark.parametrize(
    "url",
    [
        "http://a.example/r",
        "https://user:hunter2@a.example/",
        "https://a.example/a b",
        "https://[",
        "https://" + "a" * 249,
    ],
    ids=["plain", "password", "space", "malformed", "long"],
)
def test_unusable_mirror_is_rejected_without_being_printed(url: str) -> None:
    with pytest.raises(ConfigError, match="Mirror 2 must be") as raised:
        check_mirrors(["https://" + "a" * 248, url])
    assert url not in str(raised.value)


def test_project_label_fits_the_contract() -> None:
    assert project_label(None, "prix du café") == "prix-du-caf-"
    with pytest.raises(ConfigError, match="without spaces"):
        project_label("my shop", "shop")


def test_the_workflows_of_a_folder_identify_their_project() -> None:
    assert [history("AxBy").project_of([name]) for name in ("shop", "feed", "new")] == ["shop", "feed", None]


def test_operator_counts_only_in_the_sets_to_which_it_binds_the_creator() -> None:
    other_set = OperatorSetId(SET.avs, SET.number + 10)
    quorums = tuple(Quorum(each, TABLE, BasisPoints(10_000)) for each in (SET, other_set))

    def readiness(*allowed: OperatorSetId) -> Readiness:
        ready = encode_release_states({CREATOR: {digest("A"): READY}})
        notes = dict.fromkeys(OPERATORS, ready | encode_operator_sets({CREATOR: None, OTHER: ()}))
        notes[OPERATORS[0]] = ready | encode_operator_sets({CREATOR: list(map(str, allowed))})
        return Readiness.of(quorums, notes, CREATOR, digest("A"))

    assert readiness(SET, other_set).has_quorum
    partly = readiness(SET)
    assert not partly.has_quorum
    assert replace(partly, quorums=quorums[:1]).has_quorum
    assert partly.waiting_lines({str(OPERATORS[0]): "op0"}) == [
        f"op0: does not accept this creator's releases (in operator set {other_set})"
    ]
    assert readiness().as_json()["operators"][0]["state"] == "not_accepted"
