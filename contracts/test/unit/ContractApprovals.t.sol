// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {
    ITriggerConditionsErrors as Errors,
    ITriggerConditionsTypes as Types
} from "../../src/interfaces/ITriggerConditions.sol";
import {Conditions} from "../support/Conditions.sol";

/// @dev An ERC-1271 account that accepts its digest as the signature, and misbehaves as the signature's text says.
contract MockAccount {
    uint256 private writes;

    function isValidSignature(bytes32 digest, bytes calldata signature) external returns (bytes4) {
        bytes4 accepted = this.isValidSignature.selector;
        bytes32 mode = bytes32(signature);
        if (mode == "write") ++writes;
        if (mode == "full gas") require(gasleft() > 495_000 && gasleft() <= 500_000);
        assembly {
            mstore(0, accepted)
            if eq(mode, "burn") { invalid() }
            if eq(mode, "revert") { revert(0, 32) }
            if eq(mode, "short") { return(0, 4) }
            if eq(mode, "dirty") {
                mstore8(31, 1)
                return(0, 32)
            }
            if eq(mode, "flood") { return(0, 450000) }
        }
        return mode == digest || mode == "write" || mode == "full gas" ? accepted : bytes4(0xffffffff);
    }
}

contract ContractApprovalsTest is Conditions {
    bytes32 private constant DIGEST = keccak256("this attempt");
    bytes private constant VALID = abi.encode(DIGEST);
    address private constant LOW = address(0x1000);
    address private constant HIGH = address(type(uint160).max);

    function setUp() public {
        vm.etch(LOW, type(MockAccount).runtimeCode);
        vm.etch(HIGH, type(MockAccount).runtimeCode);
    }

    function _holds(address other, uint256 required, bytes[] memory approvals, uint256 gas)
        private
        view
        returns (bool)
    {
        address[] memory signers = new address[](3);
        (signers[0], signers[1], signers[2]) = (LOW, keys.addr(1), other);
        Types.Facts memory facts;
        facts.approvalDigest = DIGEST;
        return triggers.holds{gas: gas}(node(MULTI_SIG, abi.encode(signers, required)), facts, abi.encode(approvals));
    }

    function _counts(address account, bytes memory signature) private view returns (bool) {
        return _holds(HIGH, 1, several(abi.encode(account, signature), 1), 10_000_000);
    }

    function test_contractsAndKeysCountTogether() external view {
        (uint8 v, bytes32 r, bytes32 s) = keys.sign(1, DIGEST);
        bytes[] memory approvals = several(abi.encode(LOW, VALID), 3);
        approvals[2] = abi.encode(HIGH, VALID);
        approvals[1] = abi.encodePacked(r, s, v);
        vm.assertTrue(_holds(HIGH, 3, approvals, 1_000_000), "v of 27 or 28");
        approvals[1] = abi.encodePacked(r, s, v - 27);
        vm.assertTrue(_holds(HIGH, 3, approvals, 1_000_000), "v of 0 or 1");
    }

    function test_aContractCountsOnceAndInOrder() external view {
        (bytes memory low, bytes memory high) = (abi.encode(LOW, VALID), abi.encode(HIGH, VALID));
        vm.assertTrue(_holds(HIGH, 2, two(low, high), 1_000_000), "ascending");
        vm.assertTrue(!_holds(HIGH, 2, two(high, low), 1_000_000), "descending");
        vm.assertTrue(!_holds(HIGH, 2, two(low, low), 1_000_000), "twice");
    }

    function test_onlyTheExactMagicValueAccepts() external view {
        vm.assertTrue(_counts(LOW, VALID), "valid");
        string[6] memory modes = ["", "burn", "revert", "short", "dirty", "write"];
        for (uint256 i = 0; i < modes.length; ++i) {
            vm.assertTrue(!_counts(LOW, bytes(modes[i])), modes[i]);
        }
        vm.assertTrue(!_counts(LOW, abi.encode(keccak256("another attempt"))), "another digest");
    }

    function test_unlistedAndCodelessAccountsAreNotCalled() external view {
        // With this little gas, a call would revert with TriggerGasTooLow.
        vm.assertTrue(!_holds(address(1), 1, several(abi.encode(HIGH, VALID), 1), 100_000), "unlisted");
        vm.assertTrue(!_holds(HIGH, 1, several(abi.encode(keys.addr(1), VALID), 1), 100_000), "a key");
        vm.assertTrue(!_holds(address(4), 1, several(abi.encode(address(4), VALID), 1), 100_000), "a precompile");
    }

    function test_contractApprovalCheckStaysWithinGasCap() external view {
        string[2] memory modes = ["burn", "flood"];
        for (uint256 i = 0; i < modes.length; ++i) {
            uint256 before = gasleft();
            _counts(LOW, bytes(modes[i]));
            vm.assertTrue(before - gasleft() < triggers.APPROVAL_GAS() + 50_000, modes[i]);
        }
    }

    function judge(bytes memory approval, uint256 gas) external view returns (bool) {
        return _holds(HIGH, 1, several(approval, 1), gas);
    }

    function testFuzz_callerGasLimitCannotChangeApprovalOutcome(uint256 gas) external view {
        try this.judge(abi.encode(LOW, bytes("full gas")), bound(gas, 480_000, 600_000)) returns (bool holds) {
            vm.assertTrue(holds, "the account got all of its gas");
        } catch (bytes memory reason) {
            vm.assertTrue(bytes4(reason) == Errors.TriggerGasTooLow.selector, "reverts instead");
        }
    }

    function test_malformedContractApprovalsRevert() external {
        vm.assertTrue(_counts(LOW, bytes.concat(VALID, new bytes(2_016))), "the longest signature");
        bytes[4] memory malformed = [
            abi.encode(LOW, new bytes(2_049)),
            bytes.concat(abi.encode(LOW, VALID), bytes32(0)),
            abi.encode(uint256(1) << 160 | uint160(LOW), VALID),
            abi.encode(LOW, 96, 0, 0)
        ];
        for (uint256 i = 0; i < malformed.length; ++i) {
            vm.expectRevert(Errors.TriggerDataMalformed.selector);
            this.judge(malformed[i], 1_000_000);
        }
    }
}
