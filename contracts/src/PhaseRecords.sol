// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IMeanings} from "./interfaces/IMeanings.sol";
import {IWorkflowStateMachineTypes as Types} from "./interfaces/IWorkflowStateMachine.sol";
import {PhaseSets} from "./libraries/PhaseSets.sol";
import {Scales} from "./libraries/Scales.sol";
import {StreamPlans} from "./libraries/StreamPlans.sol";

/// @title The part of a trust policy that records what feeds must know about each phase
/// @notice Only the order of admissions decides a meaning. Anyone can deploy a feed at its CREATE2 address, or submit
/// its first value, so a feed must not take its meaning from either moment.
abstract contract PhaseRecords is IMeanings {
    using PhaseSets for uint64;

    /// @dev One slot, which stays empty for a phase that is no stream and has nothing to do with decimals.
    struct Record {
        uint32 interval;
        bool isRejected;
        bool hasDecimals;
        uint8 decimals;
    }

    struct Meaning {
        bytes31 nameHash;
        uint8 decimals;
    }

    mapping(bytes32 definitionHash => mapping(uint32 phaseIndex => Record)) internal _records;
    mapping(uint32 phaseIndex => Meaning) private _first;
    /// @dev The indices whose name and whose decimals in `_first` are valid, with and without the latest proposal. A
    /// veto restores the masks, so its cost does not depend on the proposal.
    uint64 private _named;
    uint64 private _scaled;
    uint64 private _namedBefore;
    uint64 private _scaledBefore;

    /// @inheritdoc IMeanings
    function hasMeaning(bytes32 definitionHash, uint32 phaseIndex, uint8 decimals) external view returns (bool) {
        Record storage record = _records[definitionHash][phaseIndex];
        if (record.isRejected) return false;
        if (record.hasDecimals) return record.decimals == decimals;
        if (!_scaled.has(phaseIndex)) return true;
        (, bool hasDecimals, uint8 first) = firstMeaning(phaseIndex);
        return !hasDecimals || first == decimals;
    }

    /// @inheritdoc IMeanings
    function firstMeaning(uint32 phaseIndex) public view returns (bytes31 nameHash, bool hasDecimals, uint8 decimals) {
        (uint64 named, uint64 scaled) = _hasPending() ? (_namedBefore, _scaledBefore) : (_named, _scaled);
        if (named.has(phaseIndex)) nameHash = _first[phaseIndex].nameHash;
        if (scaled.has(phaseIndex)) (hasDecimals, decimals) = (true, _first[phaseIndex].decimals);
    }

    function _hasPending() internal view virtual returns (bool);

    /// @dev Records a proposal, while none is pending. A definition that `wasAdmitted` keeps its records, so that a
    /// rollback to a release without decimals still reaches its feeds.
    function _recordPhases(bytes32 definitionHash, Types.PhaseDefinition[] memory phases, bool wasAdmitted) internal {
        (_namedBefore, _scaledBefore) = (_named, _scaled);
        if (wasAdmitted) return;
        for (uint32 i = 0; i < phases.length; ++i) {
            uint32 interval = StreamPlans.intervalOf(phases[i]);
            (bool hasDecimals, uint8 decimals) = Scales.decimalsOf(phases[i]);
            bytes31 nameHash = bytes31(keccak256(bytes(phases[i].name)));
            bool isRejected = _named.has(i) && (_first[i].nameHash != nameHash || (_scaled.has(i) && !hasDecimals));
            _records[definitionHash][i] = Record(interval, isRejected, hasDecimals, decimals);
            if (isRejected || _scaled.has(i) || (interval == 0 && !hasDecimals)) continue;
            _first[i] = Meaning(nameHash, decimals);
            _named |= PhaseSets.only(i);
            if (hasDecimals) _scaled |= PhaseSets.only(i);
        }
    }

    /// @dev Releases the names and decimals that the pending proposal would have fixed.
    function _dropPendingMeanings() internal {
        (_named, _scaled) = (_namedBefore, _scaledBefore);
    }
}
