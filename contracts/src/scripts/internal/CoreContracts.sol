// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IWorkflowRegistry, IWorkflowStateMachine} from "../../interfaces/IWorkflowStateMachine.sol";
import {Settings} from "../Settings.sol";
import {Builds} from "./Builds.sol";
import {VM} from "./Cheatcodes.sol";

/// @title Deploys a state machine and its extensions, as `deploy_core` does in the Python package
/// @dev Every address follows from the code and the settings, and every owner is a constructor argument. A second run
/// therefore sends only what is missing, and whoever deploys a contract first creates exactly the same contract.
library CoreContracts {
    struct Addresses {
        address machine;
        address implementation;
        address registry;
        address conditions;
        address deliveries;
        address schedules;
        address guard;
        address releases;
    }

    /// @dev The deterministic deployment proxy, whose calldata is a salt followed by creation code.
    address private constant FACTORY = 0x4e59b44847b379578588920cA78FbF26c0B4956C;
    /// @dev The only aggregator until the last transaction. It keeps the real ones out of the proxy's address.
    address private constant NO_AGGREGATOR = address(1);

    /// @notice Deploys the missing contracts, and configures the state machine unless that was finished before.
    function deploy(address admin, Settings memory settings) internal returns (Addresses memory core) {
        _check(admin, settings);
        bytes32 salt = keccak256(abi.encode(admin, settings.avs, settings.bn254Verifier));
        core.registry = _create(salt, Builds.REGISTRY, "");
        core.conditions = _create(salt, Builds.CONDITIONS, "");
        core.implementation = _create(salt, Builds.MACHINE, abi.encode(core.registry, core.conditions));
        core.machine = _create(salt, Builds.PROXY, abi.encode(core.implementation, _initializer(admin, settings)));
        core.guard = _create(salt, Builds.GUARD, abi.encode(admin, admin));
        core.deliveries = _create(salt, Builds.DELIVERIES, abi.encode(core.machine, core.guard));
        core.schedules = _create(salt, Builds.SCHEDULES, abi.encode(core.machine));
        core.releases = _create(salt, Builds.RELEASES, "");
        // All state machines share this contract, and nodes compute its address.
        _create(0, Builds.GAS_DEPOSITS, "");
        if (!isFinished(core.machine)) _configure(IWorkflowStateMachine(core.machine), settings);
    }

    /// @notice Returns true if this chain has a state machine at the address, and its deployment was not interrupted.
    function isFinished(address machine) internal view returns (bool) {
        return machine.code.length != 0 && IWorkflowStateMachine(machine).aggregators()[0] != NO_AGGREGATOR;
    }

    function _initializer(address admin, Settings memory settings) private pure returns (bytes memory) {
        address[] memory aggregators = new address[](1);
        aggregators[0] = NO_AGGREGATOR;
        return abi.encodeCall(IWorkflowRegistry.initialize, (admin, settings.bn254Verifier, settings.avs, aggregators));
    }

    function _configure(IWorkflowStateMachine machine, Settings memory settings) private {
        for (uint256 i = 0; i < settings.creators.length; ++i) {
            machine.authorizeWorkflowCreator(settings.creators[i], true);
        }
        if (settings.ecdsaVerifier != address(0) && machine.ecdsaVerifier() == address(0)) {
            machine.setEcdsaVerifier(settings.ecdsaVerifier);
        }
        machine.setAggregators(settings.aggregators);
    }

    function _create(bytes32 salt, bytes memory build, bytes memory arguments) private returns (address created) {
        bytes memory code = bytes.concat(build, arguments);
        created = address(uint160(uint256(keccak256(abi.encodePacked(hex"ff", FACTORY, salt, keccak256(code))))));
        if (created.code.length != 0) return created;
        (bool isCreated,) = FACTORY.call(bytes.concat(salt, code));
        require(isCreated, string.concat("The creation of ", VM.toString(created), " reverted: see forge's trace."));
    }

    function _check(address admin, Settings memory settings) private {
        require(settings.avs != address(0), "The AVS has no address: set avs.address in the context.");
        require(
            settings.aggregators.length != 0,
            "There are no aggregators: pass an operator set that the context's operator_registrations list, or set "
            "Settings.aggregators. DevKit fills that list after the L1 script."
        );
        _requireCode(FACTORY, "the CREATE2 factory", "see github.com/Arachnid/deterministic-deployment-proxy.");
        string memory remedy = "use a chain that has EigenLayer, or correct eigenlayer.l2 in the context.";
        _requireCode(settings.bn254Verifier, "the BN254 verifier", remedy);
        if (settings.ecdsaVerifier != address(0)) _requireCode(settings.ecdsaVerifier, "the ECDSA verifier", remedy);

        string memory known = _describeIfPublic("deployer", admin);
        for (uint256 i = 0; i < settings.creators.length; ++i) {
            known = string.concat(known, _describeIfPublic("creator", settings.creators[i]));
        }
        for (uint256 i = 0; i < settings.aggregators.length; ++i) {
            known = string.concat(known, _describeIfPublic("aggregator", settings.aggregators[i]));
        }
        require(
            bytes(known).length == 0 || _isDevelopmentNode(),
            string.concat("These accounts have publicly known keys:", known, " use your own accounts on this chain.")
        );
    }

    function _requireCode(address account, string memory name, string memory remedy) private view {
        require(
            account.code.length != 0,
            string.concat("This chain has no contract at ", VM.toString(account), ", ", name, ": ", remedy)
        );
    }

    /// @dev Returns an empty text unless the account is one of anvil's ten.
    function _describeIfPublic(string memory role, address account) private pure returns (string memory) {
        address[10] memory anvilAccounts = [
            0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266,
            0x70997970C51812dc3A010C7d01b50e0d17dc79C8,
            0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC,
            0x90F79bf6EB2c4f870365E785982E1f101E93b906,
            0x15d34AAf54267DB7D7c367839AAf71A00a2C6A65,
            0x9965507D1a55bcC2695C58ba16FB37d819B0A4dc,
            0x976EA74026E726554dB657fA54763abd0C3a0aa9,
            0x14dC79964da2C08b23698B3D3cc7Ca32193d9955,
            0x23618e81E3f5cdF7f54C3d65f7FBc0aBf5B21E8f,
            0xa0Ee7A142d267C1f36714E4a8F75612F20a79720
        ];
        for (uint256 i = 0; i < anvilAccounts.length; ++i) {
            if (account == anvilAccounts[i]) return string.concat(" ", role, " ", VM.toString(account), ";");
        }
        return "";
    }

    /// @dev The chain ID would not tell, because a fork may keep that of its source.
    function _isDevelopmentNode() private returns (bool) {
        try VM.rpc("web3_clientVersion", "[]") returns (bytes memory answer) {
            // Some releases of forge return the text, and others its ABI encoding, which starts with an offset.
            if (uint256(bytes32(answer)) == 32) answer = abi.decode(answer, (bytes));
            bytes memory client = bytes(VM.toLowercase(string(answer)));
            return bytes5(client) == "anvil" || bytes7(client) == "hardhat";
        } catch {
            return false;
        }
    }
}
