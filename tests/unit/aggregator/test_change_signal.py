"""Who is told that something has changed."""

from aggregator.signals import ChangeSignal
from hourglass.workflow.identifiers import ExecutionId

ONE, OTHER = ExecutionId(b"\x01" * 32), ExecutionId(b"\x02" * 32)


async def test_execution_watchers_wake_only_for_that_execution_and_the_chain() -> None:
    changes = ChangeSignal()
    with changes.watch(ONE) as one, changes.watch(None) as anything:
        changes.notify(OTHER)
        assert (one.is_set(), anything.is_set()) == (False, True)
        changes.notify(ONE)
        assert one.is_set()
        one.clear()
        changes.notify()
        assert one.is_set()
    assert changes.watcher_count == 0
