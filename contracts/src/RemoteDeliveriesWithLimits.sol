// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {RemoteDeliveries} from "./RemoteDeliveries.sol";
import {ICertificateVerifier, OperatorSet} from "./interfaces/ICertificateVerifier.sol";
import {Quorum} from "./libraries/Quorum.sol";

/// @title RemoteDeliveries with a minimum stake and a maximum table age chosen by the deployer
/// @notice This contract can be deployed before the operator set's first table reaches the destination chain.
contract RemoteDeliveriesWithLimits is RemoteDeliveries {
    uint256 private immutable MIN_STAKE;
    uint32 private immutable MAX_TABLE_AGE;

    constructor(
        uint256 homeChain_,
        address reports_,
        ICertificateVerifier verifier_,
        bool isEcdsa_,
        OperatorSet memory operatorSet_,
        uint16 threshold_,
        Quorum.Limits memory limits
    ) RemoteDeliveries(homeChain_, reports_, verifier_, isEcdsa_, operatorSet_, threshold_) {
        Quorum.validate(limits);
        (MIN_STAKE, MAX_TABLE_AGE) = (limits.minStake, limits.maxTableAge);
    }

    /// @inheritdoc RemoteDeliveries
    function minStake() public view override returns (uint256) {
        return MIN_STAKE;
    }

    /// @inheritdoc RemoteDeliveries
    function maxTableAge() public view override returns (uint32) {
        return MAX_TABLE_AGE;
    }

    /// @dev Returns zero. The default is unused here, and computing it would require an operator table.
    function _defaultMinStake(ICertificateVerifier, OperatorSet memory) internal pure override returns (uint256) {
        return 0;
    }
}
