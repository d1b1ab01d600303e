"""Runs a workflow that an event starts on production agents and aggregators, with the shipped settings."""

import asyncio
import os
from collections import Counter
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from unittest.mock import patch

from life import world as worlds
from life.chain import now
from life.launch import BLOCK_S, DAY, HOUR, Project
from life.services import PAUSED, Service

from hourglass import contract
from hourglass.operations.project.funding_settings import FundingConfig
from hourglass.testing.consumers import build_mock_consumers
from hourglass.testing.fakes.chain.consumers import ConsumerReverted
from hourglass.workflow.identifiers import Address
from hourglass.workflow.rules import Rules, pin_rules
from hourglass.workflow.streams.actions import decode_calls
from outages import clock
from outages.signatures import WatchedHub

COVER, FORWARDER = "0x" + "11" * 20, Address(b"\xf0" * 20)
cover = contract(
    COVER,
    abi="""
    event Opened(uint256 indexed id);
    function isOpen() view returns (bool);
    function isApproved(uint256 id) view returns (bool);
    function approve(uint256 id);
    function pay(uint256 id);
    function reject(uint256 id);
    function pause();
    function resume();
    """,
)
LONGEST_S = 100 * DAY


class EventService(Service):
    """A workflow that `Opened` starts. Its target accepts any call any number of times, unless it is paused."""

    funding = FundingConfig(deposit="20 ether", per_day="10 ether")

    def __init__(self, build_workflow, world):
        self._build_workflow, self.is_paused, self._approved_at = build_workflow, False, {}
        super().__init__(world)
        forwarder = build_mock_consumers(self.project.workflow, {})[FORWARDER]
        self.chain.ledger.code[FORWARDER] = replace(forwarder, judge=self._call_target)

    def load_project(self):
        return Project(None, self._build_workflow(), {}, {}, self.funding)

    def contracts_at(self, block):
        time = self.chain.time_of(block)
        approved = {id for id, approved_at in self._approved_at.items() if approved_at <= time}
        return {COVER: {"isOpen()(bool)": True, "isApproved(uint256)(bool)": lambda id: id in approved}}

    def emit(self, id, **options):
        self.chain.emit(COVER, "Opened(uint256)", id, **options)
        self.world.wake_at(now())

    def approve(self, id):
        self._approved_at[id] = self.chain.next_slot
        self.world.wake_at(now())

    @property
    def calls(self) -> Counter:
        """How often the target has received each call's data."""
        delivered = self.chain.state.processed_results.get(FORWARDER, ())
        return Counter(call.data for each in delivered if each.result for call in decode_calls(each.result))

    def count(self, call) -> int:
        return self.calls[call.data]

    def _call_target(self, result, _before):
        if result.result and self.is_paused:
            raise ConsumerReverted(PAUSED)


class OutageWorld(worlds.World):
    """A world whose author does only what the test says, and which leaves the verdict to the test."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.hub = WatchedHub()
        self.author.on_alert = lambda _firing: None

    def judge(self, end):
        return self

    async def _evaluate_alerts(self, machines):
        """Leave out the agents' alerts, which say nothing about events and would take a fifth of the time."""
        await super()._evaluate_alerts([each for each in machines if each in self.aggregators])

    @property
    def executions(self):
        """All executions, oldest first."""
        return list(self.chain.state.executions.values())

    def alerts_since(self, time=0) -> set[str]:
        return {each.text.split()[0] for each in self.alerts.firings if each.at >= time}

    async def stay_awake(self, seconds):
        """Let time pass without a skip."""
        self.awake_until = max(self.awake_until, now() + seconds)
        await self.sleep(seconds)

    async def wait_for(self, condition, seconds=HOUR) -> bool:
        """Return True as soon as the condition holds, or False after this time."""
        end = now() + seconds
        self.wake_at(end)
        while not condition() and now() < end:
            await asyncio.sleep(BLOCK_S / 4)
        self.moments.discard(end)
        return bool(condition())


def play(service, script, rules=Rules.CHECKED, operators=1, **options):
    """Launch a service, and return what `script(world)` returns. Fails if a node crashes or signs twice.

    `service` is the name of one of the lives' services, or a function that builds a workflow.
    `options` are those of `run_world`.
    """
    service = service if isinstance(service, str) else partial(EventService, service)
    world, outcome = run_script(service, script, rules, operators, **options)
    assert world.crashes == []
    assert world.hub.signed_twice == []
    return outcome


def run_script(service, script, rules, operators, **options):
    """Return the world after the script, and what the script has returned. `service` is a name or a factory."""
    outcomes = []

    async def run_after_launch(world):
        await world.until(worlds.LAUNCHED_S + 1)
        try:
            outcomes.append(await script(world))
        except AssertionError as error:  # A task group would wrap it.
            outcomes.append(error)
        world.end = now()
        world.wake_at(now())

    options.setdefault("trace", print if os.environ.get("TRACE") else None)
    with ExitStack() as stack:
        if not isinstance(service, str):
            stack.enter_context(patch.dict(worlds.SERVICES, own=service))
            stack.enter_context(patch("life.quiet.skippable_s", clock.skippable_s))
            stack.callback(pin_rules, None)
            pin_rules(rules)
            service = "own"
        stack.enter_context(patch.object(worlds, "World", OutageWorld))
        world = worlds.run_world(service, run_after_launch, LONGEST_S, operators=operators, **options)
    (outcome,) = outcomes
    if isinstance(outcome, AssertionError):
        raise outcome
    return world, outcome
