// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ReentrancyGuardTransient} from "@openzeppelin/contracts/utils/ReentrancyGuardTransient.sol";
import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";
import {SafeCast} from "@openzeppelin/contracts/utils/math/SafeCast.sol";

import {Report} from "./interfaces/IReports.sol";
import {GasPayments} from "./libraries/GasPayments.sol";
import {GasPrices} from "./libraries/GasPrices.sol";
import {ListedAggregators} from "./libraries/ListedAggregators.sol";
import {MinimalProofs} from "./libraries/MinimalProofs.sol";
import {StrictAbi} from "./libraries/StrictAbi.sol";
import {IStoredPrices, UrgentUpdates} from "./libraries/UrgentUpdates.sol";

/// @title The functions that GasDeposits calls on a feed or on a RemoteDeliveries contract
interface IReimbursedTarget {
    function update(bytes calldata proof) external;
    function latestRound() external view returns (uint256);
    function deliver(bytes calldata report, bytes calldata certificate) external;
    /// @dev Only a keyed feed has this function.
    function stored(bytes32[] calldata ids) external view;
}

/// @title Reimburses feed updates and destination-chain deliveries from a sponsor's deposit
/// @notice A sponsor deposits ether, sets a daily limit and lists the contracts that it pays for. A relayer sends its
/// call through this contract, which forwards the call and pays the relayer in the same transaction. A call either does
/// useful work and is paid, or reverts. The contract has no owner, and has the same address on every chain.
/// A sponsor's relayers are the accounts that it lists, and the current aggregators of a state machine that it names.
/// If there are several, none of them can keep the others from updating a feed: each may spend only half
/// of the day's budget on updates, and each interval admits a second call from another relayer than the first.
/// A sponsor can reserve part of its balance for a feed's urgent updates, which those limits must not keep out, or for
/// a forwarder's actions, which the sponsor's other services must not keep out.
/// @dev Invariants: the contract holds the sum of all balances. On one UTC day, a sponsor pays at most its limit for
/// all targets together, plus each target's reserve for that target. Every function that changes state, except
/// `deposit`, is `nonReentrant`, so a target cannot change a sponsor's terms during a call, and no gas is measured twice.
contract GasDeposits is ReentrancyGuardTransient {
    // ── Errors and events ────────────────────────────────────────────────────────────────────────────

    /// @notice The sponsor does not pay for calls to this contract. The sponsor must list it with `setTarget`.
    error TargetNotSponsored(address sponsor, address target);
    /// @notice The sponsor pays only the relayers that it has listed. Ask the sponsor to add this one with `setTerms`.
    error RelayerNotSponsored(address sponsor, address relayer);
    /// @notice The sponsor's interval between paid calls to this contract has not passed. Retry at `dueAt`.
    error PaidTooRecently(uint256 dueAt);
    /// @notice The value was signed too long before the sponsor's interval ended. Submit the stream's latest value.
    error ValueBeforeInterval(uint256 earliest, uint256 actual);
    /// @notice The gas price is above the sponsor's cap. Retry when gas is cheaper.
    error GasPriceAboveCap(uint256 cap, uint256 actual);
    /// @notice The call used more gas than the sponsor pays for. The sponsor must raise the target's `maxGas`.
    error GasAboveCap(uint256 cap, uint256 actual);
    /// @notice The transaction's gas limit exceeds 2^24, which hides the gas of new storage from contracts, so the call
    /// would be underpaid. Send or simulate it with a gas limit of at most 16,777,216.
    error GasLimitTooHigh();
    /// @notice The sponsor's balance or remaining daily limit is too small. Deposit more, or raise the limit.
    error GasDepositTooSmall(uint256 available, uint256 needed);
    /// @notice This relayer has spent its half of the sponsor's daily budget on feed updates. Leave the update to
    /// another relayer, or have the sponsor raise the limit.
    error RelayerShareSpent(uint256 available, uint256 needed);
    /// @notice The feed ignored the update, or has no `latestRound` function. Submit a newer value.
    error FeedNotAdvanced(address feed);
    /// @notice A third party started the execution, so the creator does not pay. Call RemoteDeliveries directly.
    error StartNotSponsored(address initiator);
    /// @notice The list of relayers is too long. List at most `limit`, or none to allow any relayer.
    error TooManyRelayers(uint256 limit);
    /// @notice The account cannot receive this ether. Use another account.
    error CannotReceive(address account);
    /// @notice The update is neither a large move, a halt nor the end of one, for any key of the reserve. Call
    /// `updateFeed`.
    error UpdateNotUrgent(address feed);
    /// @notice The feed's reserve has nothing left for this update today. The sponsor can refill it with `setReserve`.
    error ReserveSpent(address feed);
    /// @notice The contract lists no aggregators. Name the network's state machine, on its source chain.
    error NoAggregators(address machine);

    event GasDeposited(address indexed sponsor, address indexed from, uint256 amount);
    event GasWithdrawn(address indexed sponsor, address indexed recipient, uint256 amount);
    event TermsSet(address indexed sponsor, uint96 perDay, uint64 maxGasPrice, address[] relayers);
    event MachineSet(address indexed sponsor, address indexed machine);
    event PartSet(address indexed sponsor, bytes32[] workflows, uint96 perDay);
    event TargetSet(address indexed sponsor, address indexed target, uint32 maxGas, uint32 interval);
    event ReserveSet(address indexed sponsor, address indexed feed, uint96 size, bytes keys);
    event Reimbursed(address indexed sponsor, address indexed target, address indexed relayer, uint256 amount);

    // ── Constants and storage ────────────────────────────────────────────────────────────────────────

    uint256 public constant MAX_RELAYERS = 16;
    /// @notice A paid value may be signed this many seconds before the interval ends, because certifying it takes time.
    uint256 public constant VALUE_GRACE = 30;
    /// @dev The `keys` of a reserve that pays for any update once the ordinary funds are spent.
    bytes32 private constant ANY_CALL = keccak256("calls");
    /// @dev A lower bound on the gas used after the measurement: a repeated storage write, an event and the transfer.
    uint256 private constant PAYMENT_GAS = 10_000;
    /// @dev The rest of a direct call's unmeasured gas: on any chain, and on Ethereum before and after the Amsterdam
    /// fork. The fork lowers the intrinsic gas, and raises the price of a transfer.
    uint256 private constant LEAST_OVERHEAD_GAS = 500;
    uint256 private constant OVERHEAD_GAS_BEFORE_FORK = 6_750;
    uint256 private constant OVERHEAD_GAS_AFTER_FORK = 3_050;
    /// @dev Changing a warm storage slot costs less than this before the fork, and more after it.
    uint256 private constant FORKED_WRITE_GAS = 7_000;
    /// @dev On either fork, changing a slot costs less than this only if the transaction has changed it before.
    uint256 private constant FIRST_WRITE_GAS = 2_900;
    uint256 private constant ETHEREUM = 1;
    uint256 private constant LOCAL_CHAIN = 31_337;
    /// @dev A transaction with a higher gas limit pays for new storage from the excess, which `gasleft` omits (EIP-8037).
    uint256 private constant GAS_CAP = 2 ** 24;
    /// @dev Above the intrinsic gas of the largest transaction that nodes relay, which has 128 KiB.
    uint256 private constant MAX_INTRINSIC_GAS = 2_500_000;
    /// @dev Filling a storage slot costs at least this much, unless that gas is hidden.
    uint256 private constant NEW_SLOT_GAS = 20_000;
    /// @dev Storage refunds return at most a fifth of a transaction's gas (EIP-3529).
    uint256 private constant REFUND_QUOTIENT = 5;
    uint256 private constant UNLIMITED = type(uint256).max;
    /// @dev The first word of a keyed proof: the offset of its `StreamProofs.Proof`, after three words.
    uint256 private constant KEYED_HEAD_BYTES = 96;
    /// @dev The position of `time` within a `StreamProofs.Proof`.
    uint256 private constant TIME_OFFSET = 6 * 32;
    /// @dev The GasPriceOracle predeploy of OP Stack chains. The address has no code on other chains.
    address private constant L1_FEE_ORACLE = 0x420000000000000000000000000000000000000F;

    /// @dev An ordinary call writes only the first slot, unless several relayers share the day. After the Amsterdam
    /// fork, each further slot costs 10,000 gas.
    struct Account {
        uint96 balance; //      96
        uint80 spent; //       176: wei paid on `day`, apart from reserves
        uint16 day; //         192: days since the Unix epoch
        uint64 soleRelayer; // 256: the ID of the relayer whose share is all of `spent`, and has no record
        uint96 perDay;
        uint64 maxGasPrice;
        uint96 reserved; // the sum of the reserves' sizes, which ordinary calls leave in the balance
        address machine; // the state machine whose aggregators are relayers, or zero
        bool listsRelayers; // saves reading the length of `relayers`
        uint96 held; // the sum of what is left of the reserves
        uint96 parts; // the sum of the projects' parts
        address[] relayers;
        address[] targets;
    }

    struct Target {
        uint32 maxGas; // zero if the sponsor does not pay for this target
        uint32 interval;
        uint64 paidAt; // the start of the current interval
        bool isListed; // true once the target is in `Account.targets`
        uint64 openedBy; // the ID of the relayer that opened the interval, or zero if no second call is left
    }

    struct Share {
        uint80 spent; // wei paid for feed updates on `day`
        uint16 day;
    }

    struct Reserve {
        uint96 size;
        uint96 held; // what was left on `day`
        uint16 day; // zero until the sponsor sets the reserve
        bytes keys;
    }

    /// @dev The state before an ordinary payment. In memory, because the stack is too small.
    struct Payment {
        uint256 available;
        uint256 share;
        uint256 maxGas;
        uint80 spent;
        uint64 soleRelayer; // after the payment
    }

    mapping(address sponsor => Account) private _accounts;
    mapping(address sponsor => mapping(address target => Target)) private _targets;
    mapping(address sponsor => mapping(uint64 relayerId => Share)) private _shares;
    mapping(address sponsor => mapping(address feed => Reserve)) private _reserves;
    mapping(address sponsor => mapping(bytes32 workflow => uint96 perDay)) private _parts;
    /// @dev Zero outside `_startMeasuring`.
    uint256 private _probe;

    // ── Sponsors ─────────────────────────────────────────────────────────────────────────────────────

    /// @notice Adds the ether sent to the sponsor's balance. Anyone may fund a sponsor; only the sponsor can withdraw.
    /// @dev A paid action may call this function. It only raises a balance, and payments read balances after the action.
    function deposit(address sponsor) external payable {
        if (sponsor == address(0) || sponsor == address(this)) revert CannotReceive(sponsor);
        _deposit(sponsor);
    }

    /// @notice Records a project's part of the caller's daily limit, and adds the ether sent to the caller's balance.
    /// The record shows that the project's deposit is paid. It changes no limit.
    /// @param workflows The keys of the project's workflows. The first gets the part, and the others lose theirs.
    /// @param perDay The part in wei. Zero deletes the record.
    function setPart(bytes32[] calldata workflows, uint96 perDay) external payable nonReentrant {
        Account storage account = _accounts[msg.sender];
        for (uint256 i = workflows.length; i > 0; --i) {
            uint96 part = i == 1 ? perDay : 0;
            account.parts = account.parts - _parts[msg.sender][workflows[i - 1]] + part;
            _parts[msg.sender][workflows[i - 1]] = part;
        }
        emit PartSet(msg.sender, workflows, perDay);
        if (msg.value != 0) _deposit(msg.sender);
    }

    /// @notice Sends `amount` wei of the caller's balance to `recipient`. The maximum uint256 means the whole balance.
    function withdraw(uint256 amount, address recipient) external nonReentrant {
        Account storage account = _accounts[msg.sender];
        if (amount == type(uint256).max) amount = account.balance;
        if (amount > account.balance) revert GasDepositTooSmall(account.balance, amount);
        account.balance -= uint96(amount);
        emit GasWithdrawn(msg.sender, recipient, amount);
        _send(recipient, amount);
    }

    /// @notice Replaces the caller's terms. Payments made earlier on the same day count against the new limit.
    /// @param perDay The most wei to pay per UTC day, for all targets together, apart from reserves. Zero stops
    /// the payments from reserves too.
    /// @param maxGasPrice The highest gas price to pay, in wei.
    /// @param relayers The only accounts to pay. If the list is empty, any account is paid.
    function setTerms(uint96 perDay, uint64 maxGasPrice, address[] calldata relayers) external nonReentrant {
        _setTerms(perDay, maxGasPrice, relayers, address(0));
    }

    /// @notice Replaces the caller's terms, and pays whichever aggregators a state machine lists at the time of a call.
    /// The limits are those of `setTerms`.
    /// @param relayers Further accounts to pay.
    /// Requirements: the state machine lists aggregators (NoAggregators).
    function setTermsWithAggregators(uint96 perDay, uint64 maxGasPrice, address[] calldata relayers, address machine)
        external
        nonReentrant
    {
        if (ListedAggregators.read(machine).length == 0) revert NoAggregators(machine);
        _setTerms(perDay, maxGasPrice, relayers, machine);
    }

    /// @notice Lists a feed or a RemoteDeliveries contract that the caller pays for. The caller trusts the target to
    /// report useful work truthfully.
    /// @param maxGas The most gas that one call may use, including its calldata. Zero stops payments, and
    /// releases the target's reserve.
    /// @param interval The minimum number of seconds between two paid calls, apart from one more call by another listed
    /// relayer. For a feed, it starts when the paid value was signed, so that an old value cannot keep out a fresh one.
    /// Without an interval, no start is recorded.
    function setTarget(address target, uint32 maxGas, uint32 interval) external nonReentrant {
        Target storage settings = _targets[msg.sender][target];
        if (!settings.isListed) _accounts[msg.sender].targets.push(target);
        settings.maxGas = maxGas;
        settings.interval = interval;
        settings.isListed = true;
        emit TargetSet(msg.sender, target, maxGas, interval);
        if (maxGas == 0 && _reserves[msg.sender][target].size != 0) _setReserve(target, Reserve(0, 0, 0, ""));
    }

    /// @notice Reserves part of the caller's balance for one guarded feed or forwarder. The reserve starts full,
    /// and is refilled once per UTC day from the balance that no reserve holds. The caller can still withdraw it.
    /// @param size The wei to reserve. Reserves are independent if the balance covers all of them.
    /// @param keys For a keyed feed, the keys to pay for: the first 5 bytes of each ID's hash, in ascending order.
    /// For a forwarder, the 5 bytes "calls": `updateFeed` then takes from the reserve what the daily limit, the
    /// relayer's share or the unreserved balance cannot pay.
    function setReserve(address feed, uint96 size, bytes calldata keys) external nonReentrant {
        if (_targets[msg.sender][feed].maxGas == 0) revert TargetNotSponsored(msg.sender, feed);
        UrgentUpdates.requireSorted(keys);
        _setReserve(feed, Reserve(size, size, _today(), keys));
    }

    // ── Relayers ─────────────────────────────────────────────────────────────────────────────────────

    /// @notice Calls `feed.update(proof)` and reimburses the caller from the sponsor's balance.
    /// @param proof A stream value's proof, as aggregators serve it. Every format starts with a `StreamProofs.Proof`.
    /// @return amount The wei paid.
    /// Requirements: the sponsor pays for this feed (TargetNotSponsored) and caller (RelayerNotSponsored), at this time
    /// (PaidTooRecently) and gas price (GasPriceAboveCap); the value is recent enough (ValueBeforeInterval); the feed's
    /// `latestRound` increases (FeedNotAdvanced); the sponsor covers the gas used (GasAboveCap, GasDepositTooSmall),
    /// also within the caller's share (RelayerShareSpent); the proof has no extra bytes (PaddedProof); the gas
    /// limit hides no gas (GasLimitTooHigh).
    function updateFeed(address sponsor, address feed, bytes calldata proof)
        external
        nonReentrant
        returns (uint256 amount)
    {
        uint256 gasAtStart = _startMeasuring();
        uint64 relayerId = _admit(sponsor, feed, _timeOf(proof));
        uint256 round = _latestRound(feed);
        IReimbursedTarget(feed).update(proof);
        if (_latestRound(feed) <= round) revert FeedNotAdvanced(feed);
        // Checked last, so that the feed's own errors take precedence.
        _requireMinimal(feed, proof);
        bytes memory call = abi.encodeCall(this.updateFeed, (sponsor, feed, proof));
        return _reimburse(sponsor, feed, relayerId, gasAtStart, call, 0);
    }

    /// @notice Calls `feed.update(proof)` and reimburses the caller from the feed's reserve. The sponsor's gas price
    /// cap, daily limit, shares and interval do not apply.
    /// @dev The last half of the reserve pays only for large moves, and for each at most its key's equal part. Neither
    /// repeated halts nor one call for each key can therefore spend what a crash of the other keys needs.
    /// @return amount The wei paid: the urgent values' part of the cost, as far as the reserve allows. Reverting instead
    /// would let anyone waste a relayer's gas by updating one of its keys first.
    /// Requirements: the sponsor pays for this feed (TargetNotSponsored), caller (RelayerNotSponsored) and gas
    /// (GasAboveCap); a value is urgent (UpdateNotUrgent); the reserve can pay something (ReserveSpent); the proof has no
    /// extra bytes (PaddedProof).
    function updateFeedFromReserve(address sponsor, address feed, bytes calldata proof)
        external
        nonReentrant
        returns (uint256 amount)
    {
        uint256 gasAtStart = _startMeasuring();
        _requireSponsored(sponsor, feed);
        (UrgentUpdates.Counts memory counts, uint256 allowance) = _updateUrgently(sponsor, feed, proof);
        bytes memory call = abi.encodeCall(this.updateFeedFromReserve, (sponsor, feed, proof));
        // The writes below are not measured, which outweighs the refunds that they can earn.
        amount = _cost(_targets[sponsor][feed].maxGas, gasAtStart, call, 0, 0);
        amount = Math.min(amount * counts.urgent / counts.values, allowance);
        _spendReserve(sponsor, feed, amount);
        _accounts[sponsor].balance -= uint96(amount);
        emit Reimbursed(sponsor, feed, msg.sender, amount);
        _send(msg.sender, amount);
    }

    /// @notice Calls `deliveries.deliver(report, certificate)` and reimburses the caller from the balance of the
    /// workflow's creator, whom the signed report names. RemoteDeliveries rejects a repeated delivery.
    /// @dev No contract can see the storage refunds that the consumer earns for the caller. The payment omits the most
    /// that they can be: a fifth of the gas, or the consumer's gas limit if that is less.
    /// @return amount The wei paid.
    /// Requirements: the creator or a trusted starter started the execution (StartNotSponsored), the certificate has
    /// no extra bytes (PaddedProof), and the creator's terms are met as in `updateFeed`.
    function deliverReport(address deliveries, bytes calldata report, bytes calldata certificate)
        external
        nonReentrant
        returns (uint256 amount)
    {
        uint256 gasAtStart = _startMeasuring();
        Report memory decoded = abi.decode(report, (Report));
        if (!decoded.isOwnStart) revert StartNotSponsored(decoded.certified.initiator);
        _admit(decoded.certified.creator, deliveries, block.timestamp);
        IReimbursedTarget(deliveries).deliver(report, certificate);
        // Operators sign every byte of the report, so only the certificate can be padded.
        MinimalProofs.requireCertificate(certificate);
        bytes memory call = abi.encodeCall(this.deliverReport, (deliveries, report, certificate));
        return _reimburse(decoded.certified.creator, deliveries, 0, gasAtStart, call, decoded.consumer.gasLimit);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns a sponsor's balance, the wei that it can still pay for ordinary calls today, and its terms.
    /// The relayers include the current aggregators, if the sponsor pays them.
    function accountOf(address sponsor)
        external
        view
        returns (uint256 balance, uint256 available, uint256 perDay, uint256 maxGasPrice, address[] memory relayers)
    {
        Account storage account = _accounts[sponsor];
        return (account.balance, _available(account), account.perDay, account.maxGasPrice, _relayersOf(account));
    }

    /// @notice Returns the accounts that a sponsor has listed, and the state machine whose aggregators it pays, or zero.
    function relayersOf(address sponsor) external view returns (address[] memory listed, address machine) {
        return (_accounts[sponsor].relayers, _accounts[sponsor].machine);
    }

    /// @notice Returns the part that is recorded for these distinct workflows, and the sum of all the sponsor's parts.
    function partOf(address sponsor, bytes32[] calldata workflows) external view returns (uint256 own, uint256 total) {
        for (uint256 i = 0; i < workflows.length; ++i) {
            own += _parts[sponsor][workflows[i]];
        }
        return (own, _accounts[sponsor].parts);
    }

    /// @notice Returns a sponsor's settings for a target, and the time at which its current interval started.
    function targetOf(address sponsor, address target)
        external
        view
        returns (uint32 maxGas, uint32 interval, uint64 paidAt, bool isListed)
    {
        Target storage settings = _targets[sponsor][target];
        return (settings.maxGas, settings.interval, settings.paidAt, settings.isListed);
    }

    /// @notice Returns the wei that a listed relayer can still be paid for feed updates today, and whether it may make
    /// the second call of the feed's current interval.
    function shareOf(address sponsor, address feed, address relayer)
        external
        view
        returns (uint256 available, bool hasSecondCall)
    {
        Account storage account = _accounts[sponsor];
        address[] memory relayers = _relayersOf(account);
        uint64 relayerId = _idOf(relayer, relayers);
        available = Math.min(_available(account), _shareLeft(sponsor, relayerId));
        hasSecondCall = _contains(relayers, relayer) && _hasSecondCall(_targets[sponsor][feed], relayerId);
    }

    /// @notice Returns the size of a feed's reserve, the wei that it can still pay today, the size of all the sponsor's
    /// reserves, the reserve's keys, and whether the sponsor has chosen a size, which may be zero.
    function reserveOf(address sponsor, address feed)
        external
        view
        returns (uint256 size, uint256 left, uint256 allReserves, bytes memory keys, bool isSet)
    {
        Account storage account = _accounts[sponsor];
        Reserve storage reserve = _reserves[sponsor][feed];
        return (reserve.size, _reserveLeft(account, reserve), account.reserved, reserve.keys, reserve.day != 0);
    }

    /// @notice Returns every contract that a sponsor has listed, including those whose `maxGas` is now zero.
    function targetsOf(address sponsor) external view returns (address[] memory) {
        return _accounts[sponsor].targets;
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Returns the gas left, and reverts if it would omit the gas of new storage. A simulation without a gas price
    /// passes, because endpoints simulate with their highest gas limit by default.
    function _startMeasuring() private returns (uint256 gasAtStart) {
        gasAtStart = gasleft();
        if (gasAtStart < GAS_CAP - MAX_INTRINSIC_GAS || gasAtStart > GAS_CAP || tx.gasprice == 0) return gasAtStart;
        _probe = 1;
        if (gasAtStart - gasleft() < NEW_SLOT_GAS) revert GasLimitTooHigh();
        _probe = 0;
        // The probe earns a refund, so it is not measured.
        return gasleft();
    }

    /// @dev Checks the terms before the expensive call, so that a relayer loses little if they have just changed.
    /// The next interval starts at `time`, but never before the last one has ended and never in the future.
    function _admit(address sponsor, address target, uint256 time) private returns (uint64 relayerId) {
        Account storage account = _accounts[sponsor];
        Target storage settings = _targets[sponsor][target];
        relayerId = _requireSponsored(sponsor, target);
        uint256 dueAt = uint256(settings.paidAt) + settings.interval;
        if (block.timestamp < dueAt) {
            if (!_hasSecondCall(settings, relayerId)) revert PaidTooRecently(dueAt);
            dueAt = settings.paidAt;
            settings.openedBy = 0;
        } else if (settings.interval != 0) {
            settings.paidAt = uint64(Math.max(dueAt, Math.min(time, block.timestamp)));
            settings.openedBy = relayerId;
        }
        if (time + VALUE_GRACE < dueAt) revert ValueBeforeInterval(dueAt - VALUE_GRACE, time);
        uint256 price = GasPrices.refunded(type(uint256).max);
        if (price > account.maxGasPrice) revert GasPriceAboveCap(account.maxGasPrice, price);
        uint256 available = _available(account);
        uint256 least = PAYMENT_GAS * price + 1;
        if (available < least && available + _refillForAnyCall(sponsor, target) < least) {
            revert GasDepositTooSmall(available, least);
        }
    }

    /// @dev Returns the caller's ID among the sponsor's relayers.
    function _requireSponsored(address sponsor, address target) private view returns (uint64 relayerId) {
        if (_targets[sponsor][target].maxGas == 0) revert TargetNotSponsored(sponsor, target);
        address[] memory relayers = _relayersOf(_accounts[sponsor]);
        if (relayers.length != 0 && !_contains(relayers, msg.sender)) revert RelayerNotSponsored(sponsor, msg.sender);
        return _idOf(msg.sender, relayers);
    }

    /// @dev Returns the listed accounts, followed by the other aggregators. An empty list would admit anyone, so a
    /// state machine that lists nobody stands in for its aggregators.
    function _relayersOf(Account storage account) private view returns (address[] memory relayers) {
        address machine = account.machine;
        if (machine == address(0)) return account.relayers;
        address[] memory aggregators = ListedAggregators.read(machine);
        if (aggregators.length == 0) {
            aggregators = new address[](1);
            aggregators[0] = machine;
        }
        if (!account.listsRelayers) return aggregators;
        address[] memory listed = account.relayers;
        relayers = new address[](listed.length + aggregators.length);
        uint256 count = 0;
        for (; count < listed.length; ++count) {
            relayers[count] = listed[count];
        }
        for (uint256 i = 0; i < aggregators.length; ++i) {
            if (!_contains(listed, aggregators[i])) relayers[count++] = aggregators[i];
        }
        assembly ("memory-safe") {
            mstore(relayers, count)
        }
    }

    function _deposit(address sponsor) private {
        _accounts[sponsor].balance += SafeCast.toUint96(msg.value);
        emit GasDeposited(sponsor, msg.sender, msg.value);
    }

    function _setTerms(uint96 perDay, uint64 maxGasPrice, address[] calldata relayers, address machine) private {
        if (relayers.length > MAX_RELAYERS) revert TooManyRelayers(MAX_RELAYERS);
        Account storage account = _accounts[msg.sender];
        if (machine != account.machine) emit MachineSet(msg.sender, machine);
        account.perDay = perDay;
        account.maxGasPrice = maxGasPrice;
        account.machine = machine;
        account.listsRelayers = relayers.length != 0;
        account.relayers = relayers;
        emit TermsSet(msg.sender, perDay, maxGasPrice, relayers);
    }

    function _setReserve(address feed, Reserve memory reserve) private {
        Account storage account = _accounts[msg.sender];
        Reserve storage old = _reserves[msg.sender][feed];
        account.reserved = account.reserved - old.size + reserve.size;
        account.held = account.held - old.held + reserve.held;
        _reserves[msg.sender][feed] = reserve;
        emit ReserveSet(msg.sender, feed, reserve.size, reserve.keys);
    }

    /// @dev Updates the feed, and returns the most that its reserve may pay for the update.
    function _updateUrgently(address sponsor, address feed, bytes calldata proof)
        private
        returns (UrgentUpdates.Counts memory counts, uint256 allowance)
    {
        Reserve storage reserve = _reserves[sponsor][feed];
        uint256 left = _refill(_accounts[sponsor], reserve);
        if (left == 0) revert ReserveSpent(feed);
        uint256 keyCount = 1;
        if (uint256(bytes32(proof)) == KEYED_HEAD_BYTES) {
            counts = UrgentUpdates.updateKeyed(IStoredPrices(feed), proof, reserve.keys);
            keyCount = reserve.keys.length / UrgentUpdates.KEY_BYTES;
        } else {
            counts = UrgentUpdates.updateSingle(IStoredPrices(feed), proof);
        }
        if (counts.urgent == 0) revert UpdateNotUrgent(feed);
        _requireMinimal(feed, proof);
        uint256 half = reserve.size >> 1;
        allowance = Math.min(left, Math.saturatingSub(left, half) + half * counts.large / keyCount);
        if (allowance == 0) revert ReserveSpent(feed);
    }

    /// @dev Moves a reserve's record to today, and returns what it can pay.
    function _refill(Account storage account, Reserve storage reserve) private returns (uint256) {
        uint96 added = _dueRefill(account, reserve);
        reserve.held += added;
        reserve.day = _today();
        account.held += added;
        return _reserveLeft(account, reserve);
    }

    /// @dev Returns what the target's reserve can pay for an ordinary call.
    function _refillForAnyCall(address sponsor, address target) private returns (uint256) {
        Reserve storage reserve = _reserves[sponsor][target];
        return keccak256(reserve.keys) == ANY_CALL ? _refill(_accounts[sponsor], reserve) : 0;
    }

    function _spendReserve(address sponsor, address target, uint256 amount) private {
        _reserves[sponsor][target].held -= uint96(amount);
        _accounts[sponsor].held -= uint96(amount);
    }

    function _dueRefill(Account storage account, Reserve storage reserve) private view returns (uint96) {
        if (reserve.day >= _today()) return 0;
        return uint96(Math.min(reserve.size - reserve.held, Math.saturatingSub(account.balance, account.held)));
    }

    function _reserveLeft(Account storage account, Reserve storage reserve) private view returns (uint256) {
        return account.perDay == 0 ? 0 : Math.min(account.balance, reserve.held + _dueRefill(account, reserve));
    }

    function _hasSecondCall(Target storage settings, uint64 relayerId) private view returns (bool) {
        return relayerId != 0 && settings.openedBy != 0 && settings.openedBy != relayerId;
    }

    /// @dev Prepares the records of today's shares for a payment, and returns the account's next `soleRelayer`. The
    /// first write of a slot is the expensive one and must precede the measurement, so the caller's record gets one wei
    /// that `_reimburse` takes back.
    function _openShares(address sponsor, uint64 relayerId) private returns (uint64 soleRelayer) {
        Account storage account = _accounts[sponsor];
        if (account.day != _today() || account.soleRelayer == relayerId) return relayerId;
        if (account.soleRelayer != 0) _shares[sponsor][account.soleRelayer] = Share(account.spent, _today());
        if (relayerId != 0) _shares[sponsor][relayerId] = Share(_shareSpent(sponsor, relayerId) + 1, _today());
        return 0;
    }

    /// @dev The day's budget is the daily limit or, if that is less, what the deposit can pay in all.
    function _shareLeft(address sponsor, uint64 relayerId) private view returns (uint256) {
        if (relayerId == 0) return UNLIMITED;
        Account storage account = _accounts[sponsor];
        uint256 half = Math.min(account.perDay, _unreserved(account) + _spentToday(account)) >> 1;
        return Math.saturatingSub(half, _shareSpent(sponsor, relayerId));
    }

    function _shareSpent(address sponsor, uint64 relayerId) private view returns (uint80) {
        Account storage account = _accounts[sponsor];
        if (account.day != _today()) return 0;
        if (account.soleRelayer == relayerId) return account.spent;
        Share storage share = _shares[sponsor][relayerId];
        return share.day == _today() ? share.spent : 0;
    }

    /// @dev Reads one word, because decoding the proof would copy its certificate. `_requireMinimal` checks the layout.
    function _timeOf(bytes calldata proof) private pure returns (uint64) {
        bytes4 malformed = MinimalProofs.PaddedProof.selector;
        return uint64(StrictAbi.wordAt(proof, StrictAbi.wordAt(proof, 0, malformed) + TIME_OFFSET, malformed));
    }

    /// @dev Other feeds would ignore a keyed proof's entries, so only a keyed feed may get them.
    function _requireMinimal(address feed, bytes calldata proof) private view {
        if (uint256(bytes32(proof)) != KEYED_HEAD_BYTES) return MinimalProofs.requireSingle(proof);
        (bool isKeyed,) = feed.staticcall(abi.encodeCall(IReimbursedTarget.stored, (new bytes32[](0))));
        if (!isKeyed) revert MinimalProofs.PaddedProof();
        MinimalProofs.requireKeyed(proof);
    }

    /// @dev Pays for an ordinary call, whose gas price `_admit` has checked.
    /// @param relayerId The relayer whose share limits the payment, or zero.
    /// @param refundableGas The gas of third-party code, which bounds the refunds that this code can earn.
    function _reimburse(
        address sponsor,
        address target,
        uint64 relayerId,
        uint256 gasAtStart,
        bytes memory call,
        uint256 refundableGas
    ) private returns (uint256 amount) {
        Account storage account = _accounts[sponsor];
        Payment memory payment;
        payment.available = _available(account);
        payment.share = _shareLeft(sponsor, relayerId);
        payment.maxGas = _targets[sponsor][target].maxGas;
        payment.spent = _spentToday(account);
        payment.soleRelayer = _openShares(sponsor, relayerId);
        // The first write of a slot is the expensive one, so it must precede the measurement.
        uint256 writeGas = gasleft();
        _setDay(account, payment.spent + 1, _today(), payment.soleRelayer);
        writeGas -= gasleft();
        uint256 ordinary = Math.min(payment.available, payment.share);
        amount = _cost(payment.maxGas, gasAtStart, call, _overheadGas(writeGas), refundableGas);
        amount = Math.min(amount, payment.maxGas * account.maxGasPrice);
        if (amount <= ordinary) ordinary = amount;
        else _payRestFromReserve(sponsor, target, amount, payment);
        _setFunds(account, account.balance - uint96(amount), SafeCast.toUint80(payment.spent + ordinary));
        if (relayerId != payment.soleRelayer) {
            Share storage share = _shares[sponsor][relayerId];
            share.spent = share.spent - 1 + uint80(ordinary);
        }
        emit Reimbursed(sponsor, target, msg.sender, amount);
        _send(msg.sender, amount);
    }

    /// @dev With no check between the assignments, the compiler writes the slot once.
    function _setDay(Account storage account, uint80 spent, uint16 day, uint64 soleRelayer) private {
        account.spent = spent;
        account.day = day;
        account.soleRelayer = soleRelayer;
    }

    /// @dev Writes the slot once, as `_setDay` does.
    function _setFunds(Account storage account, uint96 balance, uint80 spent) private {
        account.balance = balance;
        account.spent = spent;
    }

    /// @dev These writes are not measured, which outweighs the refunds that the payment can earn.
    function _payRestFromReserve(address sponsor, address target, uint256 amount, Payment memory payment) private {
        uint256 rest = amount - Math.min(payment.available, payment.share);
        if (rest > _refillForAnyCall(sponsor, target)) {
            if (amount > payment.available) revert GasDepositTooSmall(payment.available, amount);
            revert RelayerShareSpent(payment.share, amount);
        }
        _spendReserve(sponsor, target, rest);
    }

    /// @dev The price of a write reveals Ethereum's fork. A rollup may adopt the fork's changes one by one, so there the
    /// price says nothing about the intrinsic gas. Nor does the price of a second write, after an action's deposit.
    function _overheadGas(uint256 writeGas) private view returns (uint256) {
        if (!_isEthereum()) return LEAST_OVERHEAD_GAS;
        bool isBeforeFork = writeGas >= FIRST_WRITE_GAS && writeGas < FORKED_WRITE_GAS;
        return isBeforeFork ? OVERHEAD_GAS_BEFORE_FORK : OVERHEAD_GAS_AFTER_FORK;
    }

    function _isEthereum() private view returns (bool) {
        return block.chainid == ETHEREUM || block.chainid == LOCAL_CHAIN;
    }

    /// @dev Returns the cost of the gas used since `gasAtStart`. The transaction's own costs count only if an EOA calls
    /// this contract directly, because a contract could claim them once for each call in a batch.
    /// @param call The canonical encoding of the running call. See `GasPayments.paidCalldata`.
    function _cost(uint256 maxGas, uint256 gasAtStart, bytes memory call, uint256 overheadGas, uint256 refundableGas)
        private
        view
        returns (uint256 amount)
    {
        if (msg.sender == tx.origin && msg.sender.code.length == 0) {
            bytes calldata data = GasPayments.paidCalldata(call);
            gasAtStart += GasPayments.TRANSACTION_GAS + GasPayments.calldataGas(data) + overheadGas;
            amount = _l1Fee(data);
        }
        uint256 price = GasPrices.refunded(UNLIMITED);
        uint256 gasUsed = gasAtStart + PAYMENT_GAS - gasleft();
        if (gasUsed > maxGas) revert GasAboveCap(maxGas, gasUsed);
        amount += (gasUsed - Math.min(gasUsed / REFUND_QUOTIENT, refundableGas)) * price;
    }

    /// @dev Returns the L1 data fee of `data` on an OP Stack chain, or zero elsewhere. `getL1FeeUpperBound` would be
    /// cheaper, but ignores compression, so it would pay more than the relayer spent.
    function _l1Fee(bytes calldata data) private view returns (uint256) {
        if (_isEthereum() || L1_FEE_ORACLE.code.length == 0) return 0;
        return _readWord(L1_FEE_ORACLE, abi.encodeWithSignature("getL1Fee(bytes)", data));
    }

    /// @dev Returns zero if the call reverts, as a guarded feed's does while the feed has no value to serve.
    function _latestRound(address feed) private view returns (uint256) {
        return _readWord(feed, abi.encodeCall(IReimbursedTarget.latestRound, ()));
    }

    function _readWord(address account, bytes memory data) private view returns (uint256) {
        (bool success, bytes memory result) = account.staticcall(data);
        return success && result.length == 32 ? abi.decode(result, (uint256)) : 0;
    }

    /// @dev Returns a short ID that stays the same when the list changes, or zero unless several relayers share the
    /// deposit. A relayer would have to try 2^64 keys to get another's ID.
    function _idOf(address relayer, address[] memory relayers) private pure returns (uint64) {
        return relayers.length < 2 ? 0 : uint64(uint256(keccak256(abi.encode(relayer))));
    }

    function _contains(address[] memory accounts, address account) private pure returns (bool) {
        for (uint256 i = 0; i < accounts.length; ++i) {
            if (accounts[i] == account) return true;
        }
        return false;
    }

    function _available(Account storage account) private view returns (uint256) {
        uint256 balance = account.balance;
        uint256 spent = _spentToday(account);
        uint256 reserved = account.reserved;
        uint256 perDay = account.perDay;
        if (balance <= reserved || perDay <= spent) return 0;
        unchecked {
            return Math.min(balance - reserved, perDay - spent);
        }
    }

    function _unreserved(Account storage account) private view returns (uint256) {
        return Math.saturatingSub(account.balance, account.reserved);
    }

    function _spentToday(Account storage account) private view returns (uint80) {
        return account.day == _today() ? account.spent : 0;
    }

    /// @dev In assembly, because each update calls it often, and the compiler checks even a constant divisor. The
    /// result fits until the year 2149.
    function _today() private view returns (uint16 day) {
        assembly ("memory-safe") {
            day := div(timestamp(), 86400)
        }
    }

    function _send(address recipient, uint256 amount) private {
        if (recipient == address(0)) revert CannotReceive(recipient);
        (bool success,) = recipient.call{value: amount}("");
        if (!success) revert CannotReceive(recipient);
    }
}
