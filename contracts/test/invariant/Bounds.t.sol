// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {AnyMachine} from "../support/AnyMachine.sol";
import {OwnHandler} from "../support/OwnHandler.sol";

/// @notice The two rules of VaultFunds, under random calls and false reports of the state machine.
contract BoundsInvariant is AnyMachine, OwnHandler {
    uint256 private clock = START;
    uint256 private openingBalance = BALANCE;

    /// @dev Forge does not keep the block's fields between the calls of a run.
    modifier step() {
        vm.warp(clock);
        setGas(BASE_FEE, GAS_PRICE);
        _;
    }

    function setUp() public {
        setUpAtCost();
        address[] memory spenders = new address[](1);
        spenders[0] = address(this);
        vm.prank(payer);
        atCost.sponsor(spenders);
        upgrade();
    }

    function invariant_whateverTheMachineReports_theVaultIsSolventAndABalanceFallsByThreeBudgets() external view {
        assertSolvent();
        assertWithinThreeBudgets(openingBalance);
        vm.assertEq(balanceOf(saver), SAVINGS, "an account without a budget");
    }

    function targetSelectors() external view returns (FuzzSelector[] memory targets) {
        bytes4[11] memory actions = [
            this.doOpen.selector,
            this.doSettle.selector,
            this.doSettle.selector,
            this.doClose.selector,
            this.doTimeOut.selector,
            this.doRecount.selector,
            this.doRefund.selector,
            this.doRefund.selector,
            this.doPayOut.selector,
            this.doSpend.selector,
            this.doWait.selector
        ];
        targets = new FuzzSelector[](1);
        targets[0] = FuzzSelector(address(this), new bytes4[](actions.length));
        for (uint256 i = 0; i < actions.length; ++i) {
            targets[0].selectors[i] = actions[i];
        }
    }

    function doOpen(uint256 seed) external step {
        uint64 phaseFee = [0, 1, 0.001 ether, uint64(BUDGET)][_draw(seed, 0, 4)];
        uint56 tickFee = [1, 0.0001 ether, 0.001 ether, uint56(0.05 ether)][_draw(seed, 1, 4)];
        uint256 ticks = [0, 1, 10, uint256(500)][_draw(seed, 2, 4)];
        setFees(phaseFee, tickFee);
        uint256 who = _draw(seed, 3, 5);
        if (who == 0) open(owner, ticks, phaseFee + ticks * tickFee + 1 + _draw(seed, 4, 2) * 0.01 ether);
        if (who == 1) open(saver, ticks, 0);
        if (who == 2) atCost.chargeTo(payer);
        if (who >= 2) open(who == 2 ? address(this) : payer, ticks, 0);
    }

    function doSettle(uint256 seed) external step {
        uint256 gasUsed = [0, 300_000, uint256(type(uint64).max)][_draw(seed, 0, 3)];
        settle(_pickAndReport(seed), [address(0), owner, address(this)][_draw(seed, 1, 3)], gasUsed);
    }

    function doClose(uint256 seed) external step {
        close(_pickAndReport(seed));
    }

    function doTimeOut(uint256 seed) external step {
        send(owner, abi.encodeCall(recounts.timeOut, (_pickAndReport(seed), 0)));
    }

    function doRecount(uint256 seed) external step {
        Meter.StreamId memory id = Meter.StreamId(_pickAndReport(seed), 0, uint32(1 + _draw(seed, 0, 2)));
        uint32 count = [0, 1, uint32(1_000)][_draw(seed, 1, 3)];
        send(owner, abi.encodeCall(recounts.recount, (id, lastTick(id, count, count))));
    }

    function doRefund(uint256 seed) external step {
        _pass(1 minutes);
        send(_draw(seed, 0, 3) == 0 ? caller : owner, abi.encodeCall(recounts.refund, (_pickAndReport(seed))));
    }

    function doPayOut(uint256 seed) external step {
        if (_draw(seed, 0, 2) == 0) _pass(7 days);
        if (_draw(seed, 1, 3) == 0) send(owner, abi.encodeCall(payouts.seal, (tables[0])));
        else try this.payOutWithAbsences(seed) {} catch {}
        if (reports.length == 0) return;
        AtCost.AbsenceReport memory latest = abi.decode(reports[reports.length - 1], (AtCost.AbsenceReport));
        if (_draw(seed, 2, 2) == 0) _pass(3 days);
        send(owner, abi.encodeCall(payouts.correct, (latest, new uint16[](latest.absences.length))));
        send(owner, abi.encodeCall(payouts.forfeit, (latest)));
    }

    function payOutWithAbsences(uint256 seed) external {
        AtCost.Page memory page = pageOf(tables[0]);
        page.missedBps = new uint16[](MEMBERS);
        page.missedBps[_draw(seed, 3, MEMBERS)] = 10_000;
        payOutBy(owner, tables[0], page);
    }

    /// @dev A sponsored contract, such as Deliveries, does whatever the state machine tells it.
    function doSpend(uint256 seed) external step {
        uint256 amount = [1, 0.001 ether, uint256(BUDGET)][_draw(seed, 0, 3)];
        bytes memory data = _draw(seed, 1, 2) == 0
            ? abi.encodeCall(atCost.pay, (payer, owner, amount))
            : abi.encodeCall(atCost.payGas, (payer, owner, amount, atCost.gasPaidBack()));
        send(address(this), data);
    }

    function doWait(uint256 seed) external step {
        _pass([1 minutes, 1 hours, uint256(1 days)][_draw(seed, 0, 3)]);
    }

    function _pickAndReport(uint256 seed) private returns (bytes32 id) {
        bytes32 workflow;
        if (executions.length != 0) {
            uint256 i = executions.length - 1 - _draw(seed, 10, 2) % executions.length;
            (id, workflow) = (executions[i], _draw(seed, 11, 8) == 0 ? bytes32(0) : workflowOf[i]);
        }
        uint256 daysAgo = [0, 2, uint256(1_000)][_draw(seed, 12, 3)];
        report(workflow, uint32(1 + _draw(seed, 13, 2)), _draw(seed, 14, 2) == 0, daysAgo);
    }

    function _pass(uint256 duration) private {
        if ((clock + duration) / 1 days != clock / 1 days) {
            // The payer tops up at each midnight, so that the balance stays above the cap.
            if (balanceOf(payer) < BALANCE) atCost.depositTo{value: BALANCE - balanceOf(payer)}(payer);
            openingBalance = balanceOf(payer);
        }
        vm.warp(clock += duration);
    }

    function _draw(uint256 seed, uint256 salt, uint256 range) private pure returns (uint256) {
        return uint256(keccak256(abi.encode(seed, salt))) % range;
    }
}
