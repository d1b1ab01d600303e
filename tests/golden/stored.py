"""The stored network, for commands that only read: its chain, its bus, and what its aggregator answered."""

import asyncio
import base64
import gzip
import json
from collections.abc import AsyncIterator, Coroutine, Iterator
from contextlib import AsyncExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

from hourglass.bus.port import ConsumerState, StoredMessage, subject_matches_any
from hourglass.localnet.anvil import Anvil

DATA = Path(__file__).parent / "data"


@contextmanager
def chain() -> Iterator[Anvil]:
    """An anvil with the stored blocks, and the newest one's state. It mines nothing, so its clock stands still."""
    loop, stack = asyncio.new_event_loop(), AsyncExitStack()
    thread = Thread(target=loop.run_forever)
    thread.start()

    def there(work: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(work, loop).result()

    try:
        anvil = there(stack.enter_async_context(Anvil.start()))
        there(anvil.request("anvil_loadState", "0x" + (DATA / "chain.json.gz").read_bytes().hex()))
        yield anvil
    finally:
        there(stack.aclose())
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


@contextmanager
def aggregator() -> Iterator[str]:
    """The URL of a status API that gives the stored answers."""
    answers = json.loads((DATA / "api.json").read_bytes())

    class Answers(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            found = answers.get(self.path)
            self.send_response(404 if found is None else 200)
            self.end_headers()
            self.wfile.write(json.dumps(found).encode())

        def log_message(self, *_: Any) -> None:
            """Nobody reads it."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Answers) as server:
        thread = Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


class StoredBus:
    """A `StreamReader` of the stored messages."""

    def __init__(self) -> None:
        self._streams = json.loads(gzip.decompress((DATA / "bus.json.gz").read_bytes()))

    async def read(self, stream: str, subjects: tuple[str, ...]) -> AsyncIterator[StoredMessage]:
        """In the order in which they came."""
        for at, subject, data in self._streams[stream]["messages"]:
            if subject_matches_any(subjects, subject):
                yield StoredMessage(subject, base64.b64decode(data), at)

    async def consumer_state(
        self, stream: str, durable: str, subjects: tuple[str, ...] = ()
    ) -> ConsumerState | None:
        """As the server knew it."""
        found = self._streams[stream]["consumers"].get(durable)
        return None if found is None else ConsumerState(**found)

    async def history_complete_since(self, stream: str) -> float | None:
        """As the server said."""
        since: float | None = self._streams[stream]["since"]
        return since
