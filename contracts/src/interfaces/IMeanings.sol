// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title What the values of a trust policy's definitions mean
/// @notice A meaning is a phase's name and its decimals. The first admitted definition that has a stream, or a phase
/// with decimals, at a phase index fixes that index's name for good. Policies up to release 0.7.0 lack these views.
interface IMeanings {
    /// @notice Returns true if a feed with these decimals may serve a phase's values. It does not check that the
    /// definition is trusted. The phase must have the name of its index, and must state these decimals.
    /// A phase that states none passes only if it was admitted before any definition stated decimals at its index. It
    /// then counts as having the first decimals that were stated there, or any until then.
    function hasMeaning(bytes32 definitionHash, uint32 phaseIndex, uint8 decimals) external view returns (bool);

    /// @notice Returns what the admitted definitions have fixed for a phase index.
    /// @return nameHash The first 31 bytes of the keccak256 hash of the name, or zero if the index has no name yet.
    /// @return hasDecimals True if a definition has stated decimals for that name.
    /// @return decimals The decimals that were stated first.
    function firstMeaning(uint32 phaseIndex) external view returns (bytes31 nameHash, bool hasDecimals, uint8 decimals);
}
