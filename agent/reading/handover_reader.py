"""Reads the operator table that a handover names, and checks that its block is finalized.

A quorum's handover controls every destination chain, so the request supplies only two timestamps. The signed bytes come
from the state machine's own verifier, through the operator's endpoints.
"""

from dataclasses import dataclass

from agent.rules.checks import Rejection
from agent.rules.handovers import HandoverSnapshot, Successor
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Chain
from hourglass.chain.tables.stored import VerifierAtBlock
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ReferenceTimestamp
from messages.types import HandoverRequest


@dataclass(frozen=True, slots=True)
class HandoverReader:
    """Reads handovers through the operator's own endpoint."""

    chain: Chain

    async def read(self, request: HandoverRequest) -> HandoverSnapshot | Rejection:
        """Return the two tables that the request points to. Raises ChainError."""
        signers = await self.chain.operator_table(
            request.operator_set, ReferenceTimestamp(request.slot.attempt)
        )
        address = await self._read_verifier(is_ecdsa=isinstance(signers, EcdsaOperatorTable))
        if not await self.chain.is_own_verifier(address):
            return Rejection(
                Reason.WRONG_CONTRACT, "This AVS does not keep its own tables, so it hands none over."
            )
        # A head that is read after the finalized block descends from it. Some full nodes have already pruned the state
        # of the finalized block itself.
        finalized = await self.chain.finalized_block_number()
        verifier = await VerifierAtBlock.at_head(self.chain, address)
        # After a failover, the head could come from an endpoint that is stuck on an orphaned fork.
        await self.chain.check_lag(verifier.block, self.chain.clock())
        if verifier.block.number < finalized:
            raise ChainError(
                Reason.ENDPOINT_LAGS,
                f"The head block {verifier.block.number} is older than the finalized block {finalized}.",
            )
        # It could also be on a live fork, which its own endpoint has not finalized.
        finalized = min(finalized, await self.chain.finalized_block_number())
        stored = await verifier.read_table(request.operator_set, request.successor)
        successor = None if stored is None else Successor(stored.snapshot, stored.block)
        return HandoverSnapshot(signers, address, successor, finalized, verifier.block.timestamp)

    async def _read_verifier(self, *, is_ecdsa: bool) -> Address:
        machine = load_contract("WorkflowStateMachine")
        view = "ecdsaVerifier" if is_ecdsa else "verifier"
        data = await self.chain.call_latest(self.chain.state_machine, machine.encode_call(view))
        try:
            return Address(machine.decode_result(view, data)[0])
        except ValueError as error:
            detail = f"{self.chain.state_machine} returned an invalid response to {view}."
            raise ChainError(Reason.CONTRACT_MISSING, detail) from error
