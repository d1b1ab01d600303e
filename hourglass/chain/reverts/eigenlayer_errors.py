"""The custom errors of the EigenLayer contracts that this package calls, up to v1.13, with advice for each."""

_ADVICE = (
    (
        "ActivelyDelegated()",
        (
            "The account is already an operator, or delegates to one. A staker must undelegate before it "
            "registers."
        ),
    ),
    ("AppointeeAlreadySet()", "The appointee already has this permission. Skip the call."),
    ("AppointeeNotSet()", "The appointee lacks this permission, so there is nothing to remove."),
    (
        "BalanceExceedsMaxTotalDeposits() MaxPerDepositExceedsMax() TotalSharesExceedsMax()",
        "The deposit exceeds a limit of the strategy. Deposit less.",
    ),
    ("CallerCannotUndelegate()", "Only the staker, its operator or the operator's approver may undelegate."),
    ("CurrentlyPaused()", "EigenLayer has paused this function. Retry once EigenLayer has lifted the pause."),
    (
        "FullySlashed()",
        "The operator's whole stake in the strategy was slashed. Use another operator or strategy.",
    ),
    ("InputAddressZero() StakerAddressZero()", "A required address is zero. Pass a non-zero address."),
    ("InputArrayLengthMismatch()", "Two lists in the call differ in length. Pass one entry for each item."),
    ("InputArrayLengthZero()", "A list in the call is empty. Pass at least one entry."),
    (
        "InvalidCaller()",
        (
            "The caller lacks the right. Only a set's current slasher may slash, and only the operator or the AVS"
            " may deregister."
        ),
    ),
    (
        "InvalidDepositScalingFactor() InvalidSnapshotOrdering() StrategyAlreadyInSlash()",
        "A check of EigenLayer's own accounting failed. Report the call to EigenLayer.",
    ),
    (
        "InvalidEndIndex() InvalidRange()",
        "The range is reversed or exceeds the list. Read the list's length again.",
    ),
    ("InvalidKeypair()", "The key's two public points do not match. Derive both from one secret key."),
    (
        "InvalidMetadataURI() MustPublishMetadataURI()",
        "The operator set needs a metadata URI for its releases. Publish a non-empty URI.",
    ),
    (
        "InvalidRedistributionRecipient()",
        "The recipient is EigenLayer's burn address. Omit `recipient` to burn slashed stake.",
    ),
    (
        "KeyNotFound((address,uint32),address)",
        "The operator has no key in the operator set. Register one with `hourglass avs join`.",
    ),
    (
        "InvalidStrategy()",
        (
            "Native ether and EIGEN cannot be redistributed. Remove that strategy, or use a set without "
            "`recipient`."
        ),
    ),
    ("InvalidUpgradeByTime()", "The release's upgrade deadline has passed. Pass a later time."),
    ("InvalidWadToSlash()", "The penalty must be above 0 % and at most 100 %. Correct the slashing terms."),
    (
        "LeavesNotPowerOfTwo() NotEnoughLeaves()",
        "The Merkle tree has an invalid size. Pad it to a power of two, with at least two leaves.",
    ),
    ("MaxStrategiesExceeded()", "The staker uses too many strategies. Withdraw from one completely."),
    ("NewSharesZero() SharesAmountZero()", "The amount is worth no shares. Use a larger amount."),
    (
        "NoReleases()",
        "The operator set has no release in EigenLayer's ReleaseManager. Ask the AVS to publish one.",
    ),
    ("NotActivelyDelegated()", "The staker delegates to no operator. Check the staker's address."),
    ("OnlyUnderlyingToken()", "The strategy holds another token. Pass its `underlyingToken`."),
    ("OperatorNotRegistered()", "The account is not an operator. Register it with `hourglass avs join`."),
    (
        "OperatorSetAlreadyMigrated()",
        "The operator set already has a slasher. Change it with `updateSlasher`.",
    ),
    ("OperatorsCannotUndelegate()", "An operator always delegates to itself. Queue a withdrawal instead."),
    (
        "SaltSpent() SignatureExpired()",
        "The approval has expired or was already used. Request a new signature.",
    ),
    ("ScalarTooLarge()", "A BN254 scalar exceeds the 9 bits that this multiplication supports."),
    (
        "SharesAmountTooHigh() StrategyNotFound() WithdrawalAmountExceedsTotalDeposits()",
        "The withdrawal exceeds the shares in the strategy. Check the strategy and the amount.",
    ),
    (
        "SlasherNotSet()",
        "The operator set has no slasher to replace. Call the AllocationManager's `migrateSlashers` first.",
    ),
    (
        "SlashResolutionDelayNotElapsed()",
        "EigenLayer still holds the slashed stake. Run `hourglass evidence slashes` for the payout's date.",
    ),
    ("StrategiesMustBeInAscendingOrder()", "Sort the slash's strategies by address, and remove duplicates."),
    (
        "StrategyNotInOperatorSet()",
        (
            "The operator set lacks a strategy that the call or the slashing terms name. Check the set's "
            "strategies."
        ),
    ),
    (
        "StrategyNotWhitelisted()",
        "EigenLayer accepts no deposits into this strategy. Choose another strategy.",
    ),
    (
        "UninitializedAllocationDelay()",
        (
            "The operator has no allocation delay in effect. Register it or set a delay, and wait until "
            "`getAllocationDelay` reports it."
        ),
    ),
    (
        "WithdrawalDelayNotElapsed()",
        "The withdrawal is still slashable. Complete it after the withdrawal delay.",
    ),
    ("WithdrawalNotQueued()", "The withdrawal is unknown or already complete. Read `getQueuedWithdrawals`."),
    ("WithdrawerNotCaller()", "Another account owns the withdrawal. Complete it from that account."),
    ("ZeroPubkey()", "The public key is zero. Create a key with `hourglass keys new`."),
    (
        (
            "CertificateInvalid() GlobalTableRootInFuture() GlobalTableRootStale() InvalidGlobalTableRoot() "
            "InvalidOperatorSetProof() InvalidRoot() TableUpdateForPastTimestamp()"
        ),
        "The table update is outdated, or lacks a valid root or proof. Wait for EigenLayer's next table.",
    ),
    (
        (
            "CannotDisableGeneratorRoot() ChainIDAlreadyWhitelisted() ChainIDNotWhitelisted() "
            "EmptyChainIDsArray() InvalidChainId() InvalidConfirmationThreshold() InvalidGenerator() "
            "InvalidNewPausedStatus() InvalidTableUpdateCadence() OnlyAllocationManager() OnlyDelegationManager()"
            " OnlyEigenPodManager() OnlyPauser() OnlyStrategyManager() OnlyStrategyManagerOrEigenPodManager() "
            "OnlyStrategyWhitelister() OnlyUnpauser()"
        ),
        (
            "Only EigenLayer's own contracts and governance use this function. Check the call's address and "
            "function."
        ),
    ),
)
ADVICE = {signature: advice for signatures, advice in _ADVICE for signature in signatures.split()}
"""Advice by signature, for the errors that the stand-ins lack or raise in fewer cases than EigenLayer does."""

_EXPLAINED_BY_STAND_INS = """
AdminAlreadyPending() AdminAlreadySet() AdminNotPending() AdminNotSet() AlreadyMemberOfSet() ArrayLengthMismatch()
CannotHaveZeroAdmins() CertificateStale() ConfigurationAlreadySet() ECAddFailed() ECMulFailed() ECPairingFailed()
EmptyCertificateSignature() EmptyRoot() ExecutorOperatorSetNotRegistered() ExecutorOperatorSetTaskConfigNotSet()
ExpModFailed() FeeAlreadyRefunded() GenerationReservationAlreadyExists() GenerationReservationDoesNotExist()
IndexOutOfBounds() InsufficientMagnitude() InvalidAVSRegistrar() InvalidAddressZero() InvalidConsensusType()
InvalidConsensusValue() InvalidCurveType() InvalidFeeReceiver() InvalidFeeSplit() InvalidIndex() InvalidKeyFormat()
InvalidMessageHash() InvalidOperator() InvalidOperatorIndex() InvalidOperatorSet() InvalidOperatorSetOwner()
InvalidPermissions() InvalidProofLength() InvalidReferenceTimestamp() InvalidShortString() InvalidSignature()
InvalidSignatureLength() InvalidStalenessPeriod() InvalidTaskCreator() InvalidTaskStatus(uint8,uint8)
KeyAlreadyRegistered() KeyTypeNotSet() ModificationAlreadyPending() NoLeaves() NonSignerIndicesNotSorted()
NonexistentAVSMetadata() NotAdmin() NotMemberOfSet() OnlyRefundCollector() OnlyTableUpdater()
OperatorAlreadyRegistered() OperatorCountZero() OperatorNotSlashable() OperatorSetNotConfigured()
OperatorStillSlashable((address,uint32),address) PayloadIsEmpty() ReferenceTimestampDoesNotExist() RootDisabled()
SameMagnitude() SignersNotOrdered() StrategyAlreadyInOperatorSet() StringTooLong(string) TableUpdateStale()
TaskSLAExceedsMaximum() ThresholdNotMet() TimestampAtCreation() VerificationFailed() ZeroAddress()
"""
SIGNATURES = (*ADVICE, *_EXPLAINED_BY_STAND_INS.split())
