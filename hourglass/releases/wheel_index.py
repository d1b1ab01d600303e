"""Finds and downloads a dependency's wheel from the operator's package index or wheel folder."""

import math
import os
from collections.abc import AsyncGenerator, AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import cache
from html.parser import HTMLParser
from pathlib import Path
from typing import Protocol
from urllib.parse import unquote, urldefrag, urljoin, urlsplit

from packaging.tags import Tag, sys_tags
from packaging.utils import parse_wheel_filename
from packaging.version import Version
from yarl import URL

from hourglass.common.bounded_json import parse_json
from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.index_requests import CHUNK_BYTES, IndexResponse, RequestIndex, index_failure
from hourglass.releases.limits import MIB
from hourglass.releases.manifest import Dependency
from hourglass.runtime.work_budget import Work

MAX_PAGE_BYTES = 16 * MIB
MAX_NAME_LENGTH = 255
"""The most characters of a wheel's file name."""
MAX_TAGS = 256
"""The most tags of a wheel. The compressed tag sets in its name expand to every combination."""
INDEX_DISCOUNT = 8
"""How many bytes from the operator's index count as one byte of a budget. They do not travel over the bus."""
SIMPLE_JSON = "application/vnd.pypi.simple.v1+json"


@dataclass(frozen=True, slots=True)
class IndexFile:
    """A file that an index lists."""

    name: str
    location: str = field(repr=False)
    sha256: str = ""
    """The file's SHA-256 according to the index, if given. The value is not trusted. It is used only to skip files that
    cannot match the lock file.
    """


class WheelSource(Protocol):
    """A place that has wheels."""

    async def files(self, dependency: Dependency) -> list[IndexFile]:
        """List candidates for the dependency. The list may include files of other packages and versions."""

    def read(self, file: IndexFile) -> AsyncGenerator[bytes]:
        """Yield the file's content in chunks."""


def usable_wheels(dependency: Dependency, files: Iterable[IndexFile]) -> list[IndexFile]:
    """Return the wheels that could be installed for the dependency, best first.

    A wheel is left out if this interpreter does not support it, or if its listed hash is not in the lock file.
    """
    ranks = _tag_ranks()
    ranked = []
    for file in files:
        supported = [ranks[tag] for tag in wheel_tags(dependency, file) if tag in ranks]
        if supported:
            ranked.append((min(supported), file.name, file))
    return [file for *_, file in sorted(ranked, key=lambda entry: entry[:2])]


def wheel_tags(dependency: Dependency, file: IndexFile) -> frozenset[Tag]:
    """Return a file's tags. There are none unless it is a wheel of the dependency whose hash may be locked."""
    if file.sha256 and file.sha256 not in dependency.hashes:
        return frozenset()
    combinations = math.prod(part.count(".") + 1 for part in file.name[:-4].rsplit("-", 3)[1:])
    if len(file.name) > MAX_NAME_LENGTH or combinations > MAX_TAGS:
        return frozenset()
    try:
        name, version, _, tags = parse_wheel_filename(file.name)
    except ValueError:
        return frozenset()
    return tags if name == dependency.name and version == Version(dependency.version) else frozenset()


@cache
def _tag_ranks() -> dict[Tag, int]:
    return {tag: rank for rank, tag in reversed(list(enumerate(sys_tags())))}


class WheelFolder:
    """A local folder of wheels, as `pip download` fills it."""

    def __init__(self, folder: Path, work: Work | None = None) -> None:
        self._folder = folder
        self._work = work or Work()

    async def files(self, dependency: Dependency) -> list[IndexFile]:
        """List the folder. Raises ReleaseError(INDEX_UNREACHABLE)."""
        try:
            names = await self._work.run(os.listdir, self._folder)
        except OSError as error:
            raise ReleaseError(Reason.INDEX_UNREACHABLE, f"The folder of wheels: {error.strerror}.") from None
        return [IndexFile(name, str(self._folder / name)) for name in names]

    async def read(self, file: IndexFile) -> AsyncGenerator[bytes]:
        """Yield the file's content in chunks."""
        with Path(file.location).open("rb") as stream:  # noqa: ASYNC230 - only the reads take time
            while chunk := await self._work.run(stream.read, CHUNK_BYTES):
                yield chunk


class SimpleIndex:
    """An index with the Simple Repository API, in its HTML (PEP 503) or JSON (PEP 691) form.

    Credentials in the URL are sent only to the index's own origin. Agents publish error messages, so the messages never
    contain any part of the URL.
    """

    def __init__(self, request: RequestIndex, url: str, work: Work | None = None) -> None:
        self._request = request
        self._url = URL(url)
        self._work = work or Work()

    async def files(self, dependency: Dependency) -> list[IndexFile]:
        """Read the package's page. Raises ReleaseError."""
        async with self._get(self._url / dependency.name / "", f"{SIMPLE_JSON}, text/html;q=0.5") as response:
            page = bytearray()
            while chunk := await response.read():
                await self._work.admit(len(chunk) // INDEX_DISCOUNT)
                page += chunk
                if len(page) > MAX_PAGE_BYTES:
                    raise ReleaseError(
                        Reason.DEPENDENCIES_TOO_LARGE,
                        f"The index page of {dependency.name} exceeds {MAX_PAGE_BYTES:,} bytes.",
                    )
            parse = _json_files if response.content_type == SIMPLE_JSON else _html_files
            return await self._work.run(lambda: parse(page.decode(errors="replace"), response.url))

    async def read(self, file: IndexFile) -> AsyncGenerator[bytes]:
        """Yield the file's content in chunks. Raises ReleaseError."""
        async with self._get(file.location, "*/*") as response:
            while chunk := await response.read():
                yield chunk

    @asynccontextmanager
    async def _get(self, location: URL | str, accept: str) -> AsyncIterator[IndexResponse]:
        try:
            url = URL(location)
            if url.origin() == self._url.origin():
                url = url.with_user(self._url.user).with_password(self._url.password)
            async with self._request(str(url), accept) as response:
                if response.status != 200:
                    reason = Reason.WHEEL_UNAVAILABLE if response.status == 404 else Reason.INDEX_UNREACHABLE
                    raise ReleaseError(reason, f"The index responded with HTTP {response.status}.")
                yield response
        except (ValueError, IndexError) as error:
            # yarl raises IndexError for some malformed links.
            raise index_failure(error) from None


def _json_files(page: str, base: str) -> list[IndexFile]:
    try:
        return [
            IndexFile(
                str(file["filename"]), urljoin(base, file["url"]), file["hashes"].get("sha256", "").lower()
            )
            for file in parse_json(page)["files"]
        ]
    except (KeyError, TypeError, AttributeError, RecursionError) as error:
        raise ValueError("invalid index page") from error


def _html_files(page: str, base: str) -> list[IndexFile]:
    files = []

    class Links(HTMLParser):
        def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
            if tag == "a" and (link := dict(attrs).get("href")):
                url, fragment = urldefrag(urljoin(base, link))
                algorithm, _, value = fragment.partition("=")
                name = unquote(urlsplit(url).path.rpartition("/")[2])
                files.append(IndexFile(name, url, value.lower() if algorithm == "sha256" else ""))

    try:
        Links().feed(page)
    except AssertionError as error:  # how HTMLParser reports a malformed declaration
        raise ValueError("invalid index page") from error
    return files
