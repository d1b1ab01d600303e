"""Bugs that the tests of an author's commands on real chains used to catch."""

from mutants.mutant import Mutant

SCHEDULE_CHECKS = "hourglass/operations/releases/schedule_checks.py"
RELEASE_CHECKS = "tests/unit/operations/test_release_checks.py"
GAPS = f"{RELEASE_CHECKS}::test_the_gap_check_sees_every_stream_and_the_workflows_timeout"

MUTANTS: tuple[Mutant, ...] = (
    Mutant(
        "release check: the gap check ignores the workflow's timeout",
        "a release silently ends each stream before its schedule restarts it",
        SCHEDULE_CHECKS,
        "min(phase.timeout_s, definition.execution_timeout_s or phase.timeout_s)",
        "phase.timeout_s",
        test=GAPS,
    ),
    Mutant(
        "release check: the gap check compares each stream with the shortest",
        "a short stream hides the gap that a release opens in another stream",
        SCHEDULE_CHECKS,
        "lasts_s < before.get(name, shortest_s)",
        "lasts_s < shortest_s",
        test=GAPS,
    ),
    Mutant(
        "release check: a feed follows a stream of another format",
        "a rollback connects a keyed feed to a stream of single prices, which it rejects",
        "hourglass/operations/declared/feed.py",
        "operator_set, stream_format_of(phase.metadata), keyed and keyed.interval_s",
        "operator_set",
        test=f"{RELEASE_CHECKS}::test_a_feed_follows_only_a_phase_with_its_name_and_immutable_terms",
    ),
)
