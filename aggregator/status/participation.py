"""Metrics on which operators have signed recent phases, and under which operator tables."""

from collections import Counter, defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence

from prometheus_client.metrics_core import Metric as Family

from aggregator.attempt.session import PhaseSession
from aggregator.metrics import (
    ABSENCE_LIFE_S,
    MIN_PHASE_SAMPLES,
    PARTICIPATION,
    PARTICIPATION_WINDOW,
    STAKE,
    TABLE,
    THRESHOLD,
)
from aggregator.session_driver import SessionDriver
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.workflow.identifiers import Address

MAX_OPERATORS = 4_096
"""Maximum operators reported individually, since each adds a Prometheus time series."""


def participation_metrics(closed: Iterable[SessionDriver]) -> Iterator[Family | None]:
    """Yield metrics on how reliably operators signed the recent phases of each operator set.

    Phases without any signature are ignored. The generator also yields None at times, so that the caller can let other
    tasks run.
    """
    expected: Counter[Address] = Counter()
    signed: Counter[Address] = Counter()
    stakes: dict[str, float] = {}
    thresholds: dict[str, float] = {}
    sessions_by_set = _recent_sessions_by_set(closed)
    members_now = {
        name: max((recent.terms.table for recent, _ in latest), key=_reference_time)
        for name, latest in sessions_by_set.items()
    }
    # Take the smallest sets first, so that a set padded with operators cannot crowd out the others.
    for name, newest in sorted(members_now.items(), key=lambda entry: len(entry[1].operators)):
        latest = sessions_by_set[name]
        shares = []
        has_room = len(expected) + len(newest.operators) <= MAX_OPERATORS
        for session, signers in latest:
            table = session.terms.table
            could_sign = session.expected_signers()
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
    closed: Iterable[SessionDriver],
) -> Mapping[str, Sequence[tuple[PhaseSession, frozenset[Address]]]]:
    """Return each operator set's recent sessions with their signers. `closed` must be ordered oldest first."""
    windows: dict[str, deque[SessionDriver]] = defaultdict(lambda: deque(maxlen=PARTICIPATION_WINDOW))
    for driver in closed:
        if driver.session.signers():
            windows[str(driver.session.terms.operator_set)].append(driver)
    sessions_by_set = {name: _omit_outdated_absences(window) for name, window in windows.items()}
    # Require several samples, so that one missed phase just after startup does not read as 0% participation.
    return {name: latest for name, latest in sessions_by_set.items() if len(latest) >= MIN_PHASE_SAMPLES}


def _omit_outdated_absences(
    drivers: Iterable[SessionDriver],
) -> list[tuple[PhaseSession, frozenset[Address]]]:
    """Return the sessions with their signers, without those that lack an operator which may have returned since.

    An operator's earlier absences count again as soon as it misses another phase.
    """
    samples: list[tuple[PhaseSession, frozenset[Address], frozenset[Address]]] = []
    still_absent: set[Address] = set()
    for driver in drivers:
        signers = driver.session.signers()
        absent = driver.session.expected_signers() - signers
        samples.append((driver.session, signers, absent))
        if driver.seconds_since_close <= ABSENCE_LIFE_S:
            still_absent |= absent
    members = max((session.terms.table for session, *_ in samples), key=_reference_time).members
    return [(session, signers) for session, signers, absent in samples if absent & members <= still_absent]


def _reference_time(table: AnyTable) -> int:
    return table.reference_timestamp


def operator_table_metrics(known: Iterable[SessionDriver]) -> Iterator[Family]:
    """Yield the reference timestamp of the latest table that each operator set has used."""
    newest: dict[str, AnyTable] = {}
    for attempt in known:
        table = attempt.session.terms.table
        name = str(attempt.session.terms.operator_set)
        if name not in newest or table.reference_timestamp > newest[name].reference_timestamp:
            newest[name] = table
    yield TABLE.with_samples({(name,): table.reference_timestamp for name, table in newest.items()})
