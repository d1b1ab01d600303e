// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResult} from "./IResultConsumer.sol";

/// @notice A contract that is called with a phase's results.
/// @param confirmations The confirmations that a result needs before it is reported to another chain; 2^24 - 1: finality.
struct Consumer {
    address account; //       160: zero if there is none
    uint32 gasLimit; //       192
    uint40 namedAt; //        232: when this account was named, in seconds
    uint24 confirmations; //  256
}

/// @notice What a contract on another chain is told of a certified result. Operators sign it as it is encoded.
/// @param chainId The chain on which the consumer is.
/// @param isOwnStart Whether the workflow's creator started the execution, or an account that starts for them.
struct Report {
    uint256 chainId;
    Consumer consumer;
    bool isOwnStart;
    CertifiedResult certified;
}
