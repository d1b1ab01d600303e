// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title The cheatcodes that the scripts use, declared here so that the library needs no forge-std
interface Cheatcodes {
    enum CallerMode {
        None,
        Broadcast,
        RecurrentBroadcast,
        Prank,
        RecurrentPrank
    }

    function readCallers() external returns (CallerMode mode, address sender, address origin);
    function rpc(string calldata method, string calldata parameters) external returns (bytes memory);
    function serializeAddress(string calldata object, string calldata key, address value)
        external
        returns (string memory);
    function exists(string calldata path) external returns (bool);
    function createDir(string calldata path, bool recursive) external;
    function writeFile(string calldata path, string calldata text) external;
    function keyExistsJson(string calldata json, string calldata key) external view returns (bool);
    function parseJsonAddress(string calldata json, string calldata key) external pure returns (address);
    function parseJsonBytes32(string calldata json, string calldata key) external pure returns (bytes32);
    function parseJsonString(string calldata json, string calldata key) external pure returns (string memory);
    function parseJsonUint(string calldata json, string calldata key) external pure returns (uint256);
    function addr(uint256 privateKey) external pure returns (address);
    function toLowercase(string calldata text) external pure returns (string memory);
    function toString(address value) external pure returns (string memory);
    function toString(bytes32 value) external pure returns (string memory);
    function toString(uint256 value) external pure returns (string memory);
}

Cheatcodes constant VM = Cheatcodes(address(uint160(uint256(keccak256("hevm cheat code")))));
address constant CONSOLE = 0x000000000000000000636F6e736F6c652e6c6f67;

/// @notice Adds a line to the logs that forge prints.
function printLine(string memory text) view {
    (bool isPrinted,) = CONSOLE.staticcall(abi.encodeWithSignature("log(string)", text));
    assert(isPrinted);
}

/// @notice Returns the account that sends the script's transactions.
/// @dev `vm.broadcast` covers only one call, and the later ones would silently not be sent.
function broadcaster() returns (address) {
    (Cheatcodes.CallerMode mode, address sender,) = VM.readCallers();
    require(
        mode == Cheatcodes.CallerMode.RecurrentBroadcast,
        "Workflows sends transactions: call it between vm.startBroadcast and vm.stopBroadcast."
    );
    return sender;
}
