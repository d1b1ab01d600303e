"""Starts and stops a node's tracer. OpenTelemetry is imported only if a collector is configured."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from hourglass.monitoring.config import TracingConfig
from hourglass.monitoring.tracing import NOBODY, Tracer


@asynccontextmanager
async def tracing(config: TracingConfig | None, kind: str, name: str) -> AsyncIterator[Tracer]:
    """A tracer while the context lasts; without settings it drops everything.

    `kind`: agent or aggregator; `name`: which one. Raises ConfigError(KEY_UNUSABLE) for headers that can't be read.
    """
    if config is None:
        yield NOBODY
        return
    from hourglass.monitoring.otlp import FAREWELL_S, OtlpTracer

    tracer = OtlpTracer(config, kind, name)
    # Not in a task group, which would wrap the error that ends the node.
    work = asyncio.create_task(tracer.work(), name="traces")
    try:
        yield tracer
    finally:
        tracer.close()
        await asyncio.wait([work], timeout=FAREWELL_S)
        work.cancel()
        await asyncio.wait([work])
