// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {GasDeposits} from "../../src/GasDeposits.sol";
import {AllowedCalls} from "../../src/consumers/AllowedCalls.sol";
import {DefinitionProofs} from "../../src/libraries/DefinitionProofs.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {EtherVm} from "../support/MeteredStreams.sol";
import {Trusting} from "../support/Trusting.sol";

/// @title A treasury that a keeper tells to top up an account, as a balance monitor does
contract TopUps {
    receive() external payable {}

    function topUp(address to, uint256 amount, bytes calldata call) external {
        (bool success, bytes memory reason) = to.call{value: amount}(call);
        if (success) return;
        assembly ("memory-safe") {
            revert(add(reason, 32), mload(reason))
        }
    }
}

/// @notice An action that a gas deposit pays for can add to any deposit, and can change nothing else there.
contract KeeperTopUpsTest is Trusting {
    EtherVm private constant money = EtherVm(address(vm));

    GasDeposits private deposits;
    TopUps private treasury;
    address private forwarder;
    address private relayer = named("relayer");

    function setUp() public {
        setUpTrust();
        deposits = GasDeposits(deployed("GasDeposits", ""));
        treasury = new TopUps();
        money.deal(address(treasury), 1 ether);
        AllowedCalls.AllowedCall[] memory list = new AllowedCalls.AllowedCall[](1);
        list[0] = AllowedCalls.AllowedCall(address(treasury), abi.encodePacked(TopUps.topUp.selector));
        forwarder = deployed("StreamForwarder", abi.encode(source, limits(), policy, MAX_AGE, list));
        deposits.deposit{value: 1 ether}(address(this));
        deposits.setTerms(1 ether, 10 gwei, new address[](0));
        deposits.setTarget(forwarder, 15_000_000, 0);
        vm.roll(block.number + 1);
        skip(12);
        money.fee(1 gwei);
        money.txGasPrice(1 gwei);
    }

    function test_aKeeperTopsUpTheDepositThatPaysForIt() external {
        uint256 paid = _act(_tick(0.5 ether, abi.encodeCall(deposits.deposit, (address(this)))));
        vm.assertTrue(paid != 0 && relayer.balance == paid, "the relayer is paid");
        vm.assertEq(_balanceOf(address(this)), 1.5 ether - paid, "the sponsor's balance");
        vm.assertEq(address(deposits).balance, 1.5 ether - paid, "the contract's ether");
    }

    function test_aKeeperTopsUpAnotherSponsorsDeposit() external {
        uint256 paid = _act(_tick(0.5 ether, abi.encodeCall(deposits.deposit, (named("other")))));
        vm.assertEq(_balanceOf(named("other")), 0.5 ether, "the other balance");
        vm.assertEq(_balanceOf(address(this)), 1 ether - paid, "the sponsor's balance");
    }

    function test_anActionCanNeitherWithdrawNorChangeTerms() external {
        deposits.deposit{value: 1}(address(treasury));
        bytes[3] memory calls = [
            abi.encodeCall(deposits.withdraw, (1, relayer)),
            abi.encodeCall(deposits.setTerms, (0, 0, new address[](0))),
            abi.encodeCall(deposits.setTarget, (forwarder, 0, 0))
        ];
        for (uint256 i = 0; i < calls.length; ++i) {
            bytes memory proof = _tick(0, calls[i]);
            (bool isPaid,) =
                address(deposits).call(abi.encodeCall(deposits.updateFeed, (address(this), forwarder, proof)));
            vm.assertTrue(!isPaid, "a paid action");
        }
        (bool hasActed,) = forwarder.call(abi.encodeWithSignature("update(bytes)", _tick(0, calls[0])));
        vm.assertTrue(hasActed, "the same action, unpaid");
    }

    function _act(bytes memory proof) private returns (uint256) {
        vm.prank(relayer, relayer);
        return deposits.updateFeed(address(this), forwarder, proof);
    }

    function _balanceOf(address sponsor) private view returns (uint256 balance) {
        (balance,,,,) = deposits.accountOf(sponsor);
    }

    function _tick(uint256 amount, bytes memory call) private view returns (bytes memory) {
        bytes memory data = abi.encodeCall(TopUps.topUp, (address(deposits), amount, call));
        bytes memory calls = abi.encodePacked(uint64(0), treasury, uint16(data.length), data);
        StreamProofs.Proof memory proof = valueAt(uint64(block.timestamp), 0);
        uint256 observed = block.number - 1;
        proof.value = abi.encodePacked(forwarder, uint64(observed), blockhash(observed), uint32(500_000), calls);
        return abi.encode(certified(proof, DefinitionProofs.SINGLE, EVERYBODY), definition);
    }
}
