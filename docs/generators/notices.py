"""Descriptions of Solidity errors that have no NatSpec `@notice`, such as those of EigenLayer and OpenZeppelin.

The error reference uses an entry from this module only if the error's source has no notice.
"""

OPEN_ZEPPELIN = {
    "SafeCastOverflowedUintDowncast(uint8 bits, uint256 value)": "An amount does not fit in its storage field.",
    "TimelockInvalidOperationLength(uint256 targets, uint256 payloads, uint256 values)": (
        "The lists of a timelock batch differ in length."
    ),
    "TimelockInsufficientDelay(uint256 delay, uint256 minDelay)": (
        "The operation's delay is shorter than the timelock's minimum."
    ),
    "TimelockUnexpectedOperationState(bytes32 operationId, bytes32 expectedStates)": (
        "The operation is already scheduled, not yet due, or done. `hourglass admin operations` shows its state."
    ),
    "TimelockUnexecutedPredecessor(bytes32 predecessorId)": "An earlier operation must be executed first.",
    "TimelockUnauthorizedCaller(address caller)": "Only the timelock itself can change its delay.",
    "AccessControlUnauthorizedAccount(address account, bytes32 neededRole)": (
        "The caller does not have the required role. Ask the contract's admin to grant the role."
    ),
    "AccessControlBadConfirmation()": "Only the holder of a role can renounce it. Call from the holder's account.",
    "EnforcedPause()": "The contract is paused. Wait until a pauser unpauses it.",
    "ExpectedPause()": "The contract is not paused, so it cannot be unpaused.",
    "ReentrancyGuardReentrantCall()": (
        "The call re-entered the contract during another call. Make the call after the outer call has "
        "returned."
    ),
    "InvalidInitialization()": (
        "The contract is already initialized, or the address is an implementation rather than a proxy."
    ),
    "NotInitializing()": "An initializer function was called outside of initialization.",
    "UUPSUnauthorizedCallContext()": "Upgrades must be called through the proxy. Use the proxy's address.",
    "UUPSUnsupportedProxiableUUID(bytes32 slot)": "The new implementation is not compatible with this UUPS proxy.",
    "ERC1967InvalidImplementation(address implementation)": "There is no code at the new implementation's address.",
    "ERC1967NonPayable()": "Ether was sent with an upgrade that has no call data. Send no ether.",
    "ERC1967ProxyUninitialized()": (
        "A proxy must be initialized when it is deployed. Pass the encoded `initialize` call to its "
        "constructor."
    ),
    "AddressEmptyCode(address target)": "The target address of the call has no code.",
    "FailedDeployment()": "The contract could not be deployed. Raise the gas limit of the call.",
    "InsufficientBalance(uint256 balance, uint256 needed)": (
        "The deployer's balance is less than the value to send to the new contract. Send that amount with the "
        "call."
    ),
    "Create2EmptyBytecode()": "The bytecode to deploy is empty. The Hourglass contracts never revert with this error.",
    "CloneArgumentsTooLong()": "The clone's immutable arguments exceed the contract size limit. Use a shorter payload.",
    "FailedCall()": "An inner call reverted without a reason.",
    "SafeERC20FailedOperation(address token)": (
        "The token transfer failed. Approve the vault to spend the fee, and check the account's token "
        "balance."
    ),
    "OwnableInvalidOwner(address owner)": "The zero address cannot be the owner. Pass a non-zero address.",
    "OwnableUnauthorizedAccount(address account)": (
        "Only the owner can call this function. Call from the owner's account."
    ),
    "InvalidShortString()": "A value is not a valid `ShortString` encoding.",
    "StringTooLong(string str)": "The string is longer than the 31 bytes that fit in a `ShortString`.",
}
"""Descriptions of OpenZeppelin errors, keyed by declaration."""

VERIFIER = {
    "ArrayLengthMismatch": (
        "The number of thresholds differs from the number of stake weight types in the operator table. Pass "
        "one threshold per type."
    ),
    "CertificateStale": (
        "The certificate's operator table is too old. Certify the result against a newer table in another "
        "attempt."
    ),
    "ECAddFailed": "A point is not on the curve. Collect the signatures again and verify each one.",
    "ECMulFailed": "A point is not on the curve. Collect the signatures again and verify each one.",
    "ECPairingFailed": (
        "A point is not on the curve or not in the correct subgroup. Collect the signatures again and verify "
        "each one."
    ),
    "EmptyRoot": "The operator table has no root. Wait until a table root has been transported to this chain.",
    "ExpModFailed": (
        "The modular exponentiation precompile failed. The chain lacks the precompile support that BN254 "
        "verification needs."
    ),
    "InvalidIndex": "The Merkle proof is for a different leaf index. Build the proof for the operator's index.",
    "InvalidOperatorIndex": (
        "A non-signer's index is outside the operator table. Build the certificate from the pinned table."
    ),
    "InvalidProofLength": (
        "The Merkle proof is too long, or its length is not a multiple of 32 bytes. Build the proof from the "
        "pinned operator table."
    ),
    "NonSignerIndicesNotSorted": (
        "The non-signers are not in ascending index order, or a non-signer is listed twice. Sort them and "
        "remove duplicates."
    ),
    "OnlyTableUpdater": "Only the table updater contract can install operator tables.",
    "ReferenceTimestampDoesNotExist": (
        "No operator table has this reference timestamp. Build the certificate from the pinned table."
    ),
    "RootDisabled": "The operator table's root has been disabled. Wait for a new table and another attempt.",
    "TableUpdateStale": "A newer operator table is already installed.",
    "VerificationFailed": (
        "The aggregate signature does not match the table's operators minus the non-signers, or a Merkle proof "
        "is invalid. Verify each signature and drop the invalid ones."
    ),
    "InvalidPoint": "The point is not on the curve. Collect the signatures again and verify each one.",
    "NoLeaves": "An operator table must contain at least one operator.",
}

TRIGGER_CONDITIONS = {
    "TriggerTooLarge": "The encoded condition exceeds the size limit. Split the phase into two phases.",
    "TriggerTooDeep": "The conditions are nested too deeply. Flatten them.",
    "TriggerTooManyConditions": "The trigger contains too many conditions. Split the phase into two phases.",
    "TriggerUnknownType": "The condition type is unknown. Use a value of `TriggerConditionType`.",
    "TriggerChildrenOutOfRange": "ALL and ANY must combine 1 to `maximum` conditions. Nest them to combine more.",
    "TriggerSignersOutOfRange": "An approval condition must list 1 to `maximum` signers.",
    "TriggerZeroSigner": "The zero address cannot be a signer. Remove it from the list of signers.",
    "TriggerDuplicateSigner": "A signer is listed twice. List each signer once.",
    "TriggerRequiredOutOfRange": "The number of required approvals must be between 1 and the number of signers.",
    "TriggerUnknownComparison": "The comparison operator is unknown. Use a value of `Comparison`.",
    "TriggerTopicsOutOfRange": "An event filter must have 1 to `maximum` topics, starting with the event signature.",
}

FEE_VAULT = {
    "ZeroAddress": "A required address is the zero address. Pass a non-zero address.",
    "OnlyMachine": "Only the state machine can call this function. Start executions through the state machine.",
    "NotAContract": "The token or pricer address has no code. Pass a contract address or the zero address.",
    "ProtocolBpsOutOfRange": "The protocol's share exceeds `maximum` basis points. Lower the share.",
    "PriceTooHigh": "The pricer returned a phase price that is too large for the vault to store. Fix the pricer.",
    "NoPhases": "An escrow cannot be opened for an execution that has no phases.",
    "AlreadyOpen": "The execution's fee has already been paid.",
    "UnknownEscrow": (
        "This vault has no escrow for the execution. Use the vault that was configured when the execution "
        "started."
    ),
    "AlreadySettled": "The phase's fee has already been distributed.",
    "NoStakeSigned": "The signers have no stake, so the fee cannot be distributed.",
    "NotSettled": (
        "The phase has not completed, or its fee was not paid to this vault. Claim after the phase has "
        "completed."
    ),
    "NotASigner": "The operator is a non-signer in the phase's certificate, so it earns no share of the phase's fee.",
    "AlreadyClaimed": "The operator's share has already been credited. Withdraw it.",
    "InvalidOperatorProof": (
        "The proof does not match this entry and index in the phase's operator table. Build the proof from "
        "that table."
    ),
    "UnknownSigningKey": "The key registrar has no operator for this signing key. Claim after the key is registered.",
    "NothingToWithdraw": "The account has no credit in this token. Claim a share first.",
    "InvalidRecipient": "The recipient cannot be the zero address or the vault. Pass a different recipient.",
    "EtherRefused": "The recipient rejected the ether transfer. Withdraw to a different address.",
}

LOCAL_TABLE = {
    "InvalidLength": "The key or signature has the wrong length. Pass `expected` bytes.",
    "InvalidProofOfPossession": (
        "The signature does not prove that the operator holds the key. Sign the registration digest with that "
        "key."
    ),
    "KeyAlreadyRegistered": (
        "The key is already registered. A key can be registered only once, for one operator and operator set, "
        "so generate a new key."
    ),
    "NoStake": "No operator in the set has stake. Register an operator with stake.",
    "OperatorAlreadyRegistered": "The operator is already in the operator set. Update its weights instead.",
    "OperatorNotRegistered": "The operator is not in the operator set. Register the operator first.",
    "OperatorSetNotConfigured": "The operator set does not exist. Configure it first.",
    "TooManyOperators": "The operator set already has the maximum number of operators.",
    "WeightColumnsMismatch": (
        "All operators in a set must have the same number of stake weights. Pass `expected` weights."
    ),
    "ZeroAddress": "A required address is the zero address. Pass a non-zero address.",
}

REMEDIES = {
    "ActivelyDelegated": "Continue with its allocation and registration.",
    "AdminAlreadyPending": "Accept the invitation from that address.",
    "AdminAlreadySet": "Skip the invitation.",
    "AdminNotPending": "Ask an admin to call `addPendingAdmin` first.",
    "AdminNotSet": "Pass one of the addresses that `getAdmins` returns.",
    "AlreadySlashed": "Submit only new evidence.",
    "CallTooLong": "Split the proposal, or shorten its calldata.",
    "CannotHaveZeroAdmins": "Add another admin first.",
    "ConfigurationAlreadySet": "Create a new operator set for another curve.",
    "EmptyRelease": "Announce the bundle that `hourglass release build` wrote.",
    "FailedCall": "Simulate that call alone to find the cause.",
    "GenerationReservationAlreadyExists": "Change the existing reservation instead.",
    "GenerationReservationDoesNotExist": "Create the reservation with `hourglass avs apply`.",
    "InitiatorNotTrusted": "Start the execution from an account that the consumer trusts.",
    "InsufficientMagnitude": "Allocate less, or deallocate from another operator set first.",
    "InvalidAVSRegistrar": "Pass a registrar that was deployed for this AVS.",
    "InvalidCurveType": "Use one of those two.",
    "InvalidKeyFormat": "Pass a key of the operator set's curve.",
    "InvalidOperator": "Register it as an operator first.",
    "InvalidOperatorSet": "Check the AVS's address and the set's number.",
    "InvalidPermissions": "Call from one of the account's admins.",
    "InvalidShortString": "Check that the address belongs to the expected contract.",
    "InvalidSignature": "Sign the registration digest with the key that is being registered.",
    "InvalidStalenessPeriod": "Use 0, or a period of at least the tables' update cadence.",
    "KeyTypeNotSet": "Configure its curve in the key registrar first.",
    "Loss": "Move less, or wait until the venue returns the full amount.",
    "ModificationAlreadyPending": "Try again after its delay.",
    "NonexistentAVSMetadata": "Set `metadata_uri`, and run `hourglass avs apply`.",
    "NotAConsumer": "Check the address and its chain, and implement `supportsInterface`.",
    "NotAdmin": "Call from one of the addresses that `getAdmins` returns.",
    "NotAnnounced": "Check the digest, and call from the account that published it.",
    "NotMemberOfSet": "Check the operator's address and the set's number.",
    "NotOpen": "Check the proposal's number.",
    "NotPaid": "Use a token that transfers the stated amount.",
    "NotTheOwner": "Call from the owner's account.",
    "OldAnswer": "Skip this result.",
    "OldResult": "Skip this result.",
    "OperatorAlreadyRegistered": "Keep that key, or deregister it first.",
    "OperatorSetNotConfigured": "Ask the AVS to configure it.",
    "SafeCastOverflowedUintDowncast": "Pass a smaller amount.",
    "SameMagnitude": "Skip the change.",
    "StrategyAlreadyInOperatorSet": "Add only new strategies.",
    "StrategyNotInOperatorSet": "Remove only strategies that the set has.",
    "StringTooLong": "Shorten it.",
    "TextMalformed": "Use 1 to `maximumBytes` such characters.",
    "TimelockInsufficientDelay": "Schedule it with at least `minDelay` seconds.",
    "TimelockInvalidOperationLength": "Pass one value and one payload for each target.",
    "TimelockUnauthorizedCaller": "Schedule the change as one of its operations.",
    "TimelockUnexecutedPredecessor": "Execute `predecessorId`, then try again.",
    "TooManyMirrors": "List at most `maximum`.",
    "TooManyOperators": "Remove an operator, or use another set.",
    "WrongTime": "Vote before the end, and execute after it.",
}
"""Remedies for the errors whose notice states only the cause, by error name."""
