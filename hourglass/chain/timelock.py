"""A client for OpenZeppelin's `TimelockController`: builds, finds and lists its operations."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count
from typing import Any

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.chain.port import ChainLog
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber

ZERO_WORD = bytes(WORD_BYTES)
UNSET, DONE = 0, 1
"""The values of `getTimestamp` for an operation that is unknown or cancelled, and for an executed one."""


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
    async def find(cls, chain: EvmChain, address: Address) -> "Timelock | None":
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
        operation, schedule = await self.operation(calls), None
        if operation.ready_at == UNSET:
            delay_s = await self.delay_s()
            schedule, is_due = self.build_schedule_call(operation, delay_s), delay_s == 0
        else:
            is_due = operation.ready_at <= (await self.chain.head()).timestamp
        return NextCalls(operation, schedule, await self.build_execute_call(operation) if is_due else None)

    def build_schedule_call(self, operation: Operation, delay_s: int) -> CallContract:
        """Build the call that schedules an operation."""
        columns = _columns(operation.calls)
        return self.build_call("scheduleBatch", *columns, operation.predecessor, operation.salt, delay_s)

    async def build_execute_call(self, operation: Operation) -> CallContract:
        """Build the call that executes an operation. The sender supplies the ether of the operation's calls."""
        rest, wei = (operation.predecessor, operation.salt), sum(call.value_wei for call in operation.calls)
        columns = _columns(operation.calls)
        if await self.read_one("hashOperationBatch", *columns, *rest) == operation.id:
            return self.build_call("executeBatch", *columns, *rest, value_wei=wei)
        # Other tools schedule a single call with `schedule`, which gives it another ID.
        return self.build_call("execute", *(column[0] for column in columns), *rest, value_wei=wei)

    async def open_operations(self, first: BlockNumber, last: BlockNumber) -> list[Operation]:
        """Return the operations scheduled in these blocks that are neither executed nor cancelled, oldest first."""
        scheduled: dict[bytes, dict[int, dict[str, Any]]] = {}
        salts: dict[bytes, bytes] = {}

        async def read(start: BlockNumber, end: BlockNumber) -> tuple[ChainLog, ...]:
            return await self.chain.logs_matching(self.address, (), start, end)

        async for _, logs in read_in_ranges(read, first, last, size=sparse_search_range_size()):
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
