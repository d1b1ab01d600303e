// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Data types for trigger conditions and their evaluation
/// @notice A condition is the canonical encoding `abi.encode(TriggerConditionType, bytes params)`.
interface ITriggerConditionsTypes {
    /// @notice The type of a condition. The order must never change. Each type has its own ABI-encoded `params`:
    /// - NONE: empty. Always holds.
    /// - PRICE_THRESHOLD: (uint256 threshold, bool isGreater). The price is strictly above, or strictly below, the
    ///   threshold.
    /// - TIME_THRESHOLD: (uint256 timestamp). The block timestamp is at least `timestamp`.
    /// - DATA_HASH: (bytes32 hash). The keccak256 hash of the trigger data equals `hash`.
    /// - MULTI_SIG: (address[] signers, uint256 required). At least `required` signers approve the current attempt.
    /// - ORACLE_VALUE: (uint256 expected, uint256 tolerance). The value is within `tolerance` of `expected`.
    /// - BLOCK_THRESHOLD: (uint256 number). The block number is at least `number`.
    /// - RESULT_COMPARE: (uint32 phaseIndex, uint8 comparison, int256 value). A dependency's result satisfies the
    ///   comparison.
    /// - CHAIN_EVENT: (address emitter, bytes32[] topics). A matching log was emitted. A zero topic is a wildcard,
    ///   except in the first position.
    /// - ALL, ANY: (bytes[] conditions). All child conditions hold, or at least one does.
    /// - NOT: the encoded condition to negate.
    enum TriggerConditionType {
        NONE,
        PRICE_THRESHOLD,
        TIME_THRESHOLD,
        DATA_HASH,
        MULTI_SIG,
        ORACLE_VALUE,
        BLOCK_THRESHOLD,
        RESULT_COMPARE,
        CHAIN_EVENT,
        ALL,
        ANY,
        NOT
    }

    /// @notice The operator that compares a result with a value. The order must never change.
    enum Comparison {
        EQUAL,
        NOT_EQUAL,
        LESS,
        AT_MOST,
        GREATER,
        AT_LEAST
    }

    /// @notice The outcome of evaluating a condition from the results of the phase's dependencies alone. The order must
    /// never change.
    enum Decision {
        UNDECIDED,
        MET,
        UNMET
    }

    /// @notice The on-chain inputs to a condition, which do not depend on who supplies the trigger data.
    /// @param timestamp block.timestamp.
    /// @param blockNumber block.number.
    /// @param approvalDigest The EIP-712 digest that MULTI_SIG signers sign to approve this attempt.
    /// @param dependencies The indices of the conditional phase's dependencies.
    /// @param results The result of each dependency, in the same order. Only 32-byte results can be compared. In
    /// place of any other outcome there is one byte: 1 for a result of another length, and 0 for none. That entry is
    /// empty for a phase without `skipIfUnmet`, and in state machines before 0.9.0.
    /// @param present True for each dependency that has a 32-byte result.
    struct Facts {
        uint64 timestamp;
        uint64 blockNumber;
        bytes32 approvalDigest;
        uint32[] dependencies;
        bytes[] results;
        bool[] present;
    }
}

/// @title Errors for invalid trigger conditions and trigger data
interface ITriggerConditionsErrors is ITriggerConditionsTypes {
    // Conditions
    error TriggerTooLarge(uint256 maximum, uint256 actual);
    error TriggerTooDeep(uint256 maximum);
    error TriggerTooManyConditions(uint256 maximum);
    /// @notice The condition is not canonically encoded. Encode it exactly as `abi.encode` does.
    error TriggerMalformed();
    error TriggerUnknownType(uint8 conditionType);
    error TriggerChildrenOutOfRange(uint256 maximum, uint256 actual);
    /// @notice The threshold or expected value does not fit in an int256. Use a value of at most `maximum`.
    error TriggerValueOutOfRange(uint256 maximum, uint256 actual);
    error TriggerSignersOutOfRange(uint256 maximum, uint256 actual);
    error TriggerZeroSigner();
    error TriggerDuplicateSigner(address signer);
    error TriggerRequiredOutOfRange(uint256 maximum, uint256 actual);
    error TriggerUnknownComparison(uint8 comparison);
    /// @notice The condition reads the result of a phase that is not a dependency. Add that phase as a dependency.
    error TriggerUnknownDependency(uint32 phaseIndex);
    error TriggerTopicsOutOfRange(uint256 maximum, uint256 actual);
    /// @notice The first topic is zero. It identifies the event and cannot be a wildcard.
    error TriggerTopicZero();

    // Evaluation
    /// @notice The arrays in `facts` differ in length. Pass one result and one presence flag per dependency.
    error TriggerFactsMismatch(uint256 dependencies, uint256 results, uint256 present);
    /// @notice The trigger data does not have the encoding that the condition type requires.
    error TriggerDataMalformed();
    /// @notice Too little gas is left to check a contract account's approval. Raise the transaction's gas limit.
    error TriggerGasTooLow(uint256 minimum, uint256 actual);
}

/// @title Validates and evaluates the trigger conditions of conditional phases
/// @notice The contract is stateless. Each requirement below names the error raised if it is not met.
interface ITriggerConditions is ITriggerConditionsErrors {
    /// @notice Reverts unless the condition is valid for a phase with the given dependencies. Nested conditions are
    /// checked depth-first, from left to right.
    /// Requirements: at most MAX_CONDITION_BYTES (TriggerTooLarge); nesting depth at most MAX_DEPTH (TriggerTooDeep);
    /// at most MAX_CONDITIONS in total (TriggerTooManyConditions); canonical ABI encoding (TriggerMalformed); a known
    /// type (TriggerUnknownType). By type:
    /// - ALL, ANY: 1 to MAX_CHILDREN children (TriggerChildrenOutOfRange).
    /// - PRICE_THRESHOLD, ORACLE_VALUE: threshold or expected value at most MAX_VALUE (TriggerValueOutOfRange).
    /// - MULTI_SIG: 1 to MAX_SIGNERS signers (TriggerSignersOutOfRange), none zero (TriggerZeroSigner) or repeated
    ///   (TriggerDuplicateSigner); `required` between 1 and the number of signers (TriggerRequiredOutOfRange).
    /// - RESULT_COMPARE: a valid Comparison (TriggerUnknownComparison); the phase read is a dependency
    ///   (TriggerUnknownDependency).
    /// - CHAIN_EVENT: 1 to MAX_TOPICS topics (TriggerTopicsOutOfRange); the first topic is not zero (TriggerTopicZero).
    function check(bytes calldata condition, uint32[] calldata dependencies) external pure;

    /// @notice Returns true if the condition holds. `data` must be canonically ABI-encoded, and its format depends on
    /// the type:
    /// - PRICE_THRESHOLD, ORACLE_VALUE: (int256 value).
    /// - DATA_HASH: any bytes.
    /// - MULTI_SIG: (bytes[] approvals), in strictly ascending order of signer address. An EOA's approval is r ‖ s ‖ v,
    ///   with a low s and a v of 27, 28, 0 or 1. A contract account's approval is (address account, bytes signature),
    ///   checked through ERC-1271 with APPROVAL_GAS. A single invalid or unlisted approval makes the condition false.
    /// - CHAIN_EVENT: (address emitter, bytes32[] topics, bytes data), describing one log.
    /// - ALL, ANY: (bytes[] datas), with one element per child.
    /// - NOT: the data for the negated condition.
    /// Other types ignore `data`. With empty data, PRICE_THRESHOLD, ORACLE_VALUE, MULTI_SIG and CHAIN_EVENT are false.
    /// ALL and ANY evaluate every child, without short-circuiting.
    /// Requirements: `facts` has one result per dependency (TriggerFactsMismatch); the condition passes `check`; the
    /// data has the right format, with at most MAX_SIGNERS approvals, MAX_CONTRACT_SIGNATURE_BYTES per contract
    /// signature and MAX_TOPICS topics (TriggerDataMalformed); APPROVAL_GAS is available for each contract account
    /// (TriggerGasTooLow).
    function holds(bytes calldata condition, Facts calldata facts, bytes calldata data) external view returns (bool);

    /// @notice Evaluates a condition from dependency results alone, in three-valued logic. NONE is MET, and
    /// RESULT_COMPARE is MET or UNMET. NOT, ALL and ANY combine their children: one UNMET child decides ALL, and one
    /// MET child decides ANY. Two CHAIN_EVENT filters of the zero address stand for facts about a dependency. Their
    /// third topic is 2^255 plus its index. With the first topic of `Delivered`, the filter is UNMET if the dependency
    /// has no result. With keccak256("Hourglass: the phase has a result"), it is MET or UNMET. All else is UNDECIDED.
    /// Requirements: the condition passes `check` with these dependencies.
    function decide(bytes calldata condition, Facts calldata facts) external pure returns (Decision);
}
