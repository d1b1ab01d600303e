// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ConsumerCalls} from "./ConsumerCalls.sol";
import {ICertificateVerifier, OperatorSet} from "./interfaces/ICertificateVerifier.sol";
import {Consumer, Report} from "./interfaces/IReports.sol";
import {CertifiedResult, IStarters} from "./interfaces/IResultConsumer.sol";
import {IWorkflowStateMachineErrors as Errors} from "./interfaces/IWorkflowStateMachine.sol";
import {Certificates} from "./libraries/Certificates.sol";
import {Quorum} from "./libraries/Quorum.sol";
import {ReportDigests} from "./libraries/ReportDigests.sol";

/// @title Delivers certified results from a source chain to consumer contracts on a destination chain
/// @notice Destination-chain counterpart of Deliveries. Accepts an unexpired report from any relayer if a stake quorum
/// of one operator set signed it, according to the latest operator table in EigenLayer's verifier on this chain. All
/// trust settings are immutable, so not even an account with the workflow creator's address on this chain can change
/// them. This contract derives its minimum stake and maximum table age; RemoteDeliveriesWithLimits takes them as an
/// argument.
contract RemoteDeliveries is ConsumerCalls, IStarters {
    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The threshold is out of range. Use 1 to 10,000 basis points of stake.
    error NotAThreshold(uint16 actual);
    /// @notice The report is for a different destination chain. Submit it on the `expected` chain.
    error OtherChain(uint256 expected, uint256 actual);
    /// @notice The certificate does not use the latest operator table. Collect signatures for the table with the
    /// `expected` reference timestamp.
    error OtherTable(uint32 expected, uint32 actual);
    /// @notice Another delivery is in progress, and reentrant deliveries are not allowed. Retry after it has finished.
    error StillDelivering();
    /// @notice The report has expired. Request a new report from an aggregator.
    error ReportExpired(uint256 expiresAt);
    /// @notice A start time in the report is after `latest`, too far ahead of this chain's clock. Retry when the clock
    /// has caught up.
    error StartedInFuture(uint256 latest, uint64 actual);

    // ── Constants and storage ────────────────────────────────────────────────────────────────────────

    /// @dev The maximum time by which the source chain's clock may be ahead of this chain's. Consumers order results by
    /// start time, so this also bounds how long a forged report can block later results.
    uint256 private constant MAX_CLOCK_SKEW = 5 minutes;

    /// @dev Records the most recent delivery of a result.
    struct Delivery {
        address consumer;
        uint40 namedAt;
        uint40 deliveredAt;
    }

    /// @notice The ID of the source chain, on which the state machine runs.
    uint256 public immutable homeChain;
    /// @notice The address of the Reports contract on the source chain, whose output the operators sign.
    address public immutable reports;
    /// @notice EigenLayer's certificate verifier on this chain for the operator set's curve.
    ICertificateVerifier public immutable verifier;
    bool public immutable isEcdsa;
    address public immutable avs;
    uint32 public immutable operatorSetId;
    /// @notice The share of stake that must sign, in basis points of each stake weight type.
    uint16 public immutable threshold;
    uint256 private immutable DEFAULT_MIN_STAKE;
    uint64 private immutable DEPLOYED_AT = uint64(block.timestamp);

    mapping(bytes32 resultKey => Delivery) private _deliveries;
    /// @dev The consumers that received a result before its most recent delivery.
    mapping(bytes32 resultKey => mapping(address consumer => bool)) private _servedEarlier;

    /// @dev During a delivery, the execution's initiator and the workflow's creator. Both are zero unless the creator
    /// or a trusted starter started the execution.
    address private transient _starter;
    address private transient _startedFor;
    bool internal transient _isDelivering;

    constructor(
        uint256 homeChain_,
        address reports_,
        ICertificateVerifier verifier_,
        bool isEcdsa_,
        OperatorSet memory operatorSet_,
        uint16 threshold_
    ) {
        if (threshold_ == 0 || threshold_ > Quorum.BASIS_POINTS) revert NotAThreshold(threshold_);
        (homeChain, reports, verifier, isEcdsa) = (homeChain_, reports_, verifier_, isEcdsa_);
        (avs, operatorSetId, threshold) = (operatorSet_.avs, operatorSet_.id, threshold_);
        DEFAULT_MIN_STAKE = _defaultMinStake(verifier_, operatorSet_);
    }

    // ── State-changing functions ─────────────────────────────────────────────────────────────────────

    /// @notice Verifies a cross-chain report and delivers its result to the consumer on this chain. Anyone may call
    /// this function; gas is not reimbursed.
    /// @param report The ABI-encoded output of `Reports.reportOf`, followed by one word: the last timestamp at which
    /// the report is valid.
    /// @param certificate The operators' ABI-encoded certificate. Include full non-signer proofs, because this chain's
    /// verifier may not have cached them.
    /// Requirements: the report is for this chain (OtherChain), has not expired (ReportExpired) and has no start time
    /// in the future (StartedInFuture); a quorum (ThresholdNotMet) of the operator set's latest table (OtherTable) has
    /// signed it (InvalidMessageHash, and the verifier's errors); that table holds `minStake` (RequiredStakeNotMet) and
    /// is no older than `maxTableAge` (TableExpired); the consumer supports a consumer interface (NotAConsumer); the
    /// delivery is still pending (AlreadyDelivered); the remaining gas covers the consumer's limit (TooLittleGas); the
    /// consumer does not revert (ConsumerFailed). For a CRE receiver, also: the creator or a trusted starter started
    /// the execution (StartedByStranger), no earlier than the receiver was set and this contract was deployed
    /// (StartedTooEarly), and no later execution has been delivered (OldResult).
    function deliver(bytes calldata report, bytes calldata certificate) external {
        if (_isDelivering) revert StillDelivering();
        Report memory decoded = abi.decode(report, (Report));
        if (decoded.chainId != block.chainid) revert OtherChain(decoded.chainId, block.chainid);
        uint256 expiresAt = uint256(bytes32(report[report.length - 32:]));
        if (block.timestamp > expiresAt) revert ReportExpired(expiresAt);
        CertifiedResult memory certified = decoded.certified;
        _requireNotInFuture(certified.startedAt);
        _requireNotInFuture(certified.phaseStartedAt);
        OperatorSet memory operatorSet = OperatorSet(avs, operatorSetId);
        bytes32 reportId = ReportDigests.expiringId(ReportDigests.reportId(operatorSet, decoded), expiresAt);
        reportId = _readExtension(report, certified.workflowId, reportId);
        _requireCertified(operatorSet, reportId, keccak256(report), certificate);
        _isDelivering = true;
        if (decoded.isOwnStart) (_starter, _startedFor) = (certified.initiator, certified.creator);
        _deliver(decoded.consumer, certified);
        (_starter, _startedFor, _isDelivering) = (address(0), address(0), false);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns true if `creator` trusts `starter`, according to the report being delivered. Returns false
    /// outside a delivery.
    function startsFor(address creator, address starter) external view returns (bool) {
        return _trustsStarter(creator, starter);
    }

    /// @notice Returns `isDelivered` for 256 executions as a bitmap, in which bit n is execution number 256 · word + n.
    /// Relayers use this view because they follow events only on the source chain.
    function deliveredAmong(bytes32 workflowId, uint32 phaseIndex, uint256 word) external view returns (uint256) {
        return _deliveredBitmap(workflowId, phaseIndex, word);
    }

    /// @notice Returns `deliveredAmong` for one consumer, which was set at `namedAt`. Results that an old report
    /// delivered to the previous consumer after that time count as undelivered, because the new consumer can still
    /// receive them.
    function deliveredAmongFor(bytes32 workflowId, uint32 phaseIndex, uint256 word, address consumer, uint40 namedAt)
        external
        view
        returns (uint256 delivered)
    {
        delivered = _deliveredBitmap(workflowId, phaseIndex, word);
        for (uint256 bit = 0; delivered >> bit != 0; ++bit) {
            if (delivered >> bit & 1 == 0) continue;
            bytes32 key = _resultKey(workflowId, phaseIndex, word * 256 + bit);
            if (_isPendingForNewConsumer(key, consumer, namedAt)) delivered ^= 1 << bit;
        }
    }

    /// @notice Returns the minimum total stake of an operator table, in the first stake weight type. Defaults to half
    /// of the operator set's stake at deployment.
    function minStake() public view virtual returns (uint256) {
        return DEFAULT_MIN_STAKE;
    }

    /// @notice Returns the number of seconds after its reference timestamp for which an operator table is accepted.
    /// Defaults to 10 days.
    function maxTableAge() public view virtual returns (uint32) {
        return Quorum.DEFAULT_TABLE_AGE;
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _defaultMinStake(ICertificateVerifier verifier_, OperatorSet memory operatorSet)
        internal
        view
        virtual
        returns (uint256)
    {
        return Quorum.defaultLimits(verifier_, operatorSet).minStake;
    }

    /// @dev Reads the words that a subclass expects between the report and its expiry, and returns the ID under which
    /// operators sign that format. The caller verifies the certificate afterwards.
    function _readExtension(bytes calldata, bytes32, bytes32 expiringId) internal virtual returns (bytes32) {
        return expiringId;
    }

    /// @dev Excludes executions from before this contract's deployment. A previous RemoteDeliveries may have delivered
    /// their results to the same consumer, and this contract has no record of those deliveries.
    function _earliestStart(Consumer memory consumer) internal view override returns (uint64) {
        return consumer.namedAt > DEPLOYED_AT ? consumer.namedAt : DEPLOYED_AT;
    }

    /// @dev Marks a result as delivered. As on the source chain, each result is delivered once, with one exception: if
    /// an old report reaches a consumer that has since been replaced, the new consumer can still receive the result.
    /// Tracking deliveries per consumer instead would let anyone replay all past results into a new consumer.
    function _markDelivered(Consumer memory consumer, CertifiedResult memory certified)
        internal
        virtual
        override
        returns (bool)
    {
        bytes32 key = _resultKey(certified.workflowId, certified.phaseIndex, certified.executionNumber);
        if (!super._markDelivered(consumer, certified)) {
            if (!_isPendingForNewConsumer(key, consumer.account, consumer.namedAt)) return false;
            _servedEarlier[key][_deliveries[key].consumer] = true;
        }
        _deliveries[key] = Delivery(consumer.account, consumer.namedAt, uint40(block.timestamp));
        return true;
    }

    function _isPendingForNewConsumer(bytes32 key, address consumer, uint40 namedAt) private view returns (bool) {
        Delivery memory latest = _deliveries[key];
        return latest.namedAt < namedAt && namedAt <= latest.deliveredAt && latest.consumer != consumer
            && !_servedEarlier[key][consumer];
    }

    function _resultKey(bytes32 workflowId, uint32 phaseIndex, uint256 number) private pure returns (bytes32) {
        return keccak256(abi.encode(workflowId, phaseIndex, number));
    }

    function _requireNotInFuture(uint64 time) private view {
        uint256 latest = block.timestamp + MAX_CLOCK_SKEW;
        if (time > latest) revert StartedInFuture(latest, time);
    }

    function _trustsStarter(address creator, address starter) internal view override returns (bool) {
        return creator != address(0) && creator == _startedFor && starter == _starter;
    }

    /// @dev Reverts unless a quorum of the latest operator table signed the report. Older tables are rejected, because
    /// their operators may have withdrawn their stake.
    function _requireCertified(
        OperatorSet memory operatorSet,
        bytes32 reportId,
        bytes32 reportHash,
        bytes memory certificate
    ) private {
        uint32 latestTable = verifier.latestReferenceTimestamp(operatorSet);
        bytes32 expectedHash = ReportDigests.messageHash(homeChain, reports, reportId, latestTable, reportHash);
        _requireCertificateMatches(certificate, latestTable, expectedHash);
        uint256[] memory weights = Certificates.verify(verifier, isEcdsa, operatorSet, certificate);
        uint256[] memory totals = verifier.getTotalStakeWeights(operatorSet, latestTable);
        Quorum.enforce(weights, totals, threshold, latestTable, Quorum.Limits(minStake(), maxTableAge()));
    }

    function _requireCertificateMatches(bytes memory certificate, uint32 latestTable, bytes32 expectedHash)
        private
        pure
    {
        (uint32 referenceTimestamp, bytes32 messageHash) = Certificates.header(certificate);
        if (referenceTimestamp != latestTable) {
            revert OtherTable(latestTable, referenceTimestamp);
        }
        if (messageHash != expectedHash) revert Errors.InvalidMessageHash(expectedHash, messageHash);
    }
}
