// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {UUPSUpgradeable} from "@openzeppelin/contracts-upgradeable/proxy/utils/UUPSUpgradeable.sol";
import {ERC1967Utils} from "@openzeppelin/contracts/proxy/ERC1967/ERC1967Utils.sol";

import {ExecutionViews} from "./ExecutionViews.sol";
import {PhaseConditions} from "./PhaseConditions.sol";
import {PhaseTransitions} from "./PhaseTransitions.sol";
import {RoleChecks} from "./RoleChecks.sol";
import {IBN254CertificateVerifier, IBN254CertificateVerifierTypes} from "./interfaces/IBN254CertificateVerifier.sol";
import {OperatorSet} from "./interfaces/ICertificateVerifier.sol";
import {IECDSACertificateVerifier, IECDSACertificateVerifierTypes} from "./interfaces/IECDSACertificateVerifier.sol";
import {IFeeVault, IFeeVaultTypes} from "./interfaces/IFeeVault.sol";
import {IWorkflowExecutions} from "./interfaces/IWorkflowStateMachine.sol";
import {BN254} from "./libraries/BN254.sol";
import {PackedBytes} from "./libraries/PackedBytes.sol";
import {Payloads} from "./libraries/Payloads.sol";
import {PhaseDigests} from "./libraries/PhaseDigests.sol";
import {PhaseResults} from "./libraries/PhaseResults.sol";
import {PhaseSets} from "./libraries/PhaseSets.sol";
import {Quorum} from "./libraries/Quorum.sol";
import {StakeTables} from "./libraries/StakeTables.sol";

/// @title State machine that runs multi-phase workflows
/// @notice Starts each phase once its dependencies are resolved, pins an operator table for it, and accepts its result
/// only with a certificate from a stake quorum of that table. When a phase fails, its failure policy applies.
/// IWorkflowExecutions documents the functions. Configuration, roles and workflow definitions are delegated to
/// WorkflowRegistry.
/// @dev The certificate verifiers (EigenLayer's) and the fee vault are trusted, and are deliberately called without
/// try/catch. A caught revert is indistinguishable from an out-of-gas error caused by the caller, so catching would let
/// anyone fail a phase. The one exception is the lookup of a table's total stake; see StakeTables.
contract WorkflowStateMachine is ExecutionViews, PhaseTransitions, RoleChecks, UUPSUpgradeable {
    using BN254 for BN254.G1Point;
    using PhaseResults for Phase;
    using PhaseSets for uint64;

    // ── Constants ────────────────────────────────────────────────────────────────────────────────────

    /// @notice The maximum payload size. Storing a payload of this size costs 28 million gas at 110,000 gas per slot
    /// (EIP-8037).
    uint256 public constant MAX_PAYLOAD_BYTES = 8_192;
    /// @notice The maximum result size, chosen so that 63 dependency results, a payload and trigger data fit in a 1 MiB
    /// message.
    uint256 public constant MAX_RESULT_BYTES = 16_384;
    uint256 public constant MAX_TRIGGER_DATA_BYTES = 4_096;
    /// @notice The first speculative round. In speculative rounds, operators sign a phase of any type before it has
    /// started on-chain, based on the certificates of its dependencies. Speculation uses its own rounds so that a
    /// discarded signature does not block the regular rounds.
    uint32 public constant FIRST_ROUND_AHEAD = 2 ** 31;
    /// @notice The submission gas that the contract cannot measure: 21,000 intrinsic gas, about 6,000 for the calldata
    /// of a certificate without non-signers, and the proxy's overhead. Additional calldata, for non-signers or many
    /// ECDSA signatures, is not reimbursed, because a submitter could inflate it with padding.
    uint256 public constant UNMEASURED_GAS = 32_000;

    /// @dev The number of speculative rounds. Each aggregator proposes in one of them, so this equals
    /// WorkflowRegistry's MAX_AGGREGATORS.
    uint32 private constant SPECULATIVE_ROUNDS = 32;
    /// @dev Gas reserved for each call in a batch on top of its limit, for the proxy's overhead and the
    /// BatchedCallReverted event.
    uint256 private constant BATCHED_CALL_GAS = 10_000;
    /// @dev The cap on revert data copied from a batched call. All errors of this contract are shorter.
    uint256 private constant MAX_ERROR_BYTES = 256;

    address private immutable REGISTRY;

    /// @param registry_ A WorkflowRegistry from the same release.
    /// @param triggerConditions_ A TriggerConditions contract.
    /// @custom:oz-upgrades-unsafe-allow constructor state-variable-immutable
    constructor(address registry_, address triggerConditions_) PhaseConditions(triggerConditions_) {
        if (registry_.code.length == 0) revert NoContract(registry_);
        REGISTRY = registry_;
        _disableInitializers();
    }

    /// @dev Rejects plain ether transfers. Only functions that charge a fee accept ether.
    receive() external payable {
        revert UnexpectedValue(msg.value);
    }

    /// @dev Delegates all other calls, including their ether, to WorkflowRegistry.
    /// @custom:oz-upgrades-unsafe-allow delegatecall
    fallback() external payable {
        address registry_ = REGISTRY;
        assembly ("memory-safe") {
            let data := mload(0x40)
            calldatacopy(data, 0, calldatasize())
            let success := delegatecall(gas(), registry_, data, calldatasize(), 0, 0)
            returndatacopy(data, 0, returndatasize())
            if iszero(success) { revert(data, returndatasize()) }
            return(data, returndatasize())
        }
    }

    /// @inheritdoc IWorkflowExecutions
    function registry() external view returns (address) {
        return REGISTRY;
    }

    /// @inheritdoc IWorkflowExecutions
    function triggerConditions() external view returns (address) {
        return address(TRIGGER_CONDITIONS);
    }

    /// @inheritdoc IWorkflowExecutions
    function version() external pure returns (string memory) {
        return "0.10.0";
    }

    /// @dev Refuses a rollback once it would lose payloads, results or skips. This guards against a mistake, such as a
    /// rollback that was safe when it entered a timelock. It does not restrain an upgrader, who may install any code.
    function _authorizeUpgrade(address implementation) internal view override {
        _requireRole(UPGRADER_ROLE);
        if (_state().hasCompactRecords && _predatesCompactRecords(implementation)) {
            revert ERC1967Utils.ERC1967InvalidImplementation(implementation);
        }
    }

    /// @dev Returns true if the implementation's version has five characters and starts with a zero, as only 0.1.0 to
    /// 0.9.0 do.
    function _predatesCompactRecords(address implementation) private view returns (bool) {
        (bool success, bytes memory response) = implementation.staticcall(abi.encodeCall(this.version, ()));
        if (!success || response.length != 3 * WORD) return false;
        uint256 length = PackedBytes.wordAt(response, WORD);
        return length == 5 && bytes1(bytes32(PackedBytes.wordAt(response, 2 * WORD))) == "0";
    }

    /// @inheritdoc IWorkflowExecutions
    function setMaxTableAge(uint32 age) external {
        _requireRole(DEFAULT_ADMIN_ROLE);
        if (age > Quorum.MAX_TABLE_AGE) revert Quorum.TableAgeOutOfRange(Quorum.MAX_TABLE_AGE, age);
        _state().maxTableAge = age;
        emit MaxTableAgeSet(age);
    }

    /// @inheritdoc IWorkflowExecutions
    function maxTableAge() external view returns (uint32) {
        return _state().maxTableAge;
    }

    // ── Starting and cancelling executions ───────────────────────────────────────────────────────────

    /// @inheritdoc IWorkflowExecutions
    function executeWorkflow(bytes32 workflowId, bytes calldata payload)
        external
        payable
        whenNotPaused
        nonReentrant
        returns (bytes32 executionId)
    {
        State storage state = _state();
        address vault = state.feeVault;
        if (vault == address(0) && msg.value != 0) revert UnexpectedValue(msg.value);
        Workflow storage workflow = state.workflows[workflowId];
        uint32 phaseCount = uint32(workflow.phases.length);
        // Every registered workflow has a phase. `_workflow` would read another slot.
        if (phaseCount == 0) revert UnknownWorkflow(workflowId);
        if (payload.length > MAX_PAYLOAD_BYTES) revert PayloadTooLarge(MAX_PAYLOAD_BYTES, payload.length);
        CallCache memory cache;
        cache.payloadHash = keccak256(payload);
        _requireStake(cache.stakes, workflow, phaseCount);

        executionId = PhaseDigests.executionId(workflowId, ++state.executionCount, msg.sender, payload);
        Execution storage execution = state.executions[executionId];
        execution.workflowNumber = _numberOf(workflow, workflowId);
        execution.initiator = msg.sender;
        execution.startedAt = uint32(block.timestamp);
        execution.status = ExecutionStatus.RUNNING;
        execution.phaseCount = uint8(phaseCount);
        if (Payloads.store(state, execution, payload, cache.payloadHash)) _noteCompactRecord();
        emit WorkflowExecutionStarted(executionId, workflowId, msg.sender, payload);

        for (uint64 roots = workflow.rootMask; roots != 0; roots = roots.withoutLowest()) {
            StakeTables.revertIfError(_start(cache, executionId, execution, workflow, roots.lowest()));
        }
        if (vault != address(0)) _pay(executionId, execution, workflowId, vault, payload);
    }

    /// @inheritdoc IWorkflowExecutions
    function cancelExecution(bytes32 executionId) external nonReentrant {
        Execution storage execution = _execution(executionId);
        _requireRunning(execution);
        if (execution.initiator != msg.sender) revert NotTheInitiator(execution.initiator, msg.sender);
        execution.status = ExecutionStatus.CANCELLED;
        emit WorkflowCancelled(executionId, msg.sender);
        _refundIfEnded(executionId, execution);
    }

    /// @dev Returns the workflow's short number, which is assigned on its first execution.
    function _numberOf(Workflow storage workflow, bytes32 workflowId) private returns (uint24 number) {
        number = workflow.number;
        if (number != 0) return number;
        State storage state = _state();
        number = ++state.workflowCount;
        workflow.number = number;
        state.workflowIds[number] = workflowId;
    }

    // ── Phases ───────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IWorkflowExecutions
    function trigger(bytes32 executionId, uint32 phaseIndex, bytes calldata data) external whenNotPaused nonReentrant {
        Execution storage execution = _execution(executionId);
        Phase storage phase = _phase(executionId, execution, phaseIndex);
        Workflow storage workflow = _workflowOf(execution);
        _requireTriggerSource(workflow);
        _requireRunning(execution);
        PhaseStatus status = _recordedStatus(execution, phaseIndex);
        if (status != PhaseStatus.CONDITIONAL_WAITING) revert PhaseNotWaiting(status);
        PhaseConfig storage config = _config(workflow, phaseIndex);
        _requireNotExpired(_deadlineFrom(phase.startedAt, workflow, execution, config));
        if (data.length > MAX_TRIGGER_DATA_BYTES) revert TriggerDataTooLarge(MAX_TRIGGER_DATA_BYTES, data.length);
        uint32 attempt = phase.attempt;
        Facts memory facts = _facts(workflow, execution, config);
        facts.approvalDigest = PhaseDigests.approvalDigest(executionId, phaseIndex, attempt);
        bool holds = TRIGGER_CONDITIONS.holds(config.triggerCondition, facts, data);
        if (!holds) revert TriggerNotMet();

        CallCache memory cache;
        bytes32 inputsHash =
            PhaseDigests.triggeredInputsHash(_inputsHash(cache, workflow, execution, config, phase), data);
        phase.status = PhaseStatus.ACTIVE;
        phase.inputsHash = inputsHash;
        emit ConditionalTriggerActivated(executionId, phaseIndex, attempt, msg.sender, data, inputsHash);
    }

    /// @inheritdoc IWorkflowExecutions
    function submitPhaseResult(
        bytes32 executionId,
        uint32 phaseIndex,
        uint32 round,
        bytes calldata result,
        bytes calldata certificate
    ) external whenNotPaused nonReentrant {
        uint256 gasAtEntry = gasleft();
        Execution storage execution = _execution(executionId);
        Phase storage phase = _phase(executionId, execution, phaseIndex);
        if (phase.status != PhaseStatus.ACTIVE) revert PhaseNotActive(_recordedStatus(execution, phaseIndex));
        _requireRunning(execution);
        Workflow storage workflow = _workflowOf(execution);
        PhaseConfig storage config = _config(workflow, phaseIndex);
        _requireNotExpired(_deadlineFrom(phase.startedAt, workflow, execution, config));
        if (result.length > MAX_RESULT_BYTES) revert ResultTooLarge(MAX_RESULT_BYTES, result.length);
        if (!_isValidRound(config.phaseType, round)) revert InvalidRound(0, round);

        IBN254CertificateVerifierTypes.BN254Certificate calldata cert = _certificatePointer(certificate);
        OperatorSet memory operatorSet = _operatorSet(workflow, config, phaseIndex);
        uint32 attempt = phase.attempt;
        bytes32 resultHash = keccak256(result);
        CallCache memory cache;
        bytes32 messageHash = PhaseDigests.messageHash(
            operatorSet,
            PhaseDigests.slot(executionId, phaseIndex, attempt, round),
            _inputsHash(cache, workflow, execution, config, phase),
            resultHash
        );
        _requireCertificateMatches(cert, phase.referenceTimestamp, messageHash);
        bool ecdsa = _isEcdsa(config);
        if (!ecdsa) {
            StakeTables.revertIfError(_bn254CutoffError());
            _requireSigned(cert);
        }

        phase.status = PhaseStatus.COMPLETED;
        if (phase.store(result, resultHash, workflow.hashOnlyMask.has(phaseIndex))) _noteCompactRecord();
        uint64 unblocked = _resolve(execution, workflow, phaseIndex);
        uint256[] memory weights;
        address[] memory signers;
        if (ecdsa) (weights, signers) = _verifyEcdsa(operatorSet, certificate);
        else weights = IBN254CertificateVerifier(_state().verifier).verifyCertificate(operatorSet, cert);
        (uint256 signed, uint256 total) =
            _requireQuorum(cache.stakes, config, operatorSet, cert.referenceTimestamp, weights);
        emit PhaseCompleted(executionId, phaseIndex, attempt, round, result, signed, total, msg.sender);
        _advance(cache, executionId, execution, workflow, unblocked);
        address vault = _vaultOf(execution);
        if (vault == address(0)) return;
        IFeeVaultTypes.Settlement memory settlement;
        settlement.referenceTimestamp = cert.referenceTimestamp;
        if (!ecdsa) settlement.nonSignerIndices = _nonSigners(cert);
        settlement.signedWeight = signed;
        _settle(executionId, IFeeVault(vault), phaseIndex, operatorSet, settlement, signers, gasAtEntry);
        _refundIfEnded(executionId, execution);
    }

    /// @inheritdoc IWorkflowExecutions
    function checkPhaseTimeout(bytes32 executionId, uint32 phaseIndex) external nonReentrant {
        Execution storage execution = _execution(executionId);
        Phase storage phase = _phase(executionId, execution, phaseIndex);
        PhaseStatus status = _recordedStatus(execution, phaseIndex);
        if (status != PhaseStatus.ACTIVE && status != PhaseStatus.CONDITIONAL_WAITING) revert PhaseNotActive(status);
        _requireRunning(execution);
        Workflow storage workflow = _workflowOf(execution);
        PhaseConfig storage config = _config(workflow, phaseIndex);
        uint64 deadline = _deadlineFrom(phase.startedAt, workflow, execution, config);
        if (block.timestamp <= deadline) revert DeadlineNotPassed(deadline, uint64(block.timestamp));

        uint64 overall = _deadlineOf(workflow, execution);
        uint64 unblocked;
        CallCache memory cache;
        if (overall != 0 && block.timestamp > overall) {
            _timeOut(executionId, phaseIndex, phase, deadline);
            _fail(executionId, execution, phaseIndex);
        } else if (_isUnmet(workflow, execution, config, status)) {
            phase.status = PhaseStatus.SKIPPED;
            emit PhaseSkipped(executionId, phaseIndex, phase.attempt);
            unblocked = _resolve(execution, workflow, phaseIndex);
        } else if (phase.attempt < config.maxAttempts) {
            emit PhaseTimedOut(executionId, phaseIndex, phase.attempt, deadline);
            unblocked = _open(cache, executionId, execution, workflow, phaseIndex);
        } else {
            _timeOut(executionId, phaseIndex, phase, deadline);
            unblocked = _applyFailurePolicy(cache, executionId, execution, workflow, phaseIndex);
        }
        _advance(cache, executionId, execution, workflow, unblocked);
        _refundIfEnded(executionId, execution);
    }

    // ── Batches ──────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IWorkflowExecutions
    /// @dev Uses `delegatecall` on this contract to preserve `msg.sender`, on which fees and roles depend. Each called
    /// function applies its own access, pause and reentrancy checks.
    /// @custom:oz-upgrades-unsafe-allow delegatecall
    function batch(BatchedCall[] calldata calls) external returns (BatchedOutcome[] memory outcomes) {
        uint256 required = 0;
        for (uint256 i = 0; i < calls.length; ++i) {
            uint256 limit = calls[i].gasLimit;
            // A call forwards at most 63/64 of the remaining gas (EIP-150).
            required += limit + limit / 63 + BATCHED_CALL_GAS;
        }
        if (gasleft() < required) revert BatchGasTooLow(required, gasleft());
        outcomes = new BatchedOutcome[](calls.length);
        for (uint256 i = 0; i < calls.length; ++i) {
            uint256 gasBefore = gasleft();
            (bool succeeded, bytes memory reason) = _callSelf(calls[i].data, calls[i].gasLimit);
            outcomes[i] = BatchedOutcome(succeeded, gasBefore - gasleft());
            if (!succeeded) emit BatchedCallReverted(i, reason);
        }
    }

    function _callSelf(bytes calldata data, uint256 gasLimit) private returns (bool succeeded, bytes memory reason) {
        assembly ("memory-safe") {
            // Use free memory as scratch space, and allocate it only to keep revert data.
            let free := mload(0x40)
            calldatacopy(free, data.offset, data.length)
            succeeded := delegatecall(gasLimit, address(), free, data.length, 0, 0)
            if iszero(succeeded) {
                let size := returndatasize()
                if gt(size, MAX_ERROR_BYTES) { size := MAX_ERROR_BYTES }
                reason := free
                mstore(reason, size)
                returndatacopy(add(reason, 0x20), 0, size)
                mstore(0x40, add(reason, add(0x20, MAX_ERROR_BYTES)))
            }
        }
    }

    // ── Internals: precondition checks ───────────────────────────────────────────────────────────────

    function _requireRunning(Execution storage execution) private view {
        if (execution.status != ExecutionStatus.RUNNING) revert ExecutionNotRunning(execution.status);
    }

    function _requireNotExpired(uint64 deadline) private view {
        if (block.timestamp > deadline) revert DeadlinePassed(deadline, uint64(block.timestamp));
    }

    function _requireTriggerSource(Workflow storage workflow) private view {
        if (_callerHasRole(TRIGGER_SOURCE_ROLE)) return;
        if (!_contains(msg.sender, workflow.authorizedTriggers)) revert NotATriggerSource(msg.sender);
    }

    /// @dev Reverts unless the operator set of every phase has the phase's required stake. Consecutive phases usually
    /// share an operator set, so the most recent check is cached.
    function _requireStake(StakeTables.StakeCache memory stakeCache, Workflow storage workflow, uint32 phaseCount)
        private
        view
    {
        OperatorSet memory last;
        uint256 lastRequired = 0;
        for (uint32 i = 0; i < phaseCount; ++i) {
            PhaseConfig storage config = _config(workflow, i);
            OperatorSet memory operatorSet = _operatorSet(workflow, config, i);
            uint256 required = _requiredStake(config);
            bool same = i != 0 && operatorSet.avs == last.avs && operatorSet.id == last.id;
            if (same && required <= lastRequired) continue;
            (, bytes memory errorData) = _latestTable(stakeCache, config, operatorSet);
            StakeTables.revertIfError(errorData);
            last = operatorSet;
            lastRequired = required;
        }
    }

    /// @dev Returns true if the phase type allows this round. Only types with proposals have regular rounds after round
    /// 0. All types have the speculative rounds.
    function _isValidRound(PhaseType phaseType, uint32 round) private pure returns (bool) {
        if (round >= FIRST_ROUND_AHEAD) return round < FIRST_ROUND_AHEAD + SPECULATIVE_ROUNDS;
        return round == 0 || phaseType == PhaseType.COORDINATION || phaseType == PhaseType.CONTINUOUS;
    }

    /// @dev Returns true if a missed deadline should skip the phase because its condition was not met. When operators
    /// evaluate the condition, the contract cannot distinguish an unmet condition from a missing quorum, so both lead
    /// to a skip.
    function _isUnmet(
        Workflow storage workflow,
        Execution storage execution,
        PhaseConfig storage config,
        PhaseStatus status
    ) private view returns (bool) {
        uint8 flags = config.flags;
        if (flags & FLAG_SKIP_IF_UNMET == 0) return false;
        if (status == PhaseStatus.CONDITIONAL_WAITING) return true;
        return flags & FLAG_TRIGGERED_BY_SOURCE == 0 && _decisionOf(workflow, execution, config) != Decision.MET;
    }

    function _contains(address account, address[] storage accounts) private view returns (bool) {
        for (uint256 i = 0; i < accounts.length; ++i) {
            if (accounts[i] == account) return true;
        }
        return false;
    }

    // ── Internals: results ───────────────────────────────────────────────────────────────────────────

    /// @dev Returns a calldata pointer to the certificate without decoding it. A bogus offset yields zeros or unrelated
    /// calldata, which fails verification. ECDSA certificates start with the same two words, so the pointer also serves
    /// to read their timestamp and message hash.
    function _certificatePointer(bytes calldata encoded)
        private
        pure
        returns (IBN254CertificateVerifierTypes.BN254Certificate calldata cert)
    {
        assembly ("memory-safe") {
            cert := add(encoded.offset, calldataload(encoded.offset))
        }
    }

    /// @dev Reverts unless the certificate is for the expected operator table and message hash. The verifier leaves
    /// both checks to its caller.
    function _requireCertificateMatches(
        IBN254CertificateVerifierTypes.BN254Certificate calldata cert,
        uint32 referenceTimestamp,
        bytes32 messageHash
    ) private pure {
        if (cert.referenceTimestamp != referenceTimestamp) {
            revert InvalidReferenceTimestamp(referenceTimestamp, cert.referenceTimestamp);
        }
        if (cert.messageHash != messageHash) revert InvalidMessageHash(messageHash, cert.messageHash);
    }

    /// @dev Reverts if a BN254 certificate has no signers or its signature is not on the curve. EigenLayer's verifier
    /// would consume all gas on an invalid point.
    function _requireSigned(IBN254CertificateVerifierTypes.BN254Certificate calldata cert) private pure {
        BN254.G1Point memory signature = cert.signature;
        BN254.G2Point calldata apk = cert.apk;
        // `BN254.isIdentity` would copy the key to memory, which adds 200 bytes of code.
        bool hasNoKey = apk.X[0] | apk.X[1] | apk.Y[0] | apk.Y[1] == 0;
        if (signature.isIdentity() || hasNoKey) revert EmptyCertificate();
        signature.requireOnCurve();
    }

    /// @dev Verifies an ECDSA certificate.
    /// @return weights The signed stake for each stake weight type.
    /// @return signers The addresses of the signing keys.
    function _verifyEcdsa(OperatorSet memory operatorSet, bytes calldata encoded)
        private
        returns (uint256[] memory weights, address[] memory signers)
    {
        IECDSACertificateVerifierTypes.ECDSACertificate calldata cert;
        assembly ("memory-safe") {
            cert := add(encoded.offset, calldataload(encoded.offset))
        }
        if (cert.sig.length == 0) revert EmptyCertificate();
        return IECDSACertificateVerifier(_state().ecdsaVerifier).verifyCertificate(operatorSet, cert);
    }

    /// @dev Reverts unless the signed stake is a quorum. The table's age is not checked, because an attempt starts only
    /// if its table stays valid until the deadline. The required stake is checked again, because StakeTables may have
    /// skipped that check at the start to save gas.
    /// @return signed The signed stake, in the first stake weight type.
    /// @return total The table's total stake, in the first stake weight type.
    function _requireQuorum(
        StakeTables.StakeCache memory stakeCache,
        PhaseConfig storage config,
        OperatorSet memory operatorSet,
        uint32 referenceTimestamp,
        uint256[] memory weights
    ) private view returns (uint256 signed, uint256 total) {
        uint256[] memory totals = _verifierOf(config).getTotalStakeWeights(operatorSet, referenceTimestamp);
        Quorum.requireStake(weights, totals, config.consensusThreshold, _requiredStake(config));
        signed = weights[0];
        total = totals[0];
        StakeTables.remember(stakeCache, operatorSet, referenceTimestamp, total);
    }

    // ── Internals: fees ──────────────────────────────────────────────────────────────────────────────

    /// @dev Escrows the execution's fee in the vault and records which vault holds it. Nothing is recorded for a free
    /// execution.
    function _pay(
        bytes32 executionId,
        Execution storage execution,
        bytes32 workflowId,
        address vault,
        bytes calldata payload
    ) private {
        uint256 perPhase = IFeeVault(vault).open{value: msg.value}(
            executionId, workflowId, msg.sender, execution.phaseCount, payload
        );
        if (perPhase == 0) return;
        uint8 number = _state().feeVaultNumber;
        execution.vaultNumber = number;
        if (number != 0) return;
        execution.paid = true;
        execution.feeVault = vault;
    }

    /// @dev Returns the vault that holds the execution's fee, or zero if the execution paid no fee.
    function _vaultOf(Execution storage execution) private view returns (address) {
        uint8 number = execution.vaultNumber;
        if (number != 0) return _state().feeVaults[number];
        return execution.paid ? execution.feeVault : address(0);
    }

    function _settle(
        bytes32 executionId,
        IFeeVault vault,
        uint32 phaseIndex,
        OperatorSet memory operatorSet,
        IFeeVaultTypes.Settlement memory settlement,
        address[] memory signers,
        uint256 gasAtEntry
    ) private {
        if (_contains(msg.sender, _state().aggregators)) {
            settlement.submitter = msg.sender;
        }
        settlement.avs = operatorSet.avs;
        settlement.operatorSetId = operatorSet.id;
        // Measure gas last, so that the work above is included.
        settlement.gasUsed = gasAtEntry - gasleft() + UNMEASURED_GAS;
        if (signers.length == 0) vault.settle(executionId, phaseIndex, settlement);
        else vault.settleSigners(executionId, phaseIndex, settlement, signers);
    }

    function _nonSigners(IBN254CertificateVerifierTypes.BN254Certificate calldata cert)
        private
        pure
        returns (uint32[] memory indices)
    {
        indices = new uint32[](cert.nonSignerWitnesses.length);
        for (uint256 i = 0; i < indices.length; ++i) {
            indices[i] = cert.nonSignerWitnesses[i].operatorIndex;
        }
    }

    /// @dev If the execution has ended, refunds the rest of its escrow.
    function _refundIfEnded(bytes32 executionId, Execution storage execution) private {
        if (execution.status == ExecutionStatus.RUNNING) return;
        address vault = _vaultOf(execution);
        if (vault != address(0)) IFeeVault(vault).close(executionId);
    }
}
