"""The client for a gRPC performer: an AVS's own server, written in any language, that implements the Hourglass
protocol.

A TaskMailbox task is forwarded unchanged. A workflow phase is sent as a task whose payload describes the phase
(`hourglass.workflow.phase_payload`, or `phase_json`). The call's deadline follows the phase's deadline.

A request that the performer may have received is retried only if the operator sets `idempotent`. Availability is tested
with health checks instead, which are safe to repeat.
"""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any

import grpc
import structlog
from google.protobuf.message import Message
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse

from agent.performers.config import PerformerConfig
from agent.performers.grpc_statuses import describe_probe_error, sanitize, to_handler_error
from agent.performers.phase_json import PHASE_KEYS, encode_phase, has_phase_key
from agent.performers.port import PerformerCall
from agent.performers.reducing import BuiltinReducers
from agent.performers.wire.performer_pb2 import StartSyncRequest, StartSyncResponse, TaskRequest, TaskResponse
from hourglass.certificate.slots import ContractKind
from hourglass.common.backoff import Backoff, backoff_s
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import file_errors
from hourglass.workflow.definition import SKIPPABLE_MARKER
from hourglass.workflow.phase_payload import PhasePayload, format_task_id, is_phase_payload, task_id_of_phase
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.series import TickValue, depth_in

SERVICE = "eigenlayer.hourglass.v1.performer.PerformerService"
EXECUTE_TASK = f"/{SERVICE}/ExecuteTask"
START_SYNC = f"/{SERVICE}/StartSync"
HEALTH = "/grpc.health.v1.Health/Check"
MAX_MESSAGE_BYTES = 3 * 1024 * 1024 // 2
"""Maximum message size in each direction: 1.5 MiB, the same limit as in upstream Hourglass."""
HEALTH_TIMEOUT_S = 2.0
"""Timeout of a health check, the same as in upstream Hourglass."""
INITIAL_BACKOFF_S = 0.1
MAX_BACKOFF_S = 2.0
MAX_RETRIES = 5
"""Maximum retries of an idempotent request. A task that keeps crashing its performer is unlikely to succeed."""
STILL_STARTING = "The performer is still starting."
OPTIONS = (
    ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    # gRPC's built-in retries could run a task twice.
    ("grpc.enable_retries", 0),
    # Bypass HTTP proxies, and reconnect quickly after the performer restarts.
    ("grpc.enable_http_proxy", 0),
    ("grpc.initial_reconnect_backoff_ms", 200),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    ("grpc.use_local_subchannel_pool", 1),
)

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class GrpcPerformer(BuiltinReducers):
    """A client for one gRPC performer. `open` sends no request, so the performer can start later and restart at any
    time.
    """

    config: PerformerConfig
    has_served: bool = False
    """True if the performer at the current address has been healthy at least once."""
    _channel: grpc.aio.Channel | None = None
    _address: str = ""
    _synced: bool = False
    """True if `StartSync` has completed on this connection."""
    _starting: asyncio.Task[str | None] | None = None
    """The `StartSync` call in progress, if any."""
    _served_at: float = float("-inf")
    """The event loop time of the last successful health check."""
    _probe_lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    _lacks_health_check: bool = False
    _calls_in_flight: int = 0
    _problem: str | None = STILL_STARTING
    """The problem found by the latest health check, or None if the performer was healthy."""

    @classmethod
    @asynccontextmanager
    async def open(cls, config: PerformerConfig) -> AsyncIterator[GrpcPerformer]:
        """Create a client, and close its connection on exit. Raises ConfigError if `ca_file` cannot be read."""
        performer = cls(config)
        try:
            if config.address is not None:
                await performer.connect(config.address)
            yield performer
        finally:
            await performer.disconnect()

    async def connect(self, address: str) -> None:
        """Switch to the given address. Calls in flight on the previous connection fail."""
        await self.disconnect()
        self._channel = _open_channel(address, self.config.ca_file)
        self._address = address

    async def disconnect(self) -> None:
        """Close the connection. Calls in flight fail, and new calls wait for the next `connect`."""
        channel = self._channel
        self._channel = None
        self.has_served = False
        self._reset_health()
        if channel is not None:
            await channel.close()

    @property
    def is_busy(self) -> bool:
        """True if at least one task request is in flight."""
        return self._calls_in_flight > 0

    def runs_definition(self, definition_hash: bytes) -> bool:
        """Return True, because a gRPC performer does not list its workflows."""
        return True

    async def perform(self, work: PerformerCall, timeout_s: float) -> bytes:
        """Execute a task or phase on the performer, and return the encoded result or observation.

        Raises HandlerError with PERFORMER_UNREACHABLE if the request was not sent, or PERFORMER_CRASHED if the
        connection broke after it may have been sent. Other reasons are PERFORMER_WRONG_ANSWER, PERFORMER_UNSUITED,
        TASK_POSES_AS_PHASE, and those of handler failures.
        """
        if work.is_speculative:
            raise HandlerError(
                Reason.NOT_AHEAD,
                "A gRPC performer needs the phase's deadline, which is unknown during speculative execution.",
            )
        if work.tick and depth_in(work.metadata):
            raise HandlerError(
                Reason.PERFORMER_UNSUITED,
                f"Phase {work.phase_name!r} has a `depth`, but a gRPC performer does not receive the tick's block: "
                "list the workflow under `workflows`.",
            )
        if (
            work.kind is ContractKind.PHASE
            and PLANS[work.phase_type].observes
            and SKIPPABLE_MARKER in work.metadata
        ):
            raise HandlerError(
                Reason.PERFORMER_UNSUITED,
                f"Phase {work.phase_name!r} is skipped with its branch, which only the workflow's code can decide: "
                "list the workflow under `workflows`, or give the phase `run_if_skipped=True`.",
            )
        deadline = asyncio.get_running_loop().time() + timeout_s
        request = build_task_request(work, as_json=self.config.phase_format == "json")
        response = await self._execute_task(request, deadline)
        if response.task_id != request.task_id:
            response_task_id = sanitize(bytes(response.task_id).decode("ascii", errors="replace"))
            raise HandlerError(
                Reason.PERFORMER_WRONG_ANSWER,
                "The performer's response does not match the requested task: it is for "
                f"{response_task_id or 'no task'!r}.",
            )
        result = bytes(response.result)
        if work.kind is ContractKind.PHASE and PLANS[work.phase_type].ticks:
            try:
                TickValue.decode(result)
            except ValueError as error:
                raise HandlerError(Reason.PERFORMER_WRONG_ANSWER, f"{error}.") from error
        return result

    async def check_health(self) -> str | None:
        """Run only the health check. Return None if the performer is serving, or else a description of the problem.

        Raises HandlerError(PERFORMER_UNSUITED | PERFORMER_WRONG_ANSWER) for a permanent failure.
        """
        return STILL_STARTING if self._channel is None else await self._check_health(self._channel)

    async def probe(self) -> str | None:
        """Run the health check, and `StartSync` if needed. Return None if the performer is serving, or else the
        problem.

        Raises HandlerError(PERFORMER_UNSUITED | PERFORMER_WRONG_ANSWER) for a permanent failure.
        """
        problem = STILL_STARTING if self._channel is None else await self._probe(self._channel)
        if problem is not None and problem != self._problem:
            log.warning("the performer does not serve", address=self._address, detail=problem)
        if problem is None and self._problem is not None:
            log.info("the performer serves", address=self._address)
        self._problem = problem
        return problem

    async def _probe(self, channel: grpc.aio.Channel) -> str | None:
        if channel.get_state(try_to_connect=True) is not grpc.ChannelConnectivity.READY:
            self._synced = False
        problem = await self._check_health(channel)
        if problem is None and not self._synced:
            problem = await self._await_start_sync(channel)
        if problem is None and channel is self._channel:
            self._synced = self.has_served = True
            self._served_at = asyncio.get_running_loop().time()
        return problem

    # ── gRPC calls ────────────────────────────────────────────────────────────────────────────────────

    async def _execute_task(self, request: TaskRequest, deadline: float) -> TaskResponse:
        loop = asyncio.get_running_loop()
        retries = 0
        while True:
            channel = await self._wait_until_serving(deadline)
            remaining_s = deadline - loop.time()
            self._calls_in_flight += 1
            try:
                response: TaskResponse = await _call(
                    channel, EXECUTE_TASK, request, TaskResponse, remaining_s
                )
                return response
            except grpc.aio.AioRpcError as error:
                failure = to_handler_error(error)
            except _ChannelClosedError:
                failure = HandlerError(Reason.PERFORMER_CRASHED, "The connection was closed during the call.")
            finally:
                self._calls_in_flight -= 1
            if failure.reason is Reason.PERFORMER_CRASHED:
                self._reset_health()
                delay_s = backoff_s(retries + 1, INITIAL_BACKOFF_S, MAX_BACKOFF_S)
                if self.config.idempotent and retries < MAX_RETRIES and loop.time() + delay_s < deadline:
                    log.warning("the performer is asked once more", detail=failure.detail)
                    await asyncio.sleep(delay_s)
                    retries += 1
                    continue
            raise failure

    async def _wait_until_serving(self, deadline: float) -> grpc.aio.Channel:
        """Wait until the performer is serving, and return the channel. Raises HandlerError(PERFORMER_UNREACHABLE) on
        timeout.
        """
        loop = asyncio.get_running_loop()
        deadline = min(deadline, loop.time() + self.config.patience_s)
        backoff = Backoff(INITIAL_BACKOFF_S, MAX_BACKOFF_S)
        try:
            async with asyncio.timeout_at(deadline), self._probe_lock:
                while True:
                    if self._channel is not None and self._is_recently_healthy(self._channel):
                        return self._channel
                    if await self.probe() is None and self._channel is not None:
                        return self._channel
                    delay_s = backoff.next_delay_s()
                    if loop.time() + delay_s >= deadline:
                        break
                    await asyncio.sleep(delay_s)
        except TimeoutError:
            pass
        where = self._address or "The container"
        raise HandlerError(Reason.PERFORMER_UNREACHABLE, f"{where}: {self._problem or STILL_STARTING}")

    def _is_recently_healthy(self, channel: grpc.aio.Channel) -> bool:
        age_s = asyncio.get_running_loop().time() - self._served_at
        connected = channel.get_state() is grpc.ChannelConnectivity.READY
        return connected and self._synced and age_s < self.config.health_interval_s

    def _reset_health(self) -> None:
        self._synced = False
        self._served_at = float("-inf")

    async def _check_health(self, channel: grpc.aio.Channel) -> str | None:
        try:
            response = await _call(
                channel, HEALTH, HealthCheckRequest(), HealthCheckResponse, HEALTH_TIMEOUT_S
            )
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.UNIMPLEMENTED:
                # The server is reachable and speaks gRPC. Upstream performers always report SERVING, so little is lost.
                if not self._lacks_health_check:
                    log.warning("the performer has no health check; it is used nevertheless")
                self._lacks_health_check = True
                return None
            return describe_probe_error(error)
        except _ChannelClosedError:
            return STILL_STARTING
        if response.status != HealthCheckResponse.SERVING:
            states = {number: name for name, number in HealthCheckResponse.ServingStatus.items()}
            return f"The performer's health check returned {states.get(response.status, response.status)}."
        return None

    async def _await_start_sync(self, channel: grpc.aio.Channel) -> str | None:
        if self._starting is None:
            self._starting = asyncio.create_task(self._call_start_sync(channel))
        # StartSync may load a lot of state. Shield it, so that a caller's timeout does not make it start over.
        return await asyncio.shield(self._starting)

    async def _call_start_sync(self, channel: grpc.aio.Channel) -> str | None:
        timeout_s = self.config.start_timeout_s
        try:
            await _call(channel, START_SYNC, StartSyncRequest(), StartSyncResponse, timeout_s)
        except grpc.aio.AioRpcError as error:
            if error.code() is not grpc.StatusCode.UNIMPLEMENTED:
                return describe_probe_error(error)
        except _ChannelClosedError:
            return STILL_STARTING
        finally:
            self._starting = None
        self._synced = channel is self._channel
        return None


def build_task_request(work: PerformerCall, *, as_json: bool = False) -> TaskRequest:
    """Build the gRPC request for a task or phase. Raises HandlerError(TASK_POSES_AS_PHASE)."""
    if work.kind is ContractKind.TASK:
        if is_phase_payload(work.payload):
            raise HandlerError(Reason.TASK_POSES_AS_PHASE)
        if as_json and has_phase_key(work.payload):
            raise HandlerError(Reason.TASK_POSES_AS_PHASE, f"Reserved keys: {', '.join(PHASE_KEYS)}.")
        return TaskRequest(task_id=format_task_id(work.execution_id), payload=work.payload)
    phase = PhasePayload(**payload_fields(work))
    payload = encode_phase(phase, work.phases) if as_json else phase.encode()
    return TaskRequest(task_id=format_task_id(task_id_of_phase(phase)), payload=payload)


def payload_fields(source: PerformerCall | PhasePayload) -> dict[str, Any]:
    """Return the `PhasePayload` fields of the argument, which is either a payload or a performer call."""
    return {payload_field.name: getattr(source, payload_field.name) for payload_field in fields(PhasePayload)}


def _open_channel(address: str, ca_file: Path | None) -> grpc.aio.Channel:
    if ca_file is None:
        return grpc.aio.insecure_channel(address, options=OPTIONS)
    with file_errors(ca_file):
        # Validate the file here: gRPC accepts invalid certificates, and then reports every call as unavailable.
        ssl.create_default_context(cafile=ca_file)
        roots = ca_file.read_bytes()
    return grpc.aio.secure_channel(address, grpc.ssl_channel_credentials(roots), options=OPTIONS)


class _ChannelClosedError(Exception):
    """Raised when the agent closes the gRPC channel during a call, because the performer process has exited."""


async def _call(
    channel: grpc.aio.Channel, method: str, request: Message, response_type: Any, timeout_s: float
) -> Any:
    """Make a unary gRPC call and return the response.

    Raises AioRpcError, _ChannelClosedError, or HandlerError(PERFORMER_WRONG_ANSWER) if the response cannot be decoded.
    """
    try:
        rpc: Any = channel.unary_unary(
            method,
            request_serializer=lambda message: message.SerializeToString(),
            response_deserializer=response_type.FromString,
        )
        response = await rpc(request, timeout=max(timeout_s, 0.001))
    except asyncio.CancelledError, grpc.aio.UsageError:
        task = asyncio.current_task()
        if task is not None and task.cancelling():
            raise  # the task itself is cancelled, not only this call
        raise _ChannelClosedError from None
    if response is None:  # gRPC logs a decoding error and returns None instead of raising
        raise HandlerError(
            Reason.PERFORMER_WRONG_ANSWER,
            f"The performer's response is not a valid {response_type.DESCRIPTOR.name}.",
        )
    return response
