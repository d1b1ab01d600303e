// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {OperatorSet} from "../../src/interfaces/ICertificateVerifier.sol";
import {DefinitionProofs} from "../../src/libraries/DefinitionProofs.sol";
import {KeyedProofs} from "../../src/libraries/KeyedProofs.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {Test} from "../support/Test.sol";

/// @title The cheat codes that only this file needs
interface VmJson {
    function parseJsonInt(string calldata json, string calldata key) external pure returns (int256);
    function parseJsonAddress(string calldata json, string calldata key) external pure returns (address);
    function parseJsonString(string calldata json, string calldata key) external pure returns (string memory);
}

/// @notice The Solidity libraries agree with the vectors that Python and TypeScript are checked against.
contract StreamVectorsTest is Test {
    VmJson private constant JSON = VmJson(address(vm));

    function test_everyPathLeadsToItsRoot() external view {
        string memory json = _vectors();
        uint256 checked = 0;
        for (uint256 i = 0; vm.keyExistsJson(json, _at(".trees", i, "")); ++i) {
            bytes32 root = vm.parseJsonBytes32(json, _at(".trees", i, ".root"));
            string memory values = _at(".trees", i, ".values");
            for (uint256 j = 0; vm.keyExistsJson(json, _at(values, j, "")); ++j) {
                vm.assertEq(this.rootOf(_entry(json, _at(values, j, ""))), root, "root");
                ++checked;
            }
        }
        vm.assertTrue(checked >= 18, "vectors found");
    }

    function test_everyProofDecodesToItsMessageAndValues() external view {
        string memory json = _vectors();
        StreamProofs.Source memory source = _source(json);
        uint256 i = 0;
        for (; vm.keyExistsJson(json, _at(".proofs", i, "")); ++i) {
            bytes memory encoded = vm.parseJsonBytes(json, _at(".proofs", i, ".proof"));
            uint8 tag = uint8(vm.parseJsonUint(json, _at(".proofs", i, ".format")));
            bytes32 expected = vm.parseJsonBytes32(json, _at(".proofs", i, ".message_hash"));
            vm.assertEq(this.messageHash(source, encoded, tag), expected, "message hash");
            if (tag != DefinitionProofs.KEYED) continue;
            KeyedProofs.Entry[] memory entries = this.decode(encoded).entries;
            vm.assertTrue(entries.length > 1, "entries");
            for (uint256 j = 0; j < entries.length; ++j) {
                KeyedProofs.Entry memory listed = _entry(json, _at(_at(".proofs", i, ".values"), j, ""));
                vm.assertEq(abi.encode(entries[j]), abi.encode(listed), "entry");
            }
        }
        vm.assertTrue(i >= 10, "vectors found");
    }

    function decode(bytes calldata encoded) external pure returns (KeyedProofs.Update memory) {
        return KeyedProofs.decode(encoded);
    }

    function rootOf(KeyedProofs.Entry calldata entry) external pure returns (bytes32) {
        return KeyedProofs.rootOf(entry);
    }

    function messageHash(StreamProofs.Source memory source, bytes calldata encoded, uint8 tag)
        external
        pure
        returns (bytes32)
    {
        if (tag == 2) return StreamProofs.messageHash(source, abi.decode(encoded, (StreamProofs.Proof)));
        DefinitionProofs.Single calldata single = DefinitionProofs.decode(encoded);
        return DefinitionProofs.messageHash(source, single.proof, tag, single.definitionHash);
    }

    function _source(string memory json) private pure returns (StreamProofs.Source memory source) {
        source.homeChain = vm.parseJsonUint(json, ".source.chain_id");
        source.stateMachine = JSON.parseJsonAddress(json, ".source.state_machine");
        source.creator = JSON.parseJsonAddress(json, ".source.creator");
        source.workflowNameHash = keccak256(bytes(JSON.parseJsonString(json, ".source.workflow")));
        source.phaseIndex = uint32(vm.parseJsonUint(json, ".source.phase_index"));
        source.payloadHash = keccak256(vm.parseJsonBytes(json, ".source.payload"));
        uint32 id = uint32(vm.parseJsonUint(json, ".source.operator_set"));
        source.operatorSet = OperatorSet(JSON.parseJsonAddress(json, ".source.avs"), id);
    }

    function _entry(string memory json, string memory key) private pure returns (KeyedProofs.Entry memory entry) {
        entry.id = vm.parseJsonBytes32(json, string.concat(key, ".id"));
        entry.value = int64(JSON.parseJsonInt(json, string.concat(key, ".value")));
        entry.confidence = uint64(vm.parseJsonUint(json, string.concat(key, ".confidence")));
        entry.path = vm.parseJsonBytes32Array(json, string.concat(key, ".path"));
    }

    function _at(string memory list, uint256 index, string memory field) private pure returns (string memory) {
        return string.concat(list, "[", vm.toString(index), "]", field);
    }

    function _vectors() private view returns (string memory) {
        return vm.readFile("../tests/conformance/data/stream_proofs.json");
    }
}
