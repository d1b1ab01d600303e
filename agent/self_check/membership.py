"""Checks that the operator's signatures count toward the quorum in its operator sets.

An agent can run without errors even though its operator is in none of the operator tables.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

import structlog

from agent.rules.checks import Identity, Rejection, check_membership, reject_unless
from hourglass.certificate.certification import AnyTable
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.errors import ChainError, HourglassError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import OperatorSetId

TABLE_REASONS = frozenset(
    {Reason.TABLE_UNAVAILABLE, Reason.TABLE_DISABLED, Reason.TABLE_MISMATCH, Reason.TABLE_STALE}
)
"""Error reasons that describe the operator set's table, as opposed to a failure of the RPC endpoint."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class SetMembership:
    """The operator's last known membership status in each of its operator sets."""

    sets: dict[OperatorSetId, Rejection | None] = field(default_factory=dict)
    """For each checked operator set, the reason why the operator's signature does not count, or None if it counts."""
    tables: dict[OperatorSetId, AnyTable | Rejection] = field(default_factory=dict)
    """Each operator set's latest operator table, or the reason why no usable table exists."""

    async def refresh(self, chain: EvmChain, identity: Identity, sets: Iterable[OperatorSetId]) -> None:
        """Read each operator set's latest table, and check it against this operator's address and keys."""
        now = (await chain.head()).timestamp
        for operator_set in sets:
            try:
                state = await operator_set_state(chain, operator_set)
                if state.table is None and state.reference_timestamp is not None and not state.is_disabled:
                    # Read the table again to surface the error: it may be empty, or the verifier may not list it.
                    table = await chain.operator_table(operator_set, state.reference_timestamp)
                    state = replace(state, table=table)
            except ChainError as error:
                if error.reason in TABLE_REASONS:
                    self.tables[operator_set] = Rejection(error.reason, error.detail, error.advice)
            else:
                if state.is_disabled:
                    detail = (
                        f"The table of operator set {operator_set} is disabled at reference timestamp "
                        f"{state.reference_timestamp}."
                    )
                    self.tables[operator_set] = Rejection(Reason.TABLE_DISABLED, detail)
                elif state.table is None:
                    detail = (
                        f"Operator set {operator_set} has no table: check the AVS address and set number."
                    )
                    self.tables[operator_set] = Rejection(Reason.TABLE_UNAVAILABLE, detail)
                elif state.is_stale(now):
                    detail = f"The table of operator set {operator_set} is stale, so no phase can start."
                    self.tables[operator_set] = Rejection(Reason.TABLE_STALE, detail)
                else:
                    self.tables[operator_set] = state.table
        self.evaluate(identity)

    def evaluate(self, identity: Identity) -> None:
        """Check the cached operator tables against this operator's address and keys, and log new problems."""
        for operator_set, latest_table in self.tables.items():
            rejection = (
                latest_table if isinstance(latest_table, Rejection) else _check_table(latest_table, identity)
            )
            if rejection is not None and self.sets.get(operator_set) != rejection:
                reason = rejection.reason
                advice = rejection.advice or rejection.reason.advice
                log.warning(reason.summary, reason=reason.code, detail=rejection.detail, advice=advice)
            self.sets[operator_set] = rejection

    async def check_ready(self) -> None:
        """Raise HourglassError if the operator's signature counts in none of its operator sets."""
        rejections = [rejection for rejection in self.sets.values() if rejection is not None]
        if rejections and len(rejections) == len(self.sets):
            raise HourglassError(rejections[0].reason, rejections[0].detail)

    def status(self) -> dict[str, str]:
        """Map each operator set to `counts` or to a reason code, for the status API."""
        return {
            str(operator_set): "counts" if rejection is None else rejection.reason.code
            for operator_set, rejection in self.sets.items()
        }

    def alert_cause(self, label: str, value: str) -> HourglassError | None:
        """Return the error that caused an `operator_set` alert, or None. `value` names the operator set."""
        rejections: Mapping[str, Rejection | None] = {
            str(operator_set): rejection for operator_set, rejection in self.sets.items()
        }
        rejection = rejections.get(value) if label == "operator_set" else None
        return None if rejection is None else HourglassError(rejection.reason, rejection.detail)


def _check_table(table: AnyTable, identity: Identity) -> Rejection | None:
    rejection = check_membership(table, identity)
    if rejection is not None:
        return rejection
    if identity.public_keys and (table.operator_set, table.curve) not in identity.public_keys:
        return Rejection(Reason.KEY_MISSING, f"Set {table.operator_set} signs with {table.curve.name} keys.")
    index = table.index_of(identity.operator)
    has_stake = index is not None and any(table.operators[index].weights)
    return reject_unless(
        has_stake, Reason.NOT_A_MEMBER, f"{identity.operator} has no stake in set {table.operator_set}."
    )
