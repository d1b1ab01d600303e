"""Reads which of an account's contracts belong to the workflows that it closes, and which services it keeps."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from hourglass.chain.events.execution_events import find_block_at_time
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.operations.cancelling import find_running
from hourglass.operations.insurance.executions import find_buyer_accounts
from hourglass.operations.pay.credit import AnyVault, find_vaults
from hourglass.operations.pay.locks import VaultLock, find_locks
from hourglass.operations.payer import Payer
from hourglass.operations.releases.history import events_since
from hourglass.operations.running_executions import recent_versions
from hourglass.operations.schedules.history import find_end_block
from hourglass.operations.schedules.owned import OwnedAccount, find_owned_accounts
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import WorkflowExecutionStarted, WorkflowRegistered
from hourglass.workflow.identifiers import WORD_BYTES, Address, ChainTime
from hourglass.workflow.release import release_of
from hourglass.workflow.schedules.terms import DAY_S

IN_USE_DAYS = 30
"""A workflow cannot be unregistered, so one without a schedule counts as a service this long after a start."""

WorkflowKey = tuple[Address, str]
"""A workflow's creator and name."""


@dataclass(frozen=True, slots=True)
class Scope:
    """An account's standing on the source chain."""

    payer: Payer
    names: tuple[str, ...]
    """The workflows to close."""
    registered: Mapping[str, RegisteredWorkflow]
    """The latest version of each of the account's workflows."""
    accounts: Sequence[OwnedAccount]
    buyer_accounts: Sequence[Address]
    """The contracts that start the account's insured executions."""
    vaults: Sequence[AnyVault]
    locks: Sequence[VaultLock]
    others: Mapping[WorkflowKey, str]
    """The services that continue, each with the evidence that it is in use."""
    now: int

    @property
    def initiators(self) -> set[Address]:
        """The accounts whose executions the owner cancels. Cancelling an insured execution would forfeit its payout."""
        return {self.payer.address, *(account.address for account in self.accounts)}

    @property
    def own_others(self) -> list[RegisteredWorkflow]:
        """The services that continue, and that the account has created."""
        return [own for name, own in self.registered.items() if (self.payer.address, name) in self.others]

    @property
    def unused(self) -> list[str]:
        """The registered workflows that are neither closed nor count as a service."""
        owner = self.payer.address
        return [
            name for name in self.registered if name not in self.names and (owner, name) not in self.others
        ]

    @property
    def closed_projects(self) -> list[str]:
        """The workflows of the projects that end entirely."""
        continuing = {name for key in self.others for name in self.project_of(key)}
        ending = (name for workflow in self.names for name in self.project_of((self.payer.address, workflow)))
        return [name for name in dict.fromkeys(ending) if name not in continuing]

    def project_of(self, workflow: WorkflowKey) -> list[str]:
        """Return the owner's workflows that have the same release as this one, or none if it is another creator's."""
        project = {name: release_of(version.definition) or name for name, version in self.registered.items()}
        own = project.get(workflow[1]) if workflow[0] == self.payer.address else None
        return [name for name in project if project[name] == own]

    def closes(self, workflow: WorkflowKey) -> bool:
        """Return True for one of the workflows to close."""
        return workflow[0] == self.payer.address and workflow[1] in self.names

    def includes(self, workflow: WorkflowKey) -> bool:
        """Return True if a workflow's money returns. The last service takes what earlier ones have left."""
        return not self.others or self.closes(workflow)

    def explain_need(self, workflows: Collection[WorkflowKey]) -> str:
        """Return why shared money stays for these services."""
        users = "; ".join(f"{sanitize_for_terminal(key[1])} ({self.others[key]})" for key in workflows)
        return f"Other services still need it: {users}. It returns when you close them too."


async def read_registered(payer: Payer) -> dict[str, RegisteredWorkflow]:
    """Return the latest version of each workflow that the payer has registered. Raises ChainError."""
    topics = None, [payer.address.rjust(WORD_BYTES, b"\0")]
    events = events_since(payer.chain, ChainTime(0), "WorkflowRegistered", topics, payer.progress)
    latest = {
        logged.event.name: logged.event.workflow_id
        async for logged in events
        if isinstance(logged.event, WorkflowRegistered)
    }
    return {name: version for name, id_ in latest.items() if (version := await payer.chain.workflow(id_))}


async def read_scope(payer: Payer, names: Sequence[str], former: Collection[str] = ()) -> Scope:
    """Read the account's standing. Raises ChainError.

    `former` names the workflows that were removed from the project. They are closed too unless they still run,
    because a workflow may have moved to another project.
    """
    chain = payer.chain
    owner = payer.address
    accounts = await find_owned_accounts(chain, payer.network.chain, owner)
    buyer_accounts = await find_buyer_accounts(payer)
    vaults = await find_vaults(chain)
    initiators = [owner, *(account.address for account in accounts)]
    locks = await find_locks(vaults, [*initiators, *buyer_accounts])
    now = (await chain.head()).timestamp
    others = {
        account.workflow: f"schedule {account.address}"
        for account in accounts
        if account.workflow and not account.has_ended
    }
    for lock in locks:
        if lock.due_at is None and lock.payer in initiators:
            others.setdefault((lock.creator, lock.workflow), f"running execution 0x{lock.execution.hex()}")
    registered = await read_registered(payer)
    for name, latest in registered.items():
        if name in names or (owner, name) in others:
            continue
        if running := await find_running(payer, owner, name, initiators):
            others[owner, name] = f"running execution 0x{running[0].hex()}"
        elif name not in former and await _is_in_use(payer, latest, accounts, now):
            others[owner, name] = f"started within {IN_USE_DAYS} days"
    others = {key: evidence for key, evidence in others.items() if key[0] != owner or key[1] not in names}
    closed = *names, *(name for name in former if (owner, name) not in others)
    return Scope(payer, closed, registered, accounts, buyer_accounts, vaults, locks, others, now)


async def _is_in_use(
    payer: Payer, latest: RegisteredWorkflow, accounts: Sequence[OwnedAccount], now: int
) -> bool:
    """Return True if the payer, or a starter that it trusts, has started the workflow recently.

    Starts from before the end of the workflow's last schedule do not count, because ending it stopped that service.
    """
    chain = payer.chain
    since = ChainTime(max(0, now - IN_USE_DAYS * DAY_S))
    ids = [version.workflow_id for version in await recent_versions(chain, latest)]
    first = await find_block_at_time(chain, since)
    key = (payer.address, latest.definition.name)
    ends = [await find_end_block(chain, own.address, first) for own in accounts if own.workflow == key]
    starters = {
        logged.event.initiator
        async for logged in events_since(
            chain, since, "WorkflowExecutionStarted", (None, ids), payer.progress
        )
        if isinstance(logged.event, WorkflowExecutionStarted) and logged.block >= max(ends, default=0)
    }.difference(account.address for account in accounts)
    if payer.address in starters:
        return True
    if (deliveries := await open_deliveries(chain, payer.network.chain)) is not None:
        for starter in starters:
            if await deliveries.is_sponsored_starter(payer.address, starter):
                return True
    return False
