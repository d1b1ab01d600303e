// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

// The targets of tests/e2e/lives. None checks its need again, so each needless call shows in a counter.

contract Chores {
    event Acted();

    error Paused();
    error RivalWasFirst();

    bool public isDue;
    bool public isPaused;
    bool public isStuck;
    bool public isTaken;
    /// Keeps the slot from being cleared. A relayer would keep that storage refund, at the author's expense.
    bool private _isDeployed = true;
    uint256 public calls;
    uint256 public release;

    function request() external {
        (isDue, isTaken) = (true, false);
    }

    function serveAsRival() external {
        (isDue, isTaken) = (false, true);
    }

    function setPaused(bool value) external {
        isPaused = value;
    }

    /// While the contract is stuck, it accepts an upkeep but stays due.
    function setStuck(bool value) external {
        isStuck = value;
    }

    function checkUpkeep(bytes calldata) external view returns (bool, bytes memory) {
        return (isDue, "");
    }

    /// The length of the data identifies the release.
    function performUpkeep(bytes calldata data) external {
        if (isPaused) revert Paused();
        if (isTaken) revert RivalWasFirst();
        (isDue, release) = (isStuck, data.length);
        ++calls;
        emit Acted();
    }
}

contract Pool {
    event LargeWithdrawal(uint256 amount);
    event Acted();

    error EnforcedPause();

    bool public paused;
    uint256 public calls;

    function withdraw(uint256 times) external {
        if (paused) revert EnforcedPause();
        for (uint256 i = 0; i < times; ++i) {
            emit LargeWithdrawal(5_000);
        }
    }

    function pause() external {
        if (paused) revert EnforcedPause();
        paused = true;
        ++calls;
        emit Acted();
    }

    function unpause() external {
        paused = false;
    }
}

contract Claims {
    event Claimed(uint256 amount);
    event Acted();

    error Paused();

    bool public isPaused;
    uint256 public calls;
    uint256 public paid;

    function claim(uint256 amount) external {
        emit Claimed(amount);
    }

    function setPaused(bool value) external {
        isPaused = value;
    }

    function pay(uint256 amount) external {
        if (isPaused) revert Paused();
        paid += amount;
        ++calls;
        emit Acted();
    }
}

contract Market {
    event Borrowed(uint256 amount);
    event Acted();

    bool public frozen;
    bool public approved;
    uint256 public calls;
    uint256 public paid;

    function borrow(uint256 amount) external {
        emit Borrowed(amount);
    }

    function approve() external {
        approved = true;
    }

    function freeze() external {
        frozen = true;
        ++calls;
        emit Acted();
    }

    function unfreeze() external {
        frozen = false;
        ++calls;
        emit Acted();
    }

    function pay(uint256 amount) external {
        paid += amount;
        ++calls;
        emit Acted();
    }
}
