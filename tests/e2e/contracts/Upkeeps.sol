// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

/// Chainlink Automation's shape. Only the forwarder may act, and the loop ends without an error when gas runs low.
contract Wallets {
    error OnlyForwarder(address caller);

    uint160 private constant FIRST = 0x10000;

    address public forwarder;
    uint256 public watched;
    uint256 public upkeeps;
    uint256 public toppedUp;
    uint256 public longestCall;

    function setForwarder(address forwarder_) external {
        forwarder = forwarder_;
    }

    function watch(uint256 count) external payable {
        watched = count;
    }

    function checkUpkeep(bytes calldata) external view returns (bool upkeepNeeded, bytes memory performData) {
        address[] memory empty = new address[](watched - toppedUp);
        for (uint256 i; i < empty.length; ++i) {
            empty[i] = address(FIRST + uint160(toppedUp + i));
        }
        return (empty.length != 0, abi.encode(empty));
    }

    function performUpkeep(bytes calldata performData) external {
        if (msg.sender != forwarder) revert OnlyForwarder(msg.sender);
        address[] memory empty = abi.decode(performData, (address[]));
        (upkeeps, longestCall) = (upkeeps + 1, msg.data.length);
        for (uint256 i; i < empty.length && gasleft() > 80_000; ++i) {
            (bool isPaid,) = empty[i].call{value: 1}("");
            if (isPaid) ++toppedUp;
        }
    }
}

/// Gelato's shape. It is always due, and counts the calls that were computed from an earlier count.
contract Counter {
    uint256 public count;
    uint256 public repeats;
    uint256 public release;

    function checker(uint256 release_) external view returns (bool canExec, bytes memory execPayload) {
        return (true, abi.encodeCall(this.increase, (count, release_)));
    }

    function increase(uint256 seen, uint256 release_) external {
        if (seen != count++) ++repeats;
        release = release_;
    }
}

/// Morpho's shape. A struct names the market, and only events list the borrowers.
contract Lending {
    struct MarketParams {
        address loanToken;
        address collateralToken;
        address oracle;
        address irm;
        uint256 lltv;
    }

    event Borrow(bytes32 indexed id, address indexed onBehalf, uint256 assets);

    uint256 public price = 100;
    uint256 public liquidated;
    uint256 public liquidationBlocks;
    uint256 private _lastBlock;
    mapping(bytes32 id => mapping(address borrower => uint256)) private _debt;

    /// The borrowers owe 1, 2, 3 and so on, against one unit of collateral each.
    function borrow(MarketParams calldata market, uint160 borrowers) external {
        for (uint160 i = 1; i <= borrowers; ++i) {
            _debt[keccak256(abi.encode(market))][address(i)] = i;
            emit Borrow(keccak256(abi.encode(market)), address(i), i);
        }
    }

    function setPrice(uint256 price_) external {
        price = price_;
    }

    function isHealthy(MarketParams calldata market, address borrower) public view returns (bool) {
        return _debt[keccak256(abi.encode(market))][borrower] <= price;
    }

    function liquidate(MarketParams calldata market, address borrower, uint256, uint256, bytes calldata) external {
        require(!isHealthy(market, borrower), "position is healthy");
        delete _debt[keccak256(abi.encode(market))][borrower];
        if (_lastBlock != block.number) ++liquidationBlocks;
        (liquidated, _lastBlock) = (liquidated + 1, block.number);
    }
}

/// The shape of Chainlink's log triggers. Each order needs an upkeep of its own.
contract Orders {
    struct Log {
        uint256 index;
        uint256 timestamp;
        bytes32 txHash;
        uint256 blockNumber;
        bytes32 blockHash;
        address source;
        bytes32[] topics;
        bytes data;
    }

    event Placed(uint256 id);

    uint256 public filled;
    uint256 public lastFilled;
    uint256 private _block;
    uint256 private _time;

    function place(uint256 count) external {
        (_block, _time) = (block.number, block.timestamp);
        for (uint256 id; id < count; ++id) {
            emit Placed(id);
        }
    }

    function checkLog(Log calldata log, bytes calldata) external view returns (bool, bytes memory) {
        require(log.source == address(this) && log.topics[0] == Placed.selector, "another event");
        require(log.blockNumber == _block && log.timestamp == _time, "another block");
        require(log.txHash != 0 && log.blockHash != 0, "no hash");
        return (true, log.data);
    }

    /// `filled` has a bit for each order, which a second upkeep would clear.
    function performUpkeep(bytes calldata performData) external {
        lastFilled = abi.decode(performData, (uint256));
        filled ^= 1 << lastFilled;
    }
}
