"""Tracks which approvers have and have not approved a phase with a MULTI_SIG condition."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from hourglass.workflow.conditions.trigger_conditions import MultiSig, leaves_of
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class ApprovalState:
    """The state of one MULTI_SIG condition in a phase attempt."""

    required: int
    approved: tuple[Address, ...]
    """The approvers whose approvals an aggregator has received."""
    missing: tuple[Address, ...]
    """The approvers with no known approval."""

    def describe(self, names: Mapping[str, str]) -> str:
        """Describe the state, for example "1 of 2 approvals: alice has approved; bob and carol have not"."""
        given = (
            f"{_format_subject(self.approved, names)} approved" if self.approved else "nobody has approved"
        )
        rest = f"; {_format_subject(self.missing, names)} not" if self.approved and self.missing else ""
        return f"{len(self.approved)} of {self.required} approvals: {given}{rest}"

    def as_dict(self, names: Mapping[str, str]) -> dict[str, Any]:
        """Return the state as a JSON-compatible dict, with approvers' names where known."""
        return {
            "required": self.required,
            "approved": [names.get(str(approver), str(approver)) for approver in self.approved],
            "missing": [names.get(str(approver), str(approver)) for approver in self.missing],
        }


def approval_states(phase: PhaseDefinition, given: Collection[Address]) -> tuple[ApprovalState, ...]:
    """Return the state of each MULTI_SIG condition of the phase. `given` lists the approvers known to have approved."""
    return tuple(
        ApprovalState(
            condition.required,
            tuple(approver for approver in condition.signers if approver in given),
            tuple(approver for approver in condition.signers if approver not in given),
        )
        for condition in multisig_conditions(phase)
    )


def parse_approvals(reports: Iterable[Mapping[str, Any]], phase: int) -> dict[Address, bytes]:
    """Extract the approvals of a phase's open attempt from aggregator reports, keyed by approver."""
    return {
        Address.parse(approver): bytes.fromhex(approval.removeprefix("0x"))
        for report in reports
        if report["phase"] == phase
        for approver, approval in report["approvals"].items()
    }


def multisig_conditions(phase: PhaseDefinition) -> tuple[MultiSig, ...]:
    """The phase's MULTI_SIG conditions."""
    if not phase.trigger_condition:
        return ()
    leaves = leaves_of(decode(phase.trigger_condition, phase.dependencies))
    return tuple(leaf for leaf in leaves if isinstance(leaf, MultiSig))


def _format_subject(approvers: Collection[Address], names: Mapping[str, str]) -> str:
    labels = [names.get(str(approver), str(approver)) for approver in approvers]
    verb = "has" if len(labels) == 1 else "have"
    return f"{' and '.join([', '.join(labels[:-1]), labels[-1]] if labels[:-1] else labels)} {verb}"
