"""The rule that the fake `ResultForwarder` applies to calls, with the real contract's errors. No I/O."""

from dataclasses import replace

from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.common.keccak import keccak
from hourglass.testing.fakes.chain.consumers import ConsumerReverted, ForwarderTerms, ReportedResult
from hourglass.testing.fakes.chain.rules import AttemptStart
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.identifiers import WORD_BYTES, Address
from hourglass.workflow.streams.actions import MAX_LIFETIME_S, split_terms

IS_ALLOWED = keccak(b"isAllowed(address,bytes)")[:SELECTOR_BYTES]
IS_DECISION = keccak(b"isDecision(bytes)")[:SELECTOR_BYTES]


def apply_call_rule(
    progress: CallState, forwarder: Address, limits: ForwarderTerms, certified: ReportedResult
) -> None:
    """Record that the result's calls act now. Raises ConsumerReverted if they are void or have expired."""
    state, revert = progress.state, load_contract("ResultForwarder").encode_revert
    terms, calls = split_terms(certified.result)
    is_decision = _is_decision(limits, certified.result)
    start = state.attempt_starts[certified.execution_id, certified.phase_index]
    phase = bytes([certified.phase_index]) if limits.has_separate_needs else b""
    observed_at = (terms and terms.read_at) or start.at
    need = forwarder, phase if limits.is_pinned else phase + calls
    # A test's clock may stand still, so blocks decide between equal times.
    acted = state.served_needs.get(need) if is_decision else None
    if acted is not None and (observed_at, start.block) <= (acted.at, acted.block):
        raise ConsumerReverted(revert("CallVoid", acted.at, observed_at))
    for since, lifetime_s in ((start.at, limits.max_result_age_s), (observed_at, terms and terms.lifetime_s)):
        if lifetime_s and since + lifetime_s < progress.now:
            raise ConsumerReverted(revert("ResultExpired", since, lifetime_s))
    if is_decision:
        served = {**state.served_needs, need: AttemptStart(progress.now, progress.block.number)}
        progress.state = replace(state, served_needs=served)


def read_result_forwarder(limits: ForwarderTerms | None, data: bytes) -> bytes:
    """Answer the views by which nodes recognize a forwarder, or return nothing. It allows every call."""
    contract = load_contract("ResultForwarder")
    if limits is not None and data.startswith(IS_ALLOWED):
        return contract.encode_result("isAllowed", True)
    if limits is not None and data.startswith(IS_DECISION):
        return contract.encode_result(
            "isDecision", _is_decision(limits, *contract.decode_arguments("isDecision", data))
        )
    if limits is not None and data == contract.encode_call("payloadHash"):
        return keccak(b"") if limits.is_pinned else bytes(WORD_BYTES)
    return b""


def _is_decision(limits: ForwarderTerms, result: bytes) -> bool:
    if (terms := split_terms(result)[0]) is not None:
        return not terms.is_owed
    return limits.is_pinned and bool(result) and 0 < limits.max_result_age_s <= MAX_LIFETIME_S
