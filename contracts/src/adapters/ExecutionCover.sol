// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Clones} from "@openzeppelin/contracts/proxy/Clones.sol";
import {LowLevelCall} from "@openzeppelin/contracts/utils/LowLevelCall.sol";
import {ReentrancyGuardTransient} from "@openzeppelin/contracts/utils/ReentrancyGuardTransient.sol";
import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {ITriggerConditionsTypes as Triggers} from "../interfaces/ITriggerConditions.sol";
import {IWorkflowStateMachine, IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {StakeTables} from "../libraries/StakeTables.sol";
import {StreamPlans} from "../libraries/StreamPlans.sol";
import {CoverAccount} from "./CoverAccount.sol";

/// @title Insurance against failed executions
/// @notice An underwriter deposits ether to insure executions of one workflow with one payload. A buyer takes out
/// insurance when starting an execution, and the contract locks the insured amount. If the execution fails or misses
/// its deadline, `settle` credits that amount to the buyer.
/// @dev WARNING: operators can make an execution fail, and so can anyone who controls the data that handlers read.
/// Insure only workflows whose code you have reviewed and whose operators you trust. With a zero premium, anyone can
/// lock up to `most` for only the cost of gas.
contract ExecutionCover is ReentrancyGuardTransient {
    // ── Types ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice An underwriter's insurance offer.
    /// @param free The unlocked capital, which can back new insurance or be withdrawn.
    /// @param most The maximum total amount insured at any time.
    /// @param premiumBps The premium, in basis points of the insured amount.
    /// @param covered The capital that is locked for insured executions.
    /// @param rests True if the offer has paid out since the underwriter last renewed it. The offer is then suspended,
    /// so that one outage costs at most `most`.
    /// @param payloadHash The keccak256 hash of the payload that insured executions must use.
    struct Offer {
        address underwriter;
        uint96 free;
        bytes32 workflowId;
        uint96 most;
        uint16 premiumBps;
        uint96 covered;
        bool rests;
        bytes32 payloadHash;
    }

    struct Cover {
        uint96 amount; // the insured amount; zero once settled
        uint160 offerNumber; // offer ID + 1, so that zero means the execution was never insured
    }

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice Only the offer's underwriter may call this function. Call from `expected`.
    error NotTheUnderwriter(address expected, address actual);
    /// @notice The workflow has no execution timeout. Only workflows with an overall deadline can be insured.
    error NoDeadline(bytes32 workflowId);
    /// @notice A buyer could predict or cause the failure of this conditional phase. A workflow can be insured only if
    /// its conditions just compare dependency results, are evaluated by operators, and skip their phase when unmet.
    error ConditionNotCovered(bytes32 workflowId, uint32 phaseIndex);
    /// @notice The phase is a stream, which operators refuse when a buyer starts it, so every buyer would collect.
    /// Insure only workflows without streams.
    error StreamNotCovered(bytes32 workflowId, uint32 phaseIndex);
    /// @notice A running execution cannot be insured. Call `start`, which starts and insures an execution together.
    error SoldAtTheStartOnly();
    /// @notice The offer is for a different workflow. Look up the offer again, because a reorg may have changed its ID.
    error OtherWorkflow(bytes32 expected, bytes32 actual);
    /// @notice The offer is for a different payload. Use the offer's payload, or ask the underwriter for another offer.
    error OtherPayload(bytes32 expected, bytes32 actual);
    /// @notice The offer is suspended after a payout. Use another offer, or wait until the underwriter calls `renew`.
    error OfferRests(uint256 offerId);
    /// @notice The phase's operator table or key type is valid only until `lastSecond`, before the execution's
    /// deadline. Wait for the next operator table, or insure a workflow that uses another key type.
    error OperatorsEndEarly(uint32 phaseIndex, uint256 lastSecond, uint256 deadline);
    /// @notice The amount is zero or exceeds what is `available`.
    error TooMuch(uint256 available, uint256 wanted);
    /// @notice The ether sent is less than the premium. Send the premium plus the execution's fee.
    error OtherPremium(uint256 expected, uint256 actual);
    /// @notice The execution is still running and its deadline has not passed. Settle it after it ends.
    error NotOver(uint64 deadline);
    /// @notice The execution is not insured, or its insurance has already been settled.
    error NothingCovered(bytes32 executionId);
    /// @notice The caller rejected the ether transfer. The caller must be able to receive ether.
    error EtherRefused(address account);

    // ── Events ───────────────────────────────────────────────────────────────────────────────────────

    event Offered(
        uint256 indexed offerId, bytes32 indexed workflowId, address underwriter, uint96 most, uint16 premiumBps
    );
    event Covered(bytes32 indexed executionId, uint256 indexed offerId, address buyer, uint96 amount);
    /// @notice Emitted when an execution's insurance is settled.
    /// @param paidOut True if the buyer was credited with the insured amount, false if the amount returned to the
    /// offer.
    event Settled(bytes32 indexed executionId, uint256 indexed offerId, bool paidOut);

    // ── Constants and storage ────────────────────────────────────────────────────────────────────────

    /// @notice The number of seconds after its start in which an execution can still be insured. Zero, because
    /// insurance is sold only at the start.
    uint64 public constant BUY_WITHIN = 0;
    uint256 private constant BASIS_POINTS = 10_000;

    IWorkflowStateMachine public immutable machine;
    address private immutable ACCOUNT;

    Offer[] public offers;
    mapping(bytes32 executionId => Cover) private _covers;
    mapping(address account => uint256) public owed;

    /// @param machine_ The address of the state machine's proxy.
    constructor(IWorkflowStateMachine machine_) {
        machine = machine_;
        ACCOUNT = address(new CoverAccount(machine_));
    }

    // ── Underwriters ─────────────────────────────────────────────────────────────────────────────────

    /// @notice Creates an offer like `offerFor`, for executions with an empty payload.
    function offer(bytes32 workflowId, uint96 most, uint16 premiumBps) external payable returns (uint256 offerId) {
        return offerFor(workflowId, keccak256(""), most, premiumBps);
    }

    /// @notice Creates an offer to insure executions of a workflow with a fixed payload. The ether sent with the call
    /// is the offer's capital.
    /// Requirements: the workflow has an execution timeout (NoDeadline); no phase can fail because of its condition
    /// (ConditionNotCovered); no phase is a stream (StreamNotCovered).
    /// @param payloadHash The keccak256 hash of the payload. The payload is fixed so that a buyer cannot choose one
    /// that makes handlers fail.
    /// @param most The maximum total amount insured at any time, which is also the maximum loss until the offer is
    /// renewed.
    /// @param premiumBps The premium, in basis points of the insured amount.
    function offerFor(bytes32 workflowId, bytes32 payloadHash, uint96 most, uint16 premiumBps)
        public
        payable
        returns (uint256 offerId)
    {
        if (machine.getWorkflow(workflowId).executionTimeout == 0) revert NoDeadline(workflowId);
        _requireInsurablePhases(workflowId);
        offerId = offers.length;
        Offer storage offerData = offers.push();
        (offerData.underwriter, offerData.free, offerData.workflowId) = (msg.sender, _plusValue(0), workflowId);
        (offerData.most, offerData.premiumBps, offerData.payloadHash) = (most, premiumBps, payloadHash);
        emit Offered(offerId, workflowId, msg.sender, most, premiumBps);
    }

    /// @notice Adds the ether sent with the call to an offer's capital.
    function deposit(uint256 offerId) external payable {
        offers[offerId].free = _plusValue(offers[offerId].free);
    }

    /// @notice Reactivates an offer that was suspended after a payout.
    /// Requirements: the caller is the offer's underwriter (NotTheUnderwriter).
    function renew(uint256 offerId) external {
        _offerOfCaller(offerId).rests = false;
    }

    /// @notice Moves unlocked capital from an offer to the underwriter's balance, which `withdraw` pays out.
    /// Requirements: the caller is the offer's underwriter (NotTheUnderwriter); the amount is unlocked (TooMuch).
    function reduce(uint256 offerId, uint96 amount) external {
        Offer storage offerData = _offerOfCaller(offerId);
        if (amount > offerData.free) revert TooMuch(offerData.free, amount);
        offerData.free -= amount;
        owed[msg.sender] += amount;
    }

    // ── Buyers ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice Starts an insured execution from the caller's CoverAccount (`accountOf`), which is created on first use.
    /// The premium is credited to the underwriter. The remaining ether goes to the fee vault, which credits any excess
    /// to the CoverAccount.
    /// Requirements: the payload matches the offer (OtherPayload); the offer is not suspended (OfferRests) and has
    /// enough capacity (TooMuch); the ether sent covers the premium (OtherPremium); every phase's operator table exists
    /// (TableMissing), holds the required stake (RequiredStakeNotMet) and stays valid until the deadline
    /// (OperatorsEndEarly); the requirements of `executeWorkflow` are met.
    /// @param amount The amount to insure, in wei.
    function start(uint256 offerId, uint96 amount, bytes calldata payload)
        public
        payable
        nonReentrant
        returns (bytes32 executionId)
    {
        Offer storage offerData = offers[offerId];
        if (keccak256(payload) != offerData.payloadHash) {
            revert OtherPayload(offerData.payloadHash, keccak256(payload));
        }
        if (offerData.rests) revert OfferRests(offerId);
        uint256 available = Math.min(offerData.free, offerData.most - offerData.covered);
        if (amount == 0 || amount > available) revert TooMuch(available, amount);
        uint256 premium = Math.ceilDiv(uint256(amount) * offerData.premiumBps, BASIS_POINTS);
        if (msg.value < premium) revert OtherPremium(premium, msg.value);
        offerData.free -= amount;
        offerData.covered += amount;
        owed[offerData.underwriter] += premium;
        executionId = _account().execute{value: msg.value - premium}(offerData.workflowId, payload);
        _requireOperatorsUntilDeadline(executionId);
        _covers[executionId] = Cover(amount, uint160(offerId + 1));
        emit Covered(executionId, offerId, msg.sender, amount);
    }

    /// @notice Starts an insured execution like `start`, but reverts unless the offer is for `workflowId`. This guards
    /// against a reorg that changes offer IDs.
    function startOnly(bytes32 workflowId, uint256 offerId, uint96 amount, bytes calldata payload)
        external
        payable
        returns (bytes32 executionId)
    {
        bytes32 offered = offers[offerId].workflowId;
        if (offered != workflowId) revert OtherWorkflow(workflowId, offered);
        return start(offerId, amount, payload);
    }

    /// @notice Always reverts. If running executions could be insured, buyers would insure only those that are about to
    /// fail.
    function buy(uint256, bytes32, uint96) external payable {
        revert SoldAtTheStartOnly();
    }

    /// @notice Returns the address of the CoverAccount that starts this buyer's insured executions. The buyer uses that
    /// account to cancel executions and collect fee refunds, and must approve it to pay token fees.
    function accountOf(address buyer) public view returns (address) {
        return Clones.predictDeterministicAddressWithImmutableArgs(ACCOUNT, abi.encodePacked(buyer), 0);
    }

    // ── Settlement and withdrawals ───────────────────────────────────────────────────────────────────

    /// @notice Settles an execution's insurance. If the execution failed or missed its deadline, credits the buyer and
    /// suspends the offer. Otherwise unlocks the underwriter's capital. Anyone may call this function.
    /// Requirements: the execution has unsettled insurance (NothingCovered), and has ended or passed its deadline
    /// (NotOver).
    function settle(bytes32 executionId) external {
        (address buyer, uint96 amount, uint256 offerId) = covers(executionId);
        if (amount == 0) revert NothingCovered(executionId);
        Types.ExecutionView memory execution = machine.getExecution(executionId);
        bool isRunning = execution.status == Types.ExecutionStatus.RUNNING;
        // The deadline is inclusive: a result is still accepted at that exact timestamp.
        if (isRunning && block.timestamp <= execution.deadline) revert NotOver(execution.deadline);
        bool failed = isRunning || execution.status == Types.ExecutionStatus.FAILED;
        Offer storage offerData = offers[offerId];
        _covers[executionId].amount = 0;
        offerData.covered -= amount;
        if (failed) {
            offerData.rests = true;
            owed[buyer] += amount;
        } else {
            offerData.free += amount;
        }
        emit Settled(executionId, offerId, failed);
    }

    /// @notice Returns up to `count` offers, starting at ID `first`. IDs start at 0. The list is paginated because
    /// anyone can add offers.
    function offersFrom(uint256 first, uint256 count) external view returns (Offer[] memory found) {
        uint256 end = Math.min(first + count, offers.length);
        if (first >= end) return found;
        found = new Offer[](end - first);
        for (uint256 i = 0; i < found.length; ++i) {
            found[i] = offers[first + i];
        }
    }

    /// @notice Returns the buyer, locked amount and offer ID of an execution's insurance. The amount is zero after
    /// settlement.
    function covers(bytes32 executionId) public view returns (address buyer, uint96 amount, uint256 offerId) {
        Cover memory cover = _covers[executionId];
        if (cover.offerNumber == 0) return (address(0), 0, 0);
        buyer = CoverAccount(machine.getExecution(executionId).initiator).buyer();
        return (buyer, cover.amount, cover.offerNumber - 1);
    }

    /// @notice Sends the caller its entire balance of premiums, payouts and released capital.
    function withdraw() external {
        uint256 amount = owed[msg.sender];
        owed[msg.sender] = 0;
        (bool success,) = msg.sender.call{value: amount}("");
        if (!success) revert EtherRefused(msg.sender);
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _offerOfCaller(uint256 offerId) private view returns (Offer storage offerData) {
        offerData = offers[offerId];
        if (msg.sender != offerData.underwriter) revert NotTheUnderwriter(offerData.underwriter, msg.sender);
    }

    function _plusValue(uint96 free) private view returns (uint96) {
        uint256 sum = free + msg.value;
        if (sum > type(uint96).max) revert TooMuch(type(uint96).max, sum);
        return uint96(sum);
    }

    function _account() private returns (CoverAccount account) {
        account = CoverAccount(accountOf(msg.sender));
        if (address(account).code.length == 0) {
            Clones.cloneDeterministicWithImmutableArgs(ACCOUNT, abi.encodePacked(msg.sender), 0);
        }
    }

    /// @dev Reverts if a stream or a conditional phase could fail the execution. A buyer could withhold triggers and
    /// approvals, or predict events and prices.
    function _requireInsurablePhases(bytes32 workflowId) private view {
        Types.PhaseDefinition[] memory phases = machine.getWorkflowPhases(workflowId);
        Types.PhaseOptions[] memory options = machine.getWorkflowOptions(workflowId);
        for (uint32 i = 0; i < phases.length; ++i) {
            if (StreamPlans.intervalOf(phases[i]) != 0) revert StreamNotCovered(workflowId, i);
            if (phases[i].phaseType != Types.PhaseType.CONDITIONAL) continue;
            bool skips = options[i].skipIfUnmet && options[i].triggerMode == Types.TriggerMode.OPERATORS;
            if (!skips || !_comparesResults(phases[i].triggerCondition)) revert ConditionNotCovered(workflowId, i);
        }
    }

    /// @dev Returns true if the state machine can decide the condition from dependency results alone.
    function _comparesResults(bytes memory condition) private pure returns (bool) {
        (Triggers.TriggerConditionType kind, bytes memory params) =
            abi.decode(condition, (Triggers.TriggerConditionType, bytes));
        if (kind == Triggers.TriggerConditionType.NONE || kind == Triggers.TriggerConditionType.RESULT_COMPARE) {
            return true;
        }
        if (kind == Triggers.TriggerConditionType.NOT) return _comparesResults(params);
        if (kind != Triggers.TriggerConditionType.ALL && kind != Triggers.TriggerConditionType.ANY) return false;
        bytes[] memory children = abi.decode(params, (bytes[]));
        for (uint256 i = 0; i < children.length; ++i) {
            if (!_comparesResults(children[i])) return false;
        }
        return true;
    }

    /// @dev Reverts unless every phase's operator table is usable until the execution's deadline. The state machine
    /// checks only the initial phases, and a buyer could predict that a later phase will fail on its table.
    function _requireOperatorsUntilDeadline(bytes32 executionId) private view {
        Types.ExecutionView memory execution = machine.getExecution(executionId);
        Types.PhaseDefinition[] memory phases = machine.getWorkflowPhases(execution.workflowId);
        uint256 maxTableAge = _maxTableAge();
        for (uint32 i = 0; i < phases.length; ++i) {
            uint256 lastSecond =
                _operatorsValidUntil(machine.getPhase(executionId, i), phases[i].requiredStake, maxTableAge);
            if (lastSecond < execution.deadline) revert OperatorsEndEarly(i, lastSecond, execution.deadline);
        }
    }

    /// @dev Returns the state machine's limit, or 0 for a version that has none. A buyer cannot skip the limit by making
    /// the call run out of gas, because the remaining 1/64 of its gas cannot complete `start`.
    function _maxTableAge() private view returns (uint256) {
        try machine.maxTableAge() returns (uint32 age) {
            return age;
        } catch {
            return 0;
        }
    }

    /// @dev Returns the last timestamp at which the phase's latest operator table is within both its staleness period
    /// and `maxTableAge`, and its curve is accepted. Reverts if the table is missing or has too little stake.
    function _operatorsValidUntil(Types.PhaseView memory phase, uint256 requiredStake, uint256 maxTableAge)
        private
        view
        returns (uint256 lastSecond)
    {
        bool ecdsa = phase.curve == Types.CurveType.ECDSA;
        ICertificateVerifier verifier = ICertificateVerifier(ecdsa ? machine.ecdsaVerifier() : machine.verifier());
        OperatorSet memory operators = OperatorSet(phase.avs, phase.operatorSetId);
        // A new cache for each phase, because `latestTable` skips the stake check once a cache's gas budget is spent.
        (uint256 published, bytes memory errorData) =
            StakeTables.latestTable(StakeTables.StakeCache(0, 0, 0), verifier, operators, requiredStake);
        if (errorData.length != 0) LowLevelCall.bubbleRevert(errorData);
        uint256 staleness = verifier.maxOperatorTableStaleness(operators);
        lastSecond = staleness == 0 ? type(uint256).max : published + staleness;
        if (maxTableAge != 0) lastSecond = Math.min(lastSecond, published + maxTableAge);
        uint256 bn254End = ecdsa ? 0 : machine.bn254End();
        return bn254End == 0 ? lastSecond : Math.min(lastSecond, bn254End);
    }
}
