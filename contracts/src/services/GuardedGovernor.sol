// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {GuardedConsumer} from "../consumers/GuardedConsumer.sol";
import {CertifiedResult} from "../interfaces/IResultConsumer.sol";

/// @title The vote checkpoint function of a token, compatible with OpenZeppelin's ERC20Votes
interface IVotes {
    function getPastVotes(address account, uint256 blockNumber) external view returns (uint256);
}

/// @title Base contract that executes proposals that token holders have approved
/// @notice The contract tallies the votes. Operators decide whether a proposal has passed, and certify its ID. All
/// proposals call the same target contract. The owner can veto a proposal until it is executed.
abstract contract Governing {
    /// @notice Only the owner may call this function.
    error NotTheOwner(address caller);
    /// @notice The account had too few votes at the snapshot block. Voting takes one vote, and proposing takes
    /// `leastToPropose`.
    error TooFewVotes(uint256 least, uint256 actual);
    /// @notice The account has already made a proposal today. It can propose again at `until`.
    error TooEarly(uint256 until);
    /// @notice The voting period is out of range. Use one second to six days, which is the longest that operators wait.
    error PeriodOutOfRange(uint256 seconds_);
    /// @notice The proposal's calldata is too long to fit in the payload of the execution that it starts.
    error CallTooLong(uint256 most, uint256 actual);
    /// @notice The proposal does not exist, or has been executed or vetoed.
    error NotOpen(uint256 proposal);
    /// @notice Voting has ended, so no vote is accepted; or voting has not ended, so the proposal cannot be executed.
    error WrongTime(uint256 votingEnds);

    event Proposed(uint256 indexed proposal, uint256 votingEnds, uint256 snapshot, bytes data);
    event Voted(uint256 indexed proposal, address indexed voter, bool inFavour);
    event Executed(uint256 indexed proposal);
    event Vetoed(uint256 indexed proposal);

    struct Proposal {
        uint64 votingEnds;
        /// The block before the proposal. Tokens acquired later carry no votes.
        uint64 snapshot;
        uint32 votingPeriod;
        bool isOver;
        bytes data;
    }

    uint256 private constant MAX_CALLDATA_BYTES = 7_000;
    uint256 private constant AGAINST = 1;
    uint256 private constant IN_FAVOUR = 2;

    IVotes public immutable token;
    address public immutable target;
    address public immutable owner;
    uint256 public immutable leastToPropose;

    uint256 public count;
    mapping(uint256 proposal => mapping(bool inFavour => uint256)) public votes;
    /// @dev Each voter's choice, in two bits per proposal, so that 128 proposals share a slot.
    mapping(address voter => mapping(uint256 slot => uint256)) private _voted;

    mapping(uint256 proposal => Proposal) private _proposals;
    uint128 private _day;
    uint128 private _daySnapshot;
    mapping(address proposer => uint256 day) private _proposedOn;

    constructor(IVotes token_, address target_, address owner_, uint256 leastToPropose_) {
        (token, target, owner, leastToPropose) = (token_, target_, owner_, leastToPropose_);
    }

    /// @notice Creates a proposal. Each account can propose once per UTC day, because each proposal costs the service a
    /// fee.
    /// @param data The calldata for `target`.
    /// @param votingPeriod The length of the vote, in seconds.
    function propose(bytes calldata data, uint256 votingPeriod) external returns (uint256 proposal) {
        if (votingPeriod == 0 || votingPeriod > 6 days) revert PeriodOutOfRange(votingPeriod);
        if (data.length > MAX_CALLDATA_BYTES) revert CallTooLong(MAX_CALLDATA_BYTES, data.length);
        _recordProposer();
        proposal = ++count;
        uint256 votingEnds = block.timestamp + votingPeriod;
        _proposals[proposal] = Proposal(uint64(votingEnds), uint64(block.number - 1), uint32(votingPeriod), false, data);
        emit Proposed(proposal, votingEnds, block.number - 1, data);
    }

    /// @notice Casts the caller's vote. Voting again replaces the earlier vote.
    function vote(uint256 proposal, bool inFavour) external {
        Proposal storage open = _requireOpen(proposal);
        if (block.timestamp >= open.votingEnds) revert WrongTime(open.votingEnds);
        uint256 votingPower = token.getPastVotes(msg.sender, open.snapshot);
        if (votingPower == 0) revert TooFewVotes(1, 0);
        (uint256 slot, uint256 shift) = (proposal / 128, proposal % 128 * 2);
        uint256 voted = _voted[msg.sender][slot];
        uint256 before = voted >> shift & 3;
        if (before != 0) votes[proposal][before == IN_FAVOUR] -= votingPower;
        votes[proposal][inFavour] += votingPower;
        _voted[msg.sender][slot] = voted ^ (before ^ (inFavour ? IN_FAVOUR : AGAINST)) << shift;
        emit Voted(proposal, msg.sender, inFavour);
    }

    /// @notice Permanently blocks a proposal that has not been executed. Only the owner may call this function.
    function veto(uint256 proposal) external {
        if (msg.sender != owner) revert NotTheOwner(msg.sender);
        _requireOpen(proposal).isOver = true;
        emit Vetoed(proposal);
    }

    function proposals(uint256 proposal)
        external
        view
        returns (uint64 votingEnds, uint64 snapshot, bool isOver, bytes memory data)
    {
        Proposal storage found = _proposals[proposal];
        return (found.votingEnds, found.snapshot, found.isOver, found.data);
    }

    /// @notice Returns a proposal's voting period in seconds, so that operators can reject proposals with too short a
    /// vote.
    function votingPeriodOf(uint256 proposal) external view returns (uint256) {
        return _proposals[proposal].votingPeriod;
    }

    /// @notice Returns the combined voting power of the given accounts at the proposal's snapshot block.
    function weight(uint256 proposal, address[] calldata voters) external view returns (uint256 sum) {
        uint256 snapshot = _proposals[proposal].snapshot;
        for (uint256 i = 0; i < voters.length; ++i) {
            sum += token.getPastVotes(voters[i], snapshot);
        }
    }

    function _execute(bytes calldata result) internal {
        uint256 id = abi.decode(result, (uint256));
        Proposal storage proposal = _requireOpen(id);
        if (block.timestamp < proposal.votingEnds) revert WrongTime(proposal.votingEnds);
        proposal.isOver = true;
        emit Executed(id);
        (bool succeeded, bytes memory reason) = target.call(proposal.data);
        if (succeeded) return;
        assembly ("memory-safe") {
            revert(add(reason, 0x20), mload(reason))
        }
    }

    /// @dev Enforces the proposal threshold and the daily limit. All proposers on a day use the same snapshot block, so
    /// transferring tokens does not allow a second proposal.
    function _recordProposer() private {
        uint256 today = block.timestamp / 1 days;
        if (today != _day) (_day, _daySnapshot) = (uint128(today), uint128(block.number - 1));
        uint256 votingPower = token.getPastVotes(msg.sender, _daySnapshot);
        if (votingPower < leastToPropose) revert TooFewVotes(leastToPropose, votingPower);
        if (_proposedOn[msg.sender] == today) revert TooEarly((today + 1) * 1 days);
        _proposedOn[msg.sender] = today;
    }

    function _requireOpen(uint256 id) private view returns (Proposal storage proposal) {
        proposal = _proposals[id];
        if (proposal.votingEnds == 0 || proposal.isOver) revert NotOpen(id);
    }
}

/// @title Consumer that executes proposals, for the workflow versions that its trust policy admits
contract GuardedGovernor is GuardedConsumer, Governing {
    constructor(
        Subscription memory subscription,
        IVotes token_,
        address target_,
        address owner_,
        uint256 leastToPropose_
    ) GuardedConsumer(subscription) Governing(token_, target_, owner_, leastToPropose_) {}

    function _actOnTrusted(CertifiedResult calldata certified) internal override {
        _execute(certified.result);
    }

    /// @dev Accepts results in any order, because a later proposal's vote may end first.
    function _takesOldResults() internal pure override returns (bool) {
        return true;
    }
}
