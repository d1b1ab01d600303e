// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAllocationManagerSlashing} from "../../src/adapters/IAllocationManagerSlashing.sol";
import {IBN254CertificateVerifierTypes as Bn254Types} from "../../src/interfaces/IBN254CertificateVerifier.sol";
import {ICertificateVerifier, OperatorSet} from "../../src/interfaces/ICertificateVerifier.sol";
import {IOperatorTable} from "../../src/interfaces/IOperatorTable.sol";
import {Certificates} from "../../src/libraries/Certificates.sol";
import {OperatorInfoTree} from "../../src/libraries/OperatorInfoTree.sol";
import {EcdsaOperatorTable} from "../../src/local/EcdsaOperatorTable.sol";
import {OperatorTable} from "../../src/local/OperatorTable.sol";
import {IAllocationManagerMembership as Membership} from "../../src/local/eigenlayer/ILocalCore.sol";
import {LocalAllocationManager} from "../../src/local/eigenlayer/LocalAllocationManager.sol";
import {LocalKeyRegistrar} from "../../src/local/eigenlayer/LocalKeyRegistrar.sol";
import {AvsVerifier} from "../../src/tables/AvsVerifier.sol";
import {EcdsaOperators} from "./EcdsaOperators.sol";
import {MultiplesOfG2} from "./MultiplesOfG2.sol";

interface TableVm {
    function mockCall(address callee, bytes calldata data, bytes calldata returnData) external;
    function deal(address account, uint256 balance) external;
    function txGasPrice(uint256 price) external;
    function fee(uint256 baseFee) external;
}

/// @title An AVS's own verifiers over the mocks of EigenLayer, with the same five operators in a set of each curve
/// @notice `table` and `ecdsaTable` are these verifiers, so the other fixtures' certificates are valid for them.
/// Operator i has the weight `SHARES * weightOf(i)`. The test contract is the AVS's registrar.
abstract contract OwnTables is EcdsaOperators {
    uint256 internal constant STAKE_CHAIN = 1;
    uint32 internal constant FIRST = uint32(START);
    uint32 internal constant LIFETIME = 10 days;
    uint32 internal constant REFRESH_INTERVAL = 80 hours;
    /// @dev The mock's shares for one unit of magnitude.
    uint256 internal constant SHARES = 100;
    address internal constant TIMELOCK = address(0x71AE);

    LocalAllocationManager internal manager;
    LocalKeyRegistrar internal keys;
    address[] internal strategies = [address(0x57A1)];

    /// @dev The verifier and the operator set under test.
    AvsVerifier internal verifier;
    OperatorSet internal tested;
    bool internal isEcdsa;

    modifier onBothCurves() {
        uint256 state = vm.snapshotState();
        for (uint256 curve = 0; curve < 2; ++curve) {
            vm.revertToState(state);
            selectCurve(curve == 1);
            _;
        }
    }

    function supportsAVS(address) external pure returns (bool) {
        return true;
    }

    function registerOperator(address, address, uint32[] calldata, bytes calldata) external {}

    function deregisterOperator(address, address, uint32[] calldata) external {}

    /// @dev Both sets get their first table at FIRST.
    function setUpOwnTables() internal {
        vm.chainId(STAKE_CHAIN);
        vm.warp(START);
        address controller = deployed("LocalPermissionController", "");
        manager = LocalAllocationManager(deployed("LocalAllocationManager", abi.encode(controller)));
        keys = LocalKeyRegistrar(deployed("LocalKeyRegistrar", abi.encode(manager)));
        for (uint256 i = 0; i <= MEMBERS; ++i) {
            vm.prank(operatorAt(i));
            manager.registerAsOperator(address(0), 0, "");
        }
        isEcdsa = false;
        table = OperatorTable(address(newVerifier(address(0))));
        isEcdsa = true;
        ecdsaTable = EcdsaOperatorTable(address(newVerifier(address(0))));
        for (uint256 curve = 0; curve < 2; ++curve) {
            selectCurve(curve == 1);
            createSet(tested);
            for (uint256 i = 0; i < MEMBERS; ++i) {
                join(i);
            }
            verifier.refresh(tested);
        }
    }

    function selectCurve(bool isEcdsa_) internal {
        isEcdsa = isEcdsa_;
        tested = isEcdsa ? keyed : five;
        verifier = AvsVerifier(payable(isEcdsa ? address(ecdsaTable) : address(table)));
    }

    function newVerifier(address sourceVerifier) internal returns (AvsVerifier) {
        bytes memory origin = abi.encode(AVS, TIMELOCK, STAKE_CHAIN, manager, keys, sourceVerifier);
        return AvsVerifier(payable(deployed(isEcdsa ? "EcdsaAvsVerifier" : "Bn254AvsVerifier", origin)));
    }

    function advance(uint256 duration) internal {
        vm.warp(block.timestamp + duration);
    }

    // ── Changes in EigenLayer ────────────────────────────────────────────────────────────────────────

    function createSet(OperatorSet memory set) internal {
        LocalAllocationManager.NewSet[] memory sets = new LocalAllocationManager.NewSet[](1);
        sets[0] = LocalAllocationManager.NewSet(set.id, strategies);
        vm.prank(set.avs);
        manager.updateAVSMetadataURI(set.avs, "");
        vm.prank(set.avs);
        manager.setAVSRegistrar(set.avs, address(this));
        vm.prank(set.avs);
        manager.createOperatorSets(set.avs, sets);
        vm.prank(set.avs);
        keys.configureOperatorSet(set, isEcdsa ? 1 : 2);
    }

    function join(uint256 index) internal {
        allocate(index, weightOf(index));
        registerKey(index);
        registerMember(index);
    }

    function registerKey(uint256 index) internal {
        address operator = operatorAt(index);
        bytes memory key = signingKeyOf(index);
        bytes32 digest = isEcdsa
            ? keys.getECDSAKeyRegistrationMessageHash(operator, tested, keyAt(index))
            : keys.getBN254KeyRegistrationMessageHash(operator, tested, key);
        bytes memory proof = signatureOf(index, digest);
        vm.prank(operator);
        keys.registerKey(operator, tested, key, proof);
    }

    function registerMember(uint256 index) internal {
        vm.prank(operatorAt(index));
        manager.registerForOperatorSets(operatorAt(index), Membership.RegisterParams(tested.avs, _testedIds(), ""));
    }

    function deregisterMember(uint256 index) internal {
        vm.prank(operatorAt(index));
        manager.deregisterFromOperatorSets(Membership.DeregisterParams(operatorAt(index), tested.avs, _testedIds()));
    }

    /// @dev First lets any earlier deallocation end. An increase takes effect at once, and a decrease stays pending.
    function allocate(uint256 index, uint256 magnitude) internal {
        vm.roll(block.number + manager.DEALLOCATION_DELAY() + 1);
        allocateInThisBlock(index, magnitude);
    }

    function allocateInThisBlock(uint256 index, uint256 magnitude) internal {
        LocalAllocationManager.AllocateParams[] memory changes = new LocalAllocationManager.AllocateParams[](1);
        changes[0] = LocalAllocationManager.AllocateParams(tested, strategies, new uint64[](1));
        changes[0].newMagnitudes[0] = uint64(magnitude);
        vm.prank(operatorAt(index));
        manager.modifyAllocations(operatorAt(index), changes);
    }

    function slash(uint256 index, uint256 wad) internal {
        uint256[] memory wads = new uint256[](1);
        wads[0] = wad;
        vm.prank(AVS);
        manager.slashOperator(
            AVS, IAllocationManagerSlashing.SlashingParams(operatorAt(index), tested.id, strategies, wads, "")
        );
    }

    // ── Tables and certificates ──────────────────────────────────────────────────────────────────────

    function latest() internal view returns (uint32) {
        return verifier.latestReferenceTimestamp(tested);
    }

    function totalAt(uint32 timestamp) internal view returns (uint256) {
        return verifier.getTotalStakeWeights(tested, timestamp)[0];
    }

    function snapshotAt(uint32 timestamp) internal view returns (bytes memory snapshot) {
        (snapshot,,) = verifier.snapshotOf(tested, timestamp);
    }

    function signingKeyOf(uint256 index) internal view returns (bytes memory) {
        return isEcdsa ? abi.encodePacked(keyAt(index)) : keyDataOf(1 << index);
    }

    function signatureOf(uint256 index, bytes32 digest) internal view returns (bytes memory) {
        return isEcdsa ? signature(secretAt(index), digest) : abi.encode(sign(digest, 1 << index));
    }

    /// @dev Returns the encoded certificate of the operators in `mask`, whichever rows of the table they have.
    function certificateBy(uint256 mask, uint32 timestamp, bytes32 message) internal view returns (bytes memory) {
        bytes32 digest = ICertificateVerifier(address(verifier)).calculateCertificateDigest(timestamp, message);
        if (isEcdsa) {
            return abi.encodePacked(uint256(32), abi.encode(timestamp, message, signatures(inOrder(mask), digest)));
        }
        return abi.encode(
            Bn254Types.BN254Certificate(
                timestamp, message, sign(digest, mask), MultiplesOfG2.times(mask), _nonSigners(mask, timestamp)
            )
        );
    }

    /// @dev External, so that `expectRevert` covers the whole verification.
    function signedStake(bytes memory certificate) external returns (uint256) {
        return Certificates.verify(ICertificateVerifier(address(verifier)), isEcdsa, tested, certificate)[0];
    }

    function assertValid(uint256 mask, uint32 timestamp) internal {
        uint256 signed = this.signedStake(certificateBy(mask, timestamp, keccak256("result")));
        vm.assertEq(signed, SHARES * ecdsaStakeOf(mask), "signed stake");
    }

    function assertRejected(bytes memory certificate, bytes4 selector) internal {
        vm.expectRevert(selector);
        this.signedStake(certificate);
    }

    function _nonSigners(uint256 mask, uint32 timestamp)
        private
        view
        returns (Bn254Types.BN254OperatorInfoWitness[] memory witnesses)
    {
        IOperatorTable.OperatorEntry[] memory entries =
            OperatorTable(address(verifier)).getOperatorTable(tested, timestamp);
        bytes32[] memory leaves = new bytes32[](entries.length);
        for (uint256 i = 0; i < entries.length; ++i) {
            leaves[i] = OperatorInfoTree.leafOf(infoOf(entries[i]));
        }
        witnesses = new Bn254Types.BN254OperatorInfoWitness[](entries.length);
        uint256 count = 0;
        for (uint32 i = 0; i < entries.length; ++i) {
            if (mask >> (uint160(entries[i].operator) - uint160(operatorAt(0))) & 1 == 1) continue;
            witnesses[count++] = Bn254Types.BN254OperatorInfoWitness(i, merkleProof(leaves, i), infoOf(entries[i]));
        }
        assembly ("memory-safe") {
            mstore(witnesses, count)
        }
    }

    function _testedIds() private view returns (uint32[] memory ids) {
        ids = new uint32[](1);
        ids[0] = tested.id;
    }
}
