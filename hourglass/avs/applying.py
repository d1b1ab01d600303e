"""Sends the transactions that one account may send, and hands the others to their senders."""

import glob
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import Literal

from hourglass.avs.deployment import AvsDeployment, AvsSite
from hourglass.avs.file_writing import write_record
from hourglass.avs.planning.changes import Change
from hourglass.avs.record import record_path
from hourglass.avs.steps import AvsPlan, make_plan
from hourglass.avs.steps.own_tables import plan_upkeep
from hourglass.avs.steps.ownership import proposers
from hourglass.chain.contracts.call_descriptions import describe_call
from hourglass.chain.contracts.safe import SafeCall
from hourglass.chain.contracts.timelock import Timelock
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.nonces import NonceTracker
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, RevertedError
from hourglass.operations.progress import Progress
from hourglass.operations.safe.files import write_batch
from hourglass.operations.safe.simulation import SimulatedBatch, is_safe, verify_calls
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error, unusable_key_error
from hourglass.workflow.identifiers import Address, TxHash


@dataclass(frozen=True, slots=True)
class NextBatch:
    """Transactions that one account can send now, in order."""

    sender: Address | None
    """The account, or None if anyone may send them."""
    transactions: tuple[Change, ...]
    ready_at: int = 0
    """The time until which the timelock holds its next operation. If it is set, there is nothing to send."""
    held: int = 0
    """The number of changes that the timelock holds until `ready_at`."""
    contents: Mapping[Change, str] = field(default_factory=dict)
    """The description of each operation's changes, by the first transaction that advances the operation."""


async def next_turn(site: AvsSite, changes: Sequence[Change]) -> NextBatch:
    """Return the next transactions for a chain that has changes. Raises ChainError."""
    # A multisig then cancels an operation and schedules its replacement in one batch.
    cancellations = [change for change in changes if change.is_cancellation]
    others = [change for change in changes if not change.is_cancellation] or cancellations
    sender = others[0].sender
    same_sender = tuple(takewhile(lambda change: change.sender == sender, others))
    if sender != site.timelock:
        return NextBatch(sender, same_sender)
    timelock = await Timelock.find(site.chain, site.timelock)
    (owner, *_) = await proposers(site)
    assert timelock is not None, "deployments precede the timelock's calls"
    transactions = cancellations
    contents = {}
    held: Counter[int] = Counter()
    groups = _group_operations(same_sender, has_delay=await timelock.delay_s() > 0)
    steps = [await timelock.next_calls([change.call for change in group]) for group in groups]
    shared = None if groups[-1][0].is_separate else steps[-1].operation
    for group, due in zip(groups, steps, strict=True):
        # The next batch executes such an operation, because the shared one may replace this batch's sender.
        follows = shared if group[0].follows_shared else None
        execute = None if follows else due.execute
        calls = [
            Change(site.chain_id, f"{verb} the timelock operation 0x{due.operation.id.hex()}", call, owner)
            for verb, call in (("schedule", due.schedule), ("execute", execute))
            if call is not None
        ]
        if calls:
            contents[calls[0]] = "; ".join(change.description for change in group)
        transactions += calls
        held[max(due.operation.ready_at, follows.ready_at if follows else 0)] += len(group)
    if transactions:
        return NextBatch(owner, tuple(transactions), contents=contents)
    return NextBatch(owner, (), *min(held.items()))


def _group_operations(changes: Sequence[Change], *, has_delay: bool) -> list[list[Change]]:
    """Split a timelock's calls into operations. A new timelock needs only one, which ends by setting the delay."""
    if not has_delay:
        return [list(changes)]
    groups = [[change] for change in changes if change.is_separate]
    shared = [change for change in changes if not change.is_separate]
    # The shared operation comes last, because it may change the owner or the delay.
    return [*groups, shared] if shared else groups


@dataclass(frozen=True, slots=True)
class SentChange:
    """A change whose transaction has been mined."""

    chain_id: int
    description: str
    gas_used: int
    transaction: TxHash


@dataclass(frozen=True, slots=True)
class Wait:
    """Something that a chain's remaining changes wait for."""

    chain_id: int
    waits_for: Literal["upkeep", "timelock", "signature"]
    detail: str


@dataclass(frozen=True, slots=True)
class UnsignedBatch:
    """The files of a batch that another account must sign."""

    chain_id: int
    signer: Address
    file: Path
    """The batch, in the format of the Safe's Transaction Builder."""
    calldata_file: Path
    caveats: tuple[str, ...]


@dataclass(slots=True)
class Applier:
    """One run of `hourglass avs apply`. It keeps no state between runs except the record."""

    deployment: AvsDeployment
    avs_file: Path
    account: SigningAccount | None
    progress: Progress
    sent: list[SentChange] = field(default_factory=list)
    waiting: list[Wait] = field(default_factory=list)
    batches: list[UnsignedBatch] = field(default_factory=list)
    """The files written for other accounts to sign."""
    _key_holders: dict[int, Address] = field(default_factory=dict)
    """The ordinary account whose signature each chain waits for."""
    _senders: dict[int, TransactionSender] = field(default_factory=dict)

    async def finish_previous_run(self) -> None:
        """Wait for the account's pending transactions, whose effects a plan would not see. Raises ChainError."""
        if self.account is None:
            return
        for site in self.deployment.sites.values():
            sender = self._senders[site.chain_id] = TransactionSender(
                site.chain,
                self.account,
                timeout_s=site.config.transaction_timeout_s,
                nonces=NonceTracker(fee_bump_after_s=site.config.transaction_patience_s),
                spending=SpendingLimits(max_fee_gwei=site.config.max_fee_gwei),
            )
            label = f"Waiting for pending transactions on chain {site.chain_id}"
            await self.progress.during(label, sender.finish_previous_run())

    async def run(self, plan: AvsPlan) -> AvsPlan:
        """Take every chain as far as this account can, and return the remaining plan. Raises HourglassError."""
        await write_record(record_path(self.avs_file), self.deployment)
        # Destination chains come first, so that they are never missing a contract once the source chain is live.
        for site in reversed(list(self.deployment.sites.values())):
            self._remove_batch_files(site)
            while changes := plan.changes_on(site.chain_id):
                turn = await next_turn(site, changes)
                if not self._may_send(turn):
                    await self._hand_over(site, turn)
                    break
                for change in turn.transactions:
                    await self._send(site, change)
                await write_record(record_path(self.avs_file), self.deployment)
                plan = await make_plan(self.deployment)
        return plan

    async def keep_tables(self, approved_wei: int, *, may_fund: bool) -> bool:
        """Send the due refreshes and top-ups, and return True if any was sent. Raises ChainError.

        A call that this account cannot pay for is left waiting, because the AVS's changes do not depend on it. Without
        `may_fund`, so is each top-up. Together, the top-ups send at most `approved_wei`, which the plan has shown.
        """
        sent_before = len(self.sent)
        for change in await plan_upkeep(self.deployment):
            site = self.deployment.sites[change.chain_id]
            wei = change.call.value_wei
            if wei > approved_wei:
                problem: str | None = "The plan did not show that amount, so run this command again."
            else:
                approved_wei -= wei
                problem = await self._send_upkeep(site, change, may_fund=may_fund)
            if problem is not None:
                detail = f"Someone must {change.description}. {problem}"
                self.waiting.append(Wait(site.chain_id, "upkeep", detail))
        return len(self.sent) > sent_before

    async def _send_upkeep(self, site: AvsSite, change: Change, *, may_fund: bool) -> str | None:
        """Send one call of the upkeep. Return the reason why the account cannot send it, or None."""
        if self.account is None:
            return "Run this command with any --key."
        if change.call.value_wei and not may_fund:
            return "Send the ether with a plain transfer, or run this command with the key that the changes need."
        try:
            await self._send(site, change)
        except ChainError as error:
            if error.reason is Reason.INSUFFICIENT_FUNDS:
                return "The account has too little ether."
            # The cause of a mined transaction's revert is not always known. If an aggregator has sent the refresh
            # first, it is no longer due.
            if not isinstance(error, RevertedError) or change in await plan_upkeep(self.deployment):
                raise
        return None

    @property
    def needs_another_key(self) -> bool:
        """True if this run has sent nothing, and the next changes need another account's key."""
        return not self.sent and bool(self._key_holders)

    def require_useful_key(self) -> None:
        """Raise ConfigError if the account sent nothing, and another account's key is needed."""
        if self.account is None or not self.needs_another_key:
            return
        needed = " and ".join(f"{holder} on chain {chain}" for chain, holder in self._key_holders.items())
        files = ", ".join(str(batch.file) for batch in self.batches if batch.chain_id in self._key_holders)
        error = unusable_key_error(
            f"--key belongs to {self.account.address}, but the next transactions must come from {needed}. "
            "Nothing was sent."
        )
        error.advice = f"Pass that account's key with --key, or send the calls in {files} from it."
        raise error

    def _may_send(self, turn: NextBatch) -> bool:
        if self.account is None and turn.sender is None:
            raise invalid_config_error(
                f"Deploying needs an account: set `key` in {self.avs_file}, or pass --key."
            )
        return (
            self.account is not None
            and bool(turn.transactions)
            and turn.sender in (None, self.account.address)
        )

    async def _send(self, site: AvsSite, change: Change) -> None:
        if any(
            sent.chain_id == site.chain_id and sent.description == change.description for sent in self.sent
        ):
            detail = (
                f"On chain {site.chain_id}, the call to {change.description} was mined but had no effect."
            )
            raise ChainError(Reason.TRANSACTION_FAILED, detail)
        self.progress.note(f"On chain {site.chain_id}: {change.description}")
        try:
            receipt = await self.progress.during("Sending", self._senders[site.chain_id].send(change.call))
        except RevertedError:
            # Someone else may have sent the same deployment first, which has the same result.
            if change.creates is None or not await site.chain.has_code(change.creates):
                raise
            return
        self.sent.append(SentChange(site.chain_id, change.description, receipt.gas_used, receipt.tx_hash))

    async def _hand_over(self, site: AvsSite, turn: NextBatch) -> None:
        if turn.ready_at:
            text = f"The timelock holds {turn.held} changes until {format_timestamp(turn.ready_at)}."
            self.waiting.append(Wait(site.chain_id, "timelock", text))
            return
        sender = turn.sender
        chain = site.chain
        assert sender is not None
        calls = [
            SafeCall(
                change.call.to,
                0,
                change.call.data,
                describe_call(change.call, chain)[0],
                f"{change.description}: {turn.contents[change]}"
                if change in turn.contents
                else change.description,
            )
            for change in turn.transactions
        ]
        if await is_safe(chain.rpc, sender):
            batches = await self.progress.during("Verifying the batch", verify_calls(chain, sender, calls))
            how = "Import {} into the Safe's Transaction Builder, and execute the calls in order."
        else:
            batches = [SimulatedBatch(site.chain_id, calls, gas=0, block=0, part=1, parts=1)]
            self._key_holders[site.chain_id] = sender
            how = "Pass that account's key with --key, or send the calls in {} from it."
        files = [self._batch_file(batch) for batch in batches]
        for batch, file in zip(batches, files, strict=True):
            written = write_batch(batch, sender, file)
            self.batches.append(
                UnsignedBatch(
                    site.chain_id, sender, written.file, written.calldata_file, tuple(written.caveats)
                )
            )
        actions = "; ".join(change.description for change in turn.transactions)
        detail = f"{sender} must {actions}. {how.format(' and then '.join(map(str, files)))}"
        self.waiting.append(Wait(site.chain_id, "signature", detail))

    def _batch_file(self, batch: SimulatedBatch) -> Path:
        part = f".part{batch.part}" if batch.parts > 1 else ""
        return self.avs_file.with_suffix(f".{batch.chain_id}{part}.safe.json")

    def _remove_batch_files(self, site: AvsSite) -> None:
        for ending in ("safe.json", "safe.txt", "part*.safe.json", "part*.safe.txt"):
            for file in self.avs_file.parent.glob(
                f"{glob.escape(self.avs_file.stem)}.{site.chain_id}.{ending}"
            ):
                file.unlink()
