// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

// WorkflowStateMachine is deployed behind this proxy. The import makes the compiler build it with the other contracts.
import {ERC1967Proxy} from "@openzeppelin/contracts/proxy/ERC1967/ERC1967Proxy.sol";
