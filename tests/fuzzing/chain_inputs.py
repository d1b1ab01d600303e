"""What an endpoint answers. Whatever it is, the chain's edge makes a value of it or a ChainError.

An input is a list of answers, given one after another to what a node asks; so everything from the HTTP body on is the
real code.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable
from functools import cache
from typing import Any

from eth_abi.abi import encode as abi_encode
from fuzzing.engine import Target
from fuzzing.forms import JSON_LINES
from support import samples

from hourglass.certificate.digests import (
    definition_hash,
    phase_definition_tuple,
    phase_options_tuple,
)
from hourglass.chain.calls import CancelExecution
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.aiohttp_session import HttpPool, HttpResponse
from hourglass.chain.endpoints.http import Rpc
from hourglass.chain.port import Block
from hourglass.chain.tasks.mailbox import EvmTaskMailbox
from hourglass.chain.tasks.values import TaskHash
from hourglass.chain.transactions.simulation import simulate
from hourglass.errors import ChainError
from hourglass.testing.fakes.chain.logs import raw_event
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import (
    PhaseCompleted,
    PhaseFailed,
    WorkflowEvent,
    WorkflowExecutionStarted,
)
from hourglass.workflow.identifiers import BlockNumber, PhaseIndex, Round, TxHash, WorkflowId

MACHINE, MAILBOX = load_contract("WorkflowStateMachine"), load_contract("TaskMailbox")
WORD = b"\x11" * 32
SOMEBODY = str(samples.OPERATORS[0])
URL = "http://endpoint.test"
BLOCK = {
    "number": "0x10",
    "hash": "0x" + "22" * 32,
    "parentHash": "0x" + "21" * 32,
    "timestamp": "0x6553f100",
}
PLACE = {
    "address": str(samples.MACHINE),
    "blockNumber": "0x10",
    "blockHash": "0x" + "22" * 32,
    "logIndex": "0x0",
    "transactionHash": "0x" + "33" * 32,
}
EVENTS: tuple[WorkflowEvent, ...] = (
    WorkflowExecutionStarted(samples.EXECUTION, WorkflowId(WORD), samples.OPERATORS[0], b"payload"),
    samples.STARTED,
    PhaseCompleted(
        samples.EXECUTION,
        PhaseIndex(0),
        samples.STARTED.attempt,
        Round(0),
        b"result",
        5,
        6,
        samples.OPERATORS[1],
    ),
    PhaseFailed(samples.EXECUTION, PhaseIndex(0), samples.STARTED.attempt, "TableStale"),
)


class _Answers(HttpPool):
    """An endpoint that answers with these bodies, the last one again and again."""

    def __init__(self, bodies: list[bytes]) -> None:
        super().__init__({}, 1)
        self._bodies = bodies

    async def post(self, url: str, data: bytes) -> HttpResponse:
        return HttpResponse(200, self._bodies.pop(0) if len(self._bodies) > 1 else self._bodies[0])


@cache
def _loop() -> asyncio.AbstractEventLoop:
    return asyncio.new_event_loop()


def _asking(ask: Callable[[EvmChain], Awaitable[Any]]) -> Callable[[bytes], Any]:
    """What a node gets that asks an endpoint with these answers."""

    async def asked(chain: EvmChain) -> Any:
        return await ask(chain)

    def decode(data: bytes) -> Any:
        bodies = data.split(b"\n")
        rpc = Rpc(URL, 10.0, _Answers(bodies))
        return _loop().run_until_complete(asked(EvmChain(rpc, samples.CHAIN_ID, samples.MACHINE, MACHINE)))

    return decode


def _mailbox(chain: EvmChain) -> EvmTaskMailbox:
    return EvmTaskMailbox(chain, samples.MACHINE, MAILBOX)


def _answers(*results: Any) -> bytes:
    return b"\n".join(
        json.dumps({"jsonrpc": "2.0", "id": 1, "result": result}).encode() for result in results
    )


def _hex(data: bytes) -> str:
    return "0x" + data.hex()


def _logged(topics: tuple[bytes, ...], data: bytes) -> dict[str, Any]:
    return PLACE | {"topics": [_hex(topic) for topic in topics], "data": _hex(data)}


def _says(contract: Contract, function: str, *values: Any) -> str:
    return _hex(abi_encode(contract._functions[function].outputs, values))


def _refused(error: dict[str, Any]) -> bytes:
    return json.dumps({"jsonrpc": "2.0", "id": 1, "error": error}).encode()


DEFINITION = WorkflowDefinition("w", (samples.phase(), samples.phase(dependencies=(PhaseIndex(0),))), 90)
LOGS = [_logged(*raw_event(MACHINE, event)) for event in EVENTS]
TASK_LOGS = [
    _logged(
        *MAILBOX.encode_log(
            "TaskCreated",
            {
                "creator": SOMEBODY,
                "taskHash": WORD,
                "avs": SOMEBODY,
                "executorOperatorSetId": 1,
                "operatorTableReferenceTimestamp": 1_700_000_000,
                "refundCollector": SOMEBODY,
                "avsFee": 0,
                "taskDeadline": 120,
                "payload": b"payload",
            },
        )
    )
]
WORKFLOW = _answers(
    _says(
        MACHINE,
        "getWorkflow",
        (WORD, SOMEBODY, 1, 5, definition_hash(DEFINITION), SOMEBODY, 90, "w", [SOMEBODY]),
    ),
    _says(MACHINE, "getWorkflowPhases", [phase_definition_tuple(phase) for phase in DEFINITION.phases]),
    _says(MACHINE, "getWorkflowOptions", [phase_options_tuple(phase.options) for phase in DEFINITION.phases]),
)
EXECUTION = _answers(_says(MACHINE, "getExecution", (9, WORD, WORD, SOMEBODY, 1, 5, 0, 2, 1, b"payload")))
PHASE = _answers(
    _says(
        MACHINE,
        "getPhase",
        (9, 1, WORD, WORD, 1, 2, 1, SOMEBODY, 1, 6_667, 5, 6, 70, 16, 15, WORD, b"r", WORD, [SOMEBODY], 2),
    )
)
TASK = _answers(
    BLOCK,
    _says(
        MAILBOX,
        "getTaskInfo",
        (
            *(SOMEBODY, 5, SOMEBODY, 0, SOMEBODY, 1, 0, 1, False, 1_700_000_000),
            (SOMEBODY, 120, SOMEBODY, 2, SOMEBODY, (1, (6_667).to_bytes(32, "big")), b""),
            *(b"payload", b"", b""),
        ),
    ),
)
UNKNOWN = _refused(
    {
        "code": 3,
        "message": "execution reverted",
        "data": _hex(MACHINE.error_selector("UnknownExecution") + WORD),
    }
)
HERE = Block(BlockNumber(16), b"\x22" * 32, b"\x21" * 32, samples.STARTED_AT)


def _target(name: str, ask: Callable[[EvmChain], Awaitable[Any]], *answers: bytes) -> Target:
    return Target(name, _asking(ask), (ChainError,), JSON_LINES, answers)


TARGETS = (
    _target("block", lambda chain: chain.head(), _answers(BLOCK)),
    _target(
        "event_logs",
        lambda chain: chain.events_in_block(HERE),
        *(_answers([log]) for log in LOGS),
        _answers(LOGS),
    ),
    _target("task_logs", lambda chain: _mailbox(chain).events_in_block(HERE), _answers(TASK_LOGS)),
    _target(
        "any_logs",
        lambda chain: chain.logs_matching(samples.MACHINE, (None,), BlockNumber(1), BlockNumber(2)),
        _answers(LOGS),
    ),
    _target("workflow_view", lambda chain: chain.workflow(WorkflowId(WORD)), WORKFLOW),
    _target("execution_view", lambda chain: chain.execution(samples.EXECUTION), EXECUTION, UNKNOWN),
    _target("phase_view", lambda chain: chain.phase(samples.EXECUTION, PhaseIndex(0)), PHASE),
    _target("task_view", lambda chain: _mailbox(chain).task(TaskHash(WORD)), TASK),
    _target(
        "receipt",
        lambda chain: chain.receipt(TxHash(WORD)),
        _answers(PLACE | {"status": "0x1", "gasUsed": "0x5208", "logs": LOGS}),
    ),
    _target(
        "gas_estimate",
        lambda chain: chain.estimate_gas(CancelExecution(samples.EXECUTION), samples.OPERATORS[0]),
        _answers({"gasUsed": "0x5208"}),
        _refused({"code": -32601, "message": "no such method"}) + b"\n" + _answers("0x5208"),
    ),
    _target(
        "simulation",
        lambda chain: simulate(chain, [CancelExecution(samples.EXECUTION)], samples.OPERATORS[0]),
        _answers([{"calls": [{"gasUsed": "0x5208", "status": "0x1"}]}]),
        _answers([{"calls": [{"gasUsed": "0x1", "status": "0x0", "error": {"data": "0x" + "11" * 36}}]}]),
    ),
)
