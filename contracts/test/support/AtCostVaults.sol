// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {AtCostVault} from "../../src/fees/AtCostVault.sol";
import {VaultPayouts} from "../../src/fees/VaultPayouts.sol";
import {VaultRecounts} from "../../src/fees/VaultRecounts.sol";
import {VaultStarts} from "../../src/fees/VaultStarts.sol";
import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IBN254CertificateVerifierTypes as VerifierTypes} from "../../src/interfaces/IBN254CertificateVerifier.sol";
import {IOperatorTable} from "../../src/interfaces/IOperatorTable.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {MeteredStreams} from "./MeteredStreams.sol";
import {Vm} from "./Test.sol";

/// @title A real state machine with two aggregators, an AtCostVault, and a payer with a balance and a budget
abstract contract AtCostVaults is MeteredStreams {
    uint256 internal constant FEE = 0.001 ether;
    uint256 internal constant INTERVAL = 10;
    uint256 internal constant TICK = 50_000 gwei + INTERVAL * 1_000 gwei;
    uint256 internal constant ALL_TICKS = TIMEOUT / INTERVAL;
    uint256 internal constant GAS_DEPOSIT = 0.005 ether;
    uint256 internal constant BASE_FEE = 0.5 gwei;
    uint256 internal constant GAS_PRICE = 0.6 gwei;
    /// @dev The gas that one phase locks at BASE_FEE.
    uint256 internal constant GAS_LOCK = 1_000_000 * 1.1 gwei;
    uint256 internal constant MARGIN = 200_000 * BASE_FEE;
    /// @dev The vault's lower bound on the gas of a payout to five operators.
    uint256 internal constant PAYOUT_GAS = 250_000;
    uint256 internal constant BALANCE = 1 ether;
    uint80 internal constant BUDGET = 0.1 ether;
    string internal constant RELEASE_060 = "dbc3f360";
    string internal constant RELEASE_080 = "4362441f";
    string internal constant RELEASE_090 = "e86bcb3c";

    /// @dev The vault's address, typed as each of its modules.
    AtCostVault internal atCost;
    VaultStarts internal starts;
    VaultRecounts internal recounts;
    VaultPayouts internal payouts;

    bytes32 internal action;
    bytes32 internal watch;
    address internal caller = named("caller");

    /// @dev Everything for which the vault can hold ether. `assertSolvent` adds it up.
    address[] internal accounts;
    bytes32[] internal executions;
    AtCost.Table[] internal tables;
    bytes[] internal reports;

    modifier solvent() {
        _;
        assertSolvent();
    }

    function setUpAtCost() internal {
        setUpMachine();
        installVault(address(table));
        tables.push(AtCost.Table(AVS, 1, uint32(START), Types.CurveType.BN254));
    }

    function installVault(address registrar) internal {
        machine.setAggregators(listed);
        deployVault(registrar);
        starts.setTerms(usualTerms());
        machine.setFeeVault(address(atCost));
        action = registered(one(immediate("act")));
        watch = registered(one(stream(INTERVAL)));
        setGas(BASE_FEE, GAS_PRICE);
        accounts = [payer, caller, listed[0], listed[1], TREASURY, address(this)];
        for (uint256 i = 0; i < MEMBERS; ++i) {
            accounts.push(operatorAt(i));
        }
        fundPayer();
    }

    function deployVault(address registrar) internal {
        address first = deployed("VaultStarts", abi.encode(machine));
        address second = deployed("VaultRecounts", abi.encode(machine));
        address third = deployed("VaultPayouts", abi.encode(machine, registrar));
        _useVault(deployed("AtCostVault", abi.encode(machine, first, second, third)));
    }

    /// @dev Replaces the vault with that of a release, in which the payer gets the same balance and budget.
    function useReleasedVault(string memory release) internal {
        address first = released(release, "VaultStarts", abi.encode(machine));
        address second = released(release, "VaultRecounts", abi.encode(machine));
        address third = released(RELEASE_080, "VaultPayouts", abi.encode(machine, table));
        _useVault(released(release, "AtCostVault", abi.encode(machine, first, second, third)));
        starts.setTerms(usualTerms());
        machine.setFeeVault(address(atCost));
        fundPayer();
    }

    function fundPayer() internal {
        money.deal(payer, BALANCE);
        vm.prank(payer);
        atCost.setBudget{value: BALANCE}(BUDGET);
    }

    function _useVault(address made) private {
        atCost = AtCostVault(payable(made));
        starts = VaultStarts(made);
        recounts = VaultRecounts(made);
        payouts = VaultPayouts(made);
    }

    function released(string memory release, string memory name, bytes memory arguments)
        internal
        returns (address made)
    {
        string memory path = string.concat("../hourglass/chain/released/", release, "/", name, ".json");
        bytes memory code = bytes.concat(vm.parseJsonBytes(vm.readFile(path), ".bytecode"), arguments);
        assembly ("memory-safe") {
            made := create(0, add(code, 0x20), mload(code))
        }
        vm.assertTrue(made != address(0), "created");
    }

    function usualTerms() internal pure returns (AtCost.Terms memory terms) {
        (terms.phaseFee, terms.tickFee, terms.secondFee) = (uint64(FEE), 50_000 gwei, 1_000 gwei);
        (terms.maxGasPrice, terms.gasDeposit, terms.window) = (200 gwei, uint64(GAS_DEPOSIT), uint24(WINDOW));
        (terms.protocolRecipient, terms.protocolBps) = (TREASURY, 1_000);
    }

    function setGas(uint256 baseFee, uint256 gasPrice) internal {
        money.fee(baseFee);
        money.txGasPrice(gasPrice);
    }

    function skip(uint256 duration) internal {
        vm.warp(block.timestamp + duration);
    }

    function nextMidnight() internal view returns (uint256) {
        return (block.timestamp / 1 days + 1) * 1 days;
    }

    /// @dev Makes the next call a transaction of a plain account.
    function sendAs(address account) internal {
        vm.prank(account, account);
    }

    // ── Executions ───────────────────────────────────────────────────────────────────────────────────

    function fromBalance(bytes32 workflow) internal returns (bytes32 id) {
        sendAs(payer);
        executions.push(id = machine.executeWorkflow(workflow, ""));
    }

    function withEther(bytes32 workflow) internal returns (bytes32 id) {
        (, uint256 total) = starts.quote(workflow, caller, "", uint32(machine.getWorkflowPhases(workflow).length));
        money.deal(caller, caller.balance + total);
        sendAs(caller);
        executions.push(id = machine.executeWorkflow{value: total}(workflow, ""));
    }

    /// @return paid The ether that the sender received.
    function resultBy(address sender, bytes32 id, uint32 phaseIndex) internal returns (uint256 paid) {
        bytes memory certificate = certificateFor(id, phaseIndex, 0, RESULT, EVERYBODY);
        paid = sender.balance;
        sendAs(sender);
        machine.submitPhaseResult(id, phaseIndex, 0, RESULT, certificate);
        paid = sender.balance - paid;
    }

    function cancel(bytes32 id) internal {
        sendAs(machine.getExecution(id).initiator);
        machine.cancelExecution(id);
    }

    /// @dev Recounts with one certified tick, or with none if `tick` is zero.
    function recountBy(address sender, Meter.StreamId memory id, uint32 tick, uint32 count)
        internal
        returns (uint256 paid)
    {
        Meter.SignedTick[] memory ticks = lastTick(id, tick, count);
        paid = sender.balance;
        sendAs(sender);
        recounts.recount(id, ticks);
        paid = sender.balance - paid;
    }

    function lastTick(Meter.StreamId memory id, uint32 tick, uint32 count)
        internal
        view
        returns (Meter.SignedTick[] memory ticks)
    {
        ticks = new Meter.SignedTick[](tick == 0 ? 0 : 1);
        if (tick != 0) ticks[0] = tickOf(id, tick, count);
    }

    // ── Payouts ──────────────────────────────────────────────────────────────────────────────────────

    function pageOf(AtCost.Table memory signing) internal view returns (AtCost.Page memory page) {
        IOperatorTable.OperatorEntry[] memory entries = table.getOperatorTable(five, signing.referenceTimestamp);
        page.infos = new VerifierTypes.BN254OperatorInfo[](entries.length);
        for (uint256 i = 0; i < entries.length; ++i) {
            page.infos[i] = infoOf(entries[i]);
        }
    }

    /// @return report The absences that the payout reported. It is empty if there were none.
    function payOutBy(address sender, AtCost.Table memory signing, AtCost.Page memory page)
        internal
        returns (AtCost.AbsenceReport memory report)
    {
        vm.recordLogs();
        sendAs(sender);
        payouts.payOut(signing, page);
        Vm.Log[] memory logs = vm.getRecordedLogs();
        for (uint256 i = 0; i < logs.length; ++i) {
            if (logs[i].topics[0] != AtCost.AbsencesReported.selector) continue;
            reports.push(logs[i].data);
            report = abi.decode(logs[i].data, (AtCost.AbsenceReport));
        }
    }

    // ── Books ────────────────────────────────────────────────────────────────────────────────────────

    function balanceOf(address account) internal view returns (uint256) {
        return atCost.creditOf(ETHER, account);
    }

    function spentToday() internal view returns (uint256 spent) {
        (,, spent,) = atCost.accountOf(payer);
    }

    function running() internal view returns (uint256 amount) {
        (,,, amount) = atCost.accountOf(payer);
    }

    function lockOf(bytes32 id) internal view returns (uint256) {
        return atCost.escrowOf(id).amount;
    }

    function openPool() internal view returns (AtCost.Pool memory pool) {
        (pool,,,) = payouts.earningsOf(tables[0]);
    }

    function totalOf(AtCost.Pool memory pool) internal pure returns (uint256) {
        return uint256(pool.operators) + pool.aggregators + pool.protocol;
    }

    /// @dev The fees in the first table's pool, without margins. The operators get three quarters of them.
    function pooledFees() internal view returns (uint256) {
        return uint256(openPool().operators) * 4 / 3;
    }

    function withheldIn(AtCost.AbsenceReport memory report) internal view returns (uint256 amount) {
        (bool isOpen, uint16[] memory missedBps) = payouts.absencesOf(report);
        for (uint256 i = 0; isOpen && i < missedBps.length; ++i) {
            amount += uint256(report.absences[i].share) * missedBps[i] / 10_000;
        }
    }

    function assertSolvent() internal view {
        vm.assertEq(address(atCost).balance, debts(), "the vault holds exactly what it owes");
    }

    function debts() internal view returns (uint256 owed) {
        (uint256 aggregators, uint256 rebate) = payouts.sharedFunds();
        owed = aggregators + rebate;
        for (uint256 i = 0; i < accounts.length; ++i) {
            owed += balanceOf(accounts[i]);
        }
        for (uint256 i = 0; i < executions.length; ++i) {
            owed += lockOf(executions[i]);
        }
        for (uint256 i = 0; i < tables.length; ++i) {
            (AtCost.Pool memory open, AtCost.Pool memory setAside,, uint256 paid) = payouts.earningsOf(tables[i]);
            owed += totalOf(open) + totalOf(setAside) - paid;
        }
        for (uint256 i = 0; i < reports.length; ++i) {
            owed += withheldIn(abi.decode(reports[i], (AtCost.AbsenceReport)));
        }
    }
}
