"""Reads the creator's schedules, and matches them with the triggers that a project declares."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial

from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.chain.schedule_marks import ScheduleMark, find_mark
from hourglass.extensions.schedules.contracts.event_names import describe_filter
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.operations.declared.terms import exact_duration
from hourglass.operations.declared.trigger_diff import Declared, Trigger, Undeclared, compare
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.operations.schedules.creating import (
    ScheduleCreator,
    WorkflowStartRules,
    can_start,
    list_own_schedules,
)
from hourglass.operations.schedules.holds import is_held
from hourglass.operations.schedules.owned import OwnedAccount
from hourglass.workflow.identifiers import WORD_BYTES, Address
from hourglass.workflow.schedules import Schedule
from hourglass.workflow.start_rules import MinimumAmountEvent


@dataclass(frozen=True, slots=True)
class Rule:
    """One declared trigger."""

    workflow: str
    starts: WorkflowStartRules
    label: str
    existing: ScheduleOverview | None

    @property
    def schedule(self) -> Address | None:
        """The address of the existing schedule."""
        return None if self.existing is None else self.existing.schedule

    @property
    def timing(self) -> Schedule | None:
        """The terms of a timed trigger."""
        return next(iter(self.starts.times), None)


@dataclass(frozen=True, slots=True)
class OldSchedule:
    """A schedule that has not ended, and whose terms the project does not declare."""

    overview: ScheduleOverview
    """Its `starts` describes all terms."""
    timing: Schedule | None
    mark: ScheduleMark | None
    successor: Rule | None = None


@dataclass(frozen=True, slots=True)
class TriggerChanges:
    """The difference between a project's triggers and the creator's schedules."""

    rules: list[Rule]
    ending: list[OldSchedule]
    """The schedules that are replaced, or whose trigger was removed."""
    kept: list[OldSchedule]
    """The undeclared schedules that the project may never have declared."""
    orphaned: list[ScheduleOverview]
    """The schedules of removed workflows."""


async def read_trigger_changes(
    account: ScheduleAccount,
    starts: Mapping[str, WorkflowStartRules],
    removed: Collection[str],
    *,
    reuses_idle: bool,
) -> TriggerChanges:
    """Compare the triggers of each workflow with the account's schedules. Raises ConfigError or ChainError.

    Without `reuses_idle`, a trigger whose schedule is paused, has ended or has no funds needs a new one.
    """
    owned, rules, matched = await list_own_schedules(account, account.address), [], set[Address]()
    for name, declared in starts.items():
        for label, single in single_rules(declared):
            same = await find_same(account, name, single, owned)
            matched.update(each.schedule for each in same)
            usable = [each for each in same if reuses_idle or can_start(each)]
            rules.append(
                Rule(name, single, label, max(usable, key=lambda each: each.is_active, default=None))
            )
    position = {each.schedule: index for index, each in enumerate(owned)}
    by_age = sorted(rules, key=lambda rule: position[rule.existing.schedule] if rule.existing else 0)
    old = {
        each.schedule: await _read_old(account, each)
        for each in owned
        if (each.workflow in starts or each.workflow in removed)
        and each.schedule not in matched
        and not OwnedAccount.of_schedule(each).has_ended
    }
    difference = compare(
        [Declared(_trigger_of(account, rule), rule.schedule) for rule in by_age],
        [
            _as_undeclared(each, each.overview.workflow in removed)
            for each in old.values()
            # Its owner may have paused an unmarked schedule long ago, so no trigger was just edited from it.
            if each.mark is not None or not each.overview.is_paused
        ],
    )
    replaced = [replace(old[address], successor=by_age[n]) for address, n in difference.replaced.items()]
    return TriggerChanges(
        rules,
        [*replaced, *(old[address] for address in difference.removed)],
        [old[address] for address in difference.kept],
        [each.overview for each in old.values() if each.overview.workflow in removed],
    )


async def find_same(
    account: ScheduleAccount, workflow: str, rule: WorkflowStartRules, owned: Collection[ScheduleOverview]
) -> list[ScheduleOverview]:
    """Return the schedules that have the terms of a single rule. Raises ConfigError or ChainError."""
    # The amounts are not part of the comparison.
    creator = ScheduleCreator(account, account.address, workflow, SpendingLimits(1, 1), 0)
    return [
        each for each in owned if each.workflow == workflow and not await creator.count_missing(rule, [each])
    ]


def single_rules(starts: WorkflowStartRules) -> Iterator[tuple[str, WorkflowStartRules]]:
    """Yield each distinct rule with its description."""
    starts, none = starts.distinct(), replace(starts, times=(), events=(), results=())
    for timing in starts.times:
        yield _describe_timing(timing), replace(none, times=(timing,))
    for event in starts.events:
        topics = tuple(topic if any(topic) else None for topic in event.topics)
        at_least = event.at_least if isinstance(event, MinimumAmountEvent) else 0
        label = f"for events of {event.emitter}, {describe_filter(topics, at_least)}"
        yield label, replace(none, events=(event,))
    for result in starts.results:
        label = f"after {result.workflow}: {result.phase}"
        label += "" if result.policy is None else f", under policy {result.policy}"
        label += "" if result.payload is None else f", {describe_payload(result.payload)}"
        yield label, replace(none, results=(result,))


def describe_payload(payload: bytes) -> str:
    """Return a payload as a noun phrase."""
    return f"the payload 0x{payload.hex()}" if payload else "an empty payload"


def _describe_timing(timing: Schedule) -> str:
    text = f"every {timing.when}, {describe_payload(timing.payload)}, overlap {timing.overlap.name.lower()}"
    text += f", catch_up {timing.catch_up_s} s" if timing.catch_up_s else ""
    return text + (f", ends at {timing.ends_at} (Unix time)" if timing.ends_at else "")


async def _read_old(account: ScheduleAccount, overview: ScheduleOverview) -> OldSchedule:
    overview, timing = await account.schedules.add_trigger_names(overview), None
    if overview.awaits is None:
        timing = await account.schedules.timing(overview.schedule)
        when = exact_duration(timing.interval_s) if timing.interval_s else timing.when
        label = _describe_timing(replace(timing, when=when))
    else:
        conditions = describe_filter(overview.awaits.topics, overview.awaits.at_least)
        label = ", ".join(filter(None, (overview.starts, conditions)))
    return OldSchedule(replace(overview, starts=label), timing, await _read_mark(account, overview.schedule))


async def _read_mark(account: ScheduleAccount, schedule: Address) -> ScheduleMark | None:
    """Return the mark in the transaction that created a schedule, or None if the endpoint has no such record."""
    chain = account.chain
    topics = load_contract("Schedules").event_topic("ScheduleCreated"), schedule.rjust(WORD_BYTES, b"\0")
    read = partial(chain.logs_matching, account.schedules.address, topics)
    first, last = await chain.start_block(), (await chain.head()).number
    async for _, logs in read_in_ranges(
        read, first, last, newest_first=True, size=sparse_search_range_size()
    ):
        for log in logs:
            # Nodes drop the index of old transactions by hash, but keep the blocks.
            block = await chain.rpc.request("eth_getBlockByNumber", hex(log.block), True)
            for transaction in block["transactions"] if block else ():
                if transaction["hash"] == f"0x{log.tx_hash.hex()}":
                    return find_mark(bytes.fromhex(transaction["input"][2:]))
            return None
    return None


def _trigger_of(account: ScheduleAccount, rule: Rule) -> Trigger:
    if rule.timing is not None:
        return Trigger.of_timing(rule.workflow, rule.timing)
    results = (each.event(account.address, account.chain.state_machine) for each in rule.starts.results)
    event = rule.starts.events[0] if rule.starts.events else next(results)
    return Trigger.of_event(rule.workflow, event.emitter, event.topics)


def _as_undeclared(old: OldSchedule, is_orphaned: bool) -> Undeclared:
    overview = old.overview
    if old.timing is not None:
        trigger = Trigger.of_timing(overview.workflow, old.timing)
    else:
        assert overview.awaits is not None
        trigger = Trigger.of_event(overview.workflow, overview.awaits.emitter, overview.awaits.topics)
    return Undeclared(trigger, overview.schedule, old.mark, is_held(overview.limits), is_orphaned)
