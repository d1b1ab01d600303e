// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {LoadPricer} from "../../src/adapters/LoadPricer.sol";
import {IFeeVault, IFeeVaultTypes as Types} from "../../src/interfaces/IFeeVault.sol";
import {Vaults} from "../support/Vaults.sol";

/// @dev A vault of an earlier version has no `lastingEscrow`.
contract OldVault is Types {
    function schedule() external pure returns (FeeSchedule memory fees) {}
}

/// @notice A phase costs more the more has been under way for a while and the dearer gas is, within its bounds, and then less again.
contract LoadPricerTest is Vaults {
    uint96 private constant FLOOR = 1_000_000;
    uint96 private constant CEILING = 5_000_000;
    uint128 private constant FULL = 40_000_000;
    uint256 private constant QUARTER = FLOOR + (CEILING - FLOOR) / 4;
    uint256 private constant PERIOD = 10 minutes;

    LoadPricer private pricer;
    uint256 private begin;

    function setUp() public {
        setUpVault();
        pricer = new LoadPricer(vault, FLOOR, CEILING, FULL, 400_000);
        Types.FeeSchedule memory fees = inEther();
        fees.pricer = address(pricer);
        fees.submitterBounty = 0;
        vault.setSchedule(fees);
        begin = (START / PERIOD + 1) * PERIOD;
        vm.warp(begin);
    }

    function test_aPriceRisesWithWhatHasBeenUnderWayAndFallsWithItsEnd() external {
        vm.assertEq(pricer.perPhase(), FLOOR, "idle");
        openedAs("first", 10);
        vm.warp(begin + 2 * PERIOD - 1);
        vm.assertEq(pricer.perPhase(), FLOOR, "the period in which it began does not count");
        vm.warp(begin + 2 * PERIOD);
        // Ten phases at the floor are a quarter of the full load.
        vm.assertEq(pricer.perPhase(), QUARTER, "a quarter");
        openedAs("second", 64);
        vm.assertEq(pricer.perPhase(), QUARTER, "not yet");
        vm.warp(begin + 4 * PERIOD);
        vm.assertEq(pricer.perPhase(), CEILING, "never above the ceiling");
        (, uint256 total) = vault.quote(WORKFLOW, payer, "", 3);
        vm.assertEq(total, 3 * uint256(CEILING), "the vault asks for it");
        machine.end("second");
        vm.assertEq(pricer.perPhase(), QUARTER, "a quarter again");
        machine.end("first");
        vm.assertEq(pricer.perPhase(), FLOOR, "idle again");
    }

    /// @dev Whenever, and however often.
    function testFuzz_immediatelyCancelledExecutionsDoNotRaisePrice(uint24[8] calldata pauses) external {
        uint256 time = begin;
        for (uint256 i = 0; i < pauses.length; ++i) {
            time += pauses[i] % (3 * PERIOD);
            vm.warp(time);
            bytes32 id = bytes32(i + 1);
            openedAs(id, 64);
            vm.assertEq(pricer.perPhase(), FLOOR, "while it runs");
            machine.end(id);
            vm.assertEq(pricer.perPhase(), FLOOR, "afterwards");
        }
    }

    /// @dev Against the least of every second, whatever opens and ends in whichever of them.
    function testFuzz_theLastingEscrowIsTheLeastOfThisPeriodAndTheOneBefore(uint16[12] calldata steps) external {
        uint256[] memory held = new uint256[](steps.length + 1);
        uint256[] memory times = new uint256[](steps.length + 1);
        times[0] = begin - 2 * PERIOD;
        uint256 time = begin;
        for (uint256 i = 0; i < steps.length; ++i) {
            time += steps[i] % PERIOD;
            vm.warp(time);
            if (i % 3 == 2) machine.end(bytes32(i - steps[i] % 2));
            else openedAs(bytes32(i + 1), 1 + steps[i] % 5);
            (held[i + 1], times[i + 1]) = (vault.totalEscrow(ETHER), time);
            uint256 least = held[i + 1];
            // What was held before a change counts if it was held in one of the two periods.
            for (uint256 j = i + 1; j > 0 && times[j] >= (time / PERIOD - 1) * PERIOD; --j) {
                if (held[j - 1] < least) least = held[j - 1];
            }
            vm.assertEq(vault.lastingEscrow(ETHER), least, "the least");
        }
    }

    function test_aPriceCoversTheGasOfASubmission() external {
        money.fee(5);
        vm.assertEq(pricer.perPhase(), FLOOR + 2_000_000, "gas");
        money.fee(1 gwei);
        vm.assertEq(pricer.perPhase(), CEILING, "never above the ceiling");
    }

    function test_withAVaultThatDoesNotTellWhatHasLastedThereIsNoLoad() external {
        LoadPricer other = new LoadPricer(IFeeVault(address(new OldVault())), FLOOR, CEILING, FULL, 400_000);
        vm.assertEq(other.perPhase(), FLOOR, "the floor");
    }

    function test_boundsAreChecked() external {
        vm.expectRevert(abi.encodeWithSelector(LoadPricer.BoundsOutOfOrder.selector, 2, 1, 1));
        new LoadPricer(vault, 2, 1, 1, 0);
        vm.expectRevert(abi.encodeWithSelector(LoadPricer.BoundsOutOfOrder.selector, 1, 2, 0));
        new LoadPricer(vault, 1, 2, 0, 0);
    }
}
