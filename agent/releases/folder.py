"""The layout of `releases.directory`. The agent and the operator's commands share it. All methods block.

agent.lock
decisions/<creator>-<digest>                "approved" or "rejected", written by the operator's commands
latest-decisions/<creator>-<digest>         a second copy, which restoring a backup of `decisions` leaves in place
<creator>/spare-rejections/<number>         written in advance by the agent, for `reject` on a full disk
<creator>/records.json                      delays, outcomes and a copy of the rejections, written by the agent
<creator>/history.jsonl                     one line for each decision of the operator, appended by the agent
<creator>/bundles/<digest>.tar
<creator>/installed/<digest>/code/          the only two folders that the release's process can read
<creator>/installed/<digest>/packages/
<creator>/installed/<digest>/seal           written last: the installation's hash and size
"""

import errno
import fcntl
import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from agent.releases.policy import Decision, ReleaseRecord
from hourglass.common.bounded_json import parse_json
from hourglass.errors import ConfigError, ReleaseError
from hourglass.reasons import Reason, reason_by_code
from hourglass.releases.bundle import Bundle, open_bundle
from hourglass.releases.limits import MAX_BUNDLE_BYTES
from hourglass.runtime.atomic_files import write_atomically
from hourglass.runtime.disk_sync import sync_file, sync_folder
from hourglass.workflow.identifiers import Address

DECISIONS = "decisions"
LATEST_DECISIONS = "latest-decisions"
SPARES = "spare-rejections"
RESERVED_REJECTIONS = 8
"""Number of one creator's releases that the operator can reject while the disk is full."""
DISK_FULL = (errno.ENOSPC, errno.EDQUOT)
FILE_MODE = 0o644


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
        except OSError, ReleaseError:
            return None

    def read_decision(self, digest: bytes, was_rejected: bool = False) -> Decision | None:
        """Return the operator's approval or rejection of a release, UNREADABLE, or None if there is none.

        The file in `decisions` may come from an old backup, so it cannot reverse a rejection by itself.

        Args:
            digest: The release.
            was_rejected: True if the agent's record has a rejection. For a decision that version 0.6.0 stored, the
                record is the only other copy.
        """
        stored, latest = map(_read_decision_file, self._decision_files(digest))
        for refusal in (Decision.REJECTED, Decision.UNREADABLE):
            if refusal in (stored, latest):
                return refusal
        return Decision.REJECTED if was_rejected and latest is None else stored

    def write_decision(self, digest: bytes, decision: Decision) -> None:
        """Replace the operator's decision. On a full disk, a rejection uses up spare files. Raises OSError."""
        for file in self._decision_files(digest):
            try:
                write_durably(file, _encode_decision(decision))
            except OSError as error:
                may_use_spare = decision is Decision.REJECTED and error.errno in DISK_FULL
                if not (may_use_spare and self._move_spare_to(file)):
                    raise

    def reserve_rejections(self) -> None:
        """Create the files and folders with which `write_decision` can reject on a full disk. Raises OSError."""
        for folder in (self.directory / DECISIONS, self.directory / LATEST_DECISIONS, self.path / SPARES):
            folder.mkdir(parents=True, exist_ok=True)
        for spare in self._spares():
            if not spare.exists() or not spare.stat().st_size:
                spare.write_bytes(_encode_decision(Decision.REJECTED))
                spare.chmod(FILE_MODE)

    def read_records(self) -> dict[bytes, ReleaseRecord]:
        """Return the saved release records. A missing or corrupt file gives no records, and the agent rebuilds them.

        Raises OSError if the file cannot be read, so that the agent does not overwrite records that are intact.
        """
        try:
            stored = parse_json((self.path / "records.json").read_bytes())
            return {bytes.fromhex(digest): _decode_record(fields) for digest, fields in stored.items()}
        except FileNotFoundError, NotADirectoryError, ValueError, TypeError, KeyError, AttributeError:
            return {}

    def write_records(self, records: Mapping[bytes, ReleaseRecord]) -> None:
        """Replace the agent's records. Raises OSError."""
        stored = {digest.hex(): asdict(record) for digest, record in records.items()}
        write_durably(self.path / "records.json", json.dumps(stored, default=str).encode())

    def append_history(self, lines: Sequence[str]) -> None:
        """Append lines to the history of decisions, durably. Raises OSError."""
        self.path.mkdir(parents=True, exist_ok=True)
        with (self.path / "history.jsonl").open("a+b") as file:
            file.seek(max(file.tell() - 1, 0))
            # A full disk or a crash can have cut off the last line.
            separator = "" if file.read(1) in (b"", b"\n") else "\n"
            file.write((separator + "".join(f"{line}\n" for line in lines)).encode())
            file.flush()
            sync_file(file.fileno())

    def _decision_files(self, digest: bytes) -> tuple[Path, Path]:
        name = f"0x{self.creator.hex()}-{digest.hex()}"
        return self.directory / DECISIONS / name, self.directory / LATEST_DECISIONS / name

    def _spares(self) -> list[Path]:
        return [self.path / SPARES / str(number) for number in range(2 * RESERVED_REJECTIONS)]

    def _move_spare_to(self, file: Path) -> bool:
        """Rename a spare rejection to `file`, which needs no new inode or data block. Return False if none is left."""
        for spare in self._spares():
            try:
                spare.replace(file)
            except FileNotFoundError:
                continue
            except OSError as error:
                if error.errno not in DISK_FULL:
                    raise
                spare.unlink(missing_ok=True)  # frees a block for the folder's new entry
            else:
                sync_folder(file.parent)
                return True
        return False


def _encode_decision(decision: Decision) -> bytes:
    return f"{decision.value}\n".encode()


def _read_decision_file(file: Path) -> Decision | None:
    try:
        return Decision(file.read_text("ascii").strip())
    except FileNotFoundError:
        return None
    except OSError, ValueError:
        return Decision.UNREADABLE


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


def write_durably(path: Path, data: bytes) -> None:
    """Replace a file durably. Any user may read it, because the agent and the operator can be different users."""
    # Set the mode explicitly, so that the umask does not apply.
    write_atomically(
        path, data, mode=0o600, set_permissions=lambda file: file.chmod(FILE_MODE), is_durable=True
    )


def _decode_record(fields: Mapping[str, Any]) -> ReleaseRecord:
    secrets = fields["secrets"]
    failure = fields["failure"]
    return ReleaseRecord(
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
        fields.get("needs_no_approval") is True,
        tuple(map(int, fields.get("chains", ()))),
        str(fields.get("permissions", "")),
        str(fields.get("decision", "")),
        int(fields.get("decided_at", 0)),
    )
