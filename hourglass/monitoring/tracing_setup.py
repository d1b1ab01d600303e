"""Starts and stops a node's tracer. OpenTelemetry is imported only if a collector is configured."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from hourglass.monitoring.config import TracingConfig
from hourglass.monitoring.tracing import NOOP_TRACER, Tracer


@asynccontextmanager
async def open_tracer(config: TracingConfig | None, kind: str, name: str) -> AsyncIterator[Tracer]:
    """Run a tracer for the duration of the context. Yields a no-op tracer if `config` is None.

    `kind` is "agent" or "aggregator", and `name` identifies the instance. Raises `ConfigError(KEY_UNUSABLE)` if the
    headers file cannot be read.
    """
    if config is None:
        yield NOOP_TRACER
        return
    from hourglass.monitoring.otlp import SHUTDOWN_TIMEOUT_S, OtlpTracer

    tracer = OtlpTracer(config, kind, name)
    # Avoid a task group, which would wrap the exception that stops the node in an exception group.
    work = asyncio.create_task(tracer.run(), name="traces")
    try:
        yield tracer
    finally:
        tracer.close()
        await asyncio.wait([work], timeout=SHUTDOWN_TIMEOUT_S)
        work.cancel()
        await asyncio.wait([work])
