// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {GasDeposits} from "../../src/GasDeposits.sol";
import {DefinitionProofs} from "../../src/libraries/DefinitionProofs.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {EtherVm} from "../support/MeteredStreams.sol";
import {Needy} from "../support/Needy.sol";
import {RefusingReceiver} from "../support/Receivers.sol";
import {Stepping} from "../support/Stepping.sol";
import {Trusting} from "../support/Trusting.sol";

/// @notice GasDeposits and two StreamForwarders, of which the first has a reserve, used by relayers and third parties.
contract StrangersAtTheDeposit is Trusting, Stepping {
    struct Tick {
        uint256 keeper;
        bytes proof;
    }

    EtherVm private constant money = EtherVm(address(vm));
    uint96 private constant LIMIT = 0.002 ether;
    uint96 private constant RESERVE = 0.001 ether;

    GasDeposits private deposits;
    address private sponsor = named("sponsor");
    address private sleeper = named("sleeper");
    address[4] private senders;
    address[2] private forwarders;
    Needy[2] private targets;
    Tick[] private ticks;
    /// @dev The open need of each target at the end of a block.
    mapping(uint256 number => uint256[2]) private needAfter;
    mapping(uint256 day => uint256) private paidOn;
    uint256 private clock = START + 12;
    uint256 private height = 100;
    uint256 private price = 1 gwei;

    function setUp() public {
        setUpTrust();
        vm.roll(height - 10);
        deposits = GasDeposits(deployed("GasDeposits", ""));
        senders = [named("first relayer"), named("second relayer"), address(new RefusingReceiver()), named("stranger")];
        address[] memory relayers = new address[](3);
        (relayers[0], relayers[1], relayers[2]) = (senders[0], senders[1], senders[2]);
        deposits.deposit{value: 0.005 ether}(sponsor);
        deposits.deposit{value: 1 ether}(sleeper);
        vm.prank(sponsor);
        deposits.setTerms(LIMIT, 10 gwei, relayers);
        for (uint256 i = 0; i < 2; ++i) {
            targets[i] = new Needy();
            forwarders[i] =
                deployed("StreamForwarder", abi.encode(source, limits(), policy, MAX_AGE, targets[i].allowed()));
            vm.prank(sponsor);
            deposits.setTarget(forwarders[i], 2_000_000, uint32(i * 20));
        }
        vm.prank(sponsor);
        deposits.setReserve(forwarders[0], RESERVE, "calls");
    }

    function invariant_depositsKeepTheirLimitsAndEachCallActsOnceInTime() public view {
        (uint256 balance,,,,) = deposits.accountOf(sponsor);
        (uint256 savings,,,,) = deposits.accountOf(sleeper);
        vm.assertEq(savings, 1 ether, "another sponsor pays nothing");
        vm.assertEq(address(deposits).balance, balance + savings, "the contract holds exactly what it owes");
        vm.assertTrue(paidOn[clock / 1 days] <= LIMIT + RESERVE, "a day costs the limit and the reserve");
        vm.assertEq(senders[3].balance, 0, "a stranger is not paid");
        for (uint256 i = 0; i < 2; ++i) {
            vm.assertTrue(!targets[i].hasActedTwice(), "a forwarder acted twice");
            vm.assertTrue(!targets[i].hasActedLate(), "a forwarder acted late");
        }
    }

    function afterInvariant() public {
        vm.prank(sponsor);
        deposits.withdraw(type(uint256).max, sponsor);
        vm.prank(sleeper);
        deposits.withdraw(type(uint256).max, sleeper);
        vm.assertEq(address(deposits).balance, 0, "stuck ether");
    }

    function test_theStepsAreNotVacuous() external {
        string[4] memory kinds = ["paid", "direct", "refused", "beyond the limit"];
        for (uint256 i = 0; i < kinds.length; ++i) {
            stepUntil(kinds[i]);
            invariant_depositsKeepTheirLimitsAndEachCallActsOnceInTime();
        }
        afterInvariant();
    }

    function _step() internal override {
        _restore();
        uint256 kind = draw(200);
        if (kind < 60) _mine(12);
        else if (kind < 100) _tick(draw(2));
        else if (kind < 185) _submit();
        else if (kind < 188) targets[draw(2)].pause(draw(4) == 0);
        else if (kind < 191) price = [0.3 gwei, 1 gwei, 1 gwei, 20 gwei][draw(4)];
        else if (kind < 197) deposits.deposit{value: 0.002 ether}(sponsor);
        else if (kind < 198) _withdrawMost();
        else _mine(1 days - clock % 1 days);
    }

    function _mine(uint256 duration) private {
        if (draw(2) == 0) targets[0].raise();
        if (draw(2) == 0) targets[1].raise();
        needAfter[height] = [targets[0].openNeed(), targets[1].openNeed()];
        (height, clock) = (height + 1, clock + duration);
    }

    /// @dev Honest operators sign a call if the block that they read has an open need.
    function _tick(uint256 keeper) private {
        uint256 observed = height - 1 - draw(3);
        uint256 need = needAfter[observed][keeper];
        if (need == 0) return;
        bytes memory calls = targets[keeper].packed(abi.encodeCall(Needy.serve, (need, clock + MAX_AGE)));
        StreamProofs.Proof memory proof = valueAt(uint64(clock), 0);
        proof.value =
            abi.encodePacked(forwarders[keeper], uint64(observed), blockhash(observed), uint32(200_000), calls);
        ticks.push(Tick(keeper, abi.encode(certified(proof, DefinitionProofs.SINGLE, EVERYBODY), definition)));
    }

    /// @dev Anybody sends any recent tick, sometimes to the other forwarder or at the other sponsor's expense.
    function _submit() private {
        if (ticks.length == 0) return;
        Tick memory tick = ticks[ticks.length - 1 - draw(3) % ticks.length];
        address forwarder = forwarders[draw(10) == 0 ? 1 - tick.keeper : tick.keeper];
        (address sender, bool isDirect) = (senders[draw(6) % 4], draw(8) == 0);
        bytes memory data = isDirect
            ? abi.encodeWithSignature("update(bytes)", tick.proof)
            : abi.encodeCall(deposits.updateFeed, (draw(20) == 0 ? sleeper : sponsor, forwarder, tick.proof));
        (uint256 had, uint256 actions) = (sender.balance, targets[0].actions() + targets[1].actions());
        vm.prank(sender, sender);
        (bool success,) = (isDirect ? forwarder : address(deposits)).call(data);
        ++effects[success ? isDirect ? "direct" : "paid" : "refused"];
        vm.assertEq(targets[0].actions() + targets[1].actions() - actions, success ? 1 : 0, "one action, or none");
        vm.assertTrue((sender.balance > had) == (success && !isDirect), "paid exactly for an action");
        if ((paidOn[clock / 1 days] += sender.balance - had) > LIMIT) ++effects["beyond the limit"];
    }

    function _withdrawMost() private {
        (uint256 balance,,,,) = deposits.accountOf(sponsor);
        vm.prank(sponsor);
        deposits.withdraw(balance * 9 / 10, sponsor);
    }

    function _restore() private {
        vm.warp(clock);
        vm.roll(height);
        money.fee(price);
        money.txGasPrice(price);
    }
}
