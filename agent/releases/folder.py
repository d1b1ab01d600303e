"""The layout of `releases.directory`. The agent and the operator's commands share it. All methods block.

agent.lock
decisions/<creator>-<digest>                "approved" or "rejected", written by the operator's commands
<creator>/records.json                      delays, outcomes and a copy of the rejections, written by the agent
<creator>/bundles/<digest>.tar
<creator>/installed/<digest>/code/          the only two folders that the release's process can read
<creator>/installed/<digest>/packages/
<creator>/installed/<digest>/seal           written last: the installation's hash and size
"""

import fcntl
import json
import os
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from agent.releases.policy import Decision, Record
from hourglass.errors import ConfigError, ReleaseError
from hourglass.reasons import Reason, reason_by_code
from hourglass.releases.bundle import Bundle, open_bundle
from hourglass.releases.limits import MAX_BUNDLE_BYTES
from hourglass.releases.staging import STAGING_PREFIX
from hourglass.workflow.identifiers import Address

DECISIONS = "decisions"


@dataclass(frozen=True, slots=True)
class CreatorFolder:
    """One creator's part of the releases directory."""

    directory: Path
    creator: Address

    @property
    def path(self) -> Path:
        """The folder that holds the creator's records, bundles and installations."""
        return self.directory.absolute() / f"0x{self.creator.hex()}"

    @property
    def bundles(self) -> Path:
        """The folder of downloaded bundles."""
        return self.path / "bundles"

    @property
    def installed(self) -> Path:
        """The folder of installations."""
        return self.path / "installed"

    def bundle_file(self, digest: bytes) -> Path:
        """Return the path of a downloaded bundle."""
        return self.bundles / f"{digest.hex()}.tar"

    def read_bundle(self, digest: bytes) -> Bundle | None:
        """Return the downloaded bundle, or None if it is missing or corrupt."""
        try:
            with self.bundle_file(digest).open("rb") as file:
                return open_bundle(file.read(MAX_BUNDLE_BYTES + 1), digest)
        except (OSError, ReleaseError):
            return None

    def read_decision(self, digest: bytes) -> Decision | None:
        """Return the operator's approval or rejection of a release, UNREADABLE, or None if there is none."""
        try:
            return Decision(self._decision_file(digest).read_text("ascii").strip())
        except FileNotFoundError:
            return None
        except (OSError, ValueError):
            return Decision.UNREADABLE

    def write_decision(self, digest: bytes, decision: Decision) -> None:
        """Replace the operator's decision. Raises OSError."""
        write_atomically(self._decision_file(digest), f"{decision.value}\n".encode())

    def read_records(self) -> dict[bytes, Record]:
        """Return the saved release records. A missing or corrupt file gives no records, and the agent rebuilds them.

        Raises OSError if the file cannot be read, so that the agent does not overwrite records that are intact.
        """
        try:
            stored = json.loads((self.path / "records.json").read_bytes())
            return {bytes.fromhex(digest): _decode_record(fields) for digest, fields in stored.items()}
        except (FileNotFoundError, NotADirectoryError, ValueError, TypeError, KeyError, AttributeError):
            return {}

    def write_records(self, records: Mapping[bytes, Record]) -> None:
        """Replace the agent's records. Raises OSError."""
        stored = {digest.hex(): asdict(record) for digest, record in records.items()}
        write_atomically(self.path / "records.json", json.dumps(stored, default=str).encode())

    def _decision_file(self, digest: bytes) -> Path:
        return self.directory / DECISIONS / f"0x{self.creator.hex()}-{digest.hex()}"


@contextmanager
def locked_directory(directory: Path) -> Iterator[None]:
    """Create the releases directory, and keep other agents out of it. Raises ConfigError(INVALID_CONFIG)."""
    try:
        (directory / DECISIONS).mkdir(parents=True, exist_ok=True)
        lock = (directory / "agent.lock").open("ab")
    except OSError as error:
        detail = f"releases.directory: cannot write to {directory}: {error.strerror}."
        raise ConfigError(Reason.INVALID_CONFIG, detail) from error
    with lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            detail = f"releases.directory: another agent uses {directory}. Give each agent its own folder."
            raise ConfigError(Reason.INVALID_CONFIG, detail) from None
        yield


def write_atomically(path: Path, data: bytes) -> None:
    """Replace a file durably. Any user may read it, because the agent and the operator can be different users."""
    path.parent.mkdir(parents=True, exist_ok=True)
    descriptor, temporary = tempfile.mkstemp(prefix=STAGING_PREFIX, dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            os.fchmod(descriptor, 0o644)
            file.write(data)
            file.flush()
            os.fsync(descriptor)
        os.replace(temporary, path)
    finally:
        with suppress(FileNotFoundError):
            os.unlink(temporary)
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def _decode_record(fields: Mapping[str, Any]) -> Record:
    secrets, failure = fields["secrets"], fields["failure"]
    return Record(
        int(fields["announced_at"]),
        int(fields["review_s"]),
        fields["is_accepted"] is True,
        fields["is_rejected"] is True,
        None if secrets is None else tuple(map(str, secrets)),
        tuple(map(str, fields["hosts"])),
        fields["has_loaded"] is True and "definitions" in fields,
        None
        if failure is None
        else (reason_by_code(failure[0]) or Reason.CODE_DOES_NOT_LOAD, str(failure[1])),
        int(fields["used_at"]),
        tuple(map(str, fields.get("definitions", ()))),
        str(fields.get("loaded_in", "")),
        tuple(map(str, fields.get("wheels", ()))),
        fields.get("is_approved") is True,
    )
