// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {CallRule} from "../libraries/CallRule.sol";
import {AllowedCalls} from "./AllowedCalls.sol";
import {GuardedConsumer, IReportingQuorum} from "./GuardedConsumer.sol";

/// @title Makes the calls that a phase returned as its result
/// @notice This is the forwarder for workflows that events start, and for responses of several phases. The deliveries
/// contract guarantees the gas limit, and delivers each result once. Calls are a decision, which is void once another
/// for the same need has acted, or they are owed, and act in any order. With a pinned payload, all executions serve one
/// need. Otherwise only equal calls do. Several phases can share a forwarder: bit 31 of `phaseIndex` is then set, and
/// bits 0 to 29 select the phases. They count as one phase, like the branches of an `if`, unless bit 30 is set too.
/// That bit is for phases that can act in the same execution, and gives each its own need and order.
/// @dev A result is packed calls. Terms may precede them: the byte 0xff, with which no chain ID begins (EIP-2294), the
/// lifetime in seconds (uint16, or 0 for calls that are owed), and the time of the state that the operators read
/// (uint40, or 0 for the phase's start). Without terms, calls are a decision if the payload is pinned
/// and `maxResultAge` is at most an hour. A longer wait may have let the operators read a state long after the start.
contract ResultForwarder is GuardedConsumer, AllowedCalls {
    /// @notice Another call for the same need has acted since the state on which this call was decided. Nothing needs
    /// to be done, because the next execution sees that action.
    error CallVoid(uint256 actedAt, uint256 observedAt);

    struct Terms {
        bool isDecision;
        bool isOwed;
        uint16 lifetime; // zero if only `maxResultAge` limits the calls
        uint64 observedAt;
        bytes32 need;
    }

    /// @param visibleFrom One second after the action. A phase that starts in the action's block may have been signed
    /// speculatively, before that block existed.
    /// @param startedAt The start of the execution that acted.
    struct Action {
        uint64 visibleFrom;
        uint64 startedAt;
    }

    uint32 private constant SHARED = 1 << 31;
    uint32 private constant SEPARATE_NEEDS = 1 << 30;
    bytes1 private constant TERMS_MARKER = 0xff;
    uint256 private constant TIME_START = 3;
    uint256 private constant TERMS_BYTES = 8;
    uint256 private constant MAX_DECISION_AGE = 1 hours;

    mapping(bytes32 need => Action) private _latestAction;

    constructor(Subscription memory subscription, AllowedCall[] memory calls)
        GuardedConsumer(subscription)
        AllowedCalls(calls, _isOnSourceChain(subscription.deliveries))
    {}

    /// @notice Returns true if this result's action would make the pending decisions about its need void.
    function isDecision(bytes calldata result) external view returns (bool) {
        (Terms memory terms,) = _split(result, 0, 0);
        return terms.isDecision;
    }

    /// @notice Returns true if another call has served the need of this result since the result was decided. If
    /// phases have separate needs, use `isVoidInPhase`.
    function isVoid(bytes calldata result, uint64 phaseStartedAt) external view returns (bool) {
        return isVoidInPhase(result, phaseStartedAt, phaseIndex);
    }

    /// @notice Returns true if another call has served the need of this phase's result since the result was decided.
    function isVoidInPhase(bytes calldata result, uint64 phaseStartedAt, uint32 phase) public view returns (bool) {
        (Terms memory terms,) = _split(result, phaseStartedAt, phase);
        return _isVoid(terms);
    }

    /// @dev Precedes the check of `maxResultAge`, so that a void call is never reported as one that expired unserved.
    function _act(CertifiedResult calldata certified) internal override {
        (Terms memory terms,) = _split(certified.result, certified.phaseStartedAt, certified.phaseIndex);
        if (_isReplaced(certified, terms)) revert OldResult(latestExecution, certified.executionNumber);
        if (_isVoid(terms)) revert CallVoid(_latestAction[terms.need].visibleFrom - 1, terms.observedAt);
        super._act(certified);
    }

    function _actOnTrusted(CertifiedResult calldata certified) internal override {
        if (certified.result.length == 0) return;
        (Terms memory terms, bytes calldata calls) =
            _split(certified.result, certified.phaseStartedAt, certified.phaseIndex);
        if (terms.lifetime != 0 && CallRule.hasExpired(terms.observedAt, terms.lifetime)) {
            revert ResultExpired(terms.observedAt, terms.lifetime);
        }
        if (terms.isDecision) _latestAction[terms.need] = Action(uint64(block.timestamp) + 1, certified.startedAt);
        _forward(calls, ALL_GAS);
    }

    function _acceptsPhase(uint32 index) internal view virtual override returns (bool) {
        if (phaseIndex < SHARED) return index == phaseIndex;
        return (phaseIndex % SEPARATE_NEEDS) >> index & 1 == 1;
    }

    /// @dev `_isReplaced` decides instead, because no later execution may displace calls that are owed.
    function _takesOldResults() internal view virtual override returns (bool) {
        return true;
    }

    /// @dev With a pinned payload, the latest execution's calls also replace those of earlier ones, unless they are owed.
    function _supersedes(CertifiedResult calldata certified) internal view override returns (bool) {
        (Terms memory terms,) = _split(certified.result, certified.phaseStartedAt, certified.phaseIndex);
        return payloadHash != 0 && certified.result.length != 0 && !terms.isOwed;
    }

    /// @dev Calls with a later start have already overwritten `latestExecution`, so a forged number blocks none.
    function _isReplaced(CertifiedResult calldata certified, Terms memory terms) private view returns (bool) {
        if (payloadHash == 0 || terms.isOwed) return false;
        if (_hasSeparateNeeds()) return certified.startedAt < _latestAction[terms.need].startedAt;
        return certified.executionNumber < latestExecution;
    }

    function _hasSeparateNeeds() private view returns (bool) {
        return phaseIndex >= SHARED + SEPARATE_NEEDS;
    }

    function _isVoid(Terms memory terms) private view returns (bool) {
        return terms.isDecision && CallRule.isVoid(terms.observedAt, _latestAction[terms.need].visibleFrom);
    }

    function _split(bytes calldata result, uint64 phaseStartedAt, uint32 phase)
        private
        view
        returns (Terms memory terms, bytes calldata calls)
    {
        (calls, terms.observedAt) = (result, phaseStartedAt);
        if (result.length > TERMS_BYTES && result[0] == TERMS_MARKER) {
            uint40 readAt = uint40(bytes5(result[TIME_START:]));
            if (readAt != 0) terms.observedAt = readAt;
            (calls, terms.lifetime) = (result[TERMS_BYTES:], uint16(bytes2(result[1:])));
            (terms.isDecision, terms.isOwed) = (terms.lifetime != 0, terms.lifetime == 0);
        } else {
            bool isBrief = maxResultAge != 0 && maxResultAge <= MAX_DECISION_AGE;
            terms.isDecision = payloadHash != 0 && result.length != 0 && isBrief;
        }
        if (terms.isDecision && payloadHash == 0) terms.need = keccak256(calls);
        if (_hasSeparateNeeds()) terms.need = keccak256(abi.encode(phase, terms.need));
    }

    /// @dev Only a destination chain's deliveries contract has `homeChain`.
    function _isOnSourceChain(address deliveries_) private view returns (bool) {
        (bool isRemote,) = deliveries_.staticcall(abi.encodeCall(IReportingQuorum.homeChain, ()));
        return !isRemote;
    }
}
