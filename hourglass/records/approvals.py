"""Tracks which approvers have and have not approved a phase with a MULTI_SIG condition."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.trigger_conditions import MultiSig, leaves_of
from hourglass.workflow.trigger_encoding import decode


@dataclass(frozen=True, slots=True)
class ApprovalState:
    """The state of one MULTI_SIG condition in a phase attempt."""

    required: int
    approved: tuple[Address, ...]
    """The approvers whose approvals an aggregator has received."""
    missing: tuple[Address, ...]
    """The approvers with no known approval."""

    def sentence(self, names: Mapping[str, str]) -> str:
        """Describe the state, for example "1 of 2 approvals: alice has approved; bob and carol have not"."""
        given = f"{_named(self.approved, names)} approved" if self.approved else "nobody has approved"
        rest = f"; {_named(self.missing, names)} not" if self.approved and self.missing else ""
        return f"{len(self.approved)} of {self.required} approvals: {given}{rest}"

    def as_dict(self, names: Mapping[str, str]) -> dict[str, Any]:
        """Return the state as a JSON-compatible dict, with approvers' names where known."""
        named = {who: names.get(str(who), str(who)) for who in (*self.approved, *self.missing)}
        return {
            "required": self.required,
            "approved": [named[who] for who in self.approved],
            "missing": [named[who] for who in self.missing],
        }


def approval_states(phase: PhaseDefinition, given: Collection[Address]) -> tuple[ApprovalState, ...]:
    """Return the state of each MULTI_SIG condition of the phase. `given` lists the approvers known to have approved."""
    return tuple(
        ApprovalState(
            one.required,
            tuple(who for who in one.signers if who in given),
            tuple(who for who in one.signers if who not in given),
        )
        for one in approvals_of(phase)
    )


def given_in(told: Iterable[Mapping[str, Any]], phase: int) -> dict[Address, bytes]:
    """Extract the approvals of a phase's open attempt from aggregator reports, keyed by approver."""
    return {
        Address.parse(who): bytes.fromhex(approval.removeprefix("0x"))
        for one in told
        if one["phase"] == phase
        for who, approval in one["approvals"].items()
    }


def approvals_of(phase: PhaseDefinition) -> tuple[MultiSig, ...]:
    """The phase's MULTI_SIG conditions."""
    if not phase.trigger_condition:
        return ()
    leaves = leaves_of(decode(phase.trigger_condition, phase.dependencies))
    return tuple(one for one in leaves if isinstance(one, MultiSig))


def _named(whom: Collection[Address], names: Mapping[str, str]) -> str:
    called = [names.get(str(who), str(who)) for who in whom]
    verb = "has" if len(called) == 1 else "have"
    return f"{' and '.join([', '.join(called[:-1]), called[-1]] if called[:-1] else called)} {verb}"
