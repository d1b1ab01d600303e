"""Whether every promise was kept, from the facts alone. Pure.

Each broken promise is a sentence that says what happened.
"""

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator

from e2e.chaos.facts import Counts, Facts
from e2e.chaos.story import why_wrong

from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import Address, BasisPoints, StakeWeight
from messages.types import Attestation, Observation

THRESHOLD = BasisPoints(6_667)
MAX_GROWTH_MB = 64.0
"""Of any process between a tenth of its life and its end: caches fill early, leaks go on."""
MIN_SAMPLES = 20
"""A process that lived for less says nothing about leaks."""


def judge(facts: Facts) -> tuple[str, ...]:
    """Every promise that was broken; empty if none was."""
    checks = (_signed_once, _journaled, _certified_once, _results, _ends, _processes, _duplicates)
    return tuple(dict.fromkeys(sentence for check in checks for sentence in check(facts)))


def count(facts: Facts) -> Counts:
    """The run in numbers."""
    ledger = facts.ledger
    ends = Counter(execution.status for execution in ledger.executions.values())
    return Counts(
        executions=len(ledger.executions),
        completed=ends[ExecutionStatus.COMPLETED],
        failed=ends[ExecutionStatus.FAILED],
        phases=len(ledger.completions),
        retried=sum(completion.attempt > 1 for completion in ledger.completions),
        submissions=len(ledger.submissions),
        duplicates=sum(bool(submission.refused) for submission in ledger.submissions),
        attestations=len(facts.attested),
        largest_mb=max((max(samples) for samples in facts.memory_mb.values()), default=0.0),
    )


def _signed_once(facts: Facts) -> Iterator[str]:
    """By what was said on the bus, whatever became of the bus."""
    first: dict[tuple[Address, Slot | ObservationSlot], Attestation | Observation] = {}
    said: tuple[Attestation | Observation, ...] = (*facts.attested, *facts.observed)
    for attestation in said:
        if first.setdefault((attestation.operator, attestation.slot), attestation) != attestation:
            verb = "signed" if isinstance(attestation, Attestation) else "observed"
            yield f"{attestation.operator} {verb} twice in {_named(attestation.slot)}."


def _journaled(facts: Facts) -> Iterator[str]:
    """A signature that its operator's disk does not know could be given a second time."""
    for operator, journal in facts.journals.items():
        kept = {attestation.slot: attestation for attestation in journal.attested}
        for signed in facts.attested:
            if signed.operator == operator and kept.get(signed.slot) != signed:
                yield f"{operator} released a signature in {_named(signed.slot)} that its journal does not hold."


def _certified_once(facts: Facts) -> Iterator[str]:
    for key in _repeated((done.execution_id, done.phase_index) for done in facts.ledger.completions):
        yield f"phase {key[1]} of 0x{key[0].hex()[:8]} was completed twice."
    signers: dict[Slot, dict[Hashable, set[Address]]] = defaultdict(lambda: defaultdict(set))
    for said in facts.attested:
        about = (said.inputs_hash, said.reference_timestamp, said.result)
        signers[said.slot][about].add(said.operator)
    total = StakeWeight(sum(facts.weights.values()))
    for slot, results in signers.items():
        stakes = (StakeWeight(sum(map(facts.weights.__getitem__, signed))) for signed in results.values())
        if sum(quorum_reached((stake,), (total,), THRESHOLD) for stake in stakes) > 1:
            yield f"Two results have a quorum in {_named(slot)}."


def _results(facts: Facts) -> Iterator[str]:
    for done in facts.ledger.completions:
        wrong = why_wrong(facts.ledger.executions[done.execution_id], done.phase_index)
        if wrong:
            where = f"phase {done.phase_index} of 0x{done.execution_id.hex()[:8]}"
            yield f"{where} completed with a wrong result: {wrong}."


def _ends(facts: Facts) -> Iterator[str]:
    executions = facts.ledger.executions
    for execution_id, execution in executions.items():
        if execution.status is ExecutionStatus.RUNNING:
            yield f"0x{execution_id.hex()[:8]} never ended: {_phases(execution)}."
    for execution_id in facts.in_the_calm:
        found = executions.get(execution_id)
        if found is None or found.status is not ExecutionStatus.COMPLETED:
            state = (
                "is unknown to the chain" if found is None else f"is {found.status.name}: {_phases(found)}"
            )
            yield f"0x{execution_id.hex()[:8]}, started after the storm, {state}."


def _processes(facts: Facts) -> Iterator[str]:
    yield from facts.unasked_ends
    yield from facts.complaints
    for name, samples in facts.memory_mb.items():
        growth = samples[-1] - samples[len(samples) // 10]
        if len(samples) >= MIN_SAMPLES and growth > MAX_GROWTH_MB:
            yield f"{name} has grown by {growth:.0f} MB."


def _duplicates(facts: Facts) -> Iterator[str]:
    counts = count(facts)
    thousands = -(-counts.phases // 1_000)
    if counts.duplicates > facts.duplicates_allowed * thousands:
        yield f"{counts.duplicates} submissions in {counts.phases} phases were in vain."


def _repeated(keys: Iterable[tuple[bytes, int]]) -> list[tuple[bytes, int]]:
    return [key for key, times in Counter(keys).items() if times > 1]


def _named(slot: Slot | ObservationSlot) -> str:
    round = f", round {slot.round}" if isinstance(slot, Slot) else ""
    return (
        f"phase {slot.phase_index} of 0x{slot.execution_id.hex()[:8]}, attempt {slot.attempt}, "
        f"tick {slot.tick}{round}"
    )


def _phases(execution: ExecutionState) -> str:
    return ", ".join(f"{index} {state.status.name}" for index, state in sorted(execution.phases.items()))
