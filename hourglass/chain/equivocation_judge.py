"""The contract `EquivocationJudge`: calls with evidence, past judgements, and operators' commitments."""

from dataclasses import dataclass
from typing import Any

from hourglass.certificate.evidence import Bn254Key, EcdsaKey, Equivocation, Key, Statement
from hourglass.certificate.slots import ContractKind, Slot
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import RefusedError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainTime


@dataclass(frozen=True, slots=True)
class Judge:
    """One judge contract, through one endpoint."""

    chain: EvmChain
    address: Address

    async def judges_across_rounds(self) -> bool:
        """False for a judge of an earlier release, which takes only two digests in one slot. Raises ChainError."""
        try:
            await self.committed_at(ZERO_ADDRESS)
        except RevertedError:
            return False
        return True

    async def committed_at(self, operator: Address) -> ChainTime | None:
        """The time of the operator's commitment, or None. Raises ChainError; RevertedError for an earlier judge."""
        (time,) = await self._view("committedAt", str(operator))
        return ChainTime(time) if time else None

    def commit(self) -> CallContract:
        """A call of `commit`, which binds its sender for good."""
        return CallContract(self.address, load_contract("EquivocationJudge").call("commit"))

    async def has_judged(self, evidence: Equivocation) -> bool:
        """True if the operator was judged for this offence before. Raises ChainError."""
        is_per_round = evidence.offence != evidence.slot and not await self.judges_across_rounds()
        slot = evidence.slot if is_per_round else evidence.offence
        (judged,) = await self._view("judged", await self._evidence_id(slot, evidence.operator))
        return bool(judged)

    def call(self, evidence: Equivocation) -> CallContract:
        """A call of `judge` or `judgeAcrossRounds`. Its sender pays the gas, some 300,000 on BN254.

        Raises RefusedError(EVIDENCE_VOID) for evidence about a task, or from another state machine than this judge's.
        """
        slot, home = evidence.slot, (self.chain.chain_id, self.chain.state_machine)
        if slot.kind is not ContractKind.PHASE:
            raise RefusedError(
                Reason.EVIDENCE_VOID,
                "The evidence is about a plain task, but this judge accepts only workflow phases.",
            )
        if (slot.chain_id, slot.state_machine) != home:
            detail = (
                f"The evidence is about another state machine, {slot.state_machine} on chain {slot.chain_id}."
            )
            raise RefusedError(Reason.EVIDENCE_VOID, detail)
        return CallContract(self.address, load_contract("EquivocationJudge").call(*_judging(evidence)))

    async def check_owner(self, evidence: Equivocation) -> None:
        """Raise RefusedError(EVIDENCE_VOID) unless the key belongs to the named operator, or ChainError if `judge`
        reverts.

        The judge slashes the owner of the key, whichever operator the file names.
        """
        (judged,) = await self._view(*_judging(evidence))
        slot = evidence.slot if evidence.second_round is None else evidence.offence
        if judged != await self._evidence_id(slot, evidence.operator):
            detail = f"The key that signed both does not belong to {evidence.operator}."
            raise RefusedError(Reason.EVIDENCE_VOID, detail)

    async def _evidence_id(self, slot: Slot, operator: Address) -> bytes:
        (evidence_id,) = await self._view("evidenceIdOf", _slot(slot), str(operator))
        return bytes(evidence_id)

    async def _view(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        return await self.chain.view(load_contract("EquivocationJudge"), self.address, function, *arguments)


def _judging(evidence: Equivocation) -> tuple[Any, ...]:
    """The name of the function that takes this evidence, followed by its arguments."""
    signed = (_key(evidence.key), _statement(evidence.first), _statement(evidence.second))
    if evidence.second_round is None:
        return ("judge", _slot(evidence.slot), *signed)
    return ("judgeAcrossRounds", _slot(evidence.slot), evidence.second_round, *signed)


def _slot(slot: Slot) -> tuple[bytes, int, int, int, int]:
    return (slot.execution_id, slot.phase_index, slot.attempt, slot.tick, slot.round)


def _statement(statement: Statement) -> tuple[int, bytes, bytes, bytes]:
    return (
        statement.reference_timestamp,
        statement.inputs_hash,
        bytes(keccak(statement.result)),
        statement.signature,
    )


def _key(key: Key) -> bytes:
    match key:
        case Bn254Key(g1, g2):
            return g1.to_bytes() + g2.to_bytes()
        case EcdsaKey(address, _):
            return bytes(address)
