"""Makes calls on behalf of a contract's owner, which is either the command's account or a timelock."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from hourglass.chain.calls import CallContract, Receipt
from hourglass.chain.contracts.timelock import Timelock
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class OwnerStep:
    """The step that `send_as_owner` took."""

    state: Literal["done", "scheduled", "waiting"]
    """The calls have taken effect, were scheduled by this step, or were scheduled earlier and are not due yet."""
    receipt: Receipt | None = None
    """The receipt of the last transaction, if one was sent."""
    timelock: Address | None = None
    operation: bytes = b""
    ready_at: int = 0

    @property
    def is_done(self) -> bool:
        """True if the calls have taken effect."""
        return self.state == "done"

    def fields(self) -> dict[str, Any]:
        """Return the step as fields of a command's output."""
        fields = {"state": self.state}
        if self.timelock is None:
            return fields
        operation = {"timelock": str(self.timelock), "operation": "0x" + self.operation.hex()}
        ready = {"ready at": format_timestamp(self.ready_at), "next": "Run the command again at that time."}
        return {**fields, **operation, **({} if self.is_done else ready)}


async def choose_owner(payer: Payer, holders: Iterable[Address]) -> Address | None:
    """Return the holder of a role through which the account can act: itself, or a timelock in which it proposes."""
    holders = list(holders)
    if payer.address in holders:
        return payer.address
    for holder in holders:
        timelock = await Timelock.find(payer.chain, holder)
        if timelock is not None and await timelock.has_role("PROPOSER_ROLE", payer.address):
            return holder
    return None


async def send_as_owner(
    payer: Payer,
    owner: Address,
    calls: Sequence[CallContract],
    precondition: Callable[[], Awaitable[None]] | None = None,
) -> OwnerStep:
    """Take the next step towards making calls from `owner`. Works with a key and with `--safe`.

    If `owner` is the payer, the calls are sent. If it is a timelock, the first run schedules the calls as one
    operation, and a run after the delay executes it. Pass the same calls each time, and only while their effect is
    missing: after the execution, another run schedules them again.

    `precondition` runs just before the calls would take effect, and prevents that by raising an error.

    Raises:
        ConfigError: `owner` is neither the payer nor a timelock in which the payer may propose.
        ChainError: An RPC request or a transaction failed.
    """
    if owner == payer.address or not calls:
        if precondition is not None:
            await precondition()
        receipts = [await payer.send(call) for call in calls]
        return OwnerStep("done", receipts[-1] if receipts else None)
    chain = payer.chain
    timelock = await Timelock.find(payer.chain, owner)
    if timelock is None:
        raise invalid_config_error(
            f"On chain {chain.chain_id}, only {owner} may do this, and the account is {payer.address}. Pass that "
            f"account's key with --key, or, if it is a Safe, pass --safe {owner}."
        )
    due = await timelock.next_calls(calls)
    receipt = None
    if due.schedule is not None:
        if not await timelock.has_role("PROPOSER_ROLE", payer.address):
            raise invalid_config_error(
                f"On chain {chain.chain_id}, only the timelock {owner} may do this, and {payer.address} may not "
                "propose operations to it. Pass a proposer with --safe or --key."
            )
        for call in calls[:1]:
            # Fail now instead of after the delay. Later calls may depend on the first, so they cannot be tried.
            if not call.value_wei:
                await chain.estimate_gas(call, owner)
        receipt = await payer.send(due.schedule, "Scheduling the operation")
        due = await timelock.next_calls(calls)
    operation = due.operation
    if due.execute is None:
        return OwnerStep(
            "scheduled" if receipt else "waiting", receipt, owner, operation.id, operation.ready_at
        )
    if precondition is not None:
        await precondition()
    receipt = await payer.send(due.execute, "Executing the operation")
    return OwnerStep("done", receipt, owner, operation.id, operation.ready_at)
