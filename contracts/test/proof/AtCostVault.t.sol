// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {AtCostVault} from "../../src/fees/AtCostVault.sol";
import {VaultLedger} from "../../src/fees/VaultLedger.sol";
import {VaultPayouts} from "../../src/fees/VaultPayouts.sol";
import {VaultRecounts} from "../../src/fees/VaultRecounts.sol";
import {VaultStarts} from "../../src/fees/VaultStarts.sol";
import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Test} from "../support/Test.sol";

interface SymbolicVm {
    function setArbitraryStorage(address account) external;
    function deal(address account, uint256 balance) external;
}

address constant PAYER = address(0xA1);
address constant AGGREGATOR = address(0xA2);
address constant TREASURY = address(0xA3);
bytes32 constant EXECUTION = bytes32(uint256(0xE1));
bytes32 constant WORKFLOW = bytes32(uint256(0xF1));

function signingTable() pure returns (AtCost.Table memory) {
    return AtCost.Table(address(0xA4), 1, 1, Types.CurveType.BN254);
}

/// @title Runs the vault's code on its own storage, and lets a proof read and prepare that storage
contract OpenBooks is VaultLedger {
    address private immutable CODE;

    constructor(address machine_, address code) VaultLedger(machine_) {
        CODE = code;
    }

    receive() external payable {
        revert UnexpectedValue(msg.value);
    }

    fallback(bytes calldata data) external payable returns (bytes memory) {
        (bool success, bytes memory response) = CODE.delegatecall(data);
        require(success);
        return response;
    }

    /// @dev Fixes IDs and addresses, because Halmos would try every alias of each. It also fixes the days of the spending
    /// records, because a record of an earlier day equals one of today with nothing spent.
    function pin(address spender) external {
        (_shared.lastTermsId, _terms[1].protocolRecipient, _terms[1].pricer) = (1, TREASURY, address(0));
        (_payers[1], _accounts[PAYER].id, _accounts[PAYER].day) = (PAYER, 1, _today());
        (_purchases[EXECUTION].initiator, _holds[EXECUTION].lowered) = (PAYER, 0);
        _allowances[PAYER][spender].day = _today();
        _plans[WORKFLOW] = Plan(true, 0, 0, 0, 0, 0);
        delete _escrows[EXECUTION];
    }

    function setEscrow(int72 fees, uint64 gas, bool isFromBalance, uint8 streams, uint8 flags) external {
        _escrows[EXECUTION] = Escrow(fees, gas, 0, isFromBalance ? 1 : 0, 1, streams, flags & ~PRICED, 0);
    }

    function setHeldEscrow(int72 fees, uint64 gas, bool isFromBalance) external {
        _escrows[EXECUTION] = Escrow(fees, gas, 0, isFromBalance ? 1 : 0, 1, 0, ENDED | HELD, 0);
    }

    function hasUndatedPayout() external view returns (bool) {
        Payout storage payout = _payouts[_keyOf(signingTable())];
        return payout.pool.sinceDay == 0 && _totalOf(payout.pool) != 0;
    }

    /// @dev The debts to the named accounts, the execution and the table, and the shared funds.
    function owed() external view returns (uint256 total) {
        Escrow storage escrow = _escrows[EXECUTION];
        (Pool storage pool, Payout storage payout) = (_pools[_keyOf(signingTable())], _payouts[_keyOf(signingTable())]);
        // Overflow checks would multiply the paths, and no sum of these narrow fields can overflow.
        unchecked {
            total = uint256(_accounts[PAYER].balance) + _accounts[AGGREGATOR].balance + _accounts[TREASURY].balance;
            total += _feesIn(escrow) + escrow.gas + _shared.aggregators + _shared.rebate;
            total += uint256(pool.operators) + pool.aggregators + pool.protocol;
            total += uint256(payout.pool.operators) + payout.pool.aggregators + payout.pool.protocol;
        }
    }
}

/// @title Whole calls of AtCostVault: a call changes the ether held by exactly as much as the debts
/// @notice The code is the build that the package deploys, and this contract is its state machine. Each step starts
/// from any storage: any balances, budgets, allowances, prices and earnings.
/// VaultFunds.t.sol proves solvency. These theorems add, for some calls, that no ether is left without an owner.
/// Assumed: the payer, the recipient and the treasury are distinct accounts without code, and `draw` is called by a
/// contract that does not reenter; the time is fixed; there is no pricer; a start has one phase and no stream; a call
/// changes no debt other than those in `OpenBooks.owed`.
/// The chains of minimums and shares in the other calls are too slow for the solver. The invariant tests check them.
contract AtCostVaultProof is Test {
    SymbolicVm private constant symbolic = SymbolicVm(address(vm));

    OpenBooks private books;
    AtCostVault private vault;

    modifier conservesEther() {
        (uint256 held, uint256 owed) = (address(vault).balance, books.owed());
        _;
        // In one sum, the debts that did not change cancel before the solver sees them.
        unchecked {
            assert(address(vault).balance - held + owed - books.owed() == 0);
        }
    }

    function setUp() public {
        bytes memory arguments = abi.encode(
            this,
            shipped("VaultStarts", abi.encode(this)),
            shipped("VaultRecounts", abi.encode(this)),
            shipped("VaultPayouts", abi.encode(this, this))
        );
        books = new OpenBooks(address(this), shipped("AtCostVault", arguments));
        vault = AtCostVault(payable(address(books)));
        symbolic.setArbitraryStorage(address(books));
        vm.warp(20_000 days + 1 hours);
        books.pin(address(this));
        symbolic.deal(address(books), type(uint120).max);
        symbolic.deal(address(this), type(uint120).max);
    }

    receive() external payable {}

    function checkPhaseTimeout(bytes32, uint32) external {}

    function aggregators() external pure returns (address[] memory listed) {
        listed = new address[](1);
        listed[0] = AGGREGATOR;
    }

    // ── Balances ─────────────────────────────────────────────────────────────────────────────────────

    function check_a_deposit_keeps_the_vault_solvent(uint96 sent) public conservesEther {
        vault.depositTo{value: sent}(PAYER);
    }

    function check_setting_a_budget_keeps_the_vault_solvent(uint96 sent, uint80 perDay) public conservesEther {
        symbolic.deal(PAYER, sent);
        vm.prank(PAYER);
        vault.setBudget{value: sent}(perDay);
    }

    function check_a_withdrawal_keeps_the_vault_solvent() public conservesEther {
        vm.prank(PAYER);
        vault.withdraw(address(0));
    }

    function check_a_spenders_payment_keeps_the_vault_solvent(uint256 amount) public conservesEther {
        vault.pay(PAYER, AGGREGATOR, amount);
    }

    function check_a_spenders_draw_keeps_the_vault_solvent(uint256 amount) public conservesEther {
        vault.draw(PAYER, amount);
    }

    // ── Executions and earnings ──────────────────────────────────────────────────────────────────────

    function check_a_registration_keeps_the_vault_solvent(uint96 sent) public conservesEther {
        vault.chargeWorkflow{value: sent}(PAYER);
    }

    function check_a_start_with_ether_keeps_the_vault_solvent(uint96 sent) public conservesEther {
        vm.assume(sent != 0);
        VaultStarts(address(vault)).open{value: sent}(EXECUTION, WORKFLOW, PAYER, 1, "");
    }

    function check_a_start_from_a_balance_keeps_the_vault_solvent() public conservesEther {
        VaultStarts(address(vault)).open(EXECUTION, WORKFLOW, PAYER, 1, "");
    }

    function check_an_executions_end_keeps_the_vault_solvent(
        int72 fees,
        uint64 gas,
        bool isFromBalance,
        uint8 streams,
        uint8 flags
    ) public {
        books.setEscrow(fees, gas, isFromBalance, streams, flags);
        close();
    }

    /// @notice Assumes that no rebate paid the escrow's fees, and that nobody is reimbursed. The escrow may have
    /// returned before.
    function check_a_refund_keeps_the_vault_solvent(int72 fees, uint64 gas, bool isFromBalance) public {
        books.setHeldEscrow(fees, gas, isFromBalance);
        refund();
    }

    /// @notice Assumes that earnings are set aside only together with their day, which is never zero.
    function check_sealing_earnings_keeps_the_vault_solvent() public conservesEther {
        vm.assume(!books.hasUndatedPayout());
        VaultPayouts(address(vault)).seal(signingTable());
    }

    /// @notice Assumes that the execution was paid with ether, and that the timeout does not end it.
    function check_a_reimbursed_timeout_keeps_the_vault_solvent(int72 fees, uint64 gas) public {
        books.setEscrow(fees, gas, false, 0, 0);
        timeOut();
    }

    // ── The daily budget ─────────────────────────────────────────────────────────────────────────────

    /// @notice Proves: whatever its allowance, a spender draws only what is left of the payer's budget for the day,
    /// and the day's spending rises by exactly that amount. Several draws therefore share one budget.
    function check_a_spender_draws_no_more_than_the_budget(uint256 amount) public {
        (, uint256 budget, uint256 spent,) = vault.accountOf(PAYER);
        vm.assume(budget != 0);
        vm.assume(amount != 0);
        vault.draw(PAYER, amount);
        (,, uint256 spentAfter,) = vault.accountOf(PAYER);
        unchecked {
            assert(spent < budget && amount <= budget - spent);
            assert(spentAfter == spent + amount);
        }
    }

    // ── Helpers ──────────────────────────────────────────────────────────────────────────────────────

    function close() private conservesEther {
        vault.close(EXECUTION);
    }

    function timeOut() private conservesEther {
        vm.prank(AGGREGATOR);
        VaultRecounts(address(vault)).timeOut(EXECUTION, 0);
    }

    function refund() private conservesEther {
        VaultRecounts(address(vault)).refund(EXECUTION);
    }

    /// @dev `deployed` would take the default profile's build, and the package deploys that of the profile `vault`.
    function shipped(string memory name, bytes memory arguments) private returns (address made) {
        bytes memory code = vm.getCode(string.concat("out/vault/", name, ".sol/", name, ".json"));
        code = bytes.concat(code, arguments);
        assembly ("memory-safe") {
            made := create(0, add(code, 0x20), mload(code))
        }
        require(made != address(0));
    }
}
