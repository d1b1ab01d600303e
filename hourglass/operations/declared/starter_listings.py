"""Checks that trust policies list a schedule's successor as a starter before the old schedule ends."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from hourglass.extensions.schedules.contracts.port import (
    is_held,
)
from hourglass.operations.declared.plan import Plan
from hourglass.operations.declared.successors import find_successor
from hourglass.operations.declared.triggers import (
    OldSchedule,
    TriggerChanges,
    TriggerRule,
)
from hourglass.operations.policies.starters import allow_in_policies, find_workflow_policies
from hourglass.operations.safe_mode import is_for_safe
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.workflow.identifiers import Address

OVERLAP_WARNING = (
    " An unlisted schedule runs beside it. Once that is listed, anyone can deliver its unexpired results, and their "
    "events act twice. To avoid that, edit its trigger again, so that a waiting successor replaces both."
)


@dataclass(slots=True)
class StarterListings:
    """Keeps an old schedule until the trust policies that list it as a starter also list its successor."""

    plan: Plan
    account: ScheduleAccount
    changes: TriggerChanges
    creates_all: bool
    """True if other steps create every missing schedule."""
    _listed: set[Address] = field(default_factory=set)
    """The old schedules that such a policy lists."""

    async def hand_over(self, old: OldSchedule) -> bool:
        """List the successor of a listed schedule. Return False, with a note, if a policy cannot be read."""
        # A chain can fail between the plan and the listing.
        is_listed = old.overview.schedule in self._listed and not is_for_safe()
        if old.successor is not None and is_listed and (unread := await self._list(old.successor)):
            self.account.progress.warn(_describe_unread(old, unread))
            return False
        return True

    async def is_needed_by_policy(self, old: OldSchedule) -> bool:
        """Return True, with a note, if consumers accept this schedule but not yet those that the project declares.

        A policy that cannot be read may be such a policy.
        """
        account = self.account
        name = old.overview.workflow
        address = old.overview.schedule
        rules = [
            rule
            for rule in self.changes.rules
            if rule.workflow == name and (rule.existing or self.creates_all or rule == old.successor)
        ]
        new = [rule for rule in rules if rule.is_new]
        successors = [rule.schedule for rule in new or rules]
        if not successors or not old.overview.is_active:
            return False
        unread: list[int] = []
        async with find_workflow_policies(account, account.address, name, unread=unread) as policies:
            if unread:
                self.plan.warn(_describe_unread(old, unread))
                return True
            for policy in policies:
                if not await policy.read_one("isStarter", address):
                    continue
                owner = await policy.read_one("owner")
                if owner == account.address:
                    self._listed.add(address)
                    continue
                if is_held(old.overview.limits) or all(
                    [successor and await policy.read_one("isStarter", successor) for successor in successors]
                ):
                    continue
                self.plan.warn(
                    f"Schedule {address} of {name} keeps running until policy {policy} lists its successor and "
                    "you publish again. Leave it listed, so that its results can still be delivered."
                    + ("" if new else OVERLAP_WARNING)
                )
                return True
        return False

    async def _list(self, rule: TriggerRule) -> list[int]:
        """List a rule's schedule in the creator's policies. Return the chains whose policies cannot be read."""
        latest = await self.account.chain.latest_workflow(self.account.address, rule.workflow)
        assert latest is not None
        address = rule.schedule or await find_successor(self.account, rule)
        return await allow_in_policies(self.account, latest, address)


def _describe_unread(old: OldSchedule, chain_ids: Sequence[int]) -> str:
    return (
        f"Schedule {old.overview.schedule} of {old.overview.workflow} is not ended, because the trust policies on "
        f"chain {', '.join(map(str, chain_ids))} cannot be read, and may not list its successor. Run this command "
        "again once they can."
    )
