"""Gets a release's schedules listed in the trust policies that name their starters.

A consumer rejects the executions of an unlisted schedule after they were certified and charged.
"""

from collections.abc import AsyncIterator, Mapping, Sequence, Set
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass

from hourglass.chain.contracts.account_code import is_contract_account
from hourglass.chain.contracts.timelock import Timelock
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.consumer_lookup import consumer_slots, read_consumers
from hourglass.operations.declared.plan import Blocker, Starters, Step
from hourglass.operations.payer import Payer
from hourglass.operations.policies.causes import objection_to_starter
from hourglass.operations.policies.finding import FoundPolicy, open_policies
from hourglass.operations.timelocked import choose_owner, send_as_owner
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Listing:
    """The changes that one policy's list of starters needs."""

    site: FoundPolicy
    workflow: str
    owner: Address
    is_permitted: bool
    """True if the account owns the policy, or proposes in the timelock that does."""
    planned: Sequence[str]
    """A phrase for each starter that does not exist yet."""
    missing: Sequence[Address]
    listed: Set[Address]

    def covers(self, later: Listing) -> bool:
        """Return True if consent to this step extends to a later listing, which undoes no removal since then."""
        is_same_policy = str(self.site.policy) == str(later.site.policy)
        return (
            self.is_permitted
            and is_same_policy
            and all(
                starter in self.missing or (self.planned and starter not in self.listed)
                for starter in later.missing
            )
        )

    def to_step(self) -> Step:
        """Return the step of a plan. Listing an existing starter needs consent, because it may have been removed."""
        policy = self.site.policy
        starters = " and ".join((*map(str, self.missing), *self.planned))
        text = f"the policy {policy.address} accept executions of {self.workflow} from {starters}"
        if not self.is_permitted:
            text = f"Have its owner {self.owner} let {text}, with `hourglass policy allow-starter`."
        elif self.owner == self.site.payer.address:
            text = f"Let {text}."
        else:
            text = f"Let {text}, through the timelock {self.owner}. That takes a second run after its delay."
        return Step(policy.chain.chain_id, text, None, is_routine=not (self.is_permitted and self.missing))

    @property
    def problem(self) -> str:
        """The sentence that names the missing starters."""
        starters = " and ".join(map(str, self.missing))
        return f"The policy {self.site.policy} rejects executions of {self.workflow} from {starters}."

    async def advance(self, source_id: int, may_send: bool) -> Blocker | None:
        """Send what the account may send, and return what remains. Raises ConfigError or ChainError."""
        policy = self.site.policy
        payer = self.site.payer
        problem = self.problem
        if self.is_permitted and may_send:
            calls = [policy.build_call("allowStarter", str(starter), True) for starter in self.missing]
            if (step := await send_as_owner(payer, self.owner, calls)).is_done:
                return None
            ready_at = format_timestamp(step.ready_at)
            return Blocker(
                f"{problem} The timelock {self.owner} lists them if you publish again at {ready_at}."
            )
        party = f"Its owner {self.owner} must run"
        option = "--key OWNER_KEY"
        if await Timelock.find(policy.chain, self.owner):
            party = f"A proposer of the timelock {self.owner} must run, now and again after its delay"
        elif await is_contract_account(policy.chain, self.owner):
            option = f"--safe {self.owner}"
        if policy.chain.chain_id != source_id:
            option = f"--chain {policy.chain.chain_id} {option}"
        commands = (
            f"hourglass policy allow-starter {policy.address} {starter} {option}" for starter in self.missing
        )
        return Blocker(f"{problem} {party}:", tuple(commands))


@asynccontextmanager
async def open_listings(
    payer: Payer,
    definitions: Sequence[WorkflowDefinition],
    starters: Mapping[str, Starters],
    *,
    is_registered: bool = False,
) -> AsyncIterator[tuple[list[Listing], list[Blocker]]]:
    """Yield a listing for each policy that lacks a starter, and what no listing can mend. Raises ChainError."""
    listings = list[Listing]()
    blockers = list[Blocker]()
    unread = list[int]()
    async with AsyncExitStack() as stack:
        for definition in definitions:
            name = definition.name
            own = starters.get(definition.name, Starters())
            if not (own.existing or own.planned):
                continue
            consumers = consumer_slots(definition, payer.chain.chain_id)
            if is_registered and (latest := await payer.chain.latest_workflow(payer.address, name)):
                # A definition does not name the feeds that were deployed after its registration.
                consumers = await read_consumers(payer, latest)
            opening = open_policies(payer, name, consumers.values(), is_strict=False, unread=unread)
            for site in await stack.enter_async_context(opening):
                if not await (policy := site.policy).read_one("listsStarters"):
                    continue
                listed = {address for address in own.existing if await policy.read_one("isStarter", address)}
                missing = []
                # A timelock finds its operation again only if the calls have the same order.
                for starter in sorted(own.existing - listed):
                    if objection := await objection_to_starter(payer.chain, starter):
                        blockers.append(Blocker(f"The policy {policy} must not list {starter}. {objection}"))
                    else:
                        missing.append(starter)
                if missing or own.planned:
                    owner = await policy.read_one("owner")
                    is_permitted = await choose_owner(site.payer, [owner]) is not None
                    listings.append(Listing(site, name, owner, is_permitted, own.planned, missing, listed))
        blockers += [
            Blocker(
                f"The policies on chain {chain_id} cannot be read, and may reject the schedules. Restore its endpoint."
            )
            for chain_id in sorted(set(unread))
        ]
        yield listings, blockers


async def admit_starters(
    payer: Payer,
    definitions: Sequence[WorkflowDefinition],
    starters: Mapping[str, Starters],
    reviewed: Sequence[Listing] = (),
) -> list[Blocker]:
    """List the starters that the `reviewed` steps cover, and return what remains. Raises ConfigError or ChainError."""
    async with open_listings(payer, definitions, starters, is_registered=True) as (listings, blockers):
        with payer.progress.resumable():
            for listing in (incomplete for incomplete in listings if incomplete.missing):
                may_send = any(earlier.covers(listing) for earlier in reviewed)
                blockers += filter(None, [await listing.advance(payer.chain.chain_id, may_send)])
    return blockers
