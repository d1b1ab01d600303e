// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {AccessControl} from "@openzeppelin/contracts/access/AccessControl.sol";
import {IERC20} from "@openzeppelin/contracts/token/ERC20/IERC20.sol";
import {SafeERC20} from "@openzeppelin/contracts/token/ERC20/utils/SafeERC20.sol";

import {IBN254CertificateVerifier, IBN254CertificateVerifierTypes} from "../interfaces/IBN254CertificateVerifier.sol";
import {OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IKeyRegistrar} from "../interfaces/IKeyRegistrar.sol";
import {OperatorInfoTree} from "../libraries/OperatorInfoTree.sol";
import {IRewardsCoordinatorDirected} from "./IRewardsCoordinatorDirected.sol";
import {ParticipationLedger} from "./ParticipationLedger.sol";

/// @title Submits EigenLayer rewards to operators in proportion to the phases that they signed
/// @notice The AVS authorizes this contract to call the RewardsCoordinator on its behalf, and funds it with tokens.
/// Each signed phase is rewarded once, with the operator's stake weight multiplied by the rate.
contract ParticipationRewards is AccessControl {
    using SafeERC20 for IERC20;

    // ── Types ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice An operator's table entry, with a Merkle proof against the root stored in the verifier.
    struct Row {
        uint32 operatorIndex;
        IBN254CertificateVerifierTypes.BN254OperatorInfo info;
        bytes proof;
    }

    /// @notice The reward period reported to the coordinator, and the strategies by which stakers share the rewards.
    struct Period {
        uint32 startTimestamp;
        uint32 duration;
        IRewardsCoordinatorDirected.StrategyAndMultiplier[] strategiesAndMultipliers;
        string description;
    }

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The Merkle proof for this entry does not match the operator table's root. Rebuild the proof from that
    /// table.
    error InvalidOperatorProof(uint32 operatorIndex);
    /// @notice The key registrar has no operator for this key. Check the operator's key registration.
    error UnknownSigningKey(uint256 x, uint256 y);
    /// @notice The operator has no unrewarded phases, or its reward rounds to zero. Remove its row.
    error NothingToReward(uint32 operatorIndex);
    /// @notice The rows are not in strictly ascending order of operator address. Sort them.
    error OperatorsNotAscending(address previous, address next);
    /// @notice The list of rows is empty. Pass at least one operator.
    error NobodyToReward();
    /// @notice The period's start or duration is not a multiple of the coordinator's interval, or the duration is zero.
    /// Align the period to `interval`.
    error NotAMultiple(uint256 interval, uint256 given);
    /// @notice The reward period has not ended. Use a period in the past.
    error PeriodNotOver(uint256 end, uint256 now_);
    /// @notice The contract's token balance does not cover the rewards. Transfer more tokens to it.
    error TooLittleHeld(uint256 needed, uint256 held);

    // ── Events ───────────────────────────────────────────────────────────────────────────────────────

    event RateSet(uint256 rate);
    event Rewarded(bytes32 indexed tableKey, address indexed operator, uint256 phases, uint256 amount);

    // ── Storage ──────────────────────────────────────────────────────────────────────────────────────

    uint256 private constant RATE_SCALE = 1e18;
    bytes32 public constant REPORTER_ROLE = keccak256("REPORTER_ROLE");

    ParticipationLedger public immutable ledger;
    IBN254CertificateVerifier public immutable verifier;
    IKeyRegistrar public immutable keyRegistrar;
    IRewardsCoordinatorDirected public immutable coordinator;
    IERC20 public immutable token;

    /// @notice The reward per signed phase, in token units per 1e18 of stake weight.
    uint256 public rate;
    /// @notice The number of an operator's signed phases that have already been rewarded.
    mapping(bytes32 tableKey => mapping(uint32 operatorIndex => uint256)) public rewardedPhases;

    constructor(
        ParticipationLedger ledger_,
        IKeyRegistrar keyRegistrar_,
        IRewardsCoordinatorDirected coordinator_,
        IERC20 token_,
        address admin
    ) {
        ledger = ledger_;
        verifier = ledger_.verifier();
        keyRegistrar = keyRegistrar_;
        coordinator = coordinator_;
        token = token_;
        _grantRole(DEFAULT_ADMIN_ROLE, admin);
    }

    // ── Administration ───────────────────────────────────────────────────────────────────────────────

    function setRate(uint256 rate_) external onlyRole(DEFAULT_ADMIN_ROLE) {
        rate = rate_;
        emit RateSet(rate_);
    }

    /// @notice Withdraws reward tokens from this contract. Only an admin may call this function.
    function withdraw(address to, uint256 amount) external onlyRole(DEFAULT_ADMIN_ROLE) {
        token.safeTransfer(to, amount);
    }

    // ── Rewards ──────────────────────────────────────────────────────────────────────────────────────

    /// @notice Submits rewards for the given operators' signed, unrewarded phases under one operator table.
    /// Requirements: the caller has REPORTER_ROLE; the period is aligned to the coordinator's interval and has ended;
    /// the rows have valid proofs and are in strictly ascending order of operator address; each operator has a non-zero
    /// reward; the token balance covers the total; the coordinator accepts the submission.
    function reward(
        OperatorSet calldata operatorSet,
        uint32 referenceTimestamp,
        Row[] calldata rows,
        Period calldata period
    ) external onlyRole(REPORTER_ROLE) returns (uint256 total) {
        _requirePast(period);
        if (rows.length == 0) revert NobodyToReward();
        IRewardsCoordinatorDirected.OperatorReward[] memory rewards =
            new IRewardsCoordinatorDirected.OperatorReward[](rows.length);
        bytes32 root = verifier.getOperatorSetInfo(operatorSet, referenceTimestamp).operatorInfoTreeRoot;
        uint256 count = verifier.getOperatorCount(operatorSet, referenceTimestamp);
        address previous = address(0);
        for (uint256 i = 0; i < rows.length; ++i) {
            _requireRow(root, count, rows[i]);
            address operator = _operatorOf(operatorSet, rows[i].info);
            if (operator <= previous) revert OperatorsNotAscending(previous, operator);
            previous = operator;
            rewards[i] = IRewardsCoordinatorDirected.OperatorReward(
                operator, _accrueReward(operatorSet, referenceTimestamp, rows[i], operator)
            );
            total += rewards[i].amount;
        }
        uint256 held = token.balanceOf(address(this));
        if (held < total) revert TooLittleHeld(total, held);
        token.forceApprove(address(coordinator), total);
        coordinator.createOperatorDirectedOperatorSetRewardsSubmission(operatorSet, _submission(period, rewards));
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Computes an operator's outstanding reward and marks those phases as rewarded.
    function _accrueReward(
        OperatorSet calldata operatorSet,
        uint32 referenceTimestamp,
        Row calldata row,
        address operator
    ) private returns (uint256 amount) {
        bytes32 key = ledger.tableKeyOf(operatorSet, referenceTimestamp);
        uint256 signed = ledger.signedBy(operatorSet, referenceTimestamp, row.operatorIndex);
        uint256 phases = signed - rewardedPhases[key][row.operatorIndex];
        amount = phases * row.info.weights[0] * rate / RATE_SCALE;
        if (amount == 0) revert NothingToReward(row.operatorIndex);
        rewardedPhases[key][row.operatorIndex] = signed;
        emit Rewarded(key, operator, phases, amount);
    }

    function _requirePast(Period calldata period) private view {
        uint256 interval = coordinator.CALCULATION_INTERVAL_SECONDS();
        if (period.startTimestamp % interval != 0) revert NotAMultiple(interval, period.startTimestamp);
        if (period.duration == 0 || period.duration % interval != 0) revert NotAMultiple(interval, period.duration);
        uint256 end = uint256(period.startTimestamp) + period.duration;
        if (end >= block.timestamp) revert PeriodNotOver(end, block.timestamp);
    }

    function _requireRow(bytes32 root, uint256 count, Row calldata row) private pure {
        bytes32 leaf = OperatorInfoTree.leafOf(row.info);
        if (!OperatorInfoTree.includes(root, count, leaf, row.operatorIndex, row.proof)) {
            revert InvalidOperatorProof(row.operatorIndex);
        }
    }

    function _operatorOf(
        OperatorSet calldata operatorSet,
        IBN254CertificateVerifierTypes.BN254OperatorInfo calldata info
    ) private view returns (address operator) {
        (operator,) = keyRegistrar.getOperatorFromSigningKey(operatorSet, abi.encode(info.pubkey));
        if (operator == address(0)) revert UnknownSigningKey(info.pubkey.X, info.pubkey.Y);
    }

    function _submission(Period calldata period, IRewardsCoordinatorDirected.OperatorReward[] memory rewards)
        private
        view
        returns (IRewardsCoordinatorDirected.OperatorDirectedRewardsSubmission[] memory submissions)
    {
        submissions = new IRewardsCoordinatorDirected.OperatorDirectedRewardsSubmission[](1);
        submissions[0] = IRewardsCoordinatorDirected.OperatorDirectedRewardsSubmission(
            period.strategiesAndMultipliers, token, rewards, period.startTimestamp, period.duration, period.description
        );
    }
}
