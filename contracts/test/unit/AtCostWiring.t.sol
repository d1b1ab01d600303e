// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAccessControl} from "@openzeppelin/contracts/access/IAccessControl.sol";
import {Clones} from "@openzeppelin/contracts/proxy/Clones.sol";

import {CoverAccount} from "../../src/adapters/CoverAccount.sol";
import {ExecutionCover} from "../../src/adapters/ExecutionCover.sol";
import {WorkflowStarter} from "../../src/consumers/WorkflowStarter.sol";
import {VaultPayouts} from "../../src/fees/VaultPayouts.sol";
import {VaultRecounts} from "../../src/fees/VaultRecounts.sol";
import {VaultStarts} from "../../src/fees/VaultStarts.sol";
import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IFeeVault, IFeeVaultErrors as Errors, IFeeVaultTypes as Fees} from "../../src/interfaces/IFeeVault.sol";
import {CertifiedResult} from "../../src/interfaces/IResultConsumer.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";
import {ScriptedPricer} from "../support/ScriptedPricer.sol";

interface KeysVm {
    function parseJsonKeys(string calldata json, string calldata key) external pure returns (string[] memory);
}

/// @notice The vault's terms and modules, and the contracts that use it.
contract AtCostWiringTest is AtCostVaults {
    function setUp() public {
        setUpAtCost();
    }

    // ── Terms ────────────────────────────────────────────────────────────────────────────────────────

    function test_aRunningExecutionKeepsItsTerms() external solvent {
        bytes32 id = fromBalance(watch);
        AtCost.Terms memory terms = usualTerms();
        (terms.phaseFee, terms.tickFee, terms.protocolBps, terms.window) = (7, 0, 5_000, 1 days);
        vm.assertEq(starts.setTerms(terms), 2, "the second terms");
        skip(95);
        resultBy(listed[0], id, 0);
        vm.assertEq(pooledFees(), FEE + 10 * TICK, "earlier prices and shares");
        vm.assertEq(recounts.chargeOf(Meter.StreamId(id, 0, 1)).lowerUntil, block.timestamp + WINDOW, "window");
        vm.assertEq(lockOf(fromBalance(watch)), 7 + uint256(TIMEOUT) * 1_000 gwei + GAS_LOCK, "a new execution");
        vm.assertEq(abi.encode(starts.terms()), abi.encode(terms), "current");
        vm.assertEq(abi.encode(starts.termsAt(1)), abi.encode(usualTerms()), "earlier");
        vm.assertTrue(starts.schedule().phaseFee == 7 && starts.scheduleAt(1).phaseFee == FEE, "the shared form");
        vm.assertTrue(starts.scheduleCount() == 3 && starts.scheduleAt(65_537).phaseFee == 0, "unknown terms");
    }

    function test_onlyTheFeeManagerSetsTermsAndOnlyUsableOnes() external {
        AtCost.Terms[7] memory terms;
        for (uint256 i = 0; i < terms.length; ++i) {
            terms[i] = usualTerms();
        }
        sendAs(caller);
        vm.expectPartialRevert(IAccessControl.AccessControlUnauthorizedAccount.selector);
        starts.setTerms(terms[0]);
        (terms[0].pricer, terms[1].protocolBps, terms[2].protocolRecipient) = (caller, 5_001, address(0));
        (terms[3].window, terms[4].window, terms[5].gasDeposit, terms[6].maxGasPrice) = (59, 7 days + 1, 0, 0);
        bytes4[3] memory errors =
            [Errors.NotAContract.selector, Errors.ProtocolBpsOutOfRange.selector, Errors.ZeroAddress.selector];
        for (uint256 i = 0; i < terms.length; ++i) {
            vm.expectPartialRevert(i < errors.length ? errors[i] : AtCost.TermsOutOfRange.selector);
            starts.setTerms(terms[i]);
        }
    }

    function test_aVaultWithoutTermsChargesNothing() external solvent {
        deployVault(address(table));
        machine.setFeeVault(address(atCost));
        bytes32 workflow = registered(one(immediate("free")));
        money.deal(caller, 5);
        sendAs(caller);
        bytes32 id = machine.executeWorkflow{value: 5}(workflow, "");
        resultBy(listed[0], id, 0);
        vm.assertEq(balanceOf(caller), 5, "credited");
        vm.assertEq(atCost.escrowOf(id).perPhase, 0, "no escrow");
    }

    function test_aWorkflowFeeGoesToTheAvs() external solvent {
        AtCost.Terms memory terms = usualTerms();
        terms.workflowFee = 100;
        starts.setTerms(terms);
        money.deal(address(this), 130);
        vm.expectRevert(abi.encodeWithSelector(Errors.FeeNotPaid.selector, 100, 99));
        machine.registerWorkflow{value: 99}("paid", two(), new address[](0));
        machine.registerWorkflow{value: 130}("paid", two(), new address[](0));
        vm.assertTrue(TREASURY.balance == 100 && balanceOf(address(this)) == 30, "fee and excess");
    }

    // ── Pricers ──────────────────────────────────────────────────────────────────────────────────────

    function test_aLoadPricerFollowsTheLoadAndChargesNoGas() external solvent {
        _setPricer(deployed("LoadPricer", abi.encode(atCost, FEE, 5 * FEE, 8 * FEE, 400_000)));
        vm.assertEq(_phaseFee(), FEE, "the floor, whatever the base fee");
        bytes32 id = fromBalance(registered(two()));
        vm.assertEq(_phaseFee(), FEE, "a new start does not count");
        skip(TIMEOUT);
        resultBy(listed[0], id, 0);
        bytes32 other = withEther(action);
        skip(20 minutes);
        vm.assertEq(_phaseFee(), 2 * FEE, "two phases are a quarter of the full load");
        resultBy(listed[0], fromBalance(action), 0);
        vm.assertEq(pooledFees(), 3 * FEE, "each execution pays the price at its start");
        cancel(id);
        cancel(other);
        skip(20 minutes);
        vm.assertEq(atCost.lastingEscrow(ETHER), 0, "idle again");
    }

    function test_aPriceAboveTheLimitIsRejectedAndAPriceOfZeroStillPaysGas() external solvent {
        ScriptedPricer pricer = new ScriptedPricer();
        _setPricer(address(pricer));
        bytes32 id = fromBalance(action);
        pricer.setTotal(2 ** 64);
        vm.expectPartialRevert(Errors.PriceTooHigh.selector);
        starts.quote(action, caller, "", 1);
        vm.assertTrue(resultBy(listed[0], id, 0) > 0, "gas");
        vm.assertEq(totalOf(openPool()), MARGIN, "no fee");
    }

    // ── Contracts that start executions ──────────────────────────────────────────────────────────────

    function test_aggregatorsEarnNothingFromARenewal() external solvent {
        bytes32 id = _startInTransactionOf(listed[1], _renewalAccount(address(machine)), watch);
        skip(95);
        vm.assertTrue(resultBy(listed[0], id, 0) > 0, "gas is reimbursed");
        vm.assertEq(openPool().aggregators, 0, "no share and no margin");
        vm.assertEq(openPool().operators, (FEE + 10 * TICK) * 9 / 10, "the operators get the share");
        recountBy(listed[0], Meter.StreamId(id, 0, 1), 4, 4);
        vm.assertEq(totalOf(openPool()), FEE + 4 * TICK, "a recount takes back the same parts");
        skip(7 days);
        AtCost.Page memory page = pageOf(tables[0]);
        money.deal(listed[0], 0);
        sendAs(listed[0]);
        payouts.payOut(tables[0], page);
        vm.assertTrue(listed[0].balance + 2 >= PAYOUT_GAS * GAS_PRICE, "a payout returns the lower bound on its gas");
        vm.assertTrue(listed[0].balance <= PAYOUT_GAS * GAS_PRICE + MEMBERS, "and only dust beyond that");
    }

    function test_aRenewalDoesNotRaiseWhatTheAggregatorsGetFromAPayout() external {
        resultBy(listed[0], fromBalance(action), 0);
        address account = _renewalAccount(address(machine));
        uint256[2] memory received;
        for (uint256 i = 0; i < received.length; ++i) {
            uint256 snapshot = vm.snapshotState();
            if (i == 1) resultBy(listed[0], _startInTransactionOf(listed[0], account, watch), 0);
            skip(7 days);
            money.deal(listed[0], 0);
            payOutBy(listed[0], tables[0], pageOf(tables[0]));
            received[i] = listed[0].balance;
            vm.revertToState(snapshot);
        }
        vm.assertTrue(received[1] <= received[0] + MEMBERS, "at most dust");
    }

    function test_anInitiatorCannotAvoidTheMarginByPosingAsARenewalAccount() external solvent {
        address account = _renewalAccount(address(machine));
        resultBy(listed[0], _startInTransactionOf(caller, account, watch), 0);
        resultBy(listed[0], _startInTransactionOf(listed[1], account, action), 0);
        vm.assertEq(totalOf(openPool()), 2 * (FEE + MARGIN) + TICK, "both pay the margin");
    }

    function test_onlyACloneOfTheUnchangedRenewalAccountOfThisMachineRenews() external solvent {
        address implementation = deployed("RenewalAccount", abi.encode(machine, caller, caller));
        bytes memory code = implementation.code;
        code[100] ^= 0x01;
        vm.etch(named("changed implementation"), code);
        code = Clones.clone(implementation).code;
        code[code.length - 1] ^= 0x01;
        vm.etch(named("changed clone"), code);
        address[4] memory imitations = [
            Clones.clone(named("changed implementation")),
            named("changed clone"),
            _renewalAccount(named("another machine")),
            Clones.clone(address(this))
        ];
        for (uint256 i = 0; i < imitations.length; ++i) {
            resultBy(listed[0], _startInTransactionOf(listed[1], imitations[i], watch), 0);
        }
        vm.assertEq(totalOf(openPool()), imitations.length * (FEE + TICK + MARGIN), "each pays the margin");
    }

    function test_anInsuredExecutionThatFailsPaysOutAndReturnsItsFee() external solvent {
        ExecutionCover cover = ExecutionCover(deployed("ExecutionCover", abi.encode(machine)));
        bytes32 workflow = machine.registerWorkflowWithOptions(
            "insured", one(immediate("act")), new Types.PhaseOptions[](1), 3_600, new address[](0)
        );
        money.deal(address(this), 1 ether);
        cover.offer{value: 1 ether}(workflow, 1 ether, 200);
        money.deal(caller, 0.02 ether + FEE + GAS_DEPOSIT);
        sendAs(caller);
        bytes32 id = cover.start{value: caller.balance}(0, 1 ether, "");
        skip(TIMEOUT + 1);
        sendAs(listed[0]);
        recounts.timeOut(id, 0);
        cover.settle(id);
        vm.assertEq(cover.owed(caller), 1 ether, "the insured amount");
        CoverAccount account = CoverAccount(cover.accountOf(caller));
        sendAs(caller);
        account.collect(address(atCost), ETHER);
        vm.assertEq(caller.balance, FEE + GAS_DEPOSIT - listed[0].balance, "all but the timeout's gas");
    }

    function test_aWorkflowStarterPaysTheQuoteAndItsCreatorGetsTheRest() external solvent {
        address starter =
            deployed("WorkflowStarter", abi.encode(address(this), caller, "first", machine, action, FEE + GAS_DEPOSIT));
        money.deal(starter, FEE + GAS_DEPOSIT);
        CertifiedResult memory certified;
        (certified.creator, certified.initiator, certified.workflowName) = (caller, caller, "first");
        certified.startedAt = uint64(block.timestamp);
        WorkflowStarter(payable(starter)).onResult(certified);
        uint256 gas =
            resultBy(listed[0], keccak256(abi.encode(block.chainid, machine, action, 1, starter, keccak256(""))), 0);
        WorkflowStarter(payable(starter)).giveBackFees(IFeeVault(address(atCost)), ETHER);
        vm.assertEq(caller.balance, GAS_DEPOSIT - gas - MARGIN, "the unused gas");
    }

    function test_executionsFinishInTheirOwnVaultAfterASwap() external solvent {
        setUpMeter();
        Meter.StreamId memory earlier = executed(workflowId, caller);
        installVault(address(table));
        bytes32 later = fromBalance(action);
        skip(100);
        resultBy(listed[0], earlier.executionId, 0);
        vm.assertEq(totalOf(openPool()) + lockOf(earlier.executionId), 0, "nothing in the new vault");
        uint256 credits = vault.creditOf(ETHER, listed[0]) + vault.creditOf(ETHER, TREASURY);
        vm.assertEq(vault.poolOf(earlier.executionId, 0).amount + credits, PHASE_FEE, "paid in the earlier vault");
        machine.setFeeVault(address(vault));
        resultBy(listed[0], later, 0);
        vm.assertEq(pooledFees(), FEE, "also after a swap back");
    }

    // ── Modules ──────────────────────────────────────────────────────────────────────────────────────

    function test_onlyTheMachineOpensSettlesAndCloses() external {
        bytes32 id = fromBalance(action);
        Fees.Settlement memory settlement;
        bytes[5] memory calls = [
            abi.encodeCall(starts.open, ("new", action, payer, 1, "")),
            abi.encodeCall(atCost.settle, (id, 0, settlement)),
            abi.encodeCall(atCost.settleSigners, (id, 0, settlement, listed)),
            abi.encodeCall(atCost.close, (id)),
            abi.encodeCall(atCost.chargeWorkflow, (caller))
        ];
        for (uint256 i = 0; i < calls.length; ++i) {
            (, bytes memory reason) = address(atCost).call(calls[i]);
            vm.assertEq(reason, abi.encodeWithSelector(Errors.OnlyMachine.selector, machine, this), "rejected");
        }
        vm.prank(address(machine));
        vm.expectPartialRevert(Errors.AlreadyOpen.selector);
        starts.open(id, action, payer, 1, "");
    }

    function test_aDirectCallToAModuleReachesNoneOfTheVaultsFunds() external solvent {
        resultBy(listed[0], fromBalance(action), 0);
        bytes32 id = fromBalance(action);
        skip(7 days);
        (address first, address second, address third) = atCost.modules();
        vm.expectPartialRevert(Errors.OnlyMachine.selector);
        VaultStarts(first).open("new", action, payer, 1, "");
        vm.expectPartialRevert(Errors.UnknownEscrow.selector);
        VaultRecounts(second).timeOut(id, 0);
        AtCost.Page memory page = pageOf(tables[0]);
        sendAs(listed[0]);
        vm.expectPartialRevert(AtCost.PayoutNotDue.selector);
        VaultPayouts(third).payOut(tables[0], page);
        vm.assertEq(payouts.keyRegistrar(), address(table), "the registrar");
    }

    /// @dev A selector that two of the four contracts share would reach only one of them.
    function test_everyFunctionOfAModuleIsRoutedToIt() external {
        string[3] memory names = ["VaultStarts", "VaultRecounts", "VaultPayouts"];
        address[3] memory modules;
        (modules[0], modules[1], modules[2]) = atCost.modules();
        for (uint256 k = 0; k < names.length; ++k) {
            // PUSH1 k, PUSH0, MSTORE, PUSH1 32, PUSH0, RETURN
            vm.etch(modules[k], abi.encodePacked(hex"60", uint8(0xA0 + k), hex"5f5260205ff3"));
        }
        for (uint256 k = 0; k < names.length; ++k) {
            string memory artifact = vm.readFile(string.concat("out/", names[k], ".sol/", names[k], ".json"));
            string[] memory signatures = KeysVm(address(vm)).parseJsonKeys(artifact, ".methodIdentifiers");
            vm.assertTrue(signatures.length > 1, "the artifact lists functions");
            for (uint256 i = 0; i < signatures.length; ++i) {
                bytes4 selector = bytes4(keccak256(bytes(signatures[i])));
                if (selector == atCost.machine.selector) continue;
                (, bytes memory response) = address(atCost).call(abi.encodePacked(selector));
                vm.assertEq(response, abi.encode(0xA0 + k), signatures[i]);
            }
        }
    }

    function test_theVaultAndItsModulesFitTheSizeLimit() external view {
        (address first, address second, address third) = atCost.modules();
        address[4] memory contracts = [address(atCost), first, second, third];
        for (uint256 i = 0; i < contracts.length; ++i) {
            vm.assertTrue(contracts[i].code.length <= 24_576, "EIP-170");
        }
    }

    function test_aDeploymentNeedsAMachineARegistrarAndModules() external {
        (address first, address second,) = atCost.modules();
        vm.expectRevert(Errors.ZeroAddress.selector);
        this.deploy("VaultStarts", abi.encode(0));
        vm.expectRevert(Errors.ZeroAddress.selector);
        this.deploy("VaultPayouts", abi.encode(machine, 0));
        vm.expectRevert(abi.encodeWithSelector(Errors.NotAContract.selector, caller));
        this.deploy("AtCostVault", abi.encode(machine, first, second, caller));
    }

    function deploy(string calldata name, bytes calldata arguments) external {
        deployed(name, arguments);
    }

    function _setPricer(address pricer) private {
        AtCost.Terms memory terms = usualTerms();
        terms.pricer = pricer;
        starts.setTerms(terms);
    }

    function _phaseFee() private view returns (uint256 total) {
        (, total) = starts.quote(action, caller, "", 1);
        return total - GAS_DEPOSIT;
    }

    function _renewalAccount(address served) private returns (address) {
        return Clones.clone(deployed("RenewalAccount", abi.encode(served, caller, caller)));
    }

    function _startInTransactionOf(address origin, address initiator, bytes32 workflow) private returns (bytes32 id) {
        bool isKnown = false;
        for (uint256 i = 0; i < accounts.length; ++i) {
            isKnown = isKnown || accounts[i] == initiator;
        }
        if (!isKnown) accounts.push(initiator);
        money.deal(initiator, 0.1 ether);
        vm.prank(initiator, origin);
        executions.push(id = machine.executeWorkflow{value: 0.1 ether}(workflow, ""));
    }
}
