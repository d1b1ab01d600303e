"""Simulates transactions before they are sent, to estimate gas and detect reverts.

Modules that only transactions need are imported lazily, so that read-only commands start faster.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.gas_limits import GAS_CAP, MAX_SIMULATION_GAS, ran_out_of_gas
from hourglass.chain.loop_time import loop_time
from hourglass.chain.reading.view_calls import (
    UNNAMED_ERROR,
    ContractCalls,
    parse_hex_bytes,
    parse_hex_quantity,
)
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

if TYPE_CHECKING:
    from hourglass.chain.calls import Batch, Call, SubmitPhaseResult

POSSIBLY_OUT_OF_GAS = frozenset({Reason.CALL_REFUSED, Reason.CERTIFICATE_REJECTED})
"""Reason codes that can also mean that a call ran out of gas.

A certificate verifier that runs out of gas reports the certificate as invalid.
"""
GAS_ABOVE_CAP = "GasAboveCap"
"""The error of a call that uses more gas than a gas deposit pays for. A limit above GAS_CAP would hide the gas of new
storage from the contract, so the call would succeed, and its sender would bear that gas.
"""
ESTIMATE_TTL_S = 60.0
"""Seconds for which a cached gas estimate is valid."""
COLD_ACCESS_GAS = 50_000
"""Extra gas that the first call in a transaction needs for cold storage reads (EIP-2929). Measured at 32,000 to 34,000
without a fee vault.
"""
MAX_CACHED_ESTIMATES = 1_024
MAX_USUAL_HASH_ITERATIONS = 9
"""The most iterations of the verifier's hash to the curve that the gas margin covers for the cheapest result.

One digest in 512 needs more, and whoever chooses an execution's payload can search for such a digest.
"""

CacheKey = tuple[object, int]
"""A cache key: the caller's key for similar results, and the calldata length, which affects gas."""


@dataclass(slots=True)
class GasEstimateCache:
    """A cache of gas estimates for one state machine's result submissions.

    Simulating a submission delays it and makes up half of its load on the endpoint. Without simulation, a submission
    may revert and waste its gas. The cache is then cleared, so that the next submissions are simulated again.
    """

    _latest: BoundedCache[CacheKey, tuple[float, int]] = field(
        default_factory=lambda: BoundedCache(MAX_CACHED_ESTIMATES)
    )
    """The time and gas of the latest simulation for each cache key."""

    def lookup(self, calls: Sequence[SubmitPhaseResult], now: float) -> list[int] | None:
        """Return the cached gas estimate of each call.

        Returns None if any call has no recent estimate, has a digest that is unusually costly to hash, or may already
        have been sent by another aggregator.
        """
        estimates = []
        for call in calls:
            at, gas = self._latest.get(_cache_key(call), (0.0, 0))
            if not gas or call.is_contested or now > at + ESTIMATE_TTL_S or _is_costly_to_hash(call):
                return None
            estimates.append(gas)
        return estimates

    def record(self, calls: Sequence[SubmitPhaseResult], used: Sequence[int | None], now: float) -> None:
        """Cache the gas of calls that were simulated in one batch. An entry of None in `used` means a revert."""
        highest: dict[CacheKey, int] = {}
        for index, (call, gas) in enumerate(zip(calls, used, strict=True)):
            if call.gas_profile_key is not None and gas is not None:
                # Keep the highest figure, because the first call also pays for state that later calls reuse, such as a
                # cached non-signer.
                as_first = gas + COLD_ACCESS_GAS if index else gas
                kind = _cache_key(call)
                highest[kind] = max(as_first, highest.get(kind, 0))
        for kind, gas in highest.items():
            self._latest.put_most_recent(kind, (now, gas))

    def clear(self) -> None:
        """Clear the cache. Called when a transaction that was expected to succeed reverts."""
        self._latest.clear()


def _cache_key(call: SubmitPhaseResult) -> CacheKey:
    return call.gas_profile_key, len(call.calldata)


def _is_costly_to_hash(call: SubmitPhaseResult) -> bool:
    from hourglass.bls.curve import count_hash_iterations
    from hourglass.certificate.certificates import Certificate
    from hourglass.certificate.digests import certificate_digest

    certificate = call.certificate
    if not isinstance(certificate, Certificate):
        return False
    digest = certificate_digest(certificate.reference_timestamp, certificate.message_hash)
    return count_hash_iterations(digest) > MAX_USUAL_HASH_ITERATIONS


@dataclass
class GasEstimates:
    """Estimates gas for calls to one state machine and its related contracts."""

    calls: ContractCalls
    _supports_batches: bool | None = field(default=None, init=False)
    """True if the state machine has the `batch` function, or None if that has not been checked yet."""
    cache: GasEstimateCache = field(default_factory=GasEstimateCache, init=False)

    async def estimate_gas(self, call: Call, sender: Address, after_pool: bool = False) -> int:
        """Estimate the gas that a call needs. Raises RevertedError if the call would revert.

        With `after_pool`, the estimate also covers a block that puts the call before the pending transactions. The call
        then pays for storage that they would have created. Single-use calls, such as results and deliveries, skip this
        second estimate: nodes send them often, and can safely send them again.
        """
        gas = await self._estimate_at(call, sender, "pending" if after_pool else "latest")
        if after_pool and not call.is_single_use:
            # A call that depends on a pending transaction reverts without it.
            with suppress(RevertedError):
                gas = max(gas, await self._estimate_at(call, sender, "latest"))
        return gas

    async def _estimate_at(self, call: Call, sender: Address, at: str) -> int:
        """Estimate a call's gas in the state that the block tag `at` names. Raises RevertedError.

        `eth_estimateGas` runs a call about ten times to find the minimum, which costs 30 ms of pairings for a
        certificate. The state machine's `batch` function (one run) or `eth_createAccessList` (two runs) is therefore
        preferred; the gas limit gets a margin anyway.

        `eth_estimateGas` is still used in three cases. A failed call needs it for the revert reason, and is retried
        with more gas if it may have run out. A call to another contract may clear storage, and then needs up to a
        quarter more gas than it is finally charged (EIP-3529). A trigger needs spare gas for contract approvers.

        If the endpoint has no pending state, the latest block is used.
        """
        from hourglass.chain.calls import CallContract, SubmitPhaseResult, Trigger
        from hourglass.chain.encoding.calldata import call_target, call_value_wei, encode_calldata
        from hourglass.chain.transactions.batches import standalone_gas

        outcomes = (
            await self._simulate_gas_per_call([call], sender, at)
            if isinstance(call, SubmitPhaseResult)
            else None
        )
        if outcomes is not None and outcomes[0] is not None:
            return standalone_gas(encode_calldata(self.calls.machine, call), outcomes[0])
        transaction = {
            "from": str(sender),
            "to": str(call_target(call, self.calls.state_machine)),
            "data": "0x" + encode_calldata(self.calls.machine, call).hex(),
            "value": hex(call_value_wei(call)),
            "gas": hex(GAS_CAP),
        }
        simulated = None
        # A trigger needs the full gas allowance of each contract approver to be available, even if little is used.
        if outcomes is None and type(call) not in (CallContract, Trigger):
            with suppress(RpcRefusedError):
                simulated = await self.calls.rpc.request("eth_createAccessList", transaction, at)
        match simulated:
            case {"gasUsed": str(used), **others} if not others.get("error"):
                return self.calls.decode(parse_hex_quantity, used)
        return await self._estimate_with_rpc(transaction, at)

    async def _request_estimate(self, transaction: dict[str, str], at: str) -> int:
        response = await self.calls.rpc.request("eth_estimateGas", transaction, at)
        return self.calls.decode(parse_hex_quantity, response)

    async def _estimate_with_rpc(self, transaction: dict[str, str], at: str) -> int:
        try:
            return await self._request_estimate(transaction, at)
        except RpcRefusedError as error:
            if at == "pending" and not error.is_revert:
                return await self._estimate_with_rpc(transaction, "latest")
            refusal = self.calls.translate_error("eth_estimateGas", error)
            is_over_cap = isinstance(refusal, RevertedError) and refusal.error_name == GAS_ABOVE_CAP
            if refusal.reason not in POSSIBLY_OUT_OF_GAS or is_over_cap:
                raise refusal from error
            return await self._estimate_above_cap(transaction, at, refusal)

    async def _estimate_above_cap(self, transaction: dict[str, str], at: str, refusal: ChainError) -> int:
        """Estimate the gas of a call that needs more than GAS_CAP, by simulating it with a higher limit.

        Raises the original error, `refusal`, if more gas does not help. Raises RevertedError(TOO_MUCH_GAS) if the call
        needs more gas than the chain allows. That case is detected with `eth_call`, because endpoints estimate only up
        to the chain's limit.
        """
        generous = transaction | {"gas": hex(MAX_SIMULATION_GAS)}
        with suppress(RpcRefusedError):
            return await self._request_estimate(generous, at)
        try:
            await self.calls.rpc.request("eth_call", generous, at)
        except RpcRefusedError:
            if not await self._runs_out_of_gas(generous, at):
                raise refusal from None
            detail = f"The call runs out of gas even with {MAX_SIMULATION_GAS:,}."
        else:
            detail = (
                f"The call succeeds with {MAX_SIMULATION_GAS:,} gas, but fails with the most that the "
                "chain allows."
            )
        raise RevertedError(Reason.TOO_MUCH_GAS, UNNAMED_ERROR, detail)

    async def _runs_out_of_gas(self, transaction: dict[str, str], at: str) -> bool:
        """Return True if a failing call runs out of gas. Returns False if the endpoint does not report the gas used."""
        with suppress(RpcRefusedError):
            match await self.calls.rpc.request("eth_createAccessList", transaction, at):
                case {"gasUsed": str(used), "error": str()}:
                    return ran_out_of_gas(self.calls.decode(parse_hex_quantity, used))
        return False

    async def build_batch(self, calls: Sequence[SubmitPhaseResult], sender: Address) -> Batch | None:
        """Build a batch from the calls that would succeed together.

        If another aggregator may have sent one of the calls, the simulation includes pending transactions. The
        simulation is skipped if recent estimates for similar calls are cached.
        """
        from hourglass.chain.transactions.batches import build_batch

        outcomes: Sequence[int | None] | None = self.cache.lookup(calls, loop_time())
        if outcomes is None:
            at = "pending" if any(call.is_contested for call in calls) else "latest"
            outcomes = await self._simulate_gas_per_call(calls, sender, at)
        return None if outcomes is None else build_batch(calls, [call.calldata for call in calls], outcomes)

    async def _simulate_gas_per_call(
        self, calls: Sequence[SubmitPhaseResult], sender: Address, at: str
    ) -> list[int | None] | None:
        """Simulate the calls as one batch, and return each call's gas, or None for a call that reverts.

        Returns None if the state machine has no `batch` function or the endpoint rejects the request, for example
        because it has no pending state or a lower gas cap.
        """
        from hourglass.chain.transactions.batches import gas_limits_with_proofs, simulation_gas_limit

        if self._supports_batches is None:
            self._supports_batches = await self._supports_batching()
        if not self._supports_batches:
            return None
        data = [call.calldata for call in calls]
        limit = simulation_gas_limit(data)
        even = [limit] * len(data)
        gas = await self._simulate_batch(data, even, sender, at)
        if gas is not None and None in gas and (uneven := gas_limits_with_proofs(calls, limit)) != even:
            # Caching non-signers may have needed more than an equal share of the gas.
            again = await self._simulate_batch(data, uneven, sender, at)
            if again is not None and again.count(None) < gas.count(None):
                gas = again
        if gas is not None:
            self.cache.record(calls, gas, loop_time())
        return gas

    async def _simulate_batch(
        self, data: Sequence[bytes], limits: Sequence[int], sender: Address, at: str
    ) -> list[int | None] | None:
        from hourglass.chain.encoding.calldata import batch_calldata

        transaction = {
            "from": str(sender),
            "to": str(self.calls.state_machine),
            "data": "0x" + batch_calldata(self.calls.machine, data, limits).hex(),
            "gas": hex(GAS_CAP),
        }
        try:
            response = await self.calls.rpc.request("eth_call", transaction, at)
        except RpcRefusedError:
            return None
        (outcomes,) = self.calls.decode(
            lambda encoded: self.calls.machine.decode_result("batch", parse_hex_bytes(encoded)), response
        )
        return [used if succeeded else None for succeeded, used in outcomes]

    async def _supports_batching(self) -> bool:
        try:
            await self.calls.read("batch", [])
        except RevertedError as error:
            if error.error_name != UNNAMED_ERROR:
                raise
            return False
        return True
