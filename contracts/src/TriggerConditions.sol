// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IERC1271} from "@openzeppelin/contracts/interfaces/IERC1271.sol";
import {ECDSA} from "@openzeppelin/contracts/utils/cryptography/ECDSA.sol";

import {ITriggerConditions} from "./interfaces/ITriggerConditions.sol";
import {StrictAbi} from "./libraries/StrictAbi.sol";

/// @title Validates and evaluates trigger conditions
/// @notice State machines call this stateless contract to validate a condition at registration, and to evaluate it when
/// a phase is triggered. Operators apply the same rules off-chain, so no outcome depends on the caller or on the gas
/// supplied.
contract TriggerConditions is ITriggerConditions {
    using StrictAbi for bytes;

    // ── Constants ────────────────────────────────────────────────────────────────────────────────────

    uint256 public constant MAX_CONDITION_BYTES = 2_048;
    /// @notice The maximum nesting depth. A condition without children has depth 1.
    uint256 public constant MAX_DEPTH = 4;
    /// @notice The maximum number of nodes in a condition tree, including ALL, ANY and NOT.
    uint256 public constant MAX_CONDITIONS = 16;
    uint256 public constant MAX_CHILDREN = 8;
    uint256 public constant MAX_SIGNERS = 32;
    /// @notice The maximum number of topics in a CHAIN_EVENT condition, which equals the EVM's limit for a log.
    uint256 public constant MAX_TOPICS = 4;
    uint256 public constant MAX_VALUE = uint256(type(int256).max);
    /// @notice The gas that a contract account gets to check one approval.
    uint256 public constant APPROVAL_GAS = 500_000;
    /// @notice The maximum length of a contract account's signature, in bytes.
    uint256 public constant MAX_CONTRACT_SIGNATURE_BYTES = 2_048;

    uint256 private constant WORD = StrictAbi.WORD;
    uint256 private constant SIGNATURE_BYTES = 65;
    uint256 private constant DELEGATION_BYTES = 23;
    uint8 private constant V_OFFSET = 27;
    /// @dev A call forwards at most 63/64 of the remaining gas (EIP-150). The rest covers the call's own cost.
    uint256 private constant GAS_BEFORE_APPROVAL = APPROVAL_GAS * 64 / 63 + 20_000;
    bytes32 private constant DELIVERED = keccak256("Delivered(bytes32,uint32,address)");
    bytes32 private constant HAS_RESULT = keccak256("Hourglass: the phase has a result");
    /// @dev Added to a phase's index in a topic, because zero is a wildcard.
    uint256 private constant PHASE_OFFSET = 1 << 255;
    bytes4 private constant MALFORMED = TriggerMalformed.selector;
    bytes4 private constant DATA_MALFORMED = TriggerDataMalformed.selector;

    // ── Entry points ─────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc ITriggerConditions
    function check(bytes calldata condition, uint32[] calldata dependencies) external pure {
        _check(condition, dependencies);
    }

    /// @inheritdoc ITriggerConditions
    function holds(bytes calldata condition, Facts calldata facts, bytes calldata data) external view returns (bool) {
        uint256 count = facts.dependencies.length;
        if (facts.results.length != count || facts.present.length != count) {
            revert TriggerFactsMismatch(count, facts.results.length, facts.present.length);
        }
        _check(condition, facts.dependencies);
        return _holds(condition, facts, data);
    }

    /// @inheritdoc ITriggerConditions
    function decide(bytes calldata condition, Facts calldata facts) external pure returns (Decision) {
        return _decide(condition, facts);
    }

    // ── Validation ───────────────────────────────────────────────────────────────────────────────────

    function _check(bytes calldata condition, uint32[] calldata dependencies) private pure {
        if (condition.length > MAX_CONDITION_BYTES) revert TriggerTooLarge(MAX_CONDITION_BYTES, condition.length);
        _checkNode(condition, dependencies, 1, 0);
    }

    /// @dev Validates a condition and its children. `seen` is the number of nodes visited so far; the function returns
    /// the updated count.
    function _checkNode(bytes calldata condition, uint32[] calldata dependencies, uint256 depth, uint256 seen)
        private
        pure
        returns (uint256)
    {
        if (depth > MAX_DEPTH) revert TriggerTooDeep(MAX_DEPTH);
        if (++seen > MAX_CONDITIONS) revert TriggerTooManyConditions(MAX_CONDITIONS);
        (TriggerConditionType kind, bytes calldata params) = _decode(condition);
        if (kind == TriggerConditionType.NOT) return _checkNode(params, dependencies, depth + 1, seen);
        if (kind == TriggerConditionType.ALL || kind == TriggerConditionType.ANY) {
            bytes[] calldata children = params.asList(MALFORMED);
            if (children.length == 0 || children.length > MAX_CHILDREN) {
                revert TriggerChildrenOutOfRange(MAX_CHILDREN, children.length);
            }
            for (uint256 i = 0; i < children.length; ++i) {
                seen = _checkNode(children[i], dependencies, depth + 1, seen);
            }
            return seen;
        }
        _checkLeaf(kind, params, dependencies);
        return seen;
    }

    function _decode(bytes calldata condition) private pure returns (TriggerConditionType, bytes calldata) {
        uint256 kind = condition.wordAt(0, MALFORMED);
        StrictAbi.ensure(kind <= type(uint8).max, MALFORMED);
        StrictAbi.ensure(condition.wordAt(WORD, MALFORMED) == 2 * WORD, MALFORMED);
        (bytes calldata params, uint256 end) = condition.bytesAt(2 * WORD, MALFORMED);
        StrictAbi.ensure(end == condition.length, MALFORMED);
        if (kind > uint256(type(TriggerConditionType).max)) revert TriggerUnknownType(uint8(kind));
        return (TriggerConditionType(kind), params);
    }

    function _checkLeaf(TriggerConditionType kind, bytes calldata params, uint32[] calldata dependencies) private pure {
        if (kind == TriggerConditionType.MULTI_SIG) {
            _checkMultiSig(params);
        } else if (kind == TriggerConditionType.CHAIN_EVENT) {
            _checkChainEvent(params);
        } else if (kind == TriggerConditionType.RESULT_COMPARE) {
            _checkResultCompare(params, dependencies);
        } else if (kind == TriggerConditionType.PRICE_THRESHOLD) {
            StrictAbi.ensure(params.length == 2 * WORD, MALFORMED);
            StrictAbi.ensure(params.wordAt(WORD, MALFORMED) <= 1, MALFORMED);
            _checkValue(params.wordAt(0, MALFORMED));
        } else if (kind == TriggerConditionType.ORACLE_VALUE) {
            StrictAbi.ensure(params.length == 2 * WORD, MALFORMED);
            _checkValue(params.wordAt(0, MALFORMED));
        } else {
            // TIME_THRESHOLD, BLOCK_THRESHOLD and DATA_HASH take one word. NONE takes no parameters.
            StrictAbi.ensure(params.length == (kind == TriggerConditionType.NONE ? 0 : WORD), MALFORMED);
        }
    }

    function _checkValue(uint256 value) private pure {
        if (value > MAX_VALUE) revert TriggerValueOutOfRange(MAX_VALUE, value);
    }

    function _checkMultiSig(bytes calldata params) private pure {
        StrictAbi.ensure(params.wordAt(0, MALFORMED) == 2 * WORD, MALFORMED);
        uint256 required = params.wordAt(WORD, MALFORMED);
        (bytes32[] calldata signers, uint256 end) = params.wordsAt(2 * WORD, MALFORMED);
        StrictAbi.ensure(end == params.length, MALFORMED);
        for (uint256 i = 0; i < signers.length; ++i) {
            StrictAbi.ensure(uint256(signers[i]) <= type(uint160).max, MALFORMED);
        }
        if (signers.length == 0 || signers.length > MAX_SIGNERS) {
            revert TriggerSignersOutOfRange(MAX_SIGNERS, signers.length);
        }
        for (uint256 i = 0; i < signers.length; ++i) {
            bytes32 signer = signers[i];
            if (signer == 0) revert TriggerZeroSigner();
            for (uint256 j = 0; j < i; ++j) {
                if (signers[j] == signer) revert TriggerDuplicateSigner(address(uint160(uint256(signer))));
            }
        }
        if (required == 0 || required > signers.length) revert TriggerRequiredOutOfRange(signers.length, required);
    }

    function _checkChainEvent(bytes calldata params) private pure {
        params.addressAt(0, MALFORMED);
        StrictAbi.ensure(params.wordAt(WORD, MALFORMED) == 2 * WORD, MALFORMED);
        (bytes32[] calldata topics, uint256 end) = params.wordsAt(2 * WORD, MALFORMED);
        StrictAbi.ensure(end == params.length, MALFORMED);
        if (topics.length == 0 || topics.length > MAX_TOPICS) {
            revert TriggerTopicsOutOfRange(MAX_TOPICS, topics.length);
        }
        if (topics[0] == 0) revert TriggerTopicZero();
    }

    function _checkResultCompare(bytes calldata params, uint32[] calldata dependencies) private pure {
        StrictAbi.ensure(params.length == 3 * WORD, MALFORMED);
        uint256 phaseIndex = params.wordAt(0, MALFORMED);
        uint256 comparison = params.wordAt(WORD, MALFORMED);
        StrictAbi.ensure(phaseIndex <= type(uint32).max && comparison <= type(uint8).max, MALFORMED);
        if (comparison > uint256(type(Comparison).max)) revert TriggerUnknownComparison(uint8(comparison));
        for (uint256 i = 0; i < dependencies.length; ++i) {
            if (dependencies[i] == phaseIndex) return;
        }
        revert TriggerUnknownDependency(uint32(phaseIndex));
    }

    // ── Evaluation ───────────────────────────────────────────────────────────────────────────────────
    // These functions assume that the condition has passed `_check`.

    function _holds(bytes calldata condition, Facts calldata facts, bytes calldata data) private view returns (bool) {
        (TriggerConditionType kind, bytes calldata params) = _decode(condition);
        if (kind == TriggerConditionType.NONE) return true;
        if (kind == TriggerConditionType.TIME_THRESHOLD) return facts.timestamp >= params.wordAt(0, MALFORMED);
        if (kind == TriggerConditionType.BLOCK_THRESHOLD) return facts.blockNumber >= params.wordAt(0, MALFORMED);
        if (kind == TriggerConditionType.DATA_HASH) return uint256(keccak256(data)) == params.wordAt(0, MALFORMED);
        if (kind == TriggerConditionType.RESULT_COMPARE) return _compareResult(params, facts);
        if (kind == TriggerConditionType.NOT) return !_holds(params, facts, data);
        if (kind == TriggerConditionType.ALL || kind == TriggerConditionType.ANY) {
            return _evaluateChildren(params, facts, data, kind == TriggerConditionType.ALL);
        }
        if (data.length == 0) return false;
        if (kind == TriggerConditionType.MULTI_SIG) return _isApproved(params, facts.approvalDigest, data);
        if (kind == TriggerConditionType.CHAIN_EVENT) return _matchesLog(params, data);
        StrictAbi.ensure(data.length == WORD, DATA_MALFORMED);
        int256 value = int256(data.wordAt(0, DATA_MALFORMED));
        int256 target = int256(params.wordAt(0, MALFORMED));
        uint256 last = params.wordAt(WORD, MALFORMED);
        if (kind == TriggerConditionType.ORACLE_VALUE) return _distance(value, target) <= last;
        return last == 0 ? value < target : value > target;
    }

    function _evaluateChildren(bytes calldata params, Facts calldata facts, bytes calldata data, bool all)
        private
        view
        returns (bool)
    {
        bytes[] calldata children = params.asList(MALFORMED);
        bytes[] calldata datas = data.asList(DATA_MALFORMED);
        StrictAbi.ensure(datas.length == children.length, DATA_MALFORMED);
        uint256 holding = 0;
        for (uint256 i = 0; i < children.length; ++i) {
            // Do not short-circuit, so that malformed data always reverts.
            if (_holds(children[i], facts, datas[i])) ++holding;
        }
        return all ? holding == children.length : holding != 0;
    }

    function _decide(bytes calldata condition, Facts calldata facts) private pure returns (Decision) {
        (TriggerConditionType kind, bytes calldata params) = _decode(condition);
        if (kind == TriggerConditionType.NONE) return Decision.MET;
        if (kind == TriggerConditionType.RESULT_COMPARE) {
            return _compareResult(params, facts) ? Decision.MET : Decision.UNMET;
        }
        if (kind == TriggerConditionType.CHAIN_EVENT) return _decideAboutDependency(params, facts);
        if (kind == TriggerConditionType.NOT) return _opposite(_decide(params, facts));
        if (kind != TriggerConditionType.ALL && kind != TriggerConditionType.ANY) return Decision.UNDECIDED;
        // One UNMET child decides ALL, and one MET child decides ANY.
        Decision decisive = kind == TriggerConditionType.ALL ? Decision.UNMET : Decision.MET;
        Decision decision = _opposite(decisive);
        bytes[] calldata children = params.asList(MALFORMED);
        for (uint256 i = 0; i < children.length; ++i) {
            Decision childDecision = _decide(children[i], facts);
            if (childDecision == decisive) return decisive;
            if (childDecision == Decision.UNDECIDED) decision = childDecision;
        }
        return decision;
    }

    /// @dev Decides the event filters that stand for a dependency's result or its delivery. No log has the zero address.
    function _decideAboutDependency(bytes calldata params, Facts calldata facts) private pure returns (Decision) {
        (bytes32[] calldata topics,) = params.wordsAt(2 * WORD, MALFORMED);
        if (params.wordAt(0, MALFORMED) != 0 || topics.length < 3 || topics[1] != 0) return Decision.UNDECIDED;
        bool isResultTest = topics[0] == HAS_RESULT && topics.length == 3;
        if (!isResultTest && topics[0] != DELIVERED) return Decision.UNDECIDED;
        for (uint256 i = 0; i < facts.dependencies.length; ++i) {
            bytes calldata result = facts.results[i];
            if (uint256(topics[2]) != PHASE_OFFSET + facts.dependencies[i] || result.length == 0) continue;
            if (!facts.present[i] && result[0] == 0) return Decision.UNMET;
            if (isResultTest) return Decision.MET;
        }
        return Decision.UNDECIDED;
    }

    function _opposite(Decision decision) private pure returns (Decision) {
        if (decision == Decision.UNDECIDED) return decision;
        return decision == Decision.MET ? Decision.UNMET : Decision.MET;
    }

    function _compareResult(bytes calldata params, Facts calldata facts) private pure returns (bool) {
        uint256 phaseIndex = params.wordAt(0, MALFORMED);
        uint256 i = 0;
        while (facts.dependencies[i] != phaseIndex) ++i;
        bytes calldata result = facts.results[i];
        if (!facts.present[i] || result.length != WORD) return false;
        int256 left = int256(uint256(bytes32(result)));
        int256 right = int256(params.wordAt(2 * WORD, MALFORMED));
        Comparison comparison = Comparison(params.wordAt(WORD, MALFORMED));
        if (comparison == Comparison.EQUAL) return left == right;
        if (comparison == Comparison.NOT_EQUAL) return left != right;
        if (comparison == Comparison.LESS) return left < right;
        if (comparison == Comparison.AT_MOST) return left <= right;
        if (comparison == Comparison.GREATER) return left > right;
        return left >= right;
    }

    function _isApproved(bytes calldata params, bytes32 digest, bytes calldata data) private view returns (bool) {
        bytes[] calldata approvals = data.asList(DATA_MALFORMED);
        StrictAbi.ensure(approvals.length <= MAX_SIGNERS, DATA_MALFORMED);
        for (uint256 i = 0; i < approvals.length; ++i) {
            if (approvals[i].length != SIGNATURE_BYTES) _decodeContractApproval(approvals[i]);
        }
        // Check the count first, because signature recovery is the expensive step.
        if (approvals.length < params.wordAt(WORD, MALFORMED)) return false;
        (bytes32[] calldata signers,) = params.wordsAt(2 * WORD, MALFORMED);
        address last = address(0);
        for (uint256 i = 0; i < approvals.length; ++i) {
            last = _nextApprover(signers, last, digest, approvals[i]);
            if (last == address(0)) return false;
        }
        return true;
    }

    /// @dev Returns the approval's signer, or zero if the approval is invalid or its signer is unlisted or not above
    /// `last`. A contract account is called only after these checks, so only listed accounts run, each at most once per
    /// list.
    function _nextApprover(bytes32[] calldata signers, address last, bytes32 digest, bytes calldata approval)
        private
        view
        returns (address signer)
    {
        bool isContract = approval.length != SIGNATURE_BYTES;
        if (isContract) (signer, approval) = _decodeContractApproval(approval);
        else signer = _recover(digest, approval);
        if (signer <= last || !_isListed(signers, signer)) return address(0);
        if (isContract && !_accepts(signer, digest, approval)) return address(0);
    }

    function _decodeContractApproval(bytes calldata approval) private pure returns (address, bytes calldata) {
        StrictAbi.ensure(approval.wordAt(WORD, DATA_MALFORMED) == 2 * WORD, DATA_MALFORMED);
        (bytes calldata signature, uint256 end) = approval.bytesAt(2 * WORD, DATA_MALFORMED);
        StrictAbi.ensure(end == approval.length && signature.length <= MAX_CONTRACT_SIGNATURE_BYTES, DATA_MALFORMED);
        return (approval.addressAt(0, DATA_MALFORMED), signature);
    }

    /// @dev Recovers the signer, or returns zero for an invalid signature. Accepts a v of 0 or 1, which some hardware
    /// wallets produce.
    function _recover(bytes32 digest, bytes calldata signature) private pure returns (address signer) {
        uint8 v = uint8(signature[2 * WORD]);
        (signer,,) =
            ECDSA.tryRecover(digest, v < 2 ? v + V_OFFSET : v, bytes32(signature), bytes32(signature[WORD:2 * WORD]));
    }

    /// @dev Checks a contract signature through ERC-1271. The account always gets exactly APPROVAL_GAS, so the caller's
    /// gas limit cannot change the outcome. Only one word of return data is copied, to prevent return bombs.
    function _accepts(address account, bytes32 digest, bytes calldata signature) private view returns (bool accepts) {
        // Reject accounts without code: the identity precompile would echo the selector, which is also ERC-1271's magic
        // value.
        uint256 codeSize = account.code.length;
        if (codeSize == 0) return false;
        // An EIP-7702 delegated account must approve with its own key. Only delegations start with 0xef (EIP-3541).
        if (codeSize == DELEGATION_BYTES && account.code[0] == 0xef) return false;
        bytes memory request = abi.encodeCall(IERC1271.isValidSignature, (digest, signature));
        bytes32 accepted = IERC1271.isValidSignature.selector;
        if (gasleft() < GAS_BEFORE_APPROVAL) revert TriggerGasTooLow(GAS_BEFORE_APPROVAL, gasleft());
        assembly ("memory-safe") {
            let success := staticcall(APPROVAL_GAS, account, add(request, 0x20), mload(request), 0, 0x20)
            accepts := and(success, and(gt(returndatasize(), 0x1f), eq(mload(0), accepted)))
        }
    }

    function _isListed(bytes32[] calldata signers, address signer) private pure returns (bool) {
        bytes32 wanted = bytes32(uint256(uint160(signer)));
        for (uint256 i = 0; i < signers.length; ++i) {
            if (signers[i] == wanted) return true;
        }
        return false;
    }

    function _matchesLog(bytes calldata params, bytes calldata data) private pure returns (bool) {
        address emitter = data.addressAt(0, DATA_MALFORMED);
        StrictAbi.ensure(data.wordAt(WORD, DATA_MALFORMED) == 3 * WORD, DATA_MALFORMED);
        (bytes32[] calldata topics, uint256 cursor) = data.wordsAt(3 * WORD, DATA_MALFORMED);
        StrictAbi.ensure(data.wordAt(2 * WORD, DATA_MALFORMED) == cursor, DATA_MALFORMED);
        (, cursor) = data.bytesAt(cursor, DATA_MALFORMED);
        StrictAbi.ensure(cursor == data.length && topics.length <= MAX_TOPICS, DATA_MALFORMED);

        (bytes32[] calldata filters,) = params.wordsAt(2 * WORD, MALFORMED);
        if (emitter != params.addressAt(0, MALFORMED) || topics.length < filters.length) return false;
        for (uint256 i = 0; i < filters.length; ++i) {
            if (filters[i] != 0 && filters[i] != topics[i]) return false;
        }
        return true;
    }

    function _distance(int256 left, int256 right) private pure returns (uint256) {
        unchecked {
            // Two int256 values differ by less than 2^256, so the wrapping subtraction is exact.
            return left > right ? uint256(left) - uint256(right) : uint256(right) - uint256(left);
        }
    }
}
