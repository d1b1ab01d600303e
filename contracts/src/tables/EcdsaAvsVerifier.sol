// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Bytes} from "@openzeppelin/contracts/utils/Bytes.sol";
import {ECDSA} from "@openzeppelin/contracts/utils/cryptography/ECDSA.sol";

import {OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {
    IECDSACertificateVerifierErrors,
    IECDSACertificateVerifierEvents
} from "../interfaces/IECDSACertificateVerifier.sol";
import {IEcdsaOperatorTable} from "../interfaces/IEcdsaOperatorTable.sol";
import {AvsVerifier} from "./AvsVerifier.sol";
import {Member, Snapshots} from "./Snapshots.sol";

/// @title An AVS's own verifier for operator sets with ECDSA keys
/// @notice It accepts the certificates that EigenLayer's verifier at `sourceVerifier` would accept for the same table.
contract EcdsaAvsVerifier is AvsVerifier, IECDSACertificateVerifierErrors, IECDSACertificateVerifierEvents {
    using Snapshots for bytes;

    bytes32 private constant CERTIFICATE_TYPEHASH =
        keccak256("ECDSACertificate(uint32 referenceTimestamp,bytes32 messageHash)");
    bytes32 private constant DOMAIN_TYPEHASH =
        keccak256("EIP712Domain(string name,string version,address verifyingContract)");
    uint256 private constant SIGNATURE_BYTES = 65;

    /// @notice The EIP-712 domain separator. Like EigenLayer's it names no chain, so a certificate is valid on all.
    bytes32 public immutable domainSeparator;

    constructor(Origin memory origin) AvsVerifier(origin) {
        domainSeparator =
            keccak256(abi.encode(DOMAIN_TYPEHASH, keccak256("EigenLayer"), keccak256("1"), sourceVerifier));
    }

    /// @notice Verifies a certificate. The caller must compare the signed stake with its threshold.
    /// @return signedStakes The signed stake.
    /// @return signers The addresses of the signing keys, in ascending order.
    /// @dev The certificate is decoded into memory, because Solidity's accessors for calldata accept negative offsets.
    function verifyCertificate(OperatorSet calldata set, ECDSACertificate memory cert)
        external
        view
        returns (uint256[] memory signedStakes, address[] memory signers)
    {
        bytes memory snapshot = _loadValid(set, cert.referenceTimestamp);
        signers = _recoverSigners(calculateCertificateDigest(cert.referenceTimestamp, cert.messageHash), cert.sig);
        signedStakes = _column(0);
        for (uint256 i = 0; i < signers.length; ++i) {
            uint256 row = snapshot.find(signers[i]);
            if (row == snapshot.count()) revert VerificationFailed();
            signedStakes[0] += snapshot.weightAt(row);
        }
    }

    /// @notice Returns a table's rows, or none if this chain lacks the table.
    function getOperatorInfos(OperatorSet calldata set, uint32 referenceTimestamp)
        external
        view
        returns (ECDSAOperatorInfo[] memory)
    {
        return _rows(_load(set, referenceTimestamp));
    }

    /// @notice Returns one row of a table.
    function getOperatorInfo(OperatorSet calldata set, uint32 referenceTimestamp, uint256 index)
        external
        view
        returns (ECDSAOperatorInfo memory)
    {
        bytes memory snapshot = _load(set, referenceTimestamp);
        if (index >= snapshot.count()) revert IndexOutOfBounds();
        return _row(snapshot, index);
    }

    /// @notice Returns a table's rows with their operators. It works only on the stake chain.
    /// @dev The key registrar remembers a key's operator even after the key is deregistered.
    function getOperatorTable(OperatorSet calldata set, uint32 referenceTimestamp)
        external
        view
        returns (IEcdsaOperatorTable.EcdsaOperatorEntry[] memory entries)
    {
        ECDSAOperatorInfo[] memory rows = _rows(_load(set, referenceTimestamp));
        entries = new IEcdsaOperatorTable.EcdsaOperatorEntry[](rows.length);
        for (uint256 i = 0; i < rows.length; ++i) {
            (address operator,) = keyRegistrar.getOperatorFromSigningKey(set, abi.encodePacked(rows[i].pubkey));
            entries[i] = IEcdsaOperatorTable.EcdsaOperatorEntry(operator, rows[i].pubkey, rows[i].weights);
        }
    }

    /// @notice Returns the digest that operators sign for a message hash and a reference timestamp.
    function calculateCertificateDigest(uint32 referenceTimestamp, bytes32 messageHash) public view returns (bytes32) {
        bytes32 structHash = keccak256(abi.encode(CERTIFICATE_TYPEHASH, referenceTimestamp, messageHash));
        return keccak256(abi.encodePacked(hex"1901", domainSeparator, structHash));
    }

    function _curve() internal pure override returns (uint8) {
        return ECDSA_CURVE;
    }

    function _commitmentBytes() internal pure override returns (uint256) {
        return 0;
    }

    function _readKey(OperatorSet calldata set, address operator)
        internal
        view
        override
        returns (address id, bytes memory key)
    {
        return (keyRegistrar.getECDSAAddress(set, operator), "");
    }

    /// @dev The rows already hold the keys.
    function _commit(bytes32, uint32, Member[] memory) internal pure override returns (bytes memory) {
        return "";
    }

    function _announce(OperatorSet calldata set, bytes memory snapshot) internal override {
        emit TableUpdated(set, snapshot.referenceTimestamp(), _rows(snapshot));
    }

    /// @dev Requires ascending addresses, so that no key counts twice. `tryRecover` rejects a high `s`.
    function _recoverSigners(bytes32 digest, bytes memory signatures) private pure returns (address[] memory signers) {
        if (signatures.length == 0 || signatures.length % SIGNATURE_BYTES != 0) {
            revert InvalidSignatureLength();
        }
        signers = new address[](signatures.length / SIGNATURE_BYTES);
        for (uint256 i = 0; i < signers.length; ++i) {
            (address signer, ECDSA.RecoverError failure,) =
                ECDSA.tryRecover(digest, Bytes.slice(signatures, i * SIGNATURE_BYTES, (i + 1) * SIGNATURE_BYTES));
            if (failure != ECDSA.RecoverError.NoError) revert InvalidSignature();
            if (i > 0 && signer <= signers[i - 1]) revert SignersNotOrdered();
            signers[i] = signer;
        }
    }

    function _rows(bytes memory snapshot) private pure returns (ECDSAOperatorInfo[] memory rows) {
        rows = new ECDSAOperatorInfo[](snapshot.count());
        for (uint256 i = 0; i < rows.length; ++i) {
            rows[i] = _row(snapshot, i);
        }
    }

    function _row(bytes memory snapshot, uint256 index) private pure returns (ECDSAOperatorInfo memory) {
        return ECDSAOperatorInfo(snapshot.idAt(index), _column(snapshot.weightAt(index)));
    }
}
