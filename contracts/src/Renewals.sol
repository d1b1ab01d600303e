// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Clones} from "@openzeppelin/contracts/proxy/Clones.sol";

import {IWorkflowStateMachine} from "./interfaces/IWorkflowStateMachine.sol";
import {IScheduleOwners, IStarterList, RenewalAccount} from "./schedules/RenewalAccount.sol";
import {ScheduleAccount} from "./schedules/ScheduleAccount.sol";

/// @title Factory of the accounts that renew streams, one for each workflow creator
/// @notice The factory has no owner and no privileges. Anyone may deploy it with CREATE2, and aggregators derive its
/// address from the three contracts that it names.
contract Renewals {
    event RenewalAccountCreated(address indexed account, address indexed owner);

    /// @notice The contract that accounts are cloned from.
    address public immutable implementation;

    /// @param machine The address of the state machine's proxy.
    constructor(IWorkflowStateMachine machine, IStarterList deliveries, IScheduleOwners schedules) {
        implementation = address(new RenewalAccount(machine, deliveries, schedules));
    }

    /// @notice Creates the caller's account, and reverts if it exists. Ether sent with the call funds the account.
    function create(ScheduleAccount.Limits calldata limits) external payable returns (address account) {
        account = Clones.cloneDeterministic(implementation, bytes32(uint256(uint160(msg.sender))), msg.value);
        emit RenewalAccountCreated(account, msg.sender);
        ScheduleAccount(payable(account)).initialize(msg.sender, limits);
    }

    /// @notice Returns the address of a creator's account, which has no code until the creator calls `create`.
    function accountOf(address creator) external view returns (address) {
        return Clones.predictDeterministicAddress(implementation, bytes32(uint256(uint160(creator))));
    }
}
