// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Mock protocol with Chainlink Automation's interface, for local networks
/// @notice Anyone can open an auction, and a keeper closes the auctions that have ended.
contract Auctions {
    event Closed(uint256 indexed id);

    /// @dev Bounds the gas of one upkeep. The next upkeep closes the remaining auctions.
    uint256 private constant MAX_BATCH = 10;

    /// @notice The time at which each auction ends, or 0 once it is closed.
    uint256[] public endsAt;
    uint256 public closedCount;

    function open(uint256 duration) external {
        endsAt.push(block.timestamp + duration);
    }

    function checkUpkeep(bytes calldata) external view returns (bool upkeepNeeded, bytes memory performData) {
        uint256[] memory ids = new uint256[](MAX_BATCH);
        uint256 count = 0;
        for (uint256 id = 0; id < endsAt.length && count < MAX_BATCH; ++id) {
            if (_hasEnded(id)) ids[count++] = id;
        }
        assembly ("memory-safe") {
            mstore(ids, count)
        }
        return (count != 0, abi.encode(ids));
    }

    /// @notice Closes the listed auctions, and skips those that are still running or already closed.
    function performUpkeep(bytes calldata performData) external {
        uint256[] memory ids = abi.decode(performData, (uint256[]));
        for (uint256 i = 0; i < ids.length; ++i) {
            if (!_hasEnded(ids[i])) continue;
            endsAt[ids[i]] = 0;
            ++closedCount;
            emit Closed(ids[i]);
        }
    }

    function _hasEnded(uint256 id) private view returns (bool) {
        return endsAt[id] != 0 && endsAt[id] <= block.timestamp;
    }
}
