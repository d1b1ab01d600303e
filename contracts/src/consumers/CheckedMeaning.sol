// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IMeanings} from "../interfaces/IMeanings.sol";
import {ITrustPolicy} from "../interfaces/ITrustPolicy.sol";

/// @title Base contract of the feeds that accept only values with their own phase name and decimals
abstract contract CheckedMeaning {
    /// @notice The definition's phase has another name or other decimals than this feed. Restore them, or deploy a
    /// feed with the new decimals. A new name also needs a new policy.
    error OtherMeaning(bytes32 definitionHash);

    /// @notice False if the feed's policy records no meanings, because release 0.7.0 or an earlier one deployed it.
    bool public immutable checksMeaning;
    IMeanings private immutable MEANINGS;

    /// @dev A deployer cannot turn the check off by starving the probe: 1/64 of its gas cannot finish the deployment.
    constructor(ITrustPolicy policy_) {
        (bool succeeded, bytes memory answer) =
            address(policy_).staticcall(abi.encodeCall(IMeanings.hasMeaning, (0, 0, 0)));
        (checksMeaning, MEANINGS) = (succeeded && answer.length == 32, IMeanings(address(policy_)));
    }

    /// @dev Call this for every value, after checking that the policy trusts the definition.
    function _requireMeaning(bytes32 definitionHash, uint32 index, uint8 decimals_) internal view {
        if (checksMeaning && !MEANINGS.hasMeaning(definitionHash, index, decimals_)) {
            revert OtherMeaning(definitionHash);
        }
    }
}
