// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

// A timelock owns the AVS's contracts. The import makes the compiler build it with the other contracts.
import {TimelockController} from "@openzeppelin/contracts/governance/TimelockController.sol";
