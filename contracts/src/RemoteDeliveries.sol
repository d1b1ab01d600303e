// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ConsumerCalls} from "./ConsumerCalls.sol";
import {IBN254CertificateVerifier, IBN254CertificateVerifierTypes} from "./interfaces/IBN254CertificateVerifier.sol";
import {ICertificateVerifier, OperatorSet} from "./interfaces/ICertificateVerifier.sol";
import {IECDSACertificateVerifier, IECDSACertificateVerifierTypes} from "./interfaces/IECDSACertificateVerifier.sol";
import {Consumer, Report} from "./interfaces/IReports.sol";
import {CertifiedResult, IStarters} from "./interfaces/IResultConsumer.sol";
import {IWorkflowStateMachineErrors as Errors} from "./interfaces/IWorkflowStateMachine.sol";
import {Quorum} from "./libraries/Quorum.sol";
import {ReportDigests} from "./libraries/ReportDigests.sol";

/// @title Where another chain's certified results take effect
/// @notice Destination-chain counterpart of Deliveries. Accepts an unexpired report from any relayer if a stake quorum of one
///         operator set signed it, under the latest table that EigenLayer's verifier has on this chain. Everything that it trusts is
///         fixed at deployment, so nobody can change it, not even an account with the workflow creator's address on this chain.
///         This constructor derives the minimum stake and the maximum table age; RemoteDeliveriesWithLimits takes them as an argument.
contract RemoteDeliveries is ConsumerCalls, IStarters {
    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The threshold is a share of the stake, from 1 to 10,000 hundredths of a percent.
    error NotAThreshold(uint16 actual);
    /// @notice The report is for another chain: bring it there.
    error OtherChain(uint256 expected, uint256 actual);
    /// @notice Stake has another table by now: have operators sign by the one of `expected`.
    error OtherTable(uint32 expected, uint32 actual);
    /// @notice While a consumer acts on a result nothing else is delivered: bring it afterwards.
    error StillDelivering();
    /// @notice The report has expired: request a new one from an aggregator.
    error ReportExpired(uint256 expiresAt);
    /// @notice The report has a start time after `latest`, which is ahead of this chain's clock: retry when the clock has caught up.
    error StartedInFuture(uint256 latest, uint64 actual);

    // ── Constants and storage ────────────────────────────────────────────────────────────────────────

    /// @dev The most that the source chain's clock may be ahead of this chain's. Consumers order results by their start times, so
    ///      this is also the longest that a false report can block later results.
    uint256 private constant MAX_CLOCK_SKEW = 5 minutes;

    /// @dev The latest delivery of a result.
    struct Delivery {
        address consumer;
        uint40 namedAt;
        uint40 deliveredAt;
    }

    /// @notice The chain of the state machine.
    uint256 public immutable homeChain;
    /// @notice Whose word operators sign: the contract Reports there.
    address public immutable reports;
    /// @notice EigenLayer's verifier on this chain, of the operator set's curve.
    ICertificateVerifier public immutable verifier;
    bool public immutable isEcdsa;
    address public immutable avs;
    uint32 public immutable operatorSetId;
    /// @notice How much of the stake has to sign, in hundredths of a percent of each weight column.
    uint16 public immutable threshold;
    uint256 private immutable DEFAULT_MIN_STAKE;
    uint64 private immutable DEPLOYED_AT = uint64(block.timestamp);

    mapping(bytes32 resultKey => Delivery) private _deliveries;
    /// @dev The consumers that got a result before its latest delivery.
    mapping(bytes32 resultKey => mapping(address consumer => bool)) private _servedEarlier;

    /// @dev Of the result that a consumer is acting on: who started its execution, for whom; zero if nobody answers for it.
    address private transient _starter;
    address private transient _startedFor;
    bool private transient _isDelivering;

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

    // ── What happens ─────────────────────────────────────────────────────────────────────────────────

    /// @notice Has a consumer on this chain act on a result. Anybody may, and pays for it.
    /// @param report The encoded answer of Reports, followed by one word: the last second in which the report is valid.
    /// @param certificate The operators', for the verifier: whole, as if the verifier had seen nobody yet.
    /// Requirements: the report is for this chain (OtherChain), has not expired (ReportExpired) and has no start time in the future
    /// (StartedInFuture); a quorum (ThresholdNotMet) of the operator set's latest table (OtherTable) has signed it (InvalidMessageHash,
    /// and the verifier's errors); that table holds `minStake` (RequiredStakeNotMet) and is no older than `maxTableAge` (TableExpired);
    /// the consumer takes results (NotAConsumer), is still owed this one (AlreadyDelivered), gets all the gas that it may use
    /// (TooLittleGas), and succeeds (ConsumerFailed). For a contract written for CRE also: the execution was started by the workflow's
    /// creator or for them (StartedByStranger), not before the contract was named or this one deployed (StartedTooEarly), and no later
    /// one's result is in effect (OldResult).
    function deliver(bytes calldata report, bytes calldata certificate) external {
        if (_isDelivering) revert StillDelivering();
        Report memory told = abi.decode(report, (Report));
        if (told.chainId != block.chainid) revert OtherChain(told.chainId, block.chainid);
        uint256 expiresAt = uint256(bytes32(report[report.length - 32:]));
        if (block.timestamp > expiresAt) revert ReportExpired(expiresAt);
        CertifiedResult memory certified = told.certified;
        _requirePast(certified.startedAt);
        _requirePast(certified.phaseStartedAt);
        OperatorSet memory operatorSet = OperatorSet(avs, operatorSetId);
        bytes32 reportId = ReportDigests.expiringId(ReportDigests.reportId(operatorSet, told), expiresAt);
        _requireCertified(operatorSet, reportId, keccak256(report), certificate);
        _isDelivering = true;
        if (told.isOwnStart) (_starter, _startedFor) = (certified.initiator, certified.creator);
        _deliver(told.consumer, certified);
        (_starter, _startedFor, _isDelivering) = (address(0), address(0), false);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Whether the creator answers for what this account starts: known of the result alone that a consumer is acting on.
    function startsFor(address creator, address starter) external view returns (bool) {
        return _answersFor(creator, starter);
    }

    /// @notice `isDelivered` of 256 executions at once: bit n is about the one with the number 256 · word + n. This chain's events
    ///         would tell it, too, but whoever brings results follows the state machine's chain alone.
    function deliveredAmong(bytes32 workflowId, uint32 phaseIndex, uint256 word) external view returns (uint256) {
        return _deliveredAmong(workflowId, phaseIndex, word);
    }

    /// @notice `deliveredAmong`, without the results that the consumer named at `namedAt` can still get: those that a report for
    ///         its predecessor delivered after that time.
    function deliveredAmongFor(bytes32 workflowId, uint32 phaseIndex, uint256 word, address consumer, uint40 namedAt)
        external
        view
        returns (uint256 delivered)
    {
        delivered = _deliveredAmong(workflowId, phaseIndex, word);
        for (uint256 bit = 0; delivered >> bit != 0; ++bit) {
            if (delivered >> bit & 1 == 0) continue;
            bytes32 key = _resultKey(workflowId, phaseIndex, word * 256 + bit);
            if (_isOwedToSuccessor(key, consumer, namedAt)) delivered ^= 1 << bit;
        }
    }

    /// @notice The stake that an operator table must hold in its first weight column. By default, half of the operator set's
    ///         stake at deployment.
    function minStake() public view virtual returns (uint256) {
        return DEFAULT_MIN_STAKE;
    }

    /// @notice Seconds after its reference timestamp for which an operator table counts. By default, 10 days.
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

    /// @dev An earlier RemoteDeliveries may have delivered older results to the same consumer, and this one has no record of them.
    function _earliestStart(Consumer memory consumer) internal view override returns (uint64) {
        return consumer.namedAt > DEPLOYED_AT ? consumer.namedAt : DEPLOYED_AT;
    }

    /// @dev A result is delivered once, as on the source chain. The exception is a report that outlives its consumer's replacement:
    ///      that delivery does not count against the new consumer. Marks per consumer would instead let anybody replay every past
    ///      result into a new one.
    function _claim(Consumer memory consumer, CertifiedResult memory certified) internal override returns (bool) {
        bytes32 key = _resultKey(certified.workflowId, certified.phaseIndex, certified.executionNumber);
        if (!super._claim(consumer, certified)) {
            if (!_isOwedToSuccessor(key, consumer.account, consumer.namedAt)) return false;
            _servedEarlier[key][_deliveries[key].consumer] = true;
        }
        _deliveries[key] = Delivery(consumer.account, consumer.namedAt, uint40(block.timestamp));
        return true;
    }

    function _isOwedToSuccessor(bytes32 key, address consumer, uint40 namedAt) private view returns (bool) {
        Delivery memory latest = _deliveries[key];
        return latest.namedAt < namedAt && namedAt <= latest.deliveredAt && latest.consumer != consumer
            && !_servedEarlier[key][consumer];
    }

    function _resultKey(bytes32 workflowId, uint32 phaseIndex, uint256 number) private pure returns (bytes32) {
        return keccak256(abi.encode(workflowId, phaseIndex, number));
    }

    function _requirePast(uint64 time) private view {
        uint256 latest = block.timestamp + MAX_CLOCK_SKEW;
        if (time > latest) revert StartedInFuture(latest, time);
    }

    function _answersFor(address creator, address starter) internal view override returns (bool) {
        return creator != address(0) && creator == _startedFor && starter == _starter;
    }

    /// @dev An older table could be that of operators who have no stake any more.
    function _requireCertified(
        OperatorSet memory operatorSet,
        bytes32 reportId,
        bytes32 reportHash,
        bytes calldata certificate
    ) private {
        uint32 newest = verifier.latestReferenceTimestamp(operatorSet);
        bytes32 about = ReportDigests.messageHash(homeChain, reports, reportId, newest, reportHash);
        uint256[] memory weights;
        if (isEcdsa) {
            IECDSACertificateVerifierTypes.ECDSACertificate memory cert =
                abi.decode(certificate, (IECDSACertificateVerifierTypes.ECDSACertificate));
            _requireAbout(newest, about, cert.referenceTimestamp, cert.messageHash);
            (weights,) = IECDSACertificateVerifier(address(verifier)).verifyCertificate(operatorSet, cert);
        } else {
            IBN254CertificateVerifierTypes.BN254Certificate memory cert =
                abi.decode(certificate, (IBN254CertificateVerifierTypes.BN254Certificate));
            _requireAbout(newest, about, cert.referenceTimestamp, cert.messageHash);
            weights = IBN254CertificateVerifier(address(verifier)).verifyCertificate(operatorSet, cert);
        }
        uint256[] memory totals = verifier.getTotalStakeWeights(operatorSet, newest);
        Quorum.enforce(weights, totals, threshold, newest, Quorum.Limits(minStake(), maxTableAge()));
    }

    function _requireAbout(uint32 newest, bytes32 about, uint32 referenceTimestamp, bytes32 messageHash) private pure {
        if (referenceTimestamp != newest) revert OtherTable(newest, referenceTimestamp);
        if (messageHash != about) revert Errors.InvalidMessageHash(about, messageHash);
    }
}
