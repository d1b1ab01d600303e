"""Does this operator count in its operator sets? An agent may be up, with all that it needs, and count in none."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

import structlog

from agent.checks import Identity, Objection, check_membership, unless
from hourglass.certificate.certification import AnyTable
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.errors import ChainError, HourglassError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import OperatorSetId

ABOUT_TABLES = frozenset(
    {Reason.TABLE_UNAVAILABLE, Reason.TABLE_DISABLED, Reason.TABLE_MISMATCH, Reason.TABLE_STALE}
)
"""Errors that say something of the operator set, and not only of the endpoint."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class SetMembership:
    """What is known of one operator's place in its sets."""

    sets: dict[OperatorSetId, Objection | None] = field(default_factory=dict)
    """Why it does not count in the newest table of each set; None: it does. Without an entry it is not known."""
    tables: dict[OperatorSetId, AnyTable | Objection] = field(default_factory=dict)
    """The newest of each set, or why it has none."""

    async def look(self, chain: EvmChain, me: Identity, sets: Iterable[OperatorSetId]) -> None:
        """Read each set's newest table, and compare it with this operator and its keys."""
        now = (await chain.head()).timestamp
        for which in sets:
            try:
                state = await operator_set_state(chain, which)
                if state.table is None and state.reference_timestamp is not None and not state.is_disabled:
                    # Read again for the error: the endpoint may lack the state from which tables are rebuilt.
                    table = await chain.operator_table(which, state.reference_timestamp)
                    state = replace(state, table=table)
            except ChainError as error:
                if error.reason in ABOUT_TABLES:
                    self.tables[which] = Objection(error.reason, error.detail, error.advice)
            else:
                if state.is_disabled:
                    detail = f"{which} at {state.reference_timestamp}."
                    self.tables[which] = Objection(Reason.TABLE_DISABLED, detail)
                elif state.table is None:
                    detail = f"There is none of set {which}: is that its address?"
                    self.tables[which] = Objection(Reason.TABLE_UNAVAILABLE, detail)
                elif state.fresh_until is not None and state.fresh_until < now:
                    detail = f"{which}: no phase can start until there is a newer one."
                    self.tables[which] = Objection(Reason.TABLE_STALE, detail)
                else:
                    self.tables[which] = state.table
        self.judge(me)

    def judge(self, me: Identity) -> None:
        """Compare each set's newest table with this operator and its keys, and log what has become wrong."""
        for which, newest in self.tables.items():
            objection = newest if isinstance(newest, Objection) else _objection_to(newest, me)
            if objection is not None and self.sets.get(which) != objection:
                reason, advice = objection.reason, objection.advice or objection.reason.advice
                log.warning(reason.summary, reason=reason.code, detail=objection.detail, advice=advice)
            self.sets[which] = objection

    async def ask(self) -> None:
        """Raises HourglassError if it counts in none of its operator sets."""
        against = [one for one in self.sets.values() if one is not None]
        if against and len(against) == len(self.sets):
            raise HourglassError(against[0].reason, against[0].detail)

    def told(self) -> dict[str, str]:
        """Each set with `counts`, or the reason why not, for whoever asks the node."""
        return {str(which): "counts" if one is None else one.reason.code for which, one in self.sets.items()}

    def cause_of(self, label: str, value: str) -> HourglassError | None:
        """Why an alert with this label fires, if that is known here."""
        against: Mapping[str, Objection | None] = {str(which): one for which, one in self.sets.items()}
        objection = against.get(value) if label == "operator_set" else None
        return None if objection is None else HourglassError(objection.reason, objection.detail)


def _objection_to(table: AnyTable, me: Identity) -> Objection | None:
    objection = check_membership(table, me)
    if objection is not None:
        return objection
    if me.public_keys and (table.operator_set, table.curve) not in me.public_keys:
        return Objection(Reason.KEY_MISSING, f"Set {table.operator_set} signs with {table.curve.name} keys.")
    index = table.index_of(me.operator)
    has_stake = index is not None and any(table.operators[index].weights)
    return unless(has_stake, Reason.NOT_A_MEMBER, f"{me.operator} has no stake in set {table.operator_set}.")
