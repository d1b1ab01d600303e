// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {OwnHandler} from "./OwnHandler.sol";

/// @title A handler with one entry point, whose seed chooses the step and its arguments
/// @dev Each `test_theStepsAreNotVacuous` plays a fixed run, and checks that every kind of step has taken effect in it.
abstract contract Stepping is OwnHandler {
    uint256 private constant MOST_FIXED_STEPS = 700;

    uint256 private entropy;
    uint256 private fixedSteps;
    mapping(string effect => uint256) internal effects;

    function targetSelectors() external view returns (FuzzSelector[] memory targets) {
        targets = new FuzzSelector[](1);
        targets[0] = FuzzSelector(address(this), new bytes4[](1));
        targets[0].selectors[0] = this.step.selector;
    }

    function step(uint256 seed) external {
        entropy = uint256(keccak256(abi.encode(entropy, seed)));
        _step();
    }

    /// @dev Continues the fixed run until the effect has occurred.
    function stepUntil(string memory effect) internal {
        while (effects[effect] == 0) {
            require(fixedSteps < MOST_FIXED_STEPS, effect);
            this.step(fixedSteps++);
        }
    }

    function draw(uint256 range) internal returns (uint256) {
        return (entropy = uint256(keccak256(abi.encode(entropy)))) % range;
    }

    function _step() internal virtual;
}
