"""Reads a stream's certified ticks from the bus.

As a program, it takes a network file and execution IDs, and prints each execution's times as JSON. It
imports nothing from the tests, so that it also runs in a container.
"""

import asyncio
import json
import sys
from pathlib import Path

import yaml

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.workflow.streams.latest import StreamValue
from messages.subjects import PHASES
from messages.types import TickCertificate
from messages.wire import decode


async def certified_times(config: BusConfig, execution: str) -> list[int]:
    """Return the times of the certified ticks of an execution's first phase."""
    async with NatsBus.connect(config) as bus:
        messages = [decode(kept.data) async for kept in bus.read(PHASES.name, (f"tick.*.{execution[2:]}.0",))]
    return [
        StreamValue.decode(message.certified.value).time
        for message in messages
        if isinstance(message, TickCertificate)
    ]


if __name__ == "__main__":
    settings = BusConfig.model_validate(yaml.safe_load(Path(sys.argv[1]).read_text())["bus"])
    json.dump([asyncio.run(certified_times(settings, each)) for each in sys.argv[2:]], sys.stdout)
