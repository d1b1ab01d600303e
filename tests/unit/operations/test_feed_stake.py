"""The warning about a feed's default minimum stake."""

from hourglass.operations.feeds.limits import low_stake_warning


def test_only_a_default_far_below_the_sets_stake_gets_a_warning() -> None:
    assert "the phase's 99, but the operator set holds 1,000" in low_stake_warning(None, 1_000, 99)
    assert not low_stake_warning(None, 1_000, 100)
    assert not low_stake_warning(None, 1_000, 0)
    assert not low_stake_warning(1, 1_000, 1)
