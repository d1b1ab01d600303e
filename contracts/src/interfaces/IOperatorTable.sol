// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {ISlasher} from "../adapters/ISlasher.sol";
import {BN254} from "../libraries/BN254.sol";
import {IBN254CertificateVerifier, OperatorSet} from "./IBN254CertificateVerifier.sol";
import {IKeyRegistrar} from "./IKeyRegistrar.sol";

/// @title Replacement for EigenLayer's BN254 certificate verifier on local networks, with its own operator registry
interface IOperatorTable is IBN254CertificateVerifier, IKeyRegistrar, ISlasher {
    // ── Types ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice A complete entry of a published operator table. Clients rebuild the Merkle tree and the aggregate key
    /// from these entries.
    struct OperatorEntry {
        address operator;
        BN254.G1Point pubkeyG1;
        BN254.G2Point pubkeyG2;
        uint256[] weights;
    }

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    error InvalidLength(uint256 expected, uint256 actual);
    error InvalidProofOfPossession(address operator);
    error KeyAlreadyRegistered(address operator);
    error NoStake(address avs, uint32 operatorSetId);
    error OperatorAlreadyRegistered(address operator);
    error OperatorNotRegistered(address operator);
    error OperatorSetNotConfigured(address avs, uint32 operatorSetId);
    error TooManyOperators(uint256 maximum);
    error WeightColumnsMismatch(uint256 expected, uint256 actual);
    error ZeroAddress();
    /// @notice Only the judge contract may slash operators. Submit the evidence to the judge.
    error NotTheJudge(address caller);
    /// @notice The operator has already been slashed for this evidence.
    error AlreadySlashed(bytes32 evidenceId);

    // ── Events ───────────────────────────────────────────────────────────────────────────────────────

    event OperatorRegistered(
        OperatorSet operatorSet, address indexed operator, BN254.G1Point pubkeyG1, BN254.G2Point pubkeyG2
    );
    event OperatorWeightsSet(OperatorSet operatorSet, address indexed operator, uint256[] weights);
    event OperatorDeregistered(OperatorSet operatorSet, address indexed operator);
    event JudgeSet(address judge);
    event OperatorSlashed(
        bytes32 indexed evidenceId, address indexed operator, OperatorSet operatorSet, string description
    );

    // ── Functions ────────────────────────────────────────────────────────────────────────────────────

    /// @notice Creates an operator set, or changes the number of seconds for which its tables stay valid (0: no
    /// expiry).
    /// Requirements: the caller is the owner.
    function configureOperatorSet(OperatorSet calldata operatorSet, uint32 maxStaleness) external;

    /// @notice Adds an operator to an operator set. The change takes effect with the next `publishTable`.
    /// Requirements: the caller is the owner; the set is configured; the operator is not a member yet; the key has
    /// never been registered in any set; `signature` is the key's signature of `calculateKeyRegistrationDigest`; the
    /// operator has the same number of weights as the other members.
    /// @param keyData abi.encode(g1X, g1Y, g2X[0], g2X[1], g2Y[0], g2Y[1]), imaginary parts first.
    /// @param signature The proof of possession: 64 bytes, X then Y.
    function registerOperator(
        OperatorSet calldata operatorSet,
        address operator,
        bytes calldata keyData,
        bytes calldata signature,
        uint256[] calldata weights
    ) external;

    /// @notice Changes an operator's stake weights. The change takes effect with the next `publishTable`.
    /// Requirements: the caller is the owner; the operator is a member of the set.
    function setWeights(OperatorSet calldata operatorSet, address operator, uint256[] calldata weights) external;

    /// @notice Removes an operator from the set with the next `publishTable`. The operator's key cannot be registered
    /// again.
    /// Requirements: the caller is the owner; the operator is a member of the set.
    function deregisterOperator(OperatorSet calldata operatorSet, address operator) external;

    /// @notice Sets the judge, the contract that may slash operators. Zero removes the judge.
    /// Requirements: the caller is the owner.
    function setJudge(address judge) external;

    /// @notice Publishes an immutable operator table of all members with non-zero weight. The reference timestamp is
    /// the current block's timestamp.
    /// Requirements: the caller is the owner; at least one operator has weight; no table with this timestamp exists.
    function publishTable(OperatorSet calldata operatorSet) external returns (uint32 referenceTimestamp);

    /// @notice Returns the entries of a published table in index order. Reverts with ReferenceTimestampDoesNotExist if
    /// there is no such table.
    function getOperatorTable(OperatorSet calldata operatorSet, uint32 referenceTimestamp)
        external
        view
        returns (OperatorEntry[] memory);

    /// @notice Returns the contract that may slash operators, or zero if there is none.
    function judge() external view returns (address);

    /// @notice Returns the current members of the operator set, in the order that the next table will use.
    function getOperators(OperatorSet calldata operatorSet) external view returns (address[] memory);

    /// @notice Returns an operator's current stake weights.
    function getWeights(OperatorSet calldata operatorSet, address operator) external view returns (uint256[] memory);

    /// @notice Returns the digest that a key signs to register. It follows EigenLayer's KeyRegistrar, with this
    /// contract's address in the domain.
    function calculateKeyRegistrationDigest(OperatorSet calldata operatorSet, address operator, bytes calldata keyData)
        external
        view
        returns (bytes32);
}
