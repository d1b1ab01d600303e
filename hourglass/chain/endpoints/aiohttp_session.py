"""HTTP by aiohttp: for endpoints with TLS, redirects or credentials in their URL.

It is loaded only for them, since that takes a sixth of a second.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Self

import aiohttp

from hourglass.chain.endpoints.keep_alive import HttpAnswer, LibraryError, ServerDisconnectedError

JSON = {"Content-Type": "application/json"}


@dataclass(slots=True)
class LibrarySession:
    """An aiohttp session, which keeps its connections."""

    session: aiohttp.ClientSession

    @classmethod
    def opened(cls, headers: Mapping[str, str]) -> Self:
        """A session with these secret headers. The caller closes it."""
        return cls(aiohttp.ClientSession(headers=headers))

    async def post(self, url: str, data: bytes, most: int) -> HttpAnswer:
        """At most `most` bytes are read. Raises OSError, ServerDisconnectedError and LibraryError."""
        with _plain_errors():
            async with self.session.post(url, data=data, headers=JSON, allow_redirects=False) as response:
                body = await body_of(response, most)
                told = (response.headers.get(name, "") for name in ("Retry-After", "Location"))
                return HttpAnswer(response.status, body, *told)

    async def close(self) -> None:
        """Close the session and its connections."""
        await self.session.close()


@contextmanager
def _plain_errors() -> Iterator[None]:
    try:
        yield
    except aiohttp.ServerDisconnectedError as error:
        raise ServerDisconnectedError from error
    except aiohttp.ClientError as error:
        if isinstance(error, OSError):
            raise
        raise LibraryError(type(error).__name__) from None


async def body_of(response: aiohttp.ClientResponse, most: int) -> bytes | None:
    """The whole body; None if it is longer than `most` bytes, without reading the rest."""
    body = bytearray()
    async for part in response.content.iter_any():
        body += part
        if len(body) > most:
            return None
    return bytes(body)
