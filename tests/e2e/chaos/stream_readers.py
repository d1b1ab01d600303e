"""The readers of the endurance run. Each follows one aggregator, and moves to the other when its connection ends."""

import asyncio
import json
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import cycle

import aiohttp

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.stream_proofs import StreamProof

RETRY_S = 0.2
TIMEOUT = aiohttp.ClientTimeout(total=None, sock_connect=5, sock_read=30)


@dataclass
class Reader:
    """Subscribes to one key with its proof, or to all values if `key` is empty."""

    urls: list[str]
    key: str = ""
    times: set[int] = field(default_factory=set)
    """The timestamps of the values received."""
    latest: int = 0

    async def follow(self, http: aiohttp.ClientSession) -> None:
        """Read until cancelled."""
        query = {"keys": self.key} if self.key else {}
        for url in cycle(self.urls):
            headers = {"Last-Event-ID": str(self.latest)} if self.latest else {}
            with suppress(aiohttp.ClientError, TimeoutError):
                async with http.get(url, params=query, headers=headers, timeout=TIMEOUT) as response:
                    async for line in response.content:
                        if line.startswith(b"data:"):
                            self.receive(json.loads(line[5:]))
            await asyncio.sleep(RETRY_S)

    def receive(self, event: dict) -> None:
        self.times.add(event["time"])
        self.latest = max(self.latest, event["time"])


@dataclass
class Auditor(Reader):
    """Checks every value against what honest operators report."""

    key_count: int = 0
    values: int = 0
    incomplete: int = 0
    """The number of ticks that lack a key."""
    false_values: list[str] = field(default_factory=list)
    tables: set[int] = field(default_factory=set)
    """The reference timestamps of the certificates' operator tables."""

    def restart_count(self) -> None:
        """Leave the network's startup out of the measurement."""
        self.times, self.values, self.incomplete = {self.latest}, 0, 0

    def receive(self, event: dict) -> None:
        if event["time"] in self.times:
            return
        super().receive(event)
        self.values += len(event["values"])
        self.incomplete += len(event["values"]) < self.key_count
        proof = StreamProof.decode(bytes.fromhex(event["proof"][2:]))
        self.tables.add(Certificate.decode(proof.certificate).reference_timestamp)
        for key, entry in event["values"].items():
            kind, _, number = key.partition("-")
            if kind != "key" or int(entry["value"]) != int(number) * 1_000 + event["tick"] % 1_000:
                self.false_values.append(
                    f"Tick {event['tick']} has the false value {entry['value']} for {key}."
                )
