// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {GasDeposits} from "../../src/GasDeposits.sol";
import {IECDSACertificateVerifierTypes} from "../../src/interfaces/IECDSACertificateVerifier.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {Test} from "../support/Test.sol";
import {MoneyVm} from "../support/Vaults.sol";

/// @title A feed whose proof says how much gas to burn, and whether to ignore the update
contract ScriptedFeed {
    uint256 public latestRound;

    function update(bytes calldata proof) external {
        (uint256 gas, bool isIgnored) = abi.decode(abi.decode(proof, (StreamProofs.Proof)).value, (uint256, bool));
        for (uint256 end = gasleft() - gas; gasleft() > end;) {}
        if (!isIgnored) ++latestRound;
    }
}

/// @title Two sponsors, two feeds and two relayers that act in any order
contract Sponsors is Test {
    MoneyVm private constant money = MoneyVm(address(vm));

    GasDeposits public immutable deposits = GasDeposits(deployed("GasDeposits", ""));
    ScriptedFeed[2] private _feeds = [new ScriptedFeed(), new ScriptedFeed()];
    /// @notice Each sponsor's deposits, minus the ether that recipients and relayers received from them.
    mapping(address sponsor => uint256) public owed;
    mapping(address sponsor => mapping(uint256 day => uint256)) public paidOn;
    bool public hasExceededLimit;
    bool public hasPaidIgnoredUpdate;

    constructor() {
        for (uint256 i = 0; i < 4; ++i) {
            deposit(i, 0.002 ether);
            setTerms(i, 0.001 ether, 5 gwei);
            setTarget(i, i / 2, 300_000, 0);
        }
    }

    function sponsor(uint256 which) public pure returns (address) {
        return address(uint160(0x5B00 + which % 2));
    }

    function deposit(uint256 who, uint256 amount) public {
        amount = bound(amount, 0, 0.002 ether);
        money.deal(address(this), amount);
        deposits.deposit{value: amount}(sponsor(who));
        owed[sponsor(who)] += amount;
    }

    function withdraw(uint256 who, uint256 amount) external {
        uint256 before = sponsor(who).balance;
        vm.prank(sponsor(who));
        try deposits.withdraw(amount % 8 == 0 ? type(uint256).max : amount % 0.003 ether, sponsor(who)) {} catch {}
        owed[sponsor(who)] -= sponsor(who).balance - before;
    }

    function setTerms(uint256 who, uint256 perDay, uint256 price) public {
        vm.prank(sponsor(who));
        deposits.setTerms(uint96(bound(perDay, 0, 0.001 ether)), uint64(bound(price, 1 gwei, 9 gwei)), new address[](0));
    }

    function setTarget(uint256 who, uint256 feed, uint256 maxGas, uint256 interval) public {
        vm.prank(sponsor(who));
        deposits.setTarget(address(_feeds[feed % 2]), uint32(bound(maxGas, 80_000, 400_000)), uint32(interval % 60));
    }

    function wait(uint256 duration) external {
        vm.warp(block.timestamp + duration % 12 hours);
    }

    /// @dev Relays several times, so that runs reach the daily limit.
    function relay(uint256 who, uint256 feed, uint256 gas, uint256 seed) public {
        address relayer = address(uint160(0x4E00 + seed % 2));
        money.fee(1 gwei);
        money.txGasPrice(1 gwei + seed % 3 gwei);
        for (uint256 i = 0; i < 4; ++i) {
            (uint256 before, bool isIgnored) = (relayer.balance, seed % 5 == i);
            bytes memory proof = _proof(gas % 100_000, isIgnored);
            vm.prank(relayer, relayer);
            try deposits.updateFeed(sponsor(who), address(_feeds[feed % 2]), proof) {} catch {}
            if (relayer.balance != before) _record(sponsor(who), relayer.balance - before, isIgnored);
        }
    }

    function _proof(uint256 gas, bool isIgnored) private view returns (bytes memory) {
        StreamProofs.Proof memory value;
        value.time = uint64(block.timestamp);
        value.value = abi.encode(gas, isIgnored);
        value.certificate = abi.encode(IECDSACertificateVerifierTypes.ECDSACertificate(0, 0, ""));
        return abi.encode(value);
    }

    function _record(address payer, uint256 paid, bool isIgnored) private {
        (,, uint256 perDay,,) = deposits.accountOf(payer);
        owed[payer] -= paid;
        if ((paidOn[payer][block.timestamp / 1 days] += paid) > perDay) hasExceededLimit = true;
        if (isIgnored) hasPaidIgnoredUpdate = true;
    }
}

contract GasDepositsInvariants is Test {
    Sponsors private sponsors;

    function setUp() public {
        sponsors = new Sponsors();
    }

    function targetContracts() external view returns (address[] memory targets) {
        targets = new address[](1);
        targets[0] = address(sponsors);
    }

    /// @dev Once a call has set a gas price, forge credits the sender for unused gas that it never charged. A random
    /// sender could be the contract under test, whose balance would then grow.
    function targetSenders() external pure returns (address[] memory senders) {
        senders = new address[](1);
        senders[0] = named("sender");
    }

    function invariant_theContractHoldsEachSponsorsBalance() external view {
        uint256 total = 0;
        for (uint256 i = 0; i < 2; ++i) {
            (uint256 balance,,,,) = sponsors.deposits().accountOf(sponsors.sponsor(i));
            vm.assertEq(balance, sponsors.owed(sponsors.sponsor(i)), "a sponsor's balance");
            total += balance;
        }
        vm.assertEq(address(sponsors.deposits()).balance, total, "the ether held");
    }

    function invariant_onlyUsefulWorkIsPaidWithinTheDailyLimit() external view {
        vm.assertTrue(!sponsors.hasExceededLimit(), "the daily limit");
        vm.assertTrue(!sponsors.hasPaidIgnoredUpdate(), "an ignored update");
    }

    /// @dev Shows that the handler reaches the limit, so that the invariants are not vacuous.
    function test_theLimitIsReachedAndRenewedTheNextDay() external {
        for (uint256 day = 0; day < 2; ++day) {
            for (uint256 i = 0; i < 3; ++i) {
                sponsors.relay(0, 0, 90_000, 4);
            }
            uint256 paid = sponsors.paidOn(sponsors.sponsor(0), block.timestamp / 1 days);
            vm.assertTrue(paid > 0.0007 ether && paid <= 0.001 ether, "paid up to the limit");
            vm.warp(block.timestamp + 1 days);
        }
    }
}
