"""Client for `EquivocationJudge`: submits double-signing evidence, and reads judgements and commitments."""

from dataclasses import dataclass, field
from functools import partial
from typing import Any

from hourglass.certificate.evidence import Bn254Key, EcdsaKey, Equivocation, Key, Statement
from hourglass.certificate.slots import ContractKind, Slot
from hourglass.chain.calls import CallContract
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import RefusedError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainTime


@dataclass(slots=True)
class Judge(DeployedContract):
    """A client for one deployed `EquivocationJudge` contract."""

    contract: Contract = field(default_factory=partial(load_contract, "EquivocationJudge"))

    async def supports_cross_round_evidence(self) -> bool:
        """Return True if the contract accepts evidence across rounds. Older versions accept only two digests in one
        slot.
        """
        try:
            await self.committed_at(ZERO_ADDRESS)
        except RevertedError:
            return False
        return True

    async def committed_at(self, operator: Address) -> ChainTime | None:
        """Return the time at which the operator called `commit`, or None if it has not.

        Raises ChainError, or RevertedError if the contract is too old to support commitments.
        """
        (time,) = await self.read("committedAt", str(operator))
        return ChainTime(time) if time else None

    def build_commit_call(self) -> CallContract:
        """Build a `commit` call. With it, the sender permanently accepts slashing for conflicting results in different
        rounds.
        """
        return self.build_call("commit")

    async def has_judged(self, evidence: Equivocation) -> bool:
        """Return True if the operator has already been judged for this offence. Raises ChainError."""
        is_per_round = (
            evidence.offence_slot != evidence.slot and not await self.supports_cross_round_evidence()
        )
        slot = evidence.slot if is_per_round else evidence.offence_slot
        return bool(await self.read_one("judged", await self._evidence_id(slot, evidence.operator)))

    def build_judge_call(self, evidence: Equivocation) -> CallContract:
        """Build the `judge` or `judgeAcrossRounds` call for the evidence. It costs about 300,000 gas for BN254 keys.

        Raises RefusedError(EVIDENCE_VOID) if the evidence concerns a TaskMailbox task or another state machine.
        """
        slot = evidence.slot
        own_machine = (self.chain.chain_id, self.chain.state_machine)
        if slot.kind is not ContractKind.PHASE:
            raise RefusedError(
                Reason.EVIDENCE_VOID,
                "The evidence is about a TaskMailbox task, but this judge accepts only workflow phases.",
            )
        if (slot.chain_id, slot.state_machine) != own_machine:
            detail = (
                f"The evidence is about another state machine, {slot.state_machine} on chain {slot.chain_id}."
            )
            raise RefusedError(Reason.EVIDENCE_VOID, detail)
        return self.build_call(*_judge_function_and_args(evidence))

    async def check_key_owner(self, evidence: Equivocation) -> None:
        """Check that the key in the evidence belongs to the operator that the evidence names.

        The contract slashes the key's owner, even if the evidence names another operator. Raises
        RefusedError(EVIDENCE_VOID) if the two differ, or ChainError if the simulated call reverts.
        """
        (judged,) = await self.read(*_judge_function_and_args(evidence))
        slot = evidence.slot if evidence.second_round is None else evidence.offence_slot
        if judged != await self._evidence_id(slot, evidence.operator):
            detail = f"The key that signed both statements does not belong to {evidence.operator}."
            raise RefusedError(Reason.EVIDENCE_VOID, detail)

    async def _evidence_id(self, slot: Slot, operator: Address) -> bytes:
        return bytes(await self.read_one("evidenceIdOf", _slot_tuple(slot), str(operator)))


def _judge_function_and_args(evidence: Equivocation) -> tuple[Any, ...]:
    """Return the name of the contract function for this evidence, followed by its arguments."""
    signed = (_encode_key(evidence.key), _statement_tuple(evidence.first), _statement_tuple(evidence.second))
    if evidence.second_round is None:
        return ("judge", _slot_tuple(evidence.slot), *signed)
    return ("judgeAcrossRounds", _slot_tuple(evidence.slot), evidence.second_round, *signed)


def _slot_tuple(slot: Slot) -> tuple[bytes, int, int, int, int]:
    return (slot.execution_id, slot.phase_index, slot.attempt, slot.tick, slot.round)


def _statement_tuple(statement: Statement) -> tuple[int, bytes, bytes, bytes]:
    return (
        statement.reference_timestamp,
        statement.inputs_hash,
        bytes(keccak(statement.result)),
        statement.signature,
    )


def _encode_key(key: Key) -> bytes:
    match key:
        case Bn254Key(g1, g2):
            return g1.to_bytes() + g2.to_bytes()
        case EcdsaKey(address, _):
            return bytes(address)
