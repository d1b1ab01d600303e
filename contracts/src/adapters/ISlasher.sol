// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {OperatorSet} from "../interfaces/ICertificateVerifier.sol";

/// @title Interface through which a judge contract slashes an operator for proven misbehaviour
/// @notice The judge verifies the evidence. The implementation of this interface controls the stake.
interface ISlasher {
    /// @notice Slashes an operator for one piece of evidence, either immediately or after a veto window.
    /// @param evidenceId The unique ID of the evidence. Each ID counts once, so evidence against two operators needs
    /// two IDs.
    /// @param misbehavedAt The block timestamp of the misbehaviour. The stake may have been deallocated since then.
    function slash(
        OperatorSet calldata operatorSet,
        address operator,
        bytes32 evidenceId,
        uint64 misbehavedAt,
        string calldata description
    ) external;
}
