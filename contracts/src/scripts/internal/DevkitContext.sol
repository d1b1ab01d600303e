// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {Settings} from "../Settings.sol";
import {Builds} from "./Builds.sol";
import {VM, printLine} from "./Cheatcodes.sol";
import {CoreContracts} from "./CoreContracts.sol";

/// @title Reads the JSON context that DevKit passes to a script, and adds contracts to the script's output
library DevkitContext {
    string private constant MACHINE = "workflowStateMachine";
    string private constant IMPLEMENTATION = "workflowStateMachineImplementation";
    string private constant REGISTRY = "workflowRegistry";
    string private constant CONDITIONS = "triggerConditions";
    string private constant DELIVERIES = "deliveries";
    string private constant SCHEDULES = "schedules";
    string private constant GUARD = "guard";
    string private constant RELEASES = "releases";

    /// @notice Returns the context's settings, without aggregators. An address that the context lacks is zero.
    function settings(string memory context) internal view returns (Settings memory read) {
        read.avs = _addressAt(context, ".context.avs.address");
        read.bn254Verifier = _addressAt(context, ".context.eigenlayer.l2.bn254_certificate_verifier");
        read.ecdsaVerifier = _addressAt(context, ".context.eigenlayer.l2.ecdsa_certificate_verifier");
        read.creators = new address[](1);
        read.creators[0] = VM.addr(uint256(VM.parseJsonBytes32(context, ".context.app_private_key")));
    }

    /// @notice Reverts if the context lists chains, and the endpoint serves none of them.
    function requireOwnChain(string memory context) internal view {
        if (!VM.keyExistsJson(context, ".context.chains.l2.chain_id")) return;
        require(
            VM.parseJsonUint(context, ".context.chains.l2.chain_id") == block.chainid
                || VM.parseJsonUint(context, ".context.chains.l1.chain_id") == block.chainid,
            string.concat("The context lacks chain ", VM.toString(block.chainid), ": correct --rpc-url or the context.")
        );
    }

    /// @notice Returns the operators that the context registers in an operator set, in the context's order.
    function members(string memory context, uint32 operatorSet) internal view returns (address[] memory found) {
        string memory list = "operator_registrations";
        for (uint256 i = 0; VM.keyExistsJson(context, _key(list, i, "address")); ++i) {
            if (VM.parseJsonUint(context, _key(list, i, "operator_set_id")) != operatorSet) continue;
            address[] memory earlier = found;
            found = new address[](earlier.length + 1);
            for (uint256 j = 0; j < earlier.length; ++j) {
                found[j] = earlier[j];
            }
            found[earlier.length] = VM.parseJsonAddress(context, _key(list, i, "address"));
        }
    }

    /// @notice Returns the contracts that the context lists with a state machine of this chain, or zeros.
    function deployed(string memory context) internal view returns (CoreContracts.Addresses memory core) {
        // Contexts before version 0.0.7 have one list for both chains.
        string[3] memory lists = ["deployed_l2_contracts", "deployed_l1_contracts", "deployed_contracts"];
        for (uint256 i = 0; i < lists.length; ++i) {
            address machine = _listed(context, lists[i], MACHINE);
            if (!CoreContracts.isFinished(machine)) continue;
            core.machine = machine;
            core.implementation = _listed(context, lists[i], IMPLEMENTATION);
            core.registry = _listed(context, lists[i], REGISTRY);
            core.conditions = _listed(context, lists[i], CONDITIONS);
            core.deliveries = _listed(context, lists[i], DELIVERIES);
            core.schedules = _listed(context, lists[i], SCHEDULES);
            core.guard = _listed(context, lists[i], GUARD);
            core.releases = _listed(context, lists[i], RELEASES);
            break;
        }
    }

    /// @notice Prints the contracts, and adds them to the JSON object `addresses`, which the template's scripts hand to DevKit.
    function record(CoreContracts.Addresses memory core) internal {
        string memory machineAbi = Builds.MACHINE_ABI;
        _record(MACHINE, core.machine, machineAbi);
        _record(IMPLEMENTATION, core.implementation, machineAbi);
        _record(REGISTRY, core.registry, Builds.REGISTRY_ABI);
        _record(CONDITIONS, core.conditions, Builds.CONDITIONS_ABI);
        _record(DELIVERIES, core.deliveries, Builds.DELIVERIES_ABI);
        _record(SCHEDULES, core.schedules, Builds.SCHEDULES_ABI);
        _record(GUARD, core.guard, Builds.GUARD_ABI);
        _record(RELEASES, core.releases, Builds.RELEASES_ABI);
    }

    /// @dev DevKit reads the ABI from out/NAME.sol/NAME.json. Nothing else needs the file, so a project may forbid
    /// writing it. An existing file stays: where file names ignore case, it may be the artifact of the project's Guard.
    function _record(string memory name, address account, string memory abiJson) private {
        if (account == address(0)) return;
        printLine(string.concat(name, ": ", VM.toString(account)));
        VM.serializeAddress("addresses", name, account);
        string memory folder = string.concat("out/", name, ".sol");
        string memory file = string.concat(folder, "/", name, ".json");
        try VM.createDir(folder, true) {
            if (!VM.exists(file)) VM.writeFile(file, string.concat('{"abi":', abiJson, "}"));
        } catch {}
    }

    function _listed(string memory context, string memory list, string memory name) private view returns (address) {
        for (uint256 i = 0; VM.keyExistsJson(context, _key(list, i, "name")); ++i) {
            if (keccak256(bytes(VM.parseJsonString(context, _key(list, i, "name")))) == keccak256(bytes(name))) {
                return VM.parseJsonAddress(context, _key(list, i, "address"));
            }
        }
        return address(0);
    }

    function _addressAt(string memory context, string memory key) private view returns (address) {
        return VM.keyExistsJson(context, key) ? VM.parseJsonAddress(context, key) : address(0);
    }

    function _key(string memory list, uint256 index, string memory field) private pure returns (string memory) {
        return string.concat(".context.", list, "[", VM.toString(index), "].", field);
    }
}
