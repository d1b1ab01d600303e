"""A client for OpenZeppelin's `TimelockController`: builds, finds and lists its operations."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import count
from typing import Any

from hourglass.chain.block_time import first_block_since
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.port import ChainLog
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber

ZERO_WORD = bytes(WORD_BYTES)
COUNTED_SALTS = 32
"""How many repetitions of the same calls `with_salt` allows for."""
UNSET = 0
"""The value of `getTimestamp` for an operation that is unknown or cancelled."""
DONE = 1
"""The value of `getTimestamp` for an executed operation."""


@dataclass(frozen=True, slots=True)
class Operation:
    """Calls that a timelock executes together."""

    id: bytes
    calls: tuple[CallContract, ...]
    salt: bytes
    ready_at: int
    """The time from which the operation can be executed, or UNSET."""
    predecessor: bytes = ZERO_WORD


@dataclass(frozen=True, slots=True)
class NextCalls:
    """The calls that advance an operation now. Both are None while the operation waits for its delay."""

    operation: Operation
    schedule: CallContract | None
    """The call that schedules the operation, unless it is scheduled."""
    execute: CallContract | None
    """The call that executes the operation, if it is due or the timelock has no delay. It follows `schedule`."""


class Timelock(DeployedContract):
    """A deployed `TimelockController`."""

    @classmethod
    async def find(cls, chain: EvmChain, address: Address) -> Timelock | None:
        """Return the timelock at this address, or None if the account is anything else. Raises ChainError."""
        contract = load_contract("TimelockController")
        if await chain.view_or_none(contract, address, "PROPOSER_ROLE") != keccak(b"PROPOSER_ROLE"):
            return None
        has_delay = await chain.view_or_none(contract, address, "getMinDelay") is not None
        return cls(chain, address, contract) if has_delay else None

    async def delay_s(self) -> int:
        """Return the minimum delay of an operation."""
        return int(await self.read_one("getMinDelay"))

    async def has_role(self, name: str, account: Address) -> bool:
        """Return True if the account has a role, such as `PROPOSER_ROLE`."""
        return bool(await self.read_one("hasRole", keccak(name.encode()), str(account)))

    async def operation(self, calls: Sequence[CallContract]) -> Operation:
        """Return the operation for these calls that has not been executed yet, whether or not it is scheduled.

        A timelock executes each ID once. The salt counts the earlier executions of the same calls, so that every
        run of a command finds the same operation without storing anything.
        """
        for number in count():
            salt = number.to_bytes(WORD_BYTES, "big")
            operation_id = await self.read_one("hashOperationBatch", *_columns(calls), ZERO_WORD, salt)
            if (ready_at := await self.read_one("getTimestamp", operation_id)) != DONE:
                break
        return Operation(operation_id, tuple(calls), salt, ready_at)

    async def next_calls(self, calls: Sequence[CallContract]) -> NextCalls:
        """Return what must be sent now so that the timelock makes these calls."""
        operation = await self.operation(calls)
        schedule = None
        if operation.ready_at == UNSET:
            delay_s = await self.delay_s()
            schedule = self.build_schedule_call(operation, delay_s)
            is_due = delay_s == 0
        else:
            is_due = operation.ready_at <= (await self.chain.head()).timestamp
        return NextCalls(operation, schedule, self.build_execute_call(operation) if is_due else None)

    def build_schedule_call(self, operation: Operation, delay_s: int) -> CallContract:
        """Build the call that schedules an operation."""
        columns = _columns(operation.calls)
        return self.build_call("scheduleBatch", *columns, operation.predecessor, operation.salt, delay_s)

    def build_execute_call(self, operation: Operation) -> CallContract:
        """Build the call that executes an operation. The sender supplies the ether of the operation's calls."""
        wei = sum(call.value_wei for call in operation.calls)
        # Other tools schedule a single call with `schedule`, which gives it another ID.
        function = "execute" if self._id_as(operation, "execute") == operation.id else "executeBatch"
        return self.build_call(function, *_arguments(operation, function), value_wei=wei)

    def with_salt(self, operation: Operation, given: bytes | None = None) -> Operation | None:
        """Return the operation with the salt that produces its ID, or None if no known salt does.

        OpenZeppelin logs the salt only since version 4.9. The other candidates are the salts that `operation` uses.
        """
        counted = (number.to_bytes(WORD_BYTES, "big") for number in range(COUNTED_SALTS))
        for salt in (given or operation.salt, operation.salt, *counted):
            candidate = replace(operation, salt=salt)
            if operation.id in (self._id_as(candidate, "execute"), self._id_as(candidate, "executeBatch")):
                return candidate
        return None

    def _id_as(self, operation: Operation, function: str) -> bytes:
        """Return the ID that an executing function computes: the hash of its encoded arguments."""
        return keccak(self.contract.encode_call(function, *_arguments(operation, function))[SELECTOR_BYTES:])

    async def find_operation(self, operation_id: bytes, ready_at: int, earliest: int) -> Operation | None:
        """Return an open operation, or None if it was scheduled before the time `earliest`. Raises ChainError.

        Most operations wait exactly the minimum delay, so the search starts that long before `ready_at`. It continues
        forwards, in case the minimum was shorter then, and finally backwards.
        """
        head = await self.chain.head()
        expected_at = ready_at - await self.delay_s()
        expected = await first_block_since(self.chain, head, expected_at)
        ready = await first_block_since(self.chain, head, ready_at + 1)
        logs = await self._first_logs_of(operation_id, expected, ready, newest_first=False)
        if not logs:
            floor = await first_block_since(self.chain, head, earliest)
            logs = await self._first_logs_of(operation_id, floor, expected, newest_first=True)
        return next(iter(await self.open_operations(logs)), None)

    async def _first_logs_of(
        self, operation_id: bytes, first: BlockNumber, last: BlockNumber, newest_first: bool
    ) -> Sequence[ChainLog]:
        """Return an operation's logs in the first block range that schedules it."""
        read = partial(self.chain.logs_matching, self.address, (None, operation_id))
        scheduled = self.contract.event_topic("CallScheduled")
        async for _, logs in search_in_ranges(read, first, last, newest_first=newest_first):
            if any(log.topics[0] == scheduled for log in logs):
                return logs
        return ()

    async def open_operations(self, logs: Sequence[ChainLog]) -> list[Operation]:
        """Return the operations that these logs schedule and that are neither executed nor cancelled, oldest first."""
        scheduled: dict[bytes, dict[int, dict[str, Any]]] = {}
        salts: dict[bytes, bytes] = {}
        for log in logs:
            name, fields = self.contract.event(list(log.topics), log.data) or ("", {})
            if name == "CallScheduled":
                scheduled.setdefault(fields["id"], {})[fields["index"]] = fields
            elif name == "CallSalt":
                salts[fields["id"]] = fields["salt"]
        operations = []
        for operation_id, events in scheduled.items():
            if (ready_at := await self.read_one("getTimestamp", operation_id)) > DONE:
                calls = tuple(CallContract(e["target"], e["data"], e["value"]) for e in events.values())
                salt = salts.get(operation_id, ZERO_WORD)
                operations.append(Operation(operation_id, calls, salt, ready_at, events[0]["predecessor"]))
        return operations


def _columns(calls: Sequence[CallContract]) -> tuple[list[str], list[int], list[bytes]]:
    return [str(call.to) for call in calls], [call.value_wei for call in calls], [call.data for call in calls]


def _arguments(operation: Operation, function: str) -> tuple[Any, ...]:
    columns = _columns(operation.calls)
    calls = columns if function == "executeBatch" else tuple(column[0] for column in columns)
    return (*calls, operation.predecessor, operation.salt)
