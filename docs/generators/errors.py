"""Generates the reference page of the contracts' custom errors and their reason codes."""

import ast
import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import groupby
from pathlib import Path

from generators import notices
from generators.prose import NOTE, table
from generators.solidity import CustomError, Parameter, parse_errors
from hourglass.chain.reverts.contract_errors import reason_for_contract_error
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus

ROOT = Path(__file__).parents[2]
SOURCES = ROOT / "contracts" / "src"
PYTHON_RULES = ROOT / "hourglass" / "workflow"
STATUSES: dict[str, tuple[PhaseStatus | ExecutionStatus, ...]] = {
    "PhaseStatus": tuple(status for status in PhaseStatus if status is not PhaseStatus.INTERRUPTED),
    "ExecutionStatus": tuple(ExecutionStatus),
}
RULE = re.compile(r"(?:[A-Z][a-z]+){2,}")


@dataclass(frozen=True, slots=True)
class Section:
    """A section of the page, listing the errors declared in a group of Solidity files."""

    title: str
    introduction: str
    sources: tuple[str, ...]
    notices: Mapping[str, str] = field(default_factory=dict)
    """Descriptions of errors that have no `@notice` in the source, by error name."""

    def errors(self) -> Iterator[CustomError]:
        """Yield each error signature once. The verifier interface and the curve library declare some identical errors.

        Raises LookupError if an error has no description.
        """
        seen: set[str] = set()
        for error in (declared for source in self.sources for declared in parse_errors(SOURCES / source)):
            if error.signature in seen:
                continue
            seen.add(error.signature)
            notice = error.notice or self.notices.get(error.name)
            if notice is None:
                raise LookupError(
                    f"{error.name} has no @notice in {', '.join(self.sources)}: add a @notice that describes the "
                    "error."
                )
            yield replace(error, notice=_with_remedy(error.name, notice))


SECTIONS = (
    Section(
        "State machine",
        "Errors of `WorkflowStateMachine` and `WorkflowRegistry`, which share one address.",
        ("interfaces/IWorkflowStateMachine.sol",),
    ),
    Section(
        "Trigger conditions",
        "Workflow registration and `trigger` can revert with these errors.",
        ("interfaces/ITriggerConditions.sol",),
        notices.TRIGGER_CONDITIONS,
    ),
    Section(
        "Fee vault",
        "Workflow registration and `executeWorkflow` can revert with these errors if a fee vault charges for them.",
        ("interfaces/IFeeVault.sol", "interfaces/IAtCostVault.sol"),
        notices.FEE_VAULT,
    ),
    Section(
        "Deliveries",
        "Errors of `Deliveries`, `Reports`, `RemoteDeliveries` and the bundled consumer contracts. A consumer's "
        "own error is wrapped in `ConsumerFailed`.",
        (
            "CertifiedResults.sol",
            "ConsumerCalls.sol",
            "RemoteDeliveries.sol",
            "GuardChecks.sol",
            "consumers/ResultConsumer.sol",
            "consumers/PriceFeed.sol",
            "consumers/FixedCall.sol",
            "services/GuardedFreezer.sol",
            "services/GuardedGovernor.sol",
            "services/GuardedTreasury.sol",
            "consumers/WorkflowStarter.sol",
        ),
    ),
    Section(
        "Quorum limits",
        "Every contract that verifies a certificate can revert with these errors.",
        ("libraries/Quorum.sol",),
    ),
    Section(
        "Streams",
        "Errors of `StreamFeed` and of contracts that use `StreamProofs`. `update` can also revert with a "
        "certificate verifier's errors.",
        ("libraries/StreamProofs.sol", "consumers/StreamFeed.sol", "interfaces/IPriceById.sol"),
    ),
    Section(
        "Guards and trust policies",
        "Errors of `Guard`, `TrustPolicy` and the consumers and feeds that take a policy, in addition to those above.",
        (
            "interfaces/IGuard.sol",
            "interfaces/ITrustPolicy.sol",
            "TrustPolicy.sol",
            "Owned.sol",
            "consumers/GuardedConsumer.sol",
            "consumers/BoundedPrices.sol",
            "consumers/CheckedMeaning.sol",
            "consumers/LatestRound.sol",
            "consumers/GuardedStream.sol",
            "consumers/KeyedFeed.sol",
            "consumers/AllowedCalls.sol",
            "consumers/StreamForwarder.sol",
            "consumers/ResultForwarder.sol",
            "libraries/KeyedProofs.sol",
            "interfaces/IPythPrices.sol",
            "interfaces/IPythFeeds.sol",
        ),
    ),
    Section(
        "Stream fees",
        "Errors of `StreamMeter`, `StreamFeeVault` and `FeeClaims`, in addition to the fee vault's.",
        ("interfaces/IStreamMeter.sol", "earlier/FeeClaims.sol"),
    ),
    Section(
        "Pricing and insurance",
        "Errors of `LoadPricer`, `ExecutionCover` and the accounts of insurance buyers.",
        ("adapters/LoadPricer.sol", "adapters/ExecutionCover.sol", "adapters/CoverAccount.sol"),
    ),
    Section(
        "Schedules",
        "Errors of `Schedules` and the schedule contracts that it deploys.",
        (
            "Schedules.sol",
            "schedules/ScheduleAccount.sol",
            "schedules/TimedSchedule.sol",
            "schedules/EventSchedule.sol",
            "schedules/RenewalAccount.sol",
        ),
    ),
    Section(
        "Gas deposits",
        "Errors of the `GasDeposits` contract. `StreamMeter` also reverts with `PaddedProof`.",
        ("GasDeposits.sol", "libraries/MinimalProofs.sol", "libraries/UrgentUpdates.sol"),
    ),
    Section("Releases", "Errors of the `Releases` contract.", ("Releases.sol",)),
    Section(
        "Certificate verifiers",
        "Errors of an AVS's own certificate verifiers and of EigenLayer's, the BN254 library and the operator table "
        "Merkle tree. `submitPhaseResult` can revert with these errors.",
        (
            "interfaces/ICertificateVerifier.sol",
            "interfaces/IBN254CertificateVerifier.sol",
            "interfaces/IECDSACertificateVerifier.sol",
            "libraries/BN254.sol",
            "libraries/OperatorInfoTree.sol",
        ),
        notices.VERIFIER,
    ),
    Section(
        "An AVS's own tables",
        "`Bn254AvsVerifier` and `EcdsaAvsVerifier` revert with these errors when they store an "
        "[operator table](operator-tables.md), or pay from their balance.",
        ("tables/AvsVerifier.sol", "tables/Snapshots.sol", "tables/TableFund.sol"),
    ),
    Section(
        "The registrar",
        "`WorkflowAVSRegistrar` reverts with these errors when EigenLayer's `AllocationManager` registers or "
        "deregisters an operator.",
        ("interfaces/IAVSRegistrar.sol",),
    ),
    Section(
        "Task mailbox",
        "Errors of EigenLayer's `TaskMailbox`, as declared by the implementation for local networks. `createTask`, "
        "`submitResult` and `refundFee` can revert with these errors or with a certificate verifier's errors.",
        ("local/eigenlayer/ITaskMailbox.sol", "local/eigenlayer/TaskMailbox.sol"),
    ),
    Section(
        "Slashing and rewards",
        "Errors of the EigenLayer adapters (see [slashing and rewards](../developers/slashing-and-rewards.md)).",
        (
            "adapters/AllocationManagerSlasher.sol",
            "adapters/EquivocationJudge.sol",
            "adapters/ParticipationLedger.sol",
            "adapters/ParticipationRewards.sol",
        ),
    ),
    Section(
        "Local operator tables",
        "`OperatorTable`, `EcdsaOperatorTable` and `LocalCore` are mocks of EigenLayer's verifiers, registrar and "
        "core contracts. They exist only on local networks.",
        (
            "interfaces/IOperatorTable.sol",
            "interfaces/IEcdsaOperatorTable.sol",
            "local/eigenlayer/ILocalCore.sol",
            "local/eigenlayer/LocalCore.sol",
        ),
        notices.LOCAL_TABLE,
    ),
    Section(
        "EigenLayer's core contracts",
        "Errors of a launch or of an operator's registration, as declared by the stand-ins that "
        "`hourglass avs rehearse` deploys.",
        (
            "local/eigenlayer/LocalPermissionController.sol",
            "local/eigenlayer/LocalAllocationManager.sol",
            "local/eigenlayer/LocalKeyRegistrar.sol",
            "local/eigenlayer/LocalCrossChainRegistry.sol",
        ),
    ),
)

INTRODUCTION = """\
This page lists the custom errors with which the contracts revert. The selector is the first four bytes of the revert
data. *Reason* is the [reason code](../reasons.md) that commands, logs and status endpoints report for the error.
*Checked locally in* names the Python module that rejects the same input before a transaction is sent. It raises
`DefinitionError`, with the name of the custom error as `rule`.
"""


def page() -> str:
    """Return the contents of docs/reference/errors.md."""
    files_by_rule = python_rules()
    lines = [NOTE + "# Custom errors of the contracts\n", INTRODUCTION]
    for section in SECTIONS:
        lines += [f"## {section.title}\n", section.introduction + "\n"]
        for group, errors in groupby(section.errors(), lambda error: error.group):
            if group:
                lines.append(f"### {group}\n")
            lines += _table(errors, files_by_rule)
    lines += ["## OpenZeppelin\n", "Errors inherited from the OpenZeppelin libraries.\n"]
    lines += _table(open_zeppelin(), files_by_rule)
    return "\n".join(lines)


def documented() -> Iterator[CustomError]:
    """Yield every error that the page lists."""
    for section in SECTIONS:
        yield from section.errors()
    yield from open_zeppelin()


def open_zeppelin() -> Iterator[CustomError]:
    """Yield the OpenZeppelin errors, sorted by name."""
    for declaration, notice in sorted(notices.OPEN_ZEPPELIN.items()):
        name, _, inside = declaration.removesuffix(")").partition("(")
        parts = (parameter.partition(" ") for parameter in filter(None, inside.split(", ")))
        parameters = tuple(Parameter(kind, parameter_name) for kind, _, parameter_name in parts)
        yield CustomError(name, parameters, "", _with_remedy(name, notice))


def notices_by_selector() -> str:
    """Return the JSON file from which commands explain an error. Contracts can share a selector, but not its notice."""
    texts_by_selector: dict[str, dict[str, None]] = defaultdict(dict)
    for error in documented():
        texts_by_selector[error.selector][error.notice] = None
    joined = {
        selector: ("Depending on the contract: " if len(texts) > 1 else "") + " Or: ".join(texts)
        for selector, texts in sorted(texts_by_selector.items())
    }
    return json.dumps(joined, indent=1, ensure_ascii=False) + "\n"


def _with_remedy(name: str, notice: str) -> str:
    """Append the error's entry in `REMEDIES` to a notice that has only one sentence."""
    return notice if ". " in notice or name not in notices.REMEDIES else f"{notice} {notices.REMEDIES[name]}"


def _table(errors: Iterable[CustomError], files_by_rule: dict[str, list[str]]) -> list[str]:
    return table(
        ("error", "error", "reason", "checked locally in"),
        (
            (
                f"`{error.declaration}`<br>`{error.selector}`",
                _meaning(error),
                _reasons(error),
                ", ".join(f"`{path}`" for path in files_by_rule.get(error.name, ())) or "–",
            )
            for error in errors
        ),
    )


def _reasons(error: CustomError) -> str:
    """Format the error's default reason code, followed by any status-specific reason codes."""
    usual = reason_for_contract_error(error.name)
    lines = [f"`{usual.code}`"]
    for parameter in error.parameters:
        for status in STATUSES.get(parameter.type, ()):
            reason = reason_for_contract_error(error.name, [status])
            if reason is not usual:
                lines.append(f"{status.name}: `{reason.code}`")
    return "<br>".join(lines)


def _meaning(error: CustomError) -> str:
    return " ".join(
        [
            error.notice,
            *(
                f"`{parameter.name}`: {parameter.description}"
                for parameter in error.parameters
                if parameter.description
            ),
        ]
    )


def python_rules() -> dict[str, list[str]]:
    """Map each contract error that Python validation uses as a `rule` to the files that use it."""
    files_by_rule: dict[str, set[str]] = defaultdict(set)
    for path in sorted(PYTHON_RULES.rglob("*.py")):
        source = path.read_text("utf-8")
        if "DefinitionError" not in source and "TriggerError" not in source:
            continue
        calls = (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call))
        for argument in (argument for call in calls for argument in call.args):
            if isinstance(argument, ast.Constant) and RULE.fullmatch(str(argument.value)):
                files_by_rule[str(argument.value)].add(path.relative_to(ROOT).as_posix())
    return {rule: sorted(files) for rule, files in files_by_rule.items()}
