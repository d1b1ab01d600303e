"""Rules of the fake `StreamForwarder`, with the same check order and errors as the real contract. No I/O.

Its guard never stops, it accepts every table that the verifier accepts, and its policy trusts every initiator. A fake
`GasDeposits` pays for its updates from a balance that never falls.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from hourglass.certificate.certification import decode_certificate
from hourglass.certificate.digests import definition_hash
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import MAX_REASON_BYTES
from hourglass.extensions.delivery.contracts.forwarder import STREAM_FORWARDER
from hourglass.testing.fakes.chain.consumers import ConsumerReverted
from hourglass.testing.fakes.chain.delivery_rules import DeliveriesReverted
from hourglass.testing.fakes.chain.mock_tokens import find_failed_token_call
from hourglass.testing.fakes.chain.rules import (
    ContractState,
    StateMachineSettings,
    StoredForwarder,
    revert_error,
    verified_weights,
)
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.definition import MAX_CONSUMER_GAS, WorkflowDefinition
from hourglass.workflow.identifiers import Address, BlockNumber, OperatorSetId, PhaseIndex
from hourglass.workflow.limits import MAX_ACTION_BYTES
from hourglass.workflow.streams.actions import ACTION_HEADER, CALL_HEADER, CHAIN_ID
from hourglass.workflow.streams.series import interval_of

MIN_MAX_AGE_S = 120
MAX_MAX_AGE_S = 600
MAX_CLOCK_LEAD_S = 60
KNOWN_HASHES = 256
RESERVED_GAS = 10_000
CHECKS_GAS = 200_000
"""The gas that an update uses before its first call."""
DEPOSIT_WEI = 10 * 10**18


def build_forwarder(
    home: StateMachineSettings, creator: Address, definition: WorkflowDefinition, index: int, block: int
) -> StoredForwarder:
    """Return a forwarder for a `watch` phase, as deployed in this block."""
    phase = definition.phases[index]
    operator_set = OperatorSetId(phase.options.avs or home.avs, phase.operator_set_id)
    source = StreamSource(
        home.chain_id, home.state_machine, creator, definition.name, PhaseIndex(index), b"", operator_set
    )
    trusted = frozenset({definition_hash(definition)})
    max_age_s = min(max(interval_of(phase), MIN_MAX_AGE_S), MAX_MAX_AGE_S)
    return StoredForwarder(source, phase.consensus_threshold, trusted, BlockNumber(block), max_age_s)


# ── Views ─────────────────────────────────────────────────────────────────────────────────────────────


def read_forwarder(address: Address, forwarder: StoredForwarder, data: bytes) -> bytes:
    """Call a view of the forwarder, or of its policy, which shares its address. Raises RevertedError."""
    source = forwarder.source

    def require_trusted(definition: bytes, _initiator: Address) -> tuple[()]:
        _require_trusted(forwarder, definition)
        return ()

    settings = {
        "actedInBlock": forwarder.acted_in_block,
        "latestRound": forwarder.acted_in_block,
        "maxAge": forwarder.max_age_s,
        "threshold": forwarder.threshold,
        "homeChain": source.chain_id,
        "stateMachine": source.state_machine,
        "workflowCreator": source.creator,
        "workflowNameHash": keccak(source.workflow.encode()),
        "phaseIndex": source.phase_index,
        "payloadHash": keccak(source.payload),
        "avs": source.operator_set.avs,
        "operatorSetId": source.operator_set.number,
        "policy": address,
    }
    contract = load_contract(STREAM_FORWARDER)
    for view, value in settings.items():
        if data == contract.encode_call(view):
            return contract.encode_result(view, value)
    policy: dict[str, Callable[..., tuple[Any, ...]]] = {
        "isTrusted": lambda definition: (definition in forwarder.definitions,),
        "requireTrustedExecution": require_trusted,
    }
    return _answer("TrustPolicy", policy, data)


def read_gas_deposits(state: ContractState, data: bytes) -> bytes:
    """Call a view of the gas deposit that covers the funded forwarders. Raises RevertedError."""

    def target_of(sponsor: Address, target: Address) -> tuple[Any, ...]:
        is_covered = _is_sponsored(state, sponsor, target)
        return 2 * MAX_CONSUMER_GAS * is_covered, 0, 0, is_covered

    views: dict[str, Callable[..., tuple[Any, ...]]] = {
        "accountOf": lambda _: (*[DEPOSIT_WEI] * 4, ()),
        "targetOf": target_of,
        "reserveOf": lambda *_: (0, 0, 0, b"", False),
    }
    return _answer("GasDeposits", views, data)


def _answer(name: str, views: Mapping[str, Callable[..., tuple[Any, ...]]], data: bytes) -> bytes:
    contract = load_contract(name)
    try:
        function, arguments = contract.decode_call(data)
        view = views[function]
    except ValueError, KeyError:
        raise revert_error("unknown") from None
    return contract.encode_result(function, *view(*arguments))


def _is_sponsored(state: ContractState, sponsor: Address, target: Address) -> bool:
    forwarder = state.forwarders.get(target)
    return forwarder is not None and forwarder.is_funded and forwarder.source.creator == sponsor


# ── Transactions ──────────────────────────────────────────────────────────────────────────────────────


def perform_paid_update(call: CallState, data: bytes) -> None:
    """Perform `GasDeposits.updateFeed`. Raises RevertedError where it reverts."""
    sponsor, forwarder, proof = _decode_arguments("GasDeposits", "updateFeed", data)
    if not _is_sponsored(call.state, sponsor, forwarder):
        raise revert_error("TargetNotSponsored", sponsor, forwarder)
    _update(call, forwarder, proof)


def perform_update(call: CallState, forwarder: Address, data: bytes) -> None:
    """Perform `StreamForwarder.update`. Raises RevertedError where it reverts."""
    _update(call, forwarder, *_decode_arguments(STREAM_FORWARDER, "update", data))


def _decode_arguments(contract: str, function: str, data: bytes) -> tuple[Any, ...]:
    try:
        return load_contract(contract).decode_arguments(function, data)
    except ValueError:
        raise revert_error("unknown") from None


def _update(call: CallState, address: Address, encoded: bytes) -> None:
    forwarder = call.state.forwarders[address]
    try:
        proof = StreamProof.decode(encoded)
    except ValueError:
        raise revert_error("unknown") from None
    value = proof.signed.value
    if not value:
        _verify(call, forwarder, proof)
    if not ACTION_HEADER.size < len(value) <= MAX_ACTION_BYTES:
        raise _error("NotCalls")
    named, observed, observed_hash, gas_limit = ACTION_HEADER.unpack_from(value)
    if named != address:
        raise _error("OtherForwarder", Address(named))
    _require_current(call, forwarder, observed, observed_hash)
    _verify(call, forwarder, proof)
    acted = replace(forwarder, acted_in_block=call.block.number)
    call.state = replace(call.state, forwarders={**call.state.forwarders, address: acted})
    call.log(STREAM_FORWARDER, address, "Forwarded", valueHash=keccak(value), time=proof.signed.time)
    for target, data in _unpack_calls(call, value[ACTION_HEADER.size :]):
        _make_call(call, address, target, data, gas_limit)
    if address in call.code:
        _notify_mock(call, address, proof)


def _require_current(
    call: CallState, forwarder: StoredForwarder, observed: int, observed_hash: bytes
) -> None:
    if observed < forwarder.acted_in_block:
        raise _error("AlreadyActed", forwarder.acted_in_block, observed)
    age = call.block.number - observed
    if age <= 0 or (age <= KNOWN_HASHES and call.block_hash(observed) != observed_hash):
        raise _error("ObservedOtherBlock", observed)


def _verify(call: CallState, forwarder: StoredForwarder, proof: StreamProof) -> None:
    time = proof.signed.time
    operator_set = forwarder.source.operator_set
    if proof.signed.value and time + forwarder.max_age_s < call.now:
        raise _error("CallExpired", time)
    if time > call.now + MAX_CLOCK_LEAD_S:
        raise _error("TooEarly", time)
    _require_trusted(forwarder, proof.signed.definition_hash)
    if not proof.tick:
        raise revert_error("NotATick")
    try:
        certificate = decode_certificate(call.state.tables[operator_set][-1], proof.certificate)
    except ValueError:
        raise revert_error("unknown") from None
    if certificate.message_hash != (expected := proof.message_hash(forwarder.source)):
        raise revert_error("OtherStream", expected, certificate.message_hash)
    weights = verified_weights(call.state, operator_set, certificate, call.now, call.home.backend)
    if not quorum_reached(*weights, forwarder.threshold):
        raise revert_error("TooLittleStake", weights[0][0], weights[1][0])


def _require_trusted(forwarder: StoredForwarder, definition: bytes) -> None:
    if definition not in forwarder.definitions:
        raise revert_error("DefinitionNotTrusted", definition)


def _unpack_calls(call: CallState, packed: bytes) -> Iterator[tuple[Address, bytes]]:
    """Yield each target and calldata. As in the contract, an earlier call's error precedes a later one's format."""
    if len(packed) <= CHAIN_ID.size:
        raise _error("NotCalls")
    if (chain_id := int.from_bytes(packed[: CHAIN_ID.size])) not in (0, call.home.chain_id):
        raise _error("CallsForOtherChain", chain_id)
    packed = packed[CHAIN_ID.size :]
    while packed:
        if len(packed) < CALL_HEADER.size:
            raise _error("NotCalls")
        target, length = CALL_HEADER.unpack_from(packed)
        if len(packed) < (end := CALL_HEADER.size + length):
            raise _error("NotCalls")
        yield Address(target), packed[CALL_HEADER.size : end]
        packed = packed[end:]


def _make_call(call: CallState, address: Address, target: Address, data: bytes, gas_limit: int) -> None:
    """Call a contract model. If the forwarder has a mock consumer, that stands in for all other targets."""
    allowed = call.state.forwarders[address].allowed
    models = call.state.models
    selector = data[:SELECTOR_BYTES].ljust(SELECTOR_BYTES, b"\0")
    if allowed is not None and not any(to == target and data.startswith(prefix) for to, prefix in allowed):
        raise _error("CallNotAllowed", target, selector)
    if target not in models and address not in call.code:
        raise _error("TargetWithoutCode", target)
    needed = gas_limit * 64 // 63 + RESERVED_GAS
    call.min_gas = CHECKS_GAS + needed
    if call.gas < call.min_gas:
        raise _error("TooLittleGas", needed)
    if failure := find_failed_token_call(call, [(target, data)]):
        raise _error("CallReverted", *failure)
    if target in models:
        try:
            changed = models[target].transact(call.state, data, address, call.now, call.gas_price_wei)
        except RevertedError as error:
            raise _error("CallReverted", target, selector, error.data[:MAX_REASON_BYTES]) from error
        call.state = replace(call.state, models={**models, **changed})


def _notify_mock(call: CallState, address: Address, proof: StreamProof) -> None:
    """Pass an action to the forwarder's mock consumer. Its exception counts as a revert of the first call."""
    state = call.state
    value = proof.signed.value
    source = state.forwarders[address].source
    execution = proof.compute_execution_id(source)
    reported = state.reported_result(execution, proof.execution_number, source.phase_index, value)
    before = state.processed_results.get(address, ())
    try:
        call.code[address].judge(reported, before)
    except ConsumerReverted as error:
        target, data = next(_unpack_calls(call, value[ACTION_HEADER.size :]))
        raise _error("CallReverted", target, data[:SELECTOR_BYTES], error.data[:MAX_REASON_BYTES]) from error
    call.state = replace(state, processed_results={**state.processed_results, address: (*before, reported)})


def _error(name: str, *fields: object) -> RevertedError:
    return DeliveriesReverted(STREAM_FORWARDER, name, *fields)
