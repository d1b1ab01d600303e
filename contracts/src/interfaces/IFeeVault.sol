// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IBN254CertificateVerifierTypes} from "./IBN254CertificateVerifier.sol";
import {IFeeCredits} from "./IFeeCredits.sol";

/// @title Data types of the fee vault
interface IFeeVaultTypes {
    /// @notice Fee amounts and their distribution. Amounts are in the token's smallest unit. An all-zero schedule
    /// charges nothing.
    /// @param token The ERC-20 token in which fees are paid, or zero for ether.
    /// @param workflowFee The fee for registering a workflow. The protocol receives all of it.
    /// @param pricer An IFeePricer that replaces `phaseFee`, or zero for none.
    /// @param phaseFee The fee for each phase of an execution.
    /// @param protocolRecipient The account that is credited with the protocol's share.
    /// @param protocolBps The protocol's share of a completed phase's fee, in basis points.
    /// @param maxGasPrice The highest gas price, in wei, at which a submitter is reimbursed. GasPrices also caps the
    /// tip.
    /// @param submitterBounty The reward for submitting a phase's certificate, on top of the gas reimbursement.
    /// @param gasRate Token units paid per ether of gas cost. With ether, 1e18 reimburses in full and 0 reimburses
    /// nothing.
    struct FeeSchedule {
        address token;
        uint96 workflowFee;
        address pricer;
        uint96 phaseFee;
        address protocolRecipient;
        uint16 protocolBps;
        uint64 maxGasPrice;
        uint96 submitterBounty;
        uint96 gasRate;
    }

    /// @notice The data that the state machine passes to the vault when a phase completes.
    /// @param submitter The recipient of bounty and gas reimbursement. Zero if the submitter is not a listed
    /// aggregator, in which case those amounts go to the operators.
    /// @param gasUsed The gas that the submission has used so far, excluding the vault's own.
    /// @param referenceTimestamp Identifies the operator table that the certificate was verified against.
    /// @param signedWeight The signed stake, in the first stake weight type.
    /// @param nonSignerIndices The certificate's non-signers, in strictly ascending order.
    struct Settlement {
        address submitter;
        uint256 gasUsed;
        address avs;
        uint32 operatorSetId;
        uint32 referenceTimestamp;
        uint256 signedWeight;
        uint32[] nonSignerIndices;
    }

    /// @notice The fees that an execution has prepaid for phases that have not completed.
    /// @param scheduleId The fee schedule in force when the execution started. It applies until the execution ends.
    /// @param remaining The number of prepaid phases that are not settled. Zero once the execution has ended.
    /// @param amount perPhase · remaining.
    struct EscrowView {
        address payer;
        address token;
        uint32 scheduleId;
        uint32 remaining;
        uint256 perPhase;
        uint256 amount;
    }

    /// @notice The reward pool that the signers of a phase's result share.
    /// @param amount The total size of the pool.
    /// @param paid The amount that operators have claimed so far.
    /// @param signedWeight The total signed stake. An operator's share is its stake weight divided by this value.
    struct PoolView {
        bool settled;
        address token;
        address avs;
        uint32 operatorSetId;
        uint32 referenceTimestamp;
        uint256 amount;
        uint256 paid;
        uint256 signedWeight;
    }
}

/// @title Events of the fee vault
interface IFeeVaultEvents is IFeeVaultTypes {
    event ScheduleSet(uint32 indexed scheduleId, FeeSchedule schedule);
    event WorkflowCharged(address indexed creator, address indexed token, uint256 amount);
    event EscrowOpened(
        bytes32 indexed executionId,
        address indexed payer,
        address indexed token,
        uint32 scheduleId,
        uint256 perPhase,
        uint32 phaseCount
    );
    /// @notice Emitted when a completed phase's fee is distributed.
    /// @param submitter Zero if no submitter is paid.
    /// @param pool The amount left for the operators.
    event PhaseSettled(
        bytes32 indexed executionId,
        uint32 indexed phaseIndex,
        address indexed submitter,
        uint256 protocolAmount,
        uint256 submitterAmount,
        uint256 pool
    );
    /// @notice Emitted together with PhaseSettled for operator sets with ECDSA keys.
    /// @param signers The addresses of the signing keys, in ascending order. `claimAsSigner` requires this list.
    event PhaseSigned(bytes32 indexed executionId, uint32 indexed phaseIndex, address[] signers);
    event EscrowReturned(bytes32 indexed executionId, address indexed payer, uint256 amount);
    event ShareClaimed(
        bytes32 indexed executionId,
        uint32 indexed phaseIndex,
        uint32 indexed operatorIndex,
        address operator,
        uint256 amount
    );
    /// @notice Emitted whenever an account's withdrawable credit grows: on a fee payout, refund, gas reimbursement,
    /// deposit or overpayment.
    event Credited(address indexed token, address indexed account, uint256 amount);
    event Withdrawn(address indexed token, address indexed account, address recipient, uint256 amount);
    /// @notice Emitted when an account sets a spender's daily allowance.
    /// @param perDay The daily limit in wei. Zero revokes the allowance.
    event SpenderAllowed(address indexed account, address indexed spender, uint256 perDay);
    /// @notice Emitted when a spender uses part of a payer's ether credit.
    /// @param recipient The account that was credited, or the spender itself if it called `draw`.
    event Spent(address indexed payer, address indexed spender, address indexed recipient, uint256 amount);
}

/// @title Errors of the fee vault
/// @dev A caller without FEE_MANAGER_ROLE gets OpenZeppelin's AccessControlUnauthorizedAccount.
interface IFeeVaultErrors {
    /// @notice A required address is zero. Pass the state machine, the key registrar or the protocol's fee recipient.
    error ZeroAddress();
    /// @notice Only the vault's own state machine may call this function. Call the state machine instead.
    error OnlyMachine(address expected, address actual);

    // Fee schedules
    /// @notice The token or pricer address has no code. Pass a contract address, or zero for ether or for no pricer.
    error NotAContract(address account);
    /// @notice The protocol's share exceeds 50 %. Lower `protocolBps`.
    error ProtocolBpsOutOfRange(uint16 maximum, uint16 actual);
    /// @notice The gas rate would reimburse more ether than the gas cost. Set a rate of at most 1e18.
    error GasRateOutOfRange(uint96 maximum, uint96 actual);

    // Payments
    /// @notice The ether sent is less than the fee. Send the amount that `quote` or the fee schedule gives.
    error FeeNotPaid(uint256 expected, uint256 actual);
    /// @notice Ether was sent, but the fee is paid in a token. Send no ether, and approve the vault to spend the token.
    error UnexpectedValue(uint256 actual);
    /// @notice The vault did not receive the exact amount, as happens with fee-on-transfer tokens. The fee manager must
    /// choose another token.
    error InexactTransfer(address token, uint256 expectedBalance, uint256 actualBalance);
    /// @notice The pricer's price per phase exceeds the maximum that the vault can store. The fee manager must set
    /// another pricer.
    error PriceTooHigh(uint256 maximum, uint256 actual);
    /// @notice The vault's balance of this token would overflow its accounting. Wait until some has been withdrawn.
    error TooMuchHeld(uint256 maximum, uint256 actual);
    /// @notice The phase count is zero. Pass at least one phase.
    error NoPhases();
    /// @notice The execution already has an escrow. Each execution pays only once.
    error AlreadyOpen(bytes32 executionId);

    // Settlement
    /// @notice The execution has no escrow in this vault. Use the vault that the execution paid.
    error UnknownEscrow(bytes32 executionId);
    /// @notice The escrow is empty: all prepaid phases are settled, or the execution has ended.
    error EscrowSpent(bytes32 executionId);
    /// @notice The phase's fee has already been distributed. Each phase is settled only once.
    error AlreadySettled(bytes32 executionId, uint32 phaseIndex);
    /// @notice The settlement has zero signed stake, so no operator could claim a share. Pass the signed stake.
    error NoStakeSigned();

    // Claims and withdrawals
    /// @notice The phase's fee has not been distributed. Wait until the phase completes. Executions without fees are
    /// never settled.
    error NotSettled(bytes32 executionId, uint32 phaseIndex);
    /// @notice The operator did not sign the phase's certificate and has no share. Claim only for operators that
    /// signed.
    error NotASigner(uint32 operatorIndex);
    /// @notice The operator's share has already been credited. Call `withdraw`.
    error AlreadyClaimed(uint32 operatorIndex);
    /// @notice The Merkle proof does not match this entry and index. Build the proof from the operator table with the
    /// pool's reference timestamp.
    error InvalidOperatorProof(uint32 operatorIndex);
    /// @notice The key registrar has no operator for this key. Check the key and the vault's key registrar.
    error UnknownSigningKey(uint256 x, uint256 y);
    /// @notice The claim function does not match the operator set's curve. Use `claimAsSigner` for ECDSA keys and
    /// `claim` for BN254 keys.
    error OtherCurve(bytes32 executionId, uint32 phaseIndex);
    /// @notice The list of signers differs from the recorded one. Pass the list from the phase's PhaseSigned event, in
    /// the same order.
    error OtherSigners(bytes32 executionId, uint32 phaseIndex);
    /// @notice The operator's share rounds down to zero, so there is nothing to claim. Skip this operator.
    error EmptyShare(uint32 operatorIndex);
    /// @notice The claimed shares would exceed the pool, which means that the operator table is inconsistent. Check the
    /// certificate verifier.
    error PoolExceeded(uint256 available, uint256 actual);
    /// @notice The account has no credit in this token. Claim a share first, or pass another token.
    error NothingToWithdraw(address token, address account);
    /// @notice The recipient is the zero address or the vault, where the funds would be lost. Pass another address.
    error InvalidRecipient(address recipient);
    /// @notice The recipient rejected the ether transfer. Withdraw to another address.
    error EtherRefused(address recipient, uint256 amount);
    /// @notice The amount exceeds the caller's remaining daily allowance or the payer's credit. The payer must raise
    /// the allowance or deposit more; allowances reset each day.
    error AllowanceExceeded(uint256 available, uint256 actual);
}

/// @title Escrows, distributes and pays out the fees of one state machine
/// @notice The state machine decides when funds move, but not where. An execution's fee is either refunded to its
/// payer, or split among the protocol, the submitter and the operators as phases complete. Recipients withdraw their
/// own credit (pull payments). The vault is not upgradeable. Each requirement below names the error raised if it is not
/// met.
/// @dev WARNING: the fee manager must not choose a rebasing token, because the vault's balance would drift from its
/// liabilities.
interface IFeeVault is IFeeVaultEvents, IFeeVaultErrors, IFeeCredits {
    // ── Fee manager ──────────────────────────────────────────────────────────────────────────────────

    /// @notice Sets the fee schedule for future registrations and executions. Running executions keep their schedule.
    /// Requirements: the caller has FEE_MANAGER_ROLE on the state machine (AccessControlUnauthorizedAccount); token and
    /// pricer are contracts or zero (NotAContract); the protocol's share is at most MAX_PROTOCOL_BPS
    /// (ProtocolBpsOutOfRange); the protocol has a recipient if it earns anything (ZeroAddress); for ether, the gas
    /// rate is at most 1e18 (GasRateOutOfRange).
    function setSchedule(FeeSchedule calldata newSchedule) external returns (uint32 scheduleId);

    // ── State machine ────────────────────────────────────────────────────────────────────────────────
    // Only the state machine may call the functions in this section (OnlyMachine).

    /// @notice Collects the fee for registering a workflow. Excess ether is credited to the creator.
    /// Requirements: an ether fee is paid in full (FeeNotPaid); for a token fee, no ether is sent (UnexpectedValue),
    /// the creator has approved the vault, and the full amount arrives (InexactTransfer).
    function chargeWorkflow(address creator) external payable;

    /// @notice Collects the fees for all phases of an execution into escrow. Excess ether is credited to the payer. A
    /// free execution gets no escrow, and needs neither `settle` nor `close`.
    /// Requirements: as for `chargeWorkflow`; there is at least one phase (NoPhases); the price per phase is at most
    /// MAX_PHASE_FEE (PriceTooHigh); the execution has not paid before (AlreadyOpen).
    /// @return perPhase The fee for each phase.
    function open(bytes32 executionId, bytes32 workflowId, address payer, uint32 phaseCount, bytes calldata payload)
        external
        payable
        returns (uint256 perPhase);

    /// @notice Distributes a completed phase's fee. Makes no external calls, so a third party cannot make it revert.
    /// Requirements: the execution has an escrow (UnknownEscrow) that covers another phase (EscrowSpent); the phase is
    /// not settled yet (AlreadySettled); the signed stake is positive (NoStakeSigned).
    function settle(bytes32 executionId, uint32 phaseIndex, Settlement calldata settlement) external;

    /// @notice Distributes a completed phase's fee, like `settle` but for ECDSA keys. Records the signers instead of
    /// the non-signers.
    /// Requirements: as for `settle`.
    /// @param signers The addresses of the signing keys, in ascending order.
    function settleSigners(
        bytes32 executionId,
        uint32 phaseIndex,
        Settlement calldata settlement,
        address[] calldata signers
    ) external;

    /// @notice Refunds the fees of uncompleted phases to the payer's credit. Does nothing if the escrow is empty. Calls
    /// no contract other than the state machine.
    /// Requirements: the execution has an escrow (UnknownEscrow).
    function close(bytes32 executionId) external;

    // ── Claims and withdrawals ───────────────────────────────────────────────────────────────────────

    /// @notice Credits an operator with its share of a phase's reward pool: pool · weights[0] / signedWeight. The key
    /// registrar maps the BN254 key to the operator. Anyone may call this function for any operator.
    /// Requirements: the phase is settled (NotSettled) and used BN254 keys (OtherCurve); the operator signed
    /// (NotASigner) and has not claimed (AlreadyClaimed); the Merkle proof is valid for the phase's operator table
    /// (InvalidOperatorProof, InvalidProofLength); the key is registered (UnknownSigningKey); the share is not zero
    /// (EmptyShare).
    /// @param operatorIndex The operator's index in the operator table.
    /// @param info The operator's table entry.
    /// @param proof The concatenated sibling hashes, from the leaf up.
    /// @return amount The share credited.
    function claim(
        bytes32 executionId,
        uint32 phaseIndex,
        uint32 operatorIndex,
        IBN254CertificateVerifierTypes.BN254OperatorInfo calldata info,
        bytes calldata proof
    ) external returns (uint256 amount);

    /// @notice Credits an operator with its share of a phase's reward pool, like `claim` but for ECDSA keys.
    /// Requirements: the phase is settled (NotSettled) and used ECDSA keys (OtherCurve); `signers` matches the recorded
    /// list (OtherSigners); the operator's key is in that list (NotASigner) and is registered (UnknownSigningKey); the
    /// operator has not claimed (AlreadyClaimed); the share is not zero (EmptyShare).
    /// @param operatorIndex The operator's index in the operator table.
    /// @param signers The list from the PhaseSigned event.
    /// @return amount The share credited.
    function claimAsSigner(bytes32 executionId, uint32 phaseIndex, uint32 operatorIndex, address[] calldata signers)
        external
        returns (uint256 amount);

    /// @notice Transfers the caller's entire credit in a token to the caller.
    /// Requirements: the credit is not zero (NothingToWithdraw); the transfer succeeds (EtherRefused, or the token's
    /// own error).
    /// @param token The ERC-20 token, or zero for ether.
    function withdraw(address token) external returns (uint256 amount);

    /// @notice Transfers the caller's entire credit in a token to `recipient`.
    /// Requirements: as for `withdraw`; the recipient is neither zero nor the vault (InvalidRecipient).
    function withdrawTo(address token, address recipient) external returns (uint256 amount);

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns the fee for an execution that starts now.
    /// @return token The ERC-20 token, or zero for ether.
    function quote(bytes32 workflowId, address initiator, bytes calldata payload, uint32 phaseCount)
        external
        view
        returns (address token, uint256 total);

    /// @notice Returns the current fee schedule.
    function schedule() external view returns (FeeSchedule memory);

    /// @notice Returns the fee schedule with the given ID. Schedule 0, the initial one, charges nothing.
    function scheduleAt(uint32 scheduleId) external view returns (FeeSchedule memory);

    /// @notice Returns the number of fee schedules, including schedule 0. The last schedule is the current one.
    function scheduleCount() external view returns (uint32);

    /// @notice Returns the amount of a token that the account can withdraw.
    function creditOf(address token, address account) external view returns (uint256);

    /// @notice Returns an execution's escrow. All fields are zero if the execution paid nothing to this vault.
    function escrowOf(bytes32 executionId) external view returns (EscrowView memory);

    /// @notice Returns a phase's reward pool. All fields are zero until the phase is settled.
    function poolOf(bytes32 executionId, uint32 phaseIndex) external view returns (PoolView memory);

    /// @notice Returns true if the phase's BN254 certificate listed the operator as a non-signer.
    function isNonSigner(bytes32 executionId, uint32 phaseIndex, uint32 operatorIndex) external view returns (bool);

    /// @notice Returns true if the operator's share of the phase's reward pool has been credited.
    function hasClaimed(bytes32 executionId, uint32 phaseIndex, uint32 operatorIndex) external view returns (bool);

    /// @notice Returns the total amount in escrow for phases that have not completed.
    function totalEscrow(address token) external view returns (uint256);

    /// @notice Returns the minimum of `totalEscrow` over the last 10 to 20 minutes. Short-lived executions cannot
    /// inflate this value.
    function lastingEscrow(address token) external view returns (uint256);

    /// @notice Returns the sum of all credits and unclaimed pool shares. This amount plus `totalEscrow` is what the
    /// vault owes.
    function totalUnclaimed(address token) external view returns (uint256);

    /// @notice Returns the state machine that this vault serves.
    function machine() external view returns (address);

    /// @notice Returns the key registrar, which maps signing keys to operators.
    function keyRegistrar() external view returns (address);
}
