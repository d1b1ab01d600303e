"""Tracks which operator sets a journal protects, and since when.

An operator with several agents has several journals, each with a recent heartbeat. If a set moves from one agent to
another, or two journals are swapped, the journal looks up to date but lacks that set's signatures.
"""

from collections.abc import Collection, Iterable, Mapping

from hourglass.workflow.identifiers import ChainTime, OperatorSetId

CREATE_OPERATOR_SETS = (
    "CREATE TABLE IF NOT EXISTS operator_sets "
    "(avs BLOB NOT NULL, set_number INTEGER NOT NULL, since INTEGER NOT NULL) STRICT;"
)
"""Earlier releases ignore this table, so it needs no new schema version."""


def plan_set_watermarks(
    recorded: Mapping[OperatorSetId, ChainTime],
    signed: Iterable[OperatorSetId],
    served: Collection[OperatorSetId],
    since: ChainTime,
) -> dict[OperatorSetId, ChainTime]:
    """Return the watermark of each served set. A set that is no longer served is dropped, so it is new if it returns.

    Args:
        recorded: The watermarks so far. Empty for a new journal, and for a journal or an import of an earlier release.
        signed: The sets of the journal's attestations. Read only if nothing is recorded: the journal then protects all
            served sets, unless its attestations are all for other sets.
        served: The sets for which the signer has keys.
        since: The watermark of a set that is new to the journal.
    """
    if not recorded:
        signed_sets = set(signed)
        if not signed_sets or not signed_sets.isdisjoint(served):
            return dict.fromkeys(served, ChainTime(0))
    return {operator_set: recorded.get(operator_set, since) for operator_set in served}
