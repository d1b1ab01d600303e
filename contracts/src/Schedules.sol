// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Clones} from "@openzeppelin/contracts/proxy/Clones.sol";
import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

import {IFeeVault} from "./interfaces/IFeeVault.sol";
import {IWorkflowStateMachine} from "./interfaces/IWorkflowStateMachine.sol";
import {MachineViews} from "./libraries/MachineViews.sol";
import {EventSchedule} from "./schedules/EventSchedule.sol";
import {ScheduleAccount} from "./schedules/ScheduleAccount.sol";
import {TimedSchedule} from "./schedules/TimedSchedule.sol";

/// @title Factory and registry for the schedules of one state machine
/// @notice Creates schedules, resolves their owners, and lists the ones that are due. Schedules have no privileges:
/// they start executions like any other account, and work with any release of the state machine.
contract Schedules {
    // ── Types ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice A timed schedule that has an occurrence due.
    /// @param schedule The address of the schedule contract.
    /// @param occurrence The timestamp of the occurrence that is due.
    struct Due {
        address schedule;
        uint256 occurrence;
    }

    /// @notice A snapshot of a timed schedule.
    /// @param terms The schedule's terms, with the payload omitted.
    /// @param nextAt The earliest occurrence that has not been started, or the maximum uint40 if none remains.
    struct Overview {
        address schedule;
        address owner;
        TimedSchedule.Terms terms;
        ScheduleAccount.Limits limits;
        ScheduleAccount.Spending spending;
        uint40 nextAt;
        uint256 balance;
    }

    /// @notice A snapshot of an event schedule.
    /// @param since The first block whose events count.
    struct EventOverview {
        address schedule;
        address owner;
        EventSchedule.Terms terms;
        ScheduleAccount.Limits limits;
        ScheduleAccount.Spending spending;
        uint64 since;
        uint256 balance;
    }

    /// @notice The remaining gas may not be enough to query the next schedule. Request fewer schedules per call.
    error TooLittleGas(uint256 expected, uint256 actual);

    event ScheduleCreated(address indexed schedule, address indexed owner);

    /// @dev The gas cap for querying one schedule in `due`. Anyone can create a schedule whose terms are expensive to
    /// evaluate.
    uint256 private constant DUE_GAS = 2_000_000;

    IWorkflowStateMachine public immutable machine;
    /// @notice The implementation that timed schedules are cloned from. `eventSchedule` is its counterpart for event
    /// schedules.
    address public immutable timedSchedule;
    address public immutable eventSchedule;

    address[] private _schedules;
    address[] private _eventSchedules;
    mapping(address schedule => bool) private _isOurs;

    /// @param machine_ The address of the state machine's proxy.
    constructor(IWorkflowStateMachine machine_) {
        machine = machine_;
        timedSchedule = address(new TimedSchedule(machine_));
        eventSchedule = address(new EventSchedule(machine_));
    }

    /// @notice Creates a timed schedule owned by the caller. Ether sent with the call funds the schedule.
    function create(TimedSchedule.Terms calldata terms, ScheduleAccount.Limits calldata limits)
        external
        payable
        returns (address schedule)
    {
        return _createClone(timedSchedule, _schedules, abi.encode(terms), limits);
    }

    /// @notice Creates an event schedule owned by the caller. Ether sent with the call funds the schedule.
    function createForEvents(EventSchedule.Terms calldata terms, ScheduleAccount.Limits calldata limits)
        external
        payable
        returns (address schedule)
    {
        return _createClone(eventSchedule, _eventSchedules, abi.encode(terms, uint256(0)), limits);
    }

    /// @notice Creates an event schedule like `createForEvents`, but only for events whose first data word is at least
    /// `atLeast`.
    function createForEventsFrom(
        EventSchedule.Terms calldata terms,
        uint256 atLeast,
        ScheduleAccount.Limits calldata limits
    ) external payable returns (address schedule) {
        return _createClone(eventSchedule, _eventSchedules, abi.encode(terms, atLeast), limits);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns the number of timed schedules.
    function count() external view returns (uint256) {
        return _schedules.length;
    }

    /// @notice Returns the number of event schedules.
    function eventCount() external view returns (uint256) {
        return _eventSchedules.length;
    }

    /// @notice Returns up to `most` timed schedules, starting at number `first`. Numbering starts at 1.
    function list(uint256 first, uint256 most) external view returns (address[] memory found) {
        return _page(_schedules, first, most);
    }

    /// @notice Returns the schedules that hold ether or that their owner sponsors in the fee vault, among up to `most`
    /// schedules, starting at number `first`. Timed schedules and event schedules are numbered separately, from 1.
    /// @return found The schedules.
    /// @return balances Each schedule's ether, plus its owner's balance in the fee vault if the owner sponsors it.
    function funded(uint256 first, uint256 most, bool ofEvents)
        external
        view
        returns (address[] memory found, uint256[] memory balances)
    {
        return _funded(ofEvents ? _eventSchedules : _schedules, first, most);
    }

    /// @notice Returns all event schedules, oldest first, with their balances as in `funded`. Anyone can grow this list
    /// without bound, so prefer the paginated `funded`.
    function forEvents() external view returns (address[] memory found, uint256[] memory balances) {
        found = _eventSchedules;
        balances = new uint256[](found.length);
        address vault = MachineViews.feeVault(machine);
        for (uint256 i = 0; i < found.length; ++i) {
            balances[i] = _fundsOf(vault, found[i]);
        }
    }

    /// @notice Returns a snapshot of each of the given timed schedules.
    function overview(address[] calldata asked) external view returns (Overview[] memory found) {
        found = new Overview[](asked.length);
        for (uint256 i = 0; i < asked.length; ++i) {
            TimedSchedule instance = TimedSchedule(payable(asked[i]));
            found[i].terms = instance.terms();
            found[i].terms.payload = "";
            found[i].nextAt = instance.nextAt();
            (found[i].schedule, found[i].owner, found[i].balance) = (asked[i], _ownerOf(asked[i]), asked[i].balance);
            (found[i].limits, found[i].spending) = instance.standing();
        }
    }

    /// @notice Returns a snapshot of each of the given event schedules.
    function eventOverview(address[] calldata asked) external view returns (EventOverview[] memory found) {
        found = new EventOverview[](asked.length);
        for (uint256 i = 0; i < asked.length; ++i) {
            EventSchedule instance = EventSchedule(payable(asked[i]));
            found[i].terms = instance.terms();
            found[i].since = instance.since();
            (found[i].schedule, found[i].owner, found[i].balance) = (asked[i], _ownerOf(asked[i]), asked[i].balance);
            (found[i].limits, found[i].spending) = instance.standing();
        }
    }

    /// @notice Returns the funded timed schedules that are due among up to `most` schedules, starting at number
    /// `first`. Schedules that take too much gas to evaluate are omitted; call their own `due` function instead.
    /// Requirements: enough gas remains for each schedule (TooLittleGas).
    function due(uint256 first, uint256 most) external view returns (Due[] memory found) {
        (address[] memory asked,) = _funded(_schedules, first, most);
        found = new Due[](asked.length);
        uint256 length = 0;
        for (uint256 i = 0; i < asked.length; ++i) {
            // Add a margin, because a call forwards at most 63/64 of the remaining gas (EIP-150).
            uint256 needed = DUE_GAS + DUE_GAS / 32;
            if (gasleft() < needed) revert TooLittleGas(needed, gasleft());
            try TimedSchedule(payable(asked[i])).due{gas: DUE_GAS}() returns (uint256 occurrence) {
                if (occurrence != 0) found[length++] = Due(asked[i], occurrence);
            } catch {}
        }
        assembly ("memory-safe") {
            mstore(found, length)
        }
    }

    /// @notice Returns the owner of a schedule created by this contract. For any other account, returns the account
    /// itself.
    function ownerOf(address account) external view returns (address) {
        return _isOurs[account] ? _ownerOf(account) : account;
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Clones and initializes a schedule. The address is derived from the owner and the terms, so a reorg cannot
    /// assign it to another owner's schedule. If the owner already has a schedule with the same terms, the salt also
    /// includes the schedule count.
    function _createClone(
        address implementation,
        address[] storage all,
        bytes memory terms,
        ScheduleAccount.Limits calldata limits
    ) private returns (address schedule) {
        bytes32 salt = bytes32(uint256(uint160(msg.sender)));
        schedule = Clones.predictDeterministicAddressWithImmutableArgs(implementation, terms, salt);
        if (schedule.code.length != 0) salt |= bytes32(all.length << 160);
        schedule = Clones.cloneDeterministicWithImmutableArgs(implementation, terms, salt, msg.value);
        all.push(schedule);
        _isOurs[schedule] = true;
        emit ScheduleCreated(schedule, msg.sender);
        ScheduleAccount(payable(schedule)).initialize(msg.sender, limits);
    }

    function _page(address[] storage all, uint256 first, uint256 most) private view returns (address[] memory found) {
        if (first == 0 || first > all.length) return found;
        found = new address[](Math.min(most, all.length + 1 - first));
        for (uint256 i = 0; i < found.length; ++i) {
            found[i] = all[first + i - 1];
        }
    }

    function _funded(address[] storage all, uint256 first, uint256 most)
        private
        view
        returns (address[] memory found, uint256[] memory balances)
    {
        found = _page(all, first, most);
        balances = new uint256[](found.length);
        uint256 length = 0;
        address vault = MachineViews.feeVault(machine);
        for (uint256 i = 0; i < found.length; ++i) {
            uint256 funds = _fundsOf(vault, found[i]);
            if (funds == 0) continue;
            (found[length], balances[length]) = (found[i], funds);
            ++length;
        }
        assembly ("memory-safe") {
            mstore(found, length)
            mstore(balances, length)
        }
    }

    /// @dev A sponsored schedule has at least 1 wei, so that it stays listed while its owner's balance is empty.
    function _fundsOf(address vault, address schedule) private view returns (uint256 funds) {
        address owner = _ownerOf(schedule);
        funds = schedule.balance;
        if (_readVault(vault, bytes4(keccak256("sponsors(address,address)")), owner, schedule) != 1) return funds;
        return funds + Math.max(_readVault(vault, IFeeVault.creditOf.selector, address(0), owner), 1);
    }

    /// @dev Returns zero if there is no vault, or if it lacks the function.
    function _readVault(address vault, bytes4 selector, address first, address second)
        private
        view
        returns (uint256 word)
    {
        assembly ("memory-safe") {
            let data := mload(0x40)
            mstore(data, selector)
            mstore(add(data, 4), first)
            mstore(add(data, 36), second)
            let success := staticcall(gas(), vault, data, 68, data, 32)
            word := mul(mload(data), and(success, eq(returndatasize(), 32)))
        }
    }

    function _ownerOf(address schedule) private view returns (address) {
        return ScheduleAccount(payable(schedule)).owner();
    }
}
