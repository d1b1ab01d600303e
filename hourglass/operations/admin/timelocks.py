"""Executes and cancels the operations that wait in a timelock, whoever scheduled them."""

from dataclasses import dataclass

from hourglass.chain.calls import Receipt
from hourglass.chain.contracts.call_descriptions import describe_call
from hourglass.chain.contracts.timelock import Operation, Timelock
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.payer import Payer
from hourglass.operations.progress import Progress
from hourglass.settings.usage_errors import invalid_config_error


@dataclass(frozen=True, slots=True)
class OpenOperation:
    """A timelock operation that is scheduled, and neither executed nor cancelled."""

    timelock: Timelock
    id: bytes

    async def find_ready(
        self, now: int, since: int, salt: bytes | None, progress: Progress
    ) -> Operation | None:
        """Return the operation's calls and salt, or None if its minimum delay ended before `since`.

        `salt` is needed if the timelock logs none. Raises ConfigError if the operation is not ready at the chain's
        time `now`, or if its salt is unknown. Raises ChainError.
        """
        timelock = self.timelock
        name = f"0x{self.id.hex()}"
        if (ready_at := await timelock.read_one("getTimestamp", self.id)) > now:
            raise invalid_config_error(f"Operation {name} is not ready until {format_timestamp(ready_at)}.")
        search = timelock.find_operation(self.id, ready_at, await earliest_scheduling(timelock, since))
        if (logged := await progress.during("Reading the operation", search)) is None:
            return None
        if (operation := timelock.with_salt(logged, salt)) is None:
            problem = (
                "the timelock's logs do not show it"
                if salt is None
                else f"--salt 0x{salt.hex()} gives another ID"
            )
            raise invalid_config_error(
                f"The salt of operation {name} is unknown: {problem}. Pass --salt with the `salt` argument of "
                "the transaction that scheduled the operation."
            )
        return operation

    async def execute(self, payer: Payer, ready: Operation) -> Receipt:
        """Execute the calls that `find_ready` returned. Raises ChainError."""
        return await payer.send(self.timelock.build_execute_call(ready), "Executing the operation")

    async def cancel(self, payer: Payer) -> Receipt:
        """Cancel the operation as a canceller of the timelock. Raises ChainError."""
        return await payer.send(self.timelock.build_call("cancel", self.id), "Cancelling the operation")


async def earliest_scheduling(timelock: Timelock, since: int) -> int:
    """Return the time at which an operation was scheduled whose minimum delay ended at `since`."""
    return max(0, since - await timelock.delay_s())


def describe_operation(timelock: Timelock, operation: Operation) -> str:
    """Describe an operation's calls for those who review it."""
    return "; ".join(describe_call(call, timelock.chain)[1] for call in operation.calls)
