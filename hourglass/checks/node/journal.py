"""Checks an operator's journal and its free disk space, whether or not the node is running."""

import os
import time
from collections.abc import AsyncIterator
from pathlib import Path

from agent.journal.reader import JournalState, inspect_journal
from agent.signer.key_lock import get_lock_time
from aggregator.config import AggregatorConfig
from hourglass.checks.node.folders import find_folder_problem
from hourglass.checks.node.resources import NodeKeys, NodeResources, OpenedResource
from hourglass.checks.results import CheckResult, CheckStatus, fails, passes, stops, warns
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import HourglassError, SignerError
from hourglass.reasons import Reason

MEBIBYTE = 1024 * 1024
LOW_SPACE_BYTES = 500 * MEBIBYTE
"""The free space below which the check warns. Each phase needs about 1 KB, or up to 32 KB with the largest results."""
DISK_FULL_BYTES = 10 * MEBIBYTE
"""The free disk space, in bytes, below which the disk counts as full.

Some space must remain, because each database write needs temporary room. Other programs may also use up the last
megabytes quickly.
"""
CLOCK_SKEW_S = 60
"""The tolerated skew between the local clock and chain time, which may be a few blocks behind."""
RESTORE_ADVICE = (
    "If you still have the latest journal, restore it together with its high-water mark file. Otherwise start a "
    "new journal as described in the manual's page operators/on-call#recover-from-disk-loss."
)


async def check_journal(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that the journal is up to date, matches its high-water mark, and is writable.

    Yields nothing for an agent with a remote signer, because the signer keeps the journal.
    """
    settings = resources.settings
    if isinstance(settings, AggregatorConfig) or settings.journal is None:
        return
    path = settings.journal
    folder = path.resolve().parent
    if (problem := find_folder_problem(folder, "Create it on a durable disk.")) is not None:
        yield problem
        return
    unwritable = [
        candidate for candidate in (folder, path) if candidate.exists() and not os.access(candidate, os.W_OK)
    ]
    if unwritable:
        message = f"This user may not write to {unwritable[0]}."
        yield stops(message, advice="Make the node's user its owner.")
    else:
        try:
            journal_state = inspect_journal(path)
        except SignerError as error:
            yield CheckResult.from_error(error, CheckStatus.STOPS)
        else:
            if journal_state is None:
                yield _missing_journal_result(resources.keys, settings.key_locks)
            else:
                yield evaluate_journal(
                    journal_state, settings.journal_trusted_s, time.time(), path.stat().st_ctime
                )
        yield check_disk_space(os.statvfs(folder))


def check_disk_space(disk: os.statvfs_result) -> CheckResult:
    """Check that the journal's disk has free space and inodes. A node cannot sign while its disk is full."""
    free = disk.f_bavail * disk.f_frsize
    message = f"{free // MEBIBYTE:,} MiB are free."
    # Some file systems do not count inodes, and report 0 of 0.
    if disk.f_files and not disk.f_favail:
        full = "The disk has no inodes left for more files."
        return stops(full, Reason.JOURNAL_UNAVAILABLE, "Remove files.", about="disk")
    if free < DISK_FULL_BYTES:
        full = f"The disk is full: {message}"
        return stops(full, Reason.JOURNAL_UNAVAILABLE, "Free some space.", about="disk")
    if free < LOW_SPACE_BYTES:
        return warns(message, Reason.JOURNAL_UNAVAILABLE, "Free some space.", about="disk")
    return passes(message, about="disk")


def _missing_journal_result(keys: OpenedResource[NodeKeys], key_locks: Path | None) -> CheckResult:
    is_running = (
        not isinstance(keys.outcome, HourglassError)
        and get_lock_time((keys.outcome.public_keys or {}).values(), key_locks) is not None
    )
    if is_running:
        message = (
            "The running node's journal was deleted. Once the node stops, the record of what it has signed is "
            "lost."
        )
        return fails(message, Reason.JOURNAL_UNAVAILABLE, RESTORE_ADVICE)
    message = (
        "The journal does not exist yet, which is expected only before the node's first start. The node will not "
        "sign what began before that start."
    )
    return warns(message, advice=f"If the node has run before: {RESTORE_ADVICE}")


def evaluate_journal(seen: JournalState, trusted_s: int, now: float, written_at: float) -> CheckResult:
    """Predict how the node will treat the journal at its next start. `now` and `written_at` are Unix times."""
    consequence = "the node will not sign what began before its next start"
    match seen:
        case JournalState(in_use=True):
            return passes("The node is running and uses the journal.")
        case JournalState(has_interrupted_write=True):
            return passes("The node stopped during a write. The write is rolled back at the next start.")
        case JournalState(may_be_outdated=True):
            message = (
                "The journal has no high-water mark, or was copied while in use, so it may lack signatures: "
                f"{consequence}."
            )
            return fails(message, Reason.BELOW_WATERMARK, RESTORE_ADVICE)
        case JournalState(alive=None):
            return passes(f"The journal is new: {consequence}.")
        case JournalState(alive=int(alive)) if written_at - alive > max(trusted_s, CLOCK_SKEW_S):
            message = (
                f"The journal was last used at {format_timestamp(alive)}, and copied here at "
                f"{format_timestamp(int(written_at))}: it may "
                f"lack later signatures, and {consequence}."
            )
            return fails(message, Reason.BELOW_WATERMARK, RESTORE_ADVICE)
        case JournalState(alive=int(alive)) if now - alive > trusted_s:
            return passes(
                f"The journal was last used at {format_timestamp(alive)}: {consequence}, except for what "
                "is already in the "
                "journal."
            )
        case _:
            return passes(f"{seen.commits:,} commits, and the high-water mark matches.")
