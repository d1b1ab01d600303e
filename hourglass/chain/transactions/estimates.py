"""Asks an endpoint what a transaction would do and how much gas it needs, before anything is sent.

What only a transaction needs is imported with the first one: commands that read start faster without.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.gas_limits import GAS_CAP, MOST_SIMULATED, has_run_out
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.usual_gas import UsualGas
from hourglass.chain.view_calls import UNNAMED, ContractCalls, as_bytes, as_number
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

if TYPE_CHECKING:
    from hourglass.chain.calls import Batch, Call, SubmitPhaseResult

MAY_LACK_GAS = frozenset({Reason.CALL_REFUSED, Reason.CERTIFICATE_REJECTED})
"""Reasons that a call may get for a lack of gas: a verifier that could not finish its check says that it failed."""


@dataclass
class GasEstimates:
    """Simulates calls to one state machine and the contracts around it."""

    calls: ContractCalls
    _takes_batches: bool | None = field(default=None, init=False)
    """Whether the state machine has the function; None until it was asked."""
    usual: UsualGas = field(default_factory=UsualGas, init=False)

    async def estimate_gas(self, call: "Call", sender: Address, after_pool: bool = False) -> int:
        """Gas the call needs now. Raises RevertedError if the contract would refuse it.

        eth_estimateGas runs a call ten times over to find the least gas it can do with, which for a certificate is 30
        ms of pairings. `batch` of the state machine runs it once and tells what it used, eth_createAccessList twice;
        the plan has a margin anyway. Only a call that fails is asked the long way, for its reason, and once more with
        as much gas as the chain allows where that may be the reason; and a call of another contract, since a withdrawal
        clears storage and needs up to a quarter more gas at first than it is charged for in the end (EIP-3529).
        An endpoint that has no pending state answers by the latest block.
        """
        from hourglass.chain.calldata import calldata, receiver_of, value_of
        from hourglass.chain.calls import CallContract, SubmitPhaseResult, Trigger
        from hourglass.chain.transactions.batches import gas_alone

        at = "pending" if after_pool else "latest"
        outcomes = await self._outcomes([call], sender, at) if isinstance(call, SubmitPhaseResult) else None
        if outcomes is not None and outcomes[0] is not None:
            return gas_alone(calldata(self.calls.machine, call), outcomes[0])
        transaction = {
            "from": str(sender),
            "to": str(receiver_of(call, self.calls.state_machine)),
            "data": "0x" + calldata(self.calls.machine, call).hex(),
            "value": hex(value_of(call)),
            "gas": hex(GAS_CAP),
        }
        simulated = None
        # A trigger must have each contract approver's whole gas allowance left, however little that uses.
        if outcomes is None and type(call) not in (CallContract, Trigger):
            with suppress(RpcRefusedError):
                simulated = await self.calls.rpc.request("eth_createAccessList", transaction, at)
        match simulated:
            case {"gasUsed": str(used), **others} if not others.get("error"):
                return self.calls.understood(as_number, used)
            case _:
                return await self._estimated(transaction, at)

    async def _estimated(self, transaction: dict[str, str], at: str) -> int:
        try:
            return self.calls.understood(
                as_number, await self.calls.rpc.request("eth_estimateGas", transaction, at)
            )
        except RpcRefusedError as error:
            if at == "pending" and not error.is_revert:
                return await self._estimated(transaction, "latest")
            refusal = self.calls.refused("eth_estimateGas", error)
            if refusal.reason not in MAY_LACK_GAS:
                raise refusal from error
            return await self._estimated_above_cap(transaction, at, refusal)

    async def _estimated_above_cap(self, transaction: dict[str, str], at: str, refusal: ChainError) -> int:
        """What is refused with GAS_CAP, and why, if more gas helps. Raises the refusal if it does not.

        Endpoints estimate only what the chain allows, but simulate a call that changes nothing with more.
        """
        generous = transaction | {"gas": hex(MOST_SIMULATED)}
        try:
            return self.calls.understood(
                as_number, await self.calls.rpc.request("eth_estimateGas", generous, at)
            )
        except RpcRefusedError:
            pass
        try:
            await self.calls.rpc.request("eth_call", generous, at)
        except RpcRefusedError:
            if not await self._runs_out(generous, at):
                raise refusal from None
            detail = f"It runs out of gas even with {MOST_SIMULATED:,}."
        else:
            detail = f"It succeeds with {MOST_SIMULATED:,}, and fails with what the chain allows."
        raise RevertedError(Reason.TOO_MUCH_GAS, UNNAMED, detail)

    async def _runs_out(self, transaction: dict[str, str], at: str) -> bool:
        """Does a call that fails use up its gas? Not every endpoint tells."""
        with suppress(RpcRefusedError):
            match await self.calls.rpc.request("eth_createAccessList", transaction, at):
                case {"gasUsed": str(used), "error": str()}:
                    return has_run_out(self.calls.understood(as_number, used))
        return False

    async def batch(self, calls: "Sequence[SubmitPhaseResult]", sender: Address) -> "Batch | None":
        """Those of these calls that would succeed in one transaction, after what waits in the pool if any is
        contested. Nothing is simulated if others like them were a moment ago."""
        from hourglass.chain.transactions.batches import batch_of

        outcomes: Sequence[int | None] | None = self.usual.known(calls, loop_time())
        if outcomes is None:
            at = "pending" if any(call.is_contested for call in calls) else "latest"
            outcomes = await self._outcomes(calls, sender, at)
        return None if outcomes is None else batch_of(calls, [call.calldata for call in calls], outcomes)

    async def _outcomes(
        self, calls: "Sequence[SubmitPhaseResult]", sender: Address, at: str
    ) -> list[int | None] | None:
        """The gas that each of these calls would use in one transaction, None for one that would be refused.

        One request simulates all of them: the contract answers how each fared. None if it has no batches, or if the
        endpoint refuses: some have no pending state, or give less gas.
        """
        from hourglass.chain.transactions.batches import limits_for_proofs, simulated_limit

        if self._takes_batches is None:
            self._takes_batches = await self._has_batches()
        if not self._takes_batches:
            return None
        data = [call.calldata for call in calls]
        limit = simulated_limit(data)
        even = [limit] * len(data)
        found = await self._simulate_batch(data, even, sender, at)
        if found is not None and None in found and (uneven := limits_for_proofs(calls, limit)) != even:
            # Storing the absent operators may have taken more than an equal share of the gas.
            again = await self._simulate_batch(data, uneven, sender, at)
            if again is not None and again.count(None) < found.count(None):
                found = again
        if found is not None:
            self.usual.learn(calls, found, loop_time())
        return found

    async def _simulate_batch(
        self, data: Sequence[bytes], limits: Sequence[int], sender: Address, at: str
    ) -> list[int | None] | None:
        from hourglass.chain.calldata import batch_calldata

        question = {
            "from": str(sender),
            "to": str(self.calls.state_machine),
            "data": "0x" + batch_calldata(self.calls.machine, data, limits).hex(),
            "gas": hex(GAS_CAP),
        }
        try:
            answer = await self.calls.rpc.request("eth_call", question, at)
        except RpcRefusedError:
            return None
        (outcomes,) = self.calls.understood(
            lambda told: self.calls.machine.answer("batch", as_bytes(told)), answer
        )
        return [used if succeeded else None for succeeded, used in outcomes]

    async def _has_batches(self) -> bool:
        try:
            await self.calls.read("batch", [])
        except RevertedError as error:
            if error.error_name != UNNAMED:
                raise
            return False
        return True
