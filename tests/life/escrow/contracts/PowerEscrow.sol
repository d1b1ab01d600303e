// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

interface IToken {
    function transfer(address to, uint256 amount) external returns (bool);
    function transferFrom(address from, address to, uint256 amount) external returns (bool);
}

/// Escrow for prepaid lots of solar power. Money only ever goes to a lot's buyer or seller.
contract PowerEscrow {
    enum State { None, Funded, Invoiced, Proposed, Disputed, Escalated, Ruled, Closed }

    struct Lot {
        address buyer;
        address seller;
        uint8 grid;
        State state;
        bool waived;
        uint256 orderedKwh;
        uint256 price;
        uint256 kwh;
        uint256 deadline;
        uint256 paid;
    }

    uint256 public constant DISPUTE_WINDOW = 1 hours;
    uint256 public constant RULING_WINDOW = 2 hours;
    uint256 public constant BACKSTOP = 45 days;

    IToken public immutable token;
    address public immutable owner;
    address public service;
    address public arbiter;
    bool public paused;
    mapping(uint256 => Lot) private lots;
    mapping(uint256 => uint256) public reclaimableAt;
    mapping(uint256 => bool) public wasDisputed;
    mapping(uint256 => bool) public wasRuled;

    event Invoiced(uint256 indexed id, uint8 indexed grid, uint256 value, uint256 orderedKwh);
    event Moved(uint256 indexed id, State state);
    event Closed(uint256 indexed id, uint256 toSeller, uint256 toBuyer);

    error NotAllowed();
    error WrongState(State state);
    error BadAmount();
    error TooEarly();
    error TooLate();
    error Paused();
    error TransferFailed();

    constructor(IToken token_, address owner_) {
        token = token_;
        owner = owner_;
    }

    /// A buyer may waive while a call of the service is on its way. That call must then not get stuck.
    modifier byService(uint256 id) {
        require(msg.sender == service, NotAllowed());
        require(!paused, Paused());
        if (!lots[id].waived) _;
    }

    function setRoles(address service_, address arbiter_) external {
        require(msg.sender == owner, NotAllowed());
        (service, arbiter) = (service_, arbiter_);
    }

    function setPaused(bool paused_) external {
        require(msg.sender == owner, NotAllowed());
        paused = paused_;
    }

    // The parties

    function fund(uint256 id, address seller, uint8 grid, uint256 orderedKwh, uint256 price) external {
        _at(id, State.None);
        require(seller != address(0) && orderedKwh * price > 0, BadAmount());
        lots[id] = Lot(msg.sender, seller, grid, State.Funded, false, orderedKwh, price, 0, 0, 0);
        reclaimableAt[id] = block.timestamp + BACKSTOP;
        require(token.transferFrom(msg.sender, address(this), orderedKwh * price), TransferFailed());
    }

    function invoice(uint256 id) external {
        Lot storage lot = _at(id, State.Funded);
        require(msg.sender == lot.seller, NotAllowed());
        lot.state = State.Invoiced;
        reclaimableAt[id] = block.timestamp + BACKSTOP;
        emit Invoiced(id, lot.grid, lot.orderedKwh * lot.price, lot.orderedKwh);
    }

    function dispute(uint256 id) external {
        Lot storage lot = _at(id, State.Proposed);
        require(msg.sender == lot.buyer || msg.sender == lot.seller, NotAllowed());
        require(block.timestamp < lot.deadline, TooLate());
        wasDisputed[id] = true;
        _move(id, State.Disputed);
    }

    /// The buyer pays in full, without waiting for anybody.
    function waive(uint256 id) external {
        Lot storage lot = _open(id);
        require(msg.sender == lot.buyer, NotAllowed());
        lot.waived = true;
        _close(id, lot.orderedKwh);
    }

    function reclaim(uint256 id) external {
        Lot storage lot = _open(id);
        require(msg.sender == lot.buyer, NotAllowed());
        require(block.timestamp >= reclaimableAt[id], TooEarly());
        _close(id, lot.kwh);
    }

    function rule(uint256 id, uint256 kwh) external {
        Lot storage lot = _at(id, State.Escalated);
        require(msg.sender == arbiter, NotAllowed());
        require(block.timestamp < lot.deadline, TooLate());
        require(kwh <= lot.orderedKwh, BadAmount());
        lot.kwh = kwh;
        wasRuled[id] = true;
        _move(id, State.Ruled);
    }

    // The service

    function propose(uint256 id, uint256 kwh) external byService(id) {
        Lot storage lot = _at(id, State.Invoiced);
        require(kwh <= lot.orderedKwh, BadAmount());
        lot.kwh = kwh;
        lot.deadline = block.timestamp + DISPUTE_WINDOW;
        _move(id, State.Proposed);
    }

    function refund(uint256 id) external byService(id) {
        _at(id, State.Invoiced);
        _close(id, 0);
    }

    function escalate(uint256 id) external byService(id) {
        _at(id, State.Disputed).deadline = block.timestamp + RULING_WINDOW;
        _move(id, State.Escalated);
    }

    function settle(uint256 id) external byService(id) {
        Lot storage lot = lots[id];
        if (lot.state != State.Ruled) {
            require(lot.state == State.Proposed || lot.state == State.Escalated, WrongState(lot.state));
            require(block.timestamp >= lot.deadline, TooEarly());
        }
        _close(id, lot.kwh);
    }

    // Views

    function stateOf(uint256 id) external view returns (uint8) { return uint8(lots[id].state); }
    function kwhOf(uint256 id) external view returns (uint256) { return lots[id].kwh; }
    function paidOf(uint256 id) external view returns (uint256) { return lots[id].paid; }
    function deadlineOf(uint256 id) external view returns (uint256) { return lots[id].deadline; }
    function isClosed(uint256 id) external view returns (bool) { return lots[id].state == State.Closed; }

    function _at(uint256 id, State state) private view returns (Lot storage lot) {
        lot = lots[id];
        require(lot.state == state, WrongState(lot.state));
    }

    function _open(uint256 id) private view returns (Lot storage lot) {
        lot = lots[id];
        require(lot.state != State.None && lot.state != State.Closed, WrongState(lot.state));
    }

    function _move(uint256 id, State state) private {
        lots[id].state = state;
        emit Moved(id, state);
    }

    function _close(uint256 id, uint256 kwh) private {
        Lot storage lot = lots[id];
        uint256 toSeller = kwh * lot.price;
        uint256 toBuyer = lot.orderedKwh * lot.price - toSeller;
        (lot.state, lot.paid) = (State.Closed, toSeller);
        emit Closed(id, toSeller, toBuyer);
        if (toSeller > 0) require(token.transfer(lot.seller, toSeller), TransferFailed());
        if (toBuyer > 0) require(token.transfer(lot.buyer, toBuyer), TransferFailed());
    }
}
