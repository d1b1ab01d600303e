"""Maps the contracts' custom errors to reason codes."""

from collections.abc import Sequence

from hourglass.reasons import Reason
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus

REASONS = {
    # Lookups
    "UnknownWorkflow": Reason.UNKNOWN_NAME,
    "UnknownExecution": Reason.UNKNOWN_EXECUTION,
    "UnknownPhase": Reason.UNKNOWN_EXECUTION,
    # Definitions
    "NameLengthOutOfRange": Reason.INVALID_DEFINITION,
    "PhaseCountOutOfRange": Reason.INVALID_DEFINITION,
    "TooManyTriggers": Reason.INVALID_DEFINITION,
    "PhaseNameLengthOutOfRange": Reason.INVALID_DEFINITION,
    "DuplicatePhaseName": Reason.INVALID_DEFINITION,
    "TimeoutOutOfRange": Reason.INVALID_DEFINITION,
    "ThresholdOutOfRange": Reason.INVALID_DEFINITION,
    "MetadataTooLarge": Reason.INVALID_DEFINITION,
    "TriggerConditionNotSupported": Reason.INVALID_DEFINITION,
    "TriggerConditionMissing": Reason.INVALID_DEFINITION,
    "ContinuousMetadataMalformed": Reason.INVALID_DEFINITION,
    "IntervalOutOfRange": Reason.INVALID_DEFINITION,
    "TooManyTicks": Reason.INVALID_DEFINITION,
    "TicksDoNotFit": Reason.INVALID_DEFINITION,
    "AttemptsOutOfRange": Reason.INVALID_DEFINITION,
    "OptionNotSupported": Reason.INVALID_DEFINITION,
    "FallbackOutOfRange": Reason.INVALID_DEFINITION,
    "FallbackDependenciesDiffer": Reason.INVALID_DEFINITION,
    "FallbackShared": Reason.INVALID_DEFINITION,
    "FallbackIsDependency": Reason.INVALID_DEFINITION,
    "FallbackCycle": Reason.INVALID_DEFINITION,
    "ExecutionTimeoutOutOfRange": Reason.INVALID_DEFINITION,
    "TimeoutExceedsStaleness": Reason.INVALID_DEFINITION,
    "CurveAmbiguous": Reason.INVALID_DEFINITION,
    "DependencyOutOfRange": Reason.INVALID_DEFINITION,
    "SelfDependency": Reason.INVALID_DEFINITION,
    "DuplicateDependency": Reason.INVALID_DEFINITION,
    "DependencyCycle": Reason.INVALID_DEFINITION,
    # Trigger conditions
    "TriggerTooLarge": Reason.INVALID_DEFINITION,
    "TriggerTooDeep": Reason.INVALID_DEFINITION,
    "TriggerTooManyConditions": Reason.INVALID_DEFINITION,
    "TriggerMalformed": Reason.INVALID_DEFINITION,
    "TriggerUnknownType": Reason.INVALID_DEFINITION,
    "TriggerChildrenOutOfRange": Reason.INVALID_DEFINITION,
    "TriggerValueOutOfRange": Reason.INVALID_DEFINITION,
    "TriggerSignersOutOfRange": Reason.INVALID_DEFINITION,
    "TriggerZeroSigner": Reason.INVALID_DEFINITION,
    "TriggerDuplicateSigner": Reason.INVALID_DEFINITION,
    "TriggerRequiredOutOfRange": Reason.INVALID_DEFINITION,
    "TriggerUnknownComparison": Reason.INVALID_DEFINITION,
    "TriggerUnknownDependency": Reason.INVALID_DEFINITION,
    "TriggerTopicsOutOfRange": Reason.INVALID_DEFINITION,
    "TriggerTopicZero": Reason.INVALID_DEFINITION,
    # Starting a phase
    "TableMissing": Reason.TABLE_UNAVAILABLE,
    "TableStale": Reason.TABLE_STALE,
    "RequiredStakeNotMet": Reason.REQUIRED_STAKE_NOT_MET,
    "Bn254Ended": Reason.BN254_ENDED,
    # Triggering, cancellation, pausing and fees
    "PhaseNotWaiting": Reason.NOT_WAITING,
    "NotATriggerSource": Reason.UNAUTHORIZED,
    "TriggerNotMet": Reason.CONDITION_UNMET,
    "TriggerDataMalformed": Reason.TRIGGER_DATA_INVALID,
    "TriggerGasTooLow": Reason.CALL_REFUSED,
    "TriggerDataTooLarge": Reason.TRIGGER_DATA_INVALID,
    "NotTheInitiator": Reason.UNAUTHORIZED,
    "NotTheCreator": Reason.UNAUTHORIZED,
    "PhasesOutOfRange": Reason.INVALID_DEFINITION,
    "WorkflowHasRun": Reason.INVALID_DEFINITION,
    "EnforcedPause": Reason.PAUSED,
    "UnexpectedValue": Reason.FEE_NOT_MET,
    # Equivocation evidence
    "NoSuchAttempt": Reason.EVIDENCE_VOID,
    "SameDigest": Reason.EVIDENCE_VOID,
    "SignatureNotTheKeys": Reason.EVIDENCE_VOID,
    "KeyLengthMismatch": Reason.EVIDENCE_VOID,
    "KeyUnknown": Reason.EVIDENCE_VOID,
    "RoundsIndependent": Reason.EVIDENCE_VOID,
    "NoConflict": Reason.EVIDENCE_VOID,
    "NotCommitted": Reason.EVIDENCE_VOID,
    "AlreadyJudged": Reason.ALREADY_DECIDED,
    "AlreadyCommitted": Reason.ALREADY_DECIDED,
    # The fee vault
    "FeeNotPaid": Reason.FEE_NOT_MET,
    "InexactTransfer": Reason.FEE_NOT_MET,
    "PriceTooHigh": Reason.FEE_NOT_MET,
    "AllowanceExceeded": Reason.FEE_NOT_MET,
    "BalanceTooLow": Reason.BALANCE_SPENT,
    "BudgetSpent": Reason.BALANCE_SPENT,
    "TooManyRunning": Reason.BALANCE_SPENT,
    "NotAnAggregator": Reason.UNAUTHORIZED,
    "StreamNotOver": Reason.DEADLINE_NOT_PASSED,
    "NothingToRecount": Reason.ALREADY_DECIDED,
    "RefundNotDue": Reason.DEADLINE_NOT_PASSED,
    "PayoutNotDue": Reason.NOT_DUE,
    "PoolTooSmall": Reason.NOT_DUE,
    "OtherPage": Reason.ALREADY_DECIDED,
    "ReportNotOpen": Reason.ALREADY_DECIDED,
    "NothingReleased": Reason.ALREADY_DECIDED,
    # The stream meter
    "OnlyAggregators": Reason.UNAUTHORIZED,
    "TickNotCertified": Reason.CERTIFICATE_REJECTED,
    "NoNewTicks": Reason.ALREADY_DECIDED,
    "AlreadyReportedBy": Reason.ALREADY_DECIDED,
    "BillNotDue": Reason.DEADLINE_NOT_PASSED,
    # Schedules
    "NotDue": Reason.NOT_DUE,
    "NeverDue": Reason.INVALID_DEFINITION,
    "Paused": Reason.NOT_DUE,
    "StillRunning": Reason.NOT_DUE,
    "NotTheOwner": Reason.UNAUTHORIZED,
    "NoWorkflow": Reason.UNKNOWN_NAME,
    "DepositTooSmall": Reason.SCHEDULE_UNPAID,
    "DailyLimitReached": Reason.SCHEDULE_UNPAID,
    "NothingToRestart": Reason.NOT_DUE,
    "RestartWindowClosed": Reason.EVENT_TOO_OLD,
    "ReplacementNotAllowed": Reason.UNAUTHORIZED,
    "RenewalNotAllowed": Reason.UNAUTHORIZED,
    "PaddedCalldata": Reason.UNAUTHORIZED,
    "NotRenewable": Reason.NOT_DUE,
    "NotWatching": Reason.NOT_DUE,
    "NoNewerTable": Reason.NOT_DUE,
    # Insurance
    "NotTheUnderwriter": Reason.UNAUTHORIZED,
    "NoDeadline": Reason.INVALID_DEFINITION,
    "ConditionNotCovered": Reason.INVALID_DEFINITION,
    "StreamNotCovered": Reason.INVALID_DEFINITION,
    "SoldAtTheStartOnly": Reason.DEADLINE_PASSED,
    "OperatorsEndEarly": Reason.TABLE_STALE,
    "OtherPremium": Reason.FEE_NOT_MET,
    "NotOver": Reason.DEADLINE_NOT_PASSED,
    # Results
    "DeadlinePassed": Reason.DEADLINE_PASSED,
    "DeadlineNotPassed": Reason.DEADLINE_NOT_PASSED,
    "ResultTooLarge": Reason.RESULT_TOO_LARGE,
    "ThresholdNotMet": Reason.THRESHOLD_NOT_MET,
    "NoStakeSigned": Reason.THRESHOLD_NOT_MET,
    "EmptyCertificate": Reason.CERTIFICATE_REJECTED,
    "InvalidMessageHash": Reason.CERTIFICATE_REJECTED,
    "InvalidReferenceTimestamp": Reason.CERTIFICATE_REJECTED,
    "InvalidRound": Reason.CERTIFICATE_REJECTED,
    "WeightColumnsMismatch": Reason.CERTIFICATE_REJECTED,
    # Reports
    "ReportExpired": Reason.REPORT_EXPIRED,
    "StartedInFuture": Reason.CERTIFICATE_REJECTED,
    # Forwarders
    "CallReverted": Reason.CALL_FAILS,
    "CallNotAllowed": Reason.CALL_FAILS,
    "TargetWithoutCode": Reason.CALL_FAILS,
    "CallsForOtherChain": Reason.CALL_FAILS,
    "OtherForwarder": Reason.CALL_FAILS,
    "NotCalls": Reason.CALL_FAILS,
    # Guards and trust policies
    "GuardStopped": Reason.GUARD_STOPPED,
    "OtherMeaning": Reason.VERSION_NOT_TRUSTED,
    "DefinitionNotTrusted": Reason.VERSION_NOT_TRUSTED,
    "StartedBeforeResume": Reason.GUARD_STOPPED,
    # The certificate verifiers
    "CertificateStale": Reason.TABLE_STALE,
    "TableExpired": Reason.TABLE_STALE,
    "OldTable": Reason.STREAM_TABLE_REJECTED,
    "TableBeforeResume": Reason.STREAM_TABLE_REJECTED,
    "ReferenceTimestampDoesNotExist": Reason.TABLE_UNAVAILABLE,
    "RootDisabled": Reason.TABLE_DISABLED,
    "OperatorCountZero": Reason.TABLE_UNAVAILABLE,
    "ArrayLengthMismatch": Reason.CERTIFICATE_REJECTED,
    "InvalidOperatorIndex": Reason.CERTIFICATE_REJECTED,
    "NonSignerIndicesNotSorted": Reason.CERTIFICATE_REJECTED,
    "VerificationFailed": Reason.CERTIFICATE_REJECTED,
    "InvalidSignature": Reason.CERTIFICATE_REJECTED,
    "InvalidSignatureLength": Reason.CERTIFICATE_REJECTED,
    "SignersNotOrdered": Reason.CERTIFICATE_REJECTED,
    "InvalidPoint": Reason.CERTIFICATE_REJECTED,
    "InvalidProofLength": Reason.CERTIFICATE_REJECTED,
    "ECAddFailed": Reason.CERTIFICATE_REJECTED,
    "ECMulFailed": Reason.CERTIFICATE_REJECTED,
    "ECPairingFailed": Reason.CERTIFICATE_REJECTED,
    # The task mailbox
    "EmptyCertificateSignature": Reason.CERTIFICATE_REJECTED,
    "TimestampAtCreation": Reason.TASK_TOO_NEW,
    # Roles
    "AccessControlUnauthorizedAccount": Reason.UNAUTHORIZED,
}

PHASE_START_REASONS = {"TriggerNotMet": Reason.CONDITION_RULED_OUT}
"""Errors that map to a different reason code when they prevent a phase from starting."""
FINAL_REASONS = frozenset({Reason.ALREADY_DECIDED, Reason.EXECUTION_CANCELLED, Reason.TASK_EXPIRED})
"""Reason codes for final states, which no later transaction can change."""


def reason_for_contract_error(error_name: str, fields: Sequence[object] = ()) -> Reason:
    """Return the reason code for a custom error and its fields, or CALL_REFUSED if the error has no specific code."""
    from hourglass.chain.tasks.values import TaskStatus

    match error_name, fields:
        case "PhaseNotActive", [PhaseStatus.COMPLETED]:
            return Reason.ALREADY_DECIDED
        case "ExecutionNotRunning", [ExecutionStatus.COMPLETED]:
            return Reason.ALREADY_DECIDED
        case "ExecutionNotRunning", [ExecutionStatus.CANCELLED]:
            return Reason.EXECUTION_CANCELLED
        case (("PhaseNotActive" | "ExecutionNotRunning"), _):
            return Reason.PHASE_NOT_OPEN
        case "InvalidTaskStatus", [_, TaskStatus.VERIFIED]:
            return Reason.ALREADY_DECIDED
        case "InvalidTaskStatus", [_, TaskStatus.EXPIRED]:
            return Reason.TASK_EXPIRED
        case "InvalidTaskStatus", [_, TaskStatus.NONE]:
            return Reason.TASK_UNKNOWN
        case _:
            return REASONS.get(error_name, Reason.CALL_REFUSED)


def reason_for_failed_start(error_name: str) -> Reason:
    """Return the reason code for a phase that could not start, given the error in its `PhaseFailed` event."""
    return PHASE_START_REASONS.get(error_name) or reason_for_contract_error(error_name)
