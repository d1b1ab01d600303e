"""Checks the journal, whether the node runs or not, and its disk."""

import os
import time
from collections.abc import AsyncIterator
from pathlib import Path

from agent.journal.reader import JournalSeen, look_at_journal
from agent.signer.key_lock import held_since
from aggregator.config import AggregatorConfig
from hourglass.cli.common.output import clock
from hourglass.cli.doctor.resources import Keys, NodeResources, OpenedResource
from hourglass.cli.doctor.results import CheckResult, CheckStatus, fails, passes, stops, warns
from hourglass.errors import HourglassError, SignerError
from hourglass.reasons import Reason

MEBIBYTE = 1024 * 1024
LITTLE_BYTES = 500 * MEBIBYTE
"""A phase needs a kilobyte, and up to 32 with the longest results."""
FULL_BYTES = 10 * MEBIBYTE
"""Other programs may fill the rest quickly, and each signature needs room for a rollback."""
APART_S = 60
"""The chain's clock may be some blocks behind this machine's."""
BRING_BACK = (
    "If you still have the newest journal, put it back with its mark. Otherwise start a new one, as "
    "docs/operators/on-call.md#after-a-lost-disk says."
)


async def journal_is_usable(examined: NodeResources) -> AsyncIterator[CheckResult]:
    """Whether the journal is current, matches its mark and can be written. A remote signer checks its own."""
    settings = examined.settings
    if isinstance(settings, AggregatorConfig) or settings.journal is None:
        return
    path = settings.journal
    folder = path.resolve().parent
    closed = [one for one in (folder, path) if one.exists() and not os.access(one, os.W_OK)]
    if not folder.is_dir():
        yield stops(f"The folder {folder} does not exist.", advice="Create it on a durable disk.")
    elif closed:
        seen_closed = f"This user may not write to {closed[0]}."
        yield stops(seen_closed, advice="Make the node's user its owner.")
    else:
        try:
            seen = look_at_journal(path)
        except SignerError as error:
            yield CheckResult.from_error(error, CheckStatus.STOPS)
        else:
            if seen is None:
                yield _missing(examined.keys, settings.key_locks)
            else:
                yield journal_result(seen, settings.journal_trusted_s, time.time(), path.stat().st_ctime)
        yield room(os.statvfs(folder))


def room(disk: os.statvfs_result) -> CheckResult:
    """Whether the disk has room for the journal. Without room nothing is signed."""
    free = disk.f_bavail * disk.f_frsize
    told = f"{free // MEBIBYTE:,} MiB are free."
    # Some file systems do not count inodes, and report 0 of 0.
    if disk.f_files and not disk.f_favail:
        full = "The disk has no inodes left for more files."
        return stops(full, Reason.JOURNAL_UNAVAILABLE, "Remove files.", about="disk")
    if free < FULL_BYTES:
        full = f"The disk is full: {told}"
        return stops(full, Reason.JOURNAL_UNAVAILABLE, "Free some space.", about="disk")
    if free < LITTLE_BYTES:
        return warns(told, Reason.JOURNAL_UNAVAILABLE, "Free some space.", about="disk")
    return passes(told, about="disk")


def _missing(keys: OpenedResource[Keys], key_locks: Path | None) -> CheckResult:
    is_running = (
        not isinstance(keys.outcome, HourglassError)
        and held_since(keys.outcome.address, key_locks) is not None
    )
    if is_running:
        told = "The running node's journal was deleted. Once the node stops, nobody knows what it has signed."
        return fails(told, Reason.JOURNAL_UNAVAILABLE, BRING_BACK)
    told = (
        "There is none yet, as it should be only before the node's first start. The node will not sign what began "
        "before that."
    )
    return warns(told, advice=f"If the node has run before: {BRING_BACK}")


def journal_result(seen: JournalSeen, trusted_s: int, now: float, written_at: float) -> CheckResult:
    """How the node's next start will treat the journal. `now` and `written_at` are in seconds since 1970."""
    unsigned = "the node will not sign what began before its next start"
    match seen:
        case JournalSeen(in_use=True):
            return passes("The node is running and uses it.")
        case JournalSeen(cut_short=True):
            return passes("The node stopped during a write. Its next start undoes that.")
        case JournalSeen(is_doubtful=True):
            told = f"It has no mark, or was copied while in use, so it may lack signatures: {unsigned}."
            return fails(told, Reason.BELOW_WATERMARK, BRING_BACK)
        case JournalSeen(alive=None):
            return passes(f"It is new: {unsigned}.")
        case JournalSeen(alive=int(alive)) if written_at - alive > max(trusted_s, APART_S):
            told = (
                f"It was last used at {clock(alive)}, and copied here at {clock(int(written_at))}: it may lack "
                f"later signatures, and {unsigned}."
            )
            return fails(told, Reason.BELOW_WATERMARK, BRING_BACK)
        case JournalSeen(alive=int(alive)) if now - alive > trusted_s:
            return passes(f"It was last used at {clock(alive)}: {unsigned}, except what the journal has.")
        case _:
            return passes(f"{seen.commits:,} commits, and its mark agrees.")
