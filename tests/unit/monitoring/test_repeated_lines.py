"""Others can't fill a node's log."""

from hourglass.common.logger import MAX_KINDS, PERIOD_S, LogRateLimiter


def test_repeated_lines_are_logged_with_backoff_that_resets():
    now = 0.0
    lines = LogRateLimiter(lambda: now)
    assert [told for _ in range(109_000) if (told := lines.count_if_due("garbage"))] == [
        2**n for n in range(17)
    ]
    assert lines.count_if_due("something else") == 1
    now = PERIOD_S
    assert lines.count_if_due("garbage") == 1


def test_nobody_gets_more_lines_by_inventing_kinds():
    lines = LogRateLimiter(lambda: 0.0)
    told = sum(lines.count_if_due(kind) > 0 for kind in range(109_000))
    assert MAX_KINDS <= told < MAX_KINDS + 20
