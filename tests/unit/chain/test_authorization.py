"""Authorization follows the whole chain of executions that started each other through `after`."""

from dataclasses import dataclass, field, replace
from types import SimpleNamespace

import pytest

from hourglass.chain.executions import authorization
from hourglass.chain.executions.authorization import MAX_UPSTREAM_DEPTH, Authorization
from hourglass.chain.port import ChainLog
from hourglass.errors import ChainError
from hourglass.workflow.definition import SKIPPABLE_MARKER
from hourglass.workflow.identifiers import Address
from hourglass.workflow.limits import SKIPPED_RESULT
from hourglass.workflow.starting_event import (
    PHASE_COMPLETED_TOPIC,
    StartingEvent,
    encode_event_payload,
    encode_result_log_data,
    origin_topics,
)

ALICE, BOB, TRUSTED, MALLORY, MACHINE = (Address(bytes([number]) * 20) for number in range(1, 6))
ALICES_SCHEDULE, BOBS_SCHEDULE, MALLORYS_SCHEDULE = (Address(bytes([number]) * 20) for number in (11, 12, 13))
OWNERS = {ALICES_SCHEDULE: ALICE, BOBS_SCHEDULE: BOB, MALLORYS_SCHEDULE: MALLORY}


@dataclass
class World:
    """A chain and its accounts. Alice trusts TRUSTED."""

    executions: dict = field(default_factory=dict)
    logs: dict = field(default_factory=dict)

    def result(self, creator, initiator, cause=None):
        """Add a completed execution of the creator's workflow, and return its result's event."""
        number = len(self.executions).to_bytes(32, "big")
        payload = b"" if cause is None else encode_event_payload(cause)
        self.executions[number] = SimpleNamespace(execution_id=number, initiator=initiator, payload=payload)
        topics = PHASE_COMPLETED_TOPIC, number, bytes(32), *origin_topics(creator, "workflow", "phase")
        self.logs[number] = (ChainLog(1, MACHINE, topics, b""),)
        return StartingEvent(MACHINE, number, 0, topics, b"")

    def for_state_machine(self, machine):
        assert machine == MACHINE
        return self

    async def execution(self, execution_id):
        return self.executions[execution_id]

    async def transaction_logs(self, tx_hash):
        return self.logs.get(tx_hash, ())

    async def owner_of(self, account):
        return OWNERS.get(account, account)

    async def is_trusted(self, creator, account):
        return (creator, account) == (ALICE, TRUSTED)

    async def culprit(self, event):
        """Return the unauthorized initiator upstream of one of Alice's workflows."""
        upstream = await Authorization(self, self).find_unauthorized_upstream(ALICE, event)
        return upstream and upstream.execution.initiator


@pytest.mark.parametrize(
    ("hops", "culprit"),
    [
        ([(ALICE, ALICE)], None),
        ([(ALICE, TRUSTED)], None),
        ([(ALICE, ALICES_SCHEDULE)], None),
        ([(BOB, BOBS_SCHEDULE)], None),
        ([(BOB, ALICES_SCHEDULE)], None),
        ([(ALICE, BOB)], BOB),
        ([(ALICE, MALLORYS_SCHEDULE)], MALLORYS_SCHEDULE),
        ([(BOB, BOB), (ALICE, ALICES_SCHEDULE)], None),
        ([(BOB, MALLORY), (BOB, BOBS_SCHEDULE), (ALICE, ALICES_SCHEDULE)], MALLORY),
        ([(ALICE, MALLORY), (ALICE, ALICE)], None),
    ],
)
async def test_every_upstream_initiator_must_act_for_a_creator(hops, culprit):
    world, event = World(), None
    for creator, initiator in hops:
        event = world.result(creator, initiator, event)
    assert await world.culprit(event) == culprit


async def test_an_upstream_execution_for_an_invented_event_is_not_authorized():
    world = World()
    event = world.result(ALICE, ALICES_SCHEDULE, StartingEvent(MACHINE, b"\x77" * 32, 0, (), b""))
    assert await world.culprit(event) == ALICES_SCHEDULE


def define_phases(monkeypatch, *metadata):
    async def fetch_workflow(_chain, _execution):
        phases = [SimpleNamespace(metadata=each) for each in metadata]
        return SimpleNamespace(definition=SimpleNamespace(phases=phases))

    monkeypatch.setattr(authorization, "fetch_execution_workflow", fetch_workflow)


@pytest.mark.parametrize(
    ("result", "metadata", "starts"),
    [
        (SKIPPED_RESULT, SKIPPABLE_MARKER, False),
        (SKIPPED_RESULT, b"", True),
        (b"an order, not " + SKIPPED_RESULT, SKIPPABLE_MARKER, True),
    ],
)
async def test_a_skipped_observation_starts_no_workflow(result, metadata, starts, monkeypatch):
    define_phases(monkeypatch, metadata)
    world = World()
    event = replace(world.result(ALICE, ALICE), data=encode_result_log_data(result))
    assert (await world.culprit(event) is None) == starts


@pytest.mark.parametrize(
    "data", [SKIPPED_RESULT, encode_result_log_data(SKIPPED_RESULT)], ids=["undecodable", "unknown phase"]
)
async def test_a_malformed_result_of_a_false_state_machine_is_rejected(data, monkeypatch):
    define_phases(monkeypatch)
    world = World()
    assert await world.culprit(replace(world.result(ALICE, ALICE), data=data)) == ALICE


async def test_a_cycle_of_workflows_is_traced_back_a_bounded_number_of_steps():
    world, event = World(), None
    for _ in range(100):
        event = world.result(ALICE, ALICES_SCHEDULE, event)
    world.executions = dict(list(world.executions.items())[-MAX_UPSTREAM_DEPTH:])
    assert await world.culprit(event) is None


async def test_without_the_contracts_only_the_creator_is_authorized():
    world = World()
    rules = Authorization(world)
    assert await rules.find_unauthorized_upstream(ALICE, world.result(ALICE, ALICE)) is None
    assert await rules.find_unauthorized_upstream(ALICE, world.result(ALICE, ALICES_SCHEDULE)) is not None


@pytest.mark.parametrize(
    ("starter", "is_sponsored"), [(MALLORY, False), (ALICE, True), (BOB, True), (None, True)]
)
async def test_a_trusted_schedule_of_an_unknown_factory_is_asked_for_its_starter(starter, is_sponsored):
    class Listed(World):
        async def event_starter(self, _schedule, _event):
            return starter

        async def aggregators(self):
            return (BOB,)

    world = Listed()
    execution = SimpleNamespace(
        initiator=TRUSTED, payload=encode_event_payload(StartingEvent(MACHINE, bytes(32), 0, (), b""))
    )
    assert await Authorization(world, world).is_sponsored_execution(ALICE, execution) is is_sponsored


async def test_a_missing_starter_means_lag_only_while_the_start_is_recent():
    class Lagging(World):
        async def event_starter(self, _schedule, _event):
            return Address(bytes(20))

        async def head(self):
            return SimpleNamespace(timestamp=1_000)

        async def aggregators(self):
            return ()

    payload = encode_event_payload(StartingEvent(MACHINE, bytes(32), 0, (), b""))
    recent, old = (SimpleNamespace(initiator=TRUSTED, payload=payload, started_at=at) for at in (988, 100))
    rules = Authorization(Lagging(), Lagging())
    with pytest.raises(ChainError, match="lacks a start"):
        await rules.is_sponsored_execution(ALICE, recent)
    assert not await rules.is_sponsored_execution(ALICE, old)
