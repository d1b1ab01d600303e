"""Serves Python handlers for tasks and phases as a gRPC performer that upstream Hourglass can call."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, NoReturn, cast

import grpc
import structlog
from google.protobuf.message import Message
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

from agent.performers.grpc import MAX_MESSAGE_BYTES, SERVICE, payload_fields
from agent.performers.grpc_statuses import REASON_KEY
from agent.performers.phase_json import PREFIX, decode_phase
from agent.performers.port import Performer, PerformerCall
from agent.performers.wire.performer_pb2 import StartSyncRequest, StartSyncResponse, TaskRequest, TaskResponse
from hourglass.certificate.slots import ContractKind
from hourglass.errors import ConfigError, HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import redact, require_no_secret
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    ZERO_ADDRESS,
    Attempt,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    Tick,
)
from hourglass.workflow.phase_payload import (
    PhasePayload,
    UnsupportedVersionError,
    format_task_id,
    is_phase_payload,
    task_id_of_phase,
)
from hourglass.workflow.phases import PhaseType

STATUS_BY_REASON = {
    Reason.UNKNOWN_WORKFLOW: grpc.StatusCode.NOT_FOUND,
    Reason.HANDLER_TIMED_OUT: grpc.StatusCode.DEADLINE_EXCEEDED,
    Reason.HANDLER_WRONG_TYPE: grpc.StatusCode.FAILED_PRECONDITION,
    Reason.SECRET_IN_RESULT: grpc.StatusCode.FAILED_PRECONDITION,
    Reason.RESULT_TOO_LARGE: grpc.StatusCode.OUT_OF_RANGE,
    Reason.PERFORMER_CRASHED: grpc.StatusCode.ABORTED,
}
"""The gRPC status for each failure reason. UNAVAILABLE, INTERNAL and RESOURCE_EXHAUSTED are never used, because
upstream Hourglass would retry them in vain.
"""
DEFAULT_STATUS = grpc.StatusCode.UNKNOWN
OPTIONS = (
    ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    # Disable port sharing, which would silently split tasks between two servers.
    ("grpc.so_reuseport", 0),
)

type Context = grpc.aio.ServicerContext[Any, Any]
log = structlog.get_logger(__name__)


@asynccontextmanager
async def serve_performer(
    performer: Performer, listen: str, timeout_s: float, grace_s: float = 10.0
) -> AsyncIterator[int]:
    """Serve on host:port for the duration of the context, and yield the port. On exit, calls get `grace_s` to finish.

    `timeout_s` is a handler's maximum run time; the caller's deadline can shorten it. Raises
    ConfigError(INVALID_CONFIG) if the server cannot listen on the address.
    """
    server = grpc.aio.server(options=OPTIONS)
    methods = {
        "ExecuteTask": _unary_handler(partial(_execute_task, performer, timeout_s), TaskRequest),
        "StartSync": _unary_handler(_start_sync, StartSyncRequest),
    }
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE, methods)])
    state = health.aio.HealthServicer()
    health_pb2_grpc.add_HealthServicer_to_server(state, server)
    try:
        port = server.add_insecure_port(listen)
    except RuntimeError as error:
        raise ConfigError(Reason.INVALID_CONFIG, f"The performer cannot listen on {listen}.") from error
    await server.start()
    try:
        for name in ("", SERVICE):
            await state.set(name, health_pb2.HealthCheckResponse.SERVING)
        yield port
    finally:
        await state.enter_graceful_shutdown()
        await server.stop(grace_s)


async def _execute_task(
    performer: Performer, max_timeout_s: float, request: TaskRequest, context: Context
) -> TaskResponse:
    remaining_s = cast("float | None", context.time_remaining())
    timeout_s = max_timeout_s if remaining_s is None else min(max_timeout_s, remaining_s)
    try:
        work = parse_task_request(request)
        result = require_no_secret(await performer.perform(work, timeout_s), work.public_inputs)
    except UnsupportedVersionError as error:
        await _abort(context, grpc.StatusCode.UNIMPLEMENTED, Reason.PERFORMER_UNSUITED, f"{error}.")
    except ValueError as error:
        await context.abort(grpc.StatusCode.INVALID_ARGUMENT, f"{error}.")
    except HandlerError as error:
        log.warning(error.reason.summary, reason=error.reason.code, detail=error.detail)
        await _abort(context, STATUS_BY_REASON.get(error.reason, DEFAULT_STATUS), error.reason, error.detail)
    return TaskResponse(task_id=request.task_id, result=result)


async def _start_sync(request: StartSyncRequest, context: Context) -> StartSyncResponse:
    return StartSyncResponse()


def parse_task_request(request: TaskRequest) -> PerformerCall:
    """Convert a gRPC request to a performer call. Raises ValueError if the request is malformed.

    A TaskMailbox task request carries no operator or deadline, so the zero address and 0 are used.
    """
    raw_task_id = bytes(request.task_id)
    payload = bytes(request.payload)
    try:
        digest = bytes.fromhex(raw_task_id.decode("ascii").removeprefix("0x"))
    except ValueError as error:
        raise ValueError("the task id is not hexadecimal") from error
    if format_task_id(digest) != raw_task_id.lower() or len(digest) != WORD_BYTES:
        raise ValueError("the task id must be 0x followed by 32 bytes in hexadecimal")
    if is_phase_payload(payload) or payload.startswith(PREFIX):
        phase = PhasePayload.decode(payload) if is_phase_payload(payload) else decode_phase(payload)
        # A TaskMailbox task's ID is a hash that covers its payload, so its creator cannot make the two agree.
        if task_id_of_phase(phase) != digest:
            raise ValueError("the payload imitates a phase: the task id is not that phase's")
        return PerformerCall(**payload_fields(phase))
    return PerformerCall(
        definition_hash=bytes(WORD_BYTES),
        execution_id=ExecutionId(digest),
        phase_index=PhaseIndex(0),
        phase_name="",
        phase_type=PhaseType.IMMEDIATE,
        metadata=b"",
        attempt=Attempt(0),
        tick=Tick(0),
        payload=payload,
        results=(),
        trigger_data=None,
        operator=ZERO_ADDRESS,
        deadline=ChainTime(0),
        kind=ContractKind.TASK,
    )


async def _abort(context: Context, code: grpc.StatusCode, reason: Reason, detail: str) -> NoReturn:
    context.set_trailing_metadata(((REASON_KEY, reason.code),))
    await context.abort(code, f"{reason.summary} {redact(detail)}".strip())


def _unary_handler(
    call: Callable[[Any, Any], Awaitable[Message]], request: Any
) -> grpc.RpcMethodHandler[Any, Any]:
    return grpc.unary_unary_rpc_method_handler(
        call,
        request_deserializer=request.FromString,
        response_serializer=lambda message: message.SerializeToString(),
    )
