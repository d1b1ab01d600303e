"""Proposes definitions to their consumers' trust policies, and waits until the policies admit them.

A version is registered only afterwards. Schedules and streams switch to a new version at once, and consumers would
reject its results until the delay ends. All state is on the chains, so a second run continues where the first stopped.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from math import inf

from hourglass.certificate.digests import definition_hash
from hourglass.chain.loop_time import loop_time
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.delivery.contracts.trust_policy import PolicyState
from hourglass.operations.consumer_lookup import consumer_slots
from hourglass.operations.payer import Payer
from hourglass.operations.policies.finding import FoundPolicy, open_policies
from hourglass.operations.policies.objections import objection_to_proposal
from hourglass.operations.review.network_checks import PlannedRegistration
from hourglass.operations.safe_mode import is_for_safe
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition

POLL_S = 2.0
QUIET_WAIT_S = 2.0
"""Delays up to this length, as on a local network, are waited for without a message."""


@dataclass(slots=True)
class PolicyProposal:
    """The progress of one definition in one policy."""

    site: FoundPolicy
    definition: WorkflowDefinition
    admitted_at: int = 0
    """The timestamp at which the policy admits the definition, or 0 if it trusts the definition already."""
    ready_at: float = inf
    """The same moment on the event loop's clock. An idle chain mines no block that would show that it has passed."""
    retirement: str = ""
    """A sentence about the time at which the policy retires the registered version, if it is known."""

    @property
    def hash(self) -> bytes:
        """The definition's hash."""
        return definition_hash(self.definition)

    def as_json(self) -> dict[str, object]:
        """Return the proposal as a record of a command's output."""
        return {
            "workflow": self.definition.name,
            "policy": str(self.site.policy.address),
            "chain id": self.site.policy.chain.chain_id,
            "admitted at": format_timestamp(self.admitted_at),
        }

    async def check(self, creator: Payer) -> bool:
        """Return True if the definition must be proposed. Raises ConfigError if it would fail or break a feed."""
        policy = self.site.policy
        account = self.site.payer.address
        state = await policy.state()
        if self.hash in (state.current, state.pending):
            return False
        if obstacle := state.obstacle_for(account):
            raise self._refusal(obstacle)
        if objection := await objection_to_proposal(
            creator.chain, [creator.address], policy, state, account, self.definition
        ):
            raise self._refusal(objection)
        try:
            await policy.chain.estimate_gas(policy.build_propose_call(self.definition), account)
        except RevertedError as error:
            raise self._refusal(f"the definition breaks its rules: {error.detail.rstrip('.')}") from error
        return True

    async def describe_pending(self, creator: Payer) -> str:
        """Return what the policy's pending proposal means for this definition, or "" if there is none."""
        policy = self.site.policy
        name = self.definition.name
        state = await policy.state()
        if state.pending is None:
            return ""
        if state.current == self.hash:
            return _describe_rival(self.site, state)
        admitted_at = format_timestamp(state.admitted_at)
        if state.pending != self.hash:
            return f"Policy {policy} admits another definition at {admitted_at}. Publishing replaces that proposal."
        text = f"Policy {policy} admits this definition of {name} at {admitted_at}, and only then is it registered."
        latest = await creator.chain.latest_workflow(creator.address, name)
        if latest is not None and latest.definition_hash == state.current:
            retired_at = format_timestamp(state.admitted_at + state.rules.overlap_s)
            text += f" Version {latest.version} retires at {retired_at}."
        return text

    async def refresh(self) -> PolicyState:
        """Update `ready_at` from the chain. Raises ConfigError if the proposal was vetoed or replaced."""
        policy = self.site.policy
        state = await policy.state()
        if state.current == self.hash:
            self.admitted_at = 0
            self.ready_at = -inf
        elif state.pending != self.hash:
            raise self._refusal(
                "the proposal was vetoed" if state.is_blocked else "another proposal replaced it"
            )
        elif await policy.is_trusted_throughout(self.hash, state.admitted_at):
            self.admitted_at = 0
            self.ready_at = -inf
        else:
            left_s = state.admitted_at - (await policy.chain.head()).timestamp
            earlier = self.ready_at if self.admitted_at == state.admitted_at else inf
            self.admitted_at = state.admitted_at
            self.ready_at = min(earlier, loop_time() + left_s)
        return state

    def _refusal(self, cause: str) -> ConfigError:
        return ConfigError(
            Reason.VERSION_NOT_TRUSTED,
            f"Policy {self.site.policy} does not admit this definition of {self.definition.name!r}: {cause}. "
            "Nothing was registered. With --skip-policies the command registers it anyway, and that policy's "
            "consumers stop getting results.",
        )


@dataclass(slots=True)
class Admission:
    """The proposals of the definitions that a command is about to register."""

    creator: Payer
    proposals: list[PolicyProposal] = field(default_factory=list)

    async def propose(self) -> None:
        """Send the missing proposals, and say until when they wait. Raises ConfigError or ChainError.

        All policies and registrations are checked first, because a proposal also starts the retirement of the current
        definition.
        """
        missing = [proposal for proposal in self.proposals if await proposal.check(self.creator)]
        for definition in {proposal.hash: proposal.definition for proposal in missing}.values():
            await self._require_registrable(definition)
        for proposal in missing:
            call = proposal.site.policy.build_propose_call(proposal.definition)
            await proposal.site.payer.send(call, "Proposing")
            self.creator.progress.mark_rerun_safe()
        for proposal in self.proposals:
            await self._explain(proposal, await proposal.refresh())

    async def _require_registrable(self, definition: WorkflowDefinition) -> None:
        chain = self.creator.chain
        creator = self.creator.address
        latest = await chain.latest_workflow(creator, definition.name)
        if latest is not None and latest.definition_hash == definition_hash(definition):
            return
        # Trigger sources are no part of a proposal, so any address serves as one.
        planned = PlannedRegistration(chain, definition, (creator,), creator)
        if error := await planned.find_lasting_error(creator):
            detail = f"{definition.name!r} cannot be registered, so it was not proposed. {error.text}"
            raise ConfigError(Reason.CALL_REFUSED, detail)

    async def wait(self, timeout_s: float) -> list[PolicyProposal]:
        """Wait until all definitions are admitted, and return an empty list. Raises ConfigError after a veto.

        If a delay ends later than the timeout, the proposals that are still waiting are returned at once.
        """
        deadline = loop_time() + timeout_s
        with self.creator.progress.step("Waiting for trust policies"):
            while True:
                for proposal in self.proposals:
                    await proposal.refresh()
                waiting = [proposal for proposal in self.proposals if proposal.ready_at > loop_time()]
                last = max((proposal.ready_at for proposal in waiting), default=inf)
                if not waiting or last > deadline:
                    return waiting
                await asyncio.sleep(min(POLL_S, last - loop_time()))

    async def _explain(self, proposal: PolicyProposal, state: PolicyState) -> None:
        policy = proposal.site.policy
        name = proposal.definition.name
        if state.pending not in (None, proposal.hash):
            self.creator.progress.warn(_describe_rival(proposal.site, state))
        if proposal.ready_at - loop_time() <= QUIET_WAIT_S:
            return
        self.creator.progress.note(
            f"Policy {policy} admits the new definition of {name} at {format_timestamp(proposal.admitted_at)}, "
            "unless the guardian vetoes it."
        )
        latest = await self.creator.chain.latest_workflow(self.creator.address, name)
        if latest is not None and latest.definition_hash == state.current:
            retired_at = format_timestamp(proposal.admitted_at + state.rules.overlap_s)
            proposal.retirement = (
                f" Otherwise the service stops when version {latest.version} retires at {retired_at}."
            )
            self.creator.progress.note(
                f"  It trusts version {latest.version} until {retired_at}: finish the upgrade before then."
            )


def _describe_rival(site: FoundPolicy, state: PolicyState) -> str:
    """Return the warning about another definition's proposal, which retires the current definition."""
    retired_at = format_timestamp(state.admitted_at + state.rules.overlap_s)
    return (
        f"Policy {site.policy} admits another definition at {format_timestamp(state.admitted_at)}, and retires this "
        f"one at {retired_at}. If that proposal is not wanted, ask the guardian to veto it."
    )


@asynccontextmanager
async def open_admission(
    payer: Payer, definitions: Sequence[WorkflowDefinition], force: bool = False
) -> AsyncIterator[Admission]:
    """Yield the admission of these definitions by the policies of their consumers. Raises ChainError.

    With `force`, the policies on an unreachable destination chain are left out.
    """
    admission = Admission(payer)
    async with AsyncExitStack() as stack:
        for definition in definitions:
            consumers = consumer_slots(definition, payer.chain.chain_id).values()
            policies = open_policies(payer, definition.name, consumers, is_strict=not force)
            admission.proposals += [
                PolicyProposal(policy, definition) for policy in await stack.enter_async_context(policies)
            ]
        yield admission


class AdmissionPendingError(ConfigError):
    """A definition was proposed, and a policy's delay ends later than the caller waits."""

    def __init__(self, proposals: Sequence[PolicyProposal]) -> None:
        last = format_timestamp(max(proposal.admitted_at for proposal in proposals))
        super().__init__(
            Reason.VERSION_NOT_TRUSTED,
            f"The definition is proposed, and a trust policy admits it at {last}. "
            "Nothing was registered: register it again then.",
        )
        self.proposals = proposals


async def admit(payer: Payer, definition: WorkflowDefinition, timeout_s: float) -> None:
    """Propose a definition and wait for its admission.

    Raises AdmissionPendingError if a delay ends after the timeout. A Safe's proposal is never waited for.
    """
    async with open_admission(payer, [definition]) as admission:
        await admission.propose()
        if waiting := await admission.wait(0.0 if is_for_safe() else timeout_s):
            raise AdmissionPendingError(waiting)


def resume_advice(waiting: Sequence[PolicyProposal]) -> str:
    """Return the sentences that say why nothing was registered, and when to continue."""
    last = format_timestamp(max(proposal.admitted_at for proposal in waiting))
    text = f"A trust policy's delay has not ended, so nothing was registered. → Run this command again at {last}."
    return text + "".join(dict.fromkeys(proposal.retirement for proposal in waiting))
