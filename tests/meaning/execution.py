"""Runs a loaded workflow on a state machine. It plays the operators, with the code of their handler process."""

from dataclasses import dataclass, field
from decimal import Decimal
from math import inf

from meaning.sources import Verdict
from support.chain.backends import MEMBERS, OTHER_SET_ID, operator_rows

from agent.performers import python_worker
from hourglass import Series
from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest, phase_message_hash
from hourglass.certificate.slots import phase_slot
from hourglass.chain.calls import (
    CheckPhaseTimeout,
    ExecuteWorkflow,
    RegisterWorkflow,
    SubmitPhaseResult,
    Trigger,
)
from hourglass.devtools.bench.memory import AcceptAllBackend
from hourglass.errors import HandlerError
from hourglass.localnet.deployment import LOCAL_AVS
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.workflow.conditions.lapsing import WindowTerms
from hourglass.workflow.conditions.stored_waits import LAPSED_RESULTS, decode_whole_condition, wait_of
from hourglass.workflow.conditions.trigger_conditions import (
    Always,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Not,
    ResultDelivered,
    TimeThreshold,
    is_dynamic,
)
from hourglass.workflow.conditions.trigger_encoding import map_leaves, with_computed
from hourglass.workflow.conditions.trigger_rules import build_trigger_data, evaluate_from_results
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, ChainId
from hourglass.workflow.phases import PhaseType

OPERATOR_SET = OTHER_SET_ID
(MEMBER,) = MEMBERS[OPERATOR_SET]
ROWS = operator_rows(OPERATOR_SET)
ANY_SIGNATURE = sign(MEMBER.key, bytes(32), default_backend())
IDLE, ALARM = (1).to_bytes(32), bytes(320)


class MemoryMachine:
    """The in-memory state machine. It takes any signature, because signatures would be most of the test's time."""

    admin = THIRD_PARTY

    def __init__(self):
        backend = AcceptAllBackend(default_backend())
        home = StateMachineSettings(
            ChainId(31_337), Address(b"\xaa" * 20), LOCAL_AVS, self.admin.address, backend
        )
        self.ledger = Ledger(home, (self.admin.address,), auto_mine=False)
        self.ledger.publish_table(OPERATOR_SET, ROWS)

    async def perform(self, call, account, gap_s=1):
        sent = self.ledger.send(call, account)
        self.ledger.mine(gap_s)
        assert self.ledger.receipt(sent).succeeded, call


@dataclass
class Execution:
    """One execution. `machine` is a `MemoryMachine`, or a `Pair` that also runs every call on the real contract."""

    machine: object
    module: object
    steps: dict
    scenario: object
    inputs: dict = field(default_factory=dict)
    """For each handler that ran, the results that it read."""

    @property
    def state(self):
        return self.machine.ledger.latest_block.state.executions[self.id]

    async def run(self, workflow_id):
        self.module.handle = self._handle
        await self._send(ExecuteWorkflow(workflow_id, b""))
        *_, self.id = self.machine.ledger.latest_block.state.executions
        self.definition = self.machine.ledger.latest_block.state.workflows[workflow_id].definition
        unsigned = set()
        while self.state.status is ExecutionStatus.RUNNING:
            states = [self.state.phase(phase.index) for phase in self.module.flow.phases]
            is_open = (PhaseStatus.ACTIVE, PhaseStatus.CONDITIONAL_WAITING)
            attempts = [each.started for each in states if each.status in is_open]
            if (started := next((each for each in attempts if each not in unsigned), None)) is not None:
                if (call := await self._work_on(started)) is None:
                    unsigned.add(started)
                else:
                    await self._send(call)
            else:
                first = min(attempts, key=lambda each: each.deadline)
                gap_s = max(1, first.deadline + 1 - self.machine.ledger.head.timestamp)
                await self._send(CheckPhaseTimeout(self.id, first.phase_index), gap_s)

    async def _send(self, call, gap_s=1):
        answer = await self.machine.perform(call, self.machine.admin, gap_s)
        assert answer is None or answer.refusal is None, call

    def _handle(self, name, inputs):
        name = self.current if name == "combined" else name
        self.inputs[name] = inputs
        if name in self.scenario.failing:
            raise ConnectionError("the source is down")
        value = self.scenario.values[name]
        return Verdict(value) if self.steps[name].type == "Verdict" else value

    async def _work_on(self, started):
        flow, index = self.module.flow, started.phase_index
        phase, stored = flow.phases[index], self.definition.phases[index]
        results, self.current = self.state.results(stored.dependencies), phase.name
        condition, wait = decode_whole_condition(stored), wait_of(stored)
        if self.state.phase(index).status is PhaseStatus.CONDITIONAL_WAITING:
            is_met = phase.name in self.scenario.happening and self._holds(condition, results)
            return (
                Trigger(self.id, index, build_trigger_data(condition, None, (), lambda _: None))
                if is_met
                else None
            )
        request = {
            "phase": index,
            "execution": self.id,
            "attempt": started.attempt,
            "tick": 0,
            "payload": b"",
        }
        request |= {"results": results, "trigger_data": None, "operator": MEMBER.operator, "awaited": None}
        request["deadline"] = started.deadline
        try:
            if is_dynamic(condition):
                condition = with_computed(condition, await python_worker.compute_condition(flow, request))
            if not self._holds(condition, results):
                if wait is None or WindowTerms(0, 0, {}, results, {}).find_end(condition) == inf:
                    return None
                return self._certify(started, LAPSED_RESULTS[wait.form])
            result = await python_worker.perform(flow, request)
        except HandlerError as error:
            if phase.name in self.scenario.failing and phase.name in self.inputs:
                return None
            raise AssertionError(f"{phase.name}: {error.detail}") from error
        return self._certify(started, self._agree(phase, result))

    def _holds(self, condition, results):
        def settle(leaf):
            match leaf:
                case TimeThreshold(number) | BlockThreshold(number):
                    has_happened = number in self.scenario.happening
                case CallReturnsTrue(calldata=word) | ChainEvent(topics=(_, word)):
                    has_happened = int.from_bytes(word[-32:]) in self.scenario.happening
                case ResultDelivered(index):
                    name = self.module.flow.phases[index].name
                    has_happened = dict(results)[index] is not None and name in self.scenario.happening
                case _:
                    return leaf
            return Always() if has_happened else Not(Always())

        return evaluate_from_results(map_leaves(condition, settle), results)

    def _agree(self, phase, observed):
        if phase.phase_type is PhaseType.COORDINATION:
            request = {"phase": phase.index, "observations": [(observed, 1)], "quorum": 1}
            return python_worker.reduce(self.module.flow, request)
        if phase.phase_type is not PhaseType.CONTINUOUS:
            return observed
        value = self.scenario.values[phase.name]
        if self.steps[phase.name].kind == "monitor":
            return ALARM if value else IDLE
        return phase.result_type.encode(Series(1, {1: value}))

    def _certify(self, started, result):
        ledger, backend = self.machine.ledger, default_backend()
        slot = phase_slot(ledger.home.chain_id, ledger.home.state_machine, started).in_round(0)
        message = phase_message_hash(slot, started.operator_set, started.inputs_hash, result)
        signature = ANY_SIGNATURE
        if not isinstance(self.machine, MemoryMachine):
            signature = sign(MEMBER.key, certificate_digest(started.reference_timestamp, message), backend)
        table = ledger.latest_block.state.table(started.operator_set, started.reference_timestamp)
        certificate = certify(table, message, {MEMBER.operator: signature}, backend)
        return SubmitPhaseResult(self.id, started.phase_index, 0, result, certificate)


async def register(machine, definition):
    answer = await machine.perform(RegisterWorkflow(definition), machine.admin)
    assert answer is None or answer.refusal is None, answer
    *_, workflow_id = machine.ledger.latest_block.state.workflows
    return workflow_id


def as_read(value, kind):
    """Return a handler's value as a later handler reads it."""
    if kind == "Decimal":
        return int(Decimal(value).scaleb(2)) if abs(value) < 10**20 else int(value) * 100
    return Verdict(value) if kind == "Verdict" else value
