"""An upstream trust policy applies to every execution in a chain of `after` links."""

from dataclasses import dataclass, field
from types import SimpleNamespace

import pytest

from hourglass.chain.executions.authorization import Authorization
from hourglass.chain.port import ChainLog
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.testing.contract_answers import build_mock_contracts
from hourglass.workflow.handler.chain_reads import ContractError
from hourglass.workflow.identifiers import Address, to_address
from hourglass.workflow.starting_event import (
    EXTENDED_TOPIC_COUNT,
    LOGGED_TOPIC_COUNT,
    AwaitedResult,
    StartingEvent,
    UpstreamTrust,
    encode_event_payload,
)

ALICE, BOB, LISTED, MACHINE, OPEN, STRICT, GUARD = (Address(bytes([number]) * 20) for number in range(1, 8))
REVIEWED, SECOND, STOLEN = (bytes([number]) * 32 for number in range(1, 4))
ANY_PAYLOAD, NO_PAYLOAD = UpstreamTrust(STRICT, None), UpstreamTrust(OPEN, keccak(b""))


@dataclass
class World:
    """A chain on which Alice follows Bob's workflows. The policy STRICT lists a starter, and OPEN lists none."""

    trusted: set = field(default_factory=lambda: {REVIEWED, SECOND})
    resumed_at: int | None = 0
    """None while the guard is stopped."""
    executions: dict = field(default_factory=dict)
    logs: dict = field(default_factory=dict)

    def result(self, trust, initiator=LISTED, definition=REVIEWED, payload=b"", cause=None):
        """Add a completed execution, and return its result as a schedule with these checks reports it."""
        number = len(self.executions).to_bytes(32, "big")
        self.executions[number] = SimpleNamespace(
            execution_id=number,
            workflow_id=definition,
            initiator=initiator,
            started_at=100,
            payload=payload if cause is None else encode_event_payload(cause),
        )
        signature, _, *others = AwaitedResult("oracle", "price").event(BOB, MACHINE, trust).topics
        topics = signature, number, *others
        self.logs[number] = (ChainLog(1, MACHINE, topics[:EXTENDED_TOPIC_COUNT], b""),)
        return StartingEvent(MACHINE, number, 0, topics, b"")

    def for_state_machine(self, _machine):
        return self

    async def execution(self, execution_id):
        return self.executions[execution_id]

    async def workflow(self, workflow_id):
        return SimpleNamespace(definition_hash=workflow_id)

    async def transaction_logs(self, tx_hash):
        return self.logs[tx_hash]

    async def call_latest(self, to, data):
        policy = {
            "guard()(address)": GUARD,
            "isTrusted(bytes32)(bool)": lambda digest: digest in self.trusted,
            "isStarter(address)(bool)": lambda account: to_address(account) == LISTED,
        }
        contracts = build_mock_contracts(
            {
                OPEN: policy | {"listsStarters()(bool)": False},
                STRICT: policy | {"listsStarters()(bool)": True},
                GUARD: {"requireRunning()(uint64)": lambda: int(self.resumed_at)},
            }
        )
        try:
            return contracts[to].call(data) if to in contracts else b""
        except ContractError as error:
            raise RevertedError(Reason.CALL_REFUSED, "GuardStopped", "") from error

    async def rejected(self, event):
        """Return the number of the execution that keeps the event from starting Alice's workflow."""
        found = await Authorization(self).find_unauthorized_upstream(ALICE, event)
        return found and int.from_bytes(found.execution.execution_id, "big")


@pytest.mark.parametrize(
    ("trust", "execution", "is_accepted"),
    [
        (ANY_PAYLOAD, {"payload": b"any"}, True),
        (ANY_PAYLOAD, {"definition": STOLEN}, False),
        (ANY_PAYLOAD, {"initiator": BOB}, False),
        (ANY_PAYLOAD, {"initiator": ALICE}, False),
        (NO_PAYLOAD, {"initiator": BOB}, True),
        (NO_PAYLOAD, {"initiator": BOB, "definition": STOLEN}, False),
        (NO_PAYLOAD, {"initiator": BOB, "payload": b"chosen"}, False),
        (NO_PAYLOAD, {"initiator": LISTED}, False),
        (UpstreamTrust(STRICT, keccak(b"ETH")), {"payload": b"ETH"}, True),
        (UpstreamTrust(STRICT, keccak(b"ETH")), {"payload": b"BTC"}, False),
        (UpstreamTrust(OPEN, None), {"initiator": BOB}, False),
        (UpstreamTrust(ALICE, keccak(b"")), {"initiator": BOB}, False),
    ],
)
async def test_the_policy_decides_on_the_upstream_version_starter_and_payload(trust, execution, is_accepted):
    world = World()
    assert await world.rejected(world.result(trust, **execution)) == (None if is_accepted else 0)


@pytest.mark.parametrize(("resumed_at", "is_accepted"), [(99, True), (100, False), (None, False)])
async def test_a_stop_rejects_upstream_executions_from_before_the_resume(resumed_at, is_accepted):
    world = World(resumed_at=resumed_at)
    assert await world.rejected(world.result(ANY_PAYLOAD)) == (None if is_accepted else 0)


async def test_a_revocation_anywhere_in_the_chain_of_causes_rejects_the_result():
    world = World()
    event = world.result(NO_PAYLOAD, BOB, SECOND)
    for _ in range(3):
        event = world.result(ANY_PAYLOAD, cause=event)
    assert await world.rejected(event) is None
    world.trusted.remove(SECOND)
    assert await world.rejected(event) == 0


@pytest.mark.parametrize("topics", [LOGGED_TOPIC_COUNT, EXTENDED_TOPIC_COUNT], ids=["on_event", "after"])
async def test_a_link_without_a_policy_breaks_a_guarded_chain_of_causes(topics):
    world = World()
    weak = world.result(None, BOB, STOLEN)
    assert await world.rejected(weak) is None
    cause = StartingEvent(MACHINE, weak.transaction_hash, 0, weak.topics[:topics], b"")
    assert await world.rejected(world.result(ANY_PAYLOAD, cause=cause)) == 1


async def test_an_endpoint_failure_is_not_a_verdict():
    class Failing(World):
        async def call_latest(self, _to, _data):
            raise ChainError(Reason.ENDPOINT_LAGS, "")

    world = Failing()
    with pytest.raises(ChainError):
        await world.rejected(world.result(ANY_PAYLOAD))
