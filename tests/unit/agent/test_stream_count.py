"""An operator's count of a stream's values never exceeds the truth."""

from hypothesis import given
from hypothesis import strategies as st

from agent.ticks.stream_values import StreamCount
from hourglass.workflow.identifiers import Tick


@given(st.sets(st.integers(1, 40), min_size=1), st.data())
def test_count_is_a_lower_bound_in_any_order_of_certificates(
    certified: set[int], data: st.DataObject
) -> None:
    signed = {tick: data.draw(st.integers(1, true)) for true, tick in enumerate(sorted(certified), 1)}
    count = StreamCount()
    for tick in data.draw(st.lists(st.sampled_from(sorted(certified)), max_size=60)):
        count.add(Tick(tick), signed[tick])
    for tick in range(1, 42):
        assert count.before(Tick(tick)) <= sum(earlier < tick for earlier in certified)


def test_certificates_with_an_outdated_count_all_count() -> None:
    count = StreamCount()
    for tick in (2, 1, *range(3, 31), 30):
        count.add(Tick(tick), (tick + 1) // 2)
    assert count.before(Tick(31)) == 30
