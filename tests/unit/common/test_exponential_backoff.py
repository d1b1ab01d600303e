"""The delays of the shared exponential backoff."""

from hourglass.common.backoff import Backoff, backoff_s


def test_delay_doubles_up_to_the_limit_and_starts_again_after_a_reset() -> None:
    backoff = Backoff(first_s=2, longest_s=30)
    assert [backoff.next_delay_s() for _ in range(6)] == [2, 4, 8, 16, 30, 30]
    backoff.reset()
    assert backoff.next_delay_s() == 2


def test_delay_stays_within_its_limits_for_any_number_of_failures() -> None:
    assert backoff_s(0, 0.25, 4) == 0.25
    assert backoff_s(10**6, 0.25, 4) == 4
