"""Samples of equivocation evidence: two statements by one operator, on either curve, for phases and tasks."""

from dataclasses import replace

from support import samples
from support.cases.ecdsa import ecdsa_table_of, secret

from hourglass.bls.signatures import sign
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import message_hash
from hourglass.certificate.ecdsa import sign_digest
from hourglass.certificate.evidence import Equivocation, Statement, build_statement, member_signing_key
from hourglass.certificate.slots import Slot, task_slot
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    ChainId,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    Round,
    StakeWeight,
    Tick,
)

TASK_SLOT = task_slot(samples.CHAIN_ID, samples.MACHINE, b"\x7a" * 32).in_round(Round(0))
ECDSA_TABLE = ecdsa_table_of(5, [(StakeWeight(1),)], b"\xd0" * 32)


def signed_statement(
    number: int, result: bytes, slot: Slot = samples.SLOT, table: AnyTable = samples.TABLE
) -> Statement:
    """Return a statement that operator `number` of this table has signed."""
    operator, operator_set = table.operators[number].address, operator_set_of(table)
    digest = table.digest(message_hash(slot, operator_set, samples.INPUTS, result))
    if table is ECDSA_TABLE:
        signature = sign_digest(secret(number), digest)
    else:
        signature = sign(samples.KEYS[number], digest, samples.BACKEND).to_bytes()
    return build_statement(table, operator, samples.INPUTS, result, signature)


def equivocation(
    number: int = 0,
    results: tuple[bytes, bytes] = (b"one", b"other"),
    slot: Slot = samples.SLOT,
    table: AnyTable = samples.TABLE,
) -> Equivocation:
    """Return evidence that operator `number` signed both results for one slot."""
    operator = table.operators[number].address
    first, second = (signed_statement(number, result, slot, table) for result in results)
    return Equivocation(
        operator, slot, operator_set_of(table), member_signing_key(table, operator), first, second
    )


def across_rounds(
    rounds: tuple[int, int] = (0, FIRST_SPECULATIVE_ROUND),
    tick: int = 0,
    results: tuple[bytes, bytes] = (b"one", b"other"),
    table: AnyTable = samples.TABLE,
) -> Equivocation:
    """Return evidence that operator 0 signed one result in each of two rounds."""
    slot, other = (samples.SLOT._replace(tick=Tick(tick), round=Round(round)) for round in rounds)
    evidence = equivocation(0, results, slot, table)
    return replace(evidence, second=signed_statement(0, results[1], other, table), second_round=other.round)


def operator_set_of(table: AnyTable) -> OperatorSetId:
    return table.operator_set


def different_slots(slot: Slot) -> tuple[Slot, ...]:
    """Return slots that each differ from `slot` in one field."""
    return (
        slot._replace(chain_id=ChainId(slot.chain_id + 1)),
        slot._replace(state_machine=Address(b"\x0b" * 20)),
        slot._replace(execution_id=ExecutionId(b"\x0c" * 32)),
        slot._replace(phase_index=PhaseIndex(slot.phase_index + 1)),
        slot._replace(attempt=Attempt(slot.attempt + 1)),
        slot._replace(tick=Tick(slot.tick + 1)),
        slot._replace(round=Round(slot.round + 1)),
    )
