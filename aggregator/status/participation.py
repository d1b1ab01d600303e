"""Metrics for operator sets: recent participation by operator and by stake, and the age of operator tables."""

from collections import Counter, defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence

from prometheus_client.metrics_core import Metric as Family

from aggregator.attempt.session import PhaseSession
from aggregator.metrics import (
    MIN_PHASE_SAMPLES,
    PARTICIPATION,
    PARTICIPATION_WINDOW,
    STAKE,
    TABLE,
    THRESHOLD,
    MonitoredAttempt,
)
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.workflow.identifiers import Address

MAX_OPERATORS = 4_096
"""Maximum operators reported individually, since each adds a Prometheus time series."""


def participation_metrics(closed: Iterable[MonitoredAttempt]) -> Iterator[Family | None]:
    """Yield metrics on how reliably operators signed the recent phases of each operator set.

    Phases without any signature are ignored. The generator also yields None at times, so that the caller can let other
    tasks run.
    """
    expected: Counter[Address] = Counter()
    signed: Counter[Address] = Counter()
    stakes: dict[str, float] = {}
    thresholds: dict[str, float] = {}
    found = _recent_sessions_by_set(closed)
    members_now = {
        name: max((recent.terms.table for recent, _ in latest), key=lambda table: table.reference_timestamp)
        for name, latest in found.items()
    }
    # Take the smallest sets first, so that a set padded with operators cannot crowd out the others.
    for name, newest in sorted(members_now.items(), key=lambda entry: len(entry[1].operators)):
        latest, shares = found[name], []
        has_room = len(expected) + len(newest.operators) <= MAX_OPERATORS
        for session, signers in latest:
            table, could_sign = session.terms.table, session.expected_signers()
            # Ignore operators that have left the set.
            members = could_sign & newest.members
            if has_room:
                expected.update(members)
                signed.update(members & signers)
            weights = zip(table.weight_of(signers), table.weight_of(could_sign), strict=True)
            shares.append(min((weight / total for weight, total in weights if total), default=None))
        counted = [share for share in shares if share is not None]
        if counted:
            stakes[name] = sum(counted) / len(counted)
            thresholds[name] = (
                max(recent.terms.phase.consensus_threshold for recent, _ in latest) / FULL_BASIS_POINTS
            )
        yield None
    yield PARTICIPATION.with_samples(
        {(str(operator),): signed[operator] / times for operator, times in expected.items()}
    )
    yield STAKE.with_samples({(name,): share for name, share in stakes.items()})
    yield THRESHOLD.with_samples({(name,): threshold for name, threshold in thresholds.items()})


def _recent_sessions_by_set(
    closed: Iterable[MonitoredAttempt],
) -> Mapping[str, Sequence[tuple[PhaseSession, frozenset[Address]]]]:
    """Return each operator set's recent sessions with their signers. `closed` must be ordered oldest first."""
    found: dict[str, deque[tuple[PhaseSession, frozenset[Address]]]] = defaultdict(
        lambda: deque(maxlen=PARTICIPATION_WINDOW)
    )
    for session in (attempt.session for attempt in closed):
        if signers := session.signers():
            found[str(session.terms.operator_set)].append((session, signers))
    # Require several samples, so that one missed phase just after startup does not read as 0% participation.
    return {name: latest for name, latest in found.items() if len(latest) >= MIN_PHASE_SAMPLES}


def operator_table_metrics(known: Iterable[MonitoredAttempt]) -> Iterator[Family]:
    """Yield the reference timestamp of the latest table that each operator set has used."""
    newest: dict[str, AnyTable] = {}
    for attempt in known:
        table, name = attempt.session.terms.table, str(attempt.session.terms.operator_set)
        if name not in newest or table.reference_timestamp > newest[name].reference_timestamp:
            newest[name] = table
    yield TABLE.with_samples({(name,): table.reference_timestamp for name, table in newest.items()})
