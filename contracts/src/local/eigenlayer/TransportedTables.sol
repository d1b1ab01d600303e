// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {OperatorSet} from "../../interfaces/ICertificateVerifier.sol";
import {OperatorTable} from "../OperatorTable.sol";
import {IBN254TableCalculator, IOperatorTableUpdaterReads} from "./ILocalCore.sol";

/// @title Local certificate verifier that, like EigenLayer's, receives transported tables and stores only their
/// summaries
/// @notice The contract is also its own table updater, and its owner acts as the transporter. Use it only in tests and
/// on local networks.
contract TransportedTables is OperatorTable, IOperatorTableUpdaterReads {
    // ── Storage ──────────────────────────────────────────────────────────────────────────────────────

    mapping(uint32 referenceTimestamp => uint32 blockNumber) private _referenceBlocks;
    mapping(uint32 referenceTimestamp => bool) private _disabled;

    constructor(address owner_) OperatorTable(owner_) {}

    // ── Table transport (owner only) ─────────────────────────────────────────────────────────────────

    /// @notice Stores the operator table that the calculator computes now, with the current block's timestamp as its
    /// reference timestamp.
    function transport(OperatorSet calldata operatorSet, IBN254TableCalculator calculator, uint32 maxStaleness)
        external
        onlyOwner
        returns (uint32 referenceTimestamp)
    {
        referenceTimestamp = uint32(block.timestamp);
        BN254OperatorSetInfo memory info = calculator.calculateOperatorTable(operatorSet);
        store(operatorSet, info, referenceTimestamp, uint32(block.number), maxStaleness);
    }

    /// @notice Stores an operator table that was computed at a block of the stake chain, which may be another chain.
    function store(
        OperatorSet calldata operatorSet,
        BN254OperatorSetInfo memory info,
        uint32 referenceTimestamp,
        uint32 referenceBlock,
        uint32 maxStaleness
    ) public onlyOwner {
        Set storage set = _sets[_keyOf(operatorSet)];
        if (referenceTimestamp <= set.latestReferenceTimestamp) revert TableUpdateStale();
        set.configured = true;
        set.maxStaleness = maxStaleness;
        set.latestReferenceTimestamp = referenceTimestamp;
        _referenceBlocks[referenceTimestamp] = referenceBlock;
        _tables[_keyOf(operatorSet)][referenceTimestamp].info = info;
        emit TableUpdated(operatorSet, referenceTimestamp, info);
    }

    /// @notice Disables the table root with this reference timestamp, so that certificates under it are rejected.
    function disableRoot(uint32 referenceTimestamp) external onlyOwner {
        _disabled[referenceTimestamp] = true;
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IOperatorTableUpdaterReads
    function getReferenceBlockNumberByTimestamp(uint32 referenceTimestamp) external view returns (uint32) {
        return _referenceBlocks[referenceTimestamp];
    }

    /// @inheritdoc IOperatorTableUpdaterReads
    function isRootValidByTimestamp(uint32 referenceTimestamp) external view returns (bool) {
        return !_disabled[referenceTimestamp];
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc OperatorTable
    function _verify(OperatorSet calldata operatorSet, BN254Certificate calldata cert)
        internal
        override
        returns (uint256[] memory)
    {
        if (_disabled[cert.referenceTimestamp]) revert RootDisabled();
        return super._verify(operatorSet, cert);
    }
}
