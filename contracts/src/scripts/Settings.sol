// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @notice The configuration of a new state machine. The account that deploys it is its admin and guardian.
/// @param avs The AVS that owns the operator sets.
/// @param bn254Verifier EigenLayer's BN254 certificate verifier on this chain.
/// @param ecdsaVerifier EigenLayer's ECDSA certificate verifier on this chain, or zero for none.
/// @param aggregators The aggregators' addresses, 1 to 32.
/// @param creators The accounts that may register workflows, besides the admin.
struct Settings {
    address avs;
    address bn254Verifier;
    address ecdsaVerifier;
    address[] aggregators;
    address[] creators;
}
