// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {CertifiedResult} from "./IResultConsumer.sol";

/// @notice A consumer contract that receives a phase's results, with its delivery settings.
/// @param confirmations The confirmations that a result needs before it is reported to a destination chain. 2^24 - 1
/// means finality.
struct Consumer {
    address account; // 160: zero if no consumer is set
    uint32 gasLimit; //       192
    uint40 namedAt; // 232: Unix timestamp at which `account` was set
    uint24 confirmations; //  256
}

/// @notice A cross-chain report of a certified result. Operators sign its ABI encoding.
/// @param chainId The ID of the destination chain.
/// @param isOwnStart True if the workflow's creator, or a starter that the creator trusts, started the execution.
struct Report {
    uint256 chainId;
    Consumer consumer;
    bool isOwnStart;
    CertifiedResult certified;
}
