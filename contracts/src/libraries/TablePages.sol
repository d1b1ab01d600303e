// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

import {IAtCostVault} from "../interfaces/IAtCostVault.sol";
import {IBN254CertificateVerifier, IBN254CertificateVerifierTypes} from "../interfaces/IBN254CertificateVerifier.sol";
import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IECDSACertificateVerifier, IECDSACertificateVerifierTypes} from "../interfaces/IECDSACertificateVerifier.sol";
import {IKeyRegistrar} from "../interfaces/IKeyRegistrar.sol";
import {IWorkflowStateMachine, IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {OperatorInfoTree} from "./OperatorInfoTree.sol";

/// @title Reads the operators of a table in pages, so that a payout of any table fits in transactions
library TablePages {
    /// @notice One page of a table.
    /// @param operators The zero address for a key that the registrar does not know.
    /// @param weights The operators' stake, in the first stake weight type.
    /// @param tableSize The number of operators in the whole table.
    struct Members {
        address[] operators;
        uint256[] weights;
        uint256 totalWeight;
        uint256 tableSize;
    }

    /// @dev A power of two, so that a page is a subtree. At 200,000 gas for the dearest recipient after the Amsterdam
    /// fork, a page stays below the gas limit of a transaction (EIP-7825).
    uint256 internal constant PAGE_SIZE = 64;

    /// @notice Returns a page's operators. Reverts with OtherPage unless the page matches the table.
    function read(
        IWorkflowStateMachine machine,
        IKeyRegistrar registrar,
        IAtCostVault.Table calldata table,
        IAtCostVault.Page calldata page
    ) internal view returns (Members memory members) {
        OperatorSet memory set = OperatorSet(table.avs, table.operatorSetId);
        address verifier = table.curve == Types.CurveType.ECDSA ? machine.ecdsaVerifier() : machine.verifier();
        members.tableSize = ICertificateVerifier(verifier).getOperatorCount(set, table.referenceTimestamp);
        members.totalWeight = ICertificateVerifier(verifier).getTotalStakeWeights(set, table.referenceTimestamp)[0];
        uint256 size = Math.min(PAGE_SIZE, members.tableSize - page.first);
        (members.operators, members.weights) = (new address[](size), new uint256[](size));
        bool matches = table.curve == Types.CurveType.ECDSA
            ? page.infos.length == 0
            : page.infos.length == size && _isInTree(verifier, set, table.referenceTimestamp, page);
        if (!matches || (page.missedBps.length != 0 && page.missedBps.length != size)) {
            revert IAtCostVault.OtherPage(page.first);
        }
        for (uint256 i = 0; i < size; ++i) {
            bytes memory key;
            (key, members.weights[i]) = page.infos.length == 0
                ? _ecdsaEntry(verifier, set, table.referenceTimestamp, page.first + i)
                : _bn254Entry(page.infos[i]);
            (members.operators[i],) = registrar.getOperatorFromSigningKey(set, key);
        }
    }

    function _isInTree(address verifier, OperatorSet memory set, uint32 timestamp, IAtCostVault.Page calldata page)
        private
        view
        returns (bool)
    {
        IBN254CertificateVerifierTypes.BN254OperatorSetInfo memory info =
            IBN254CertificateVerifier(verifier).getOperatorSetInfo(set, timestamp);
        // The last of several pages is padded with zero words, as the tree is.
        bytes32[] memory leaves = new bytes32[](Math.min(PAGE_SIZE, info.numOperators));
        for (uint256 i = 0; i < page.infos.length; ++i) {
            leaves[i] = OperatorInfoTree.leafOf(page.infos[i]);
        }
        uint256 pages = Math.ceilDiv(info.numOperators, PAGE_SIZE);
        bytes32 subtree = OperatorInfoTree.rootOf(leaves);
        return OperatorInfoTree.includes(info.operatorInfoTreeRoot, pages, subtree, page.first / PAGE_SIZE, page.proof);
    }

    function _bn254Entry(IBN254CertificateVerifierTypes.BN254OperatorInfo calldata info)
        private
        pure
        returns (bytes memory key, uint256 weight)
    {
        return (abi.encode(info.pubkey), info.weights.length == 0 ? 0 : info.weights[0]);
    }

    function _ecdsaEntry(address verifier, OperatorSet memory set, uint32 timestamp, uint256 index)
        private
        view
        returns (bytes memory key, uint256 weight)
    {
        IECDSACertificateVerifierTypes.ECDSAOperatorInfo memory entry =
            IECDSACertificateVerifier(verifier).getOperatorInfo(set, timestamp, index);
        return (abi.encodePacked(entry.pubkey), entry.weights.length == 0 ? 0 : entry.weights[0]);
    }
}
