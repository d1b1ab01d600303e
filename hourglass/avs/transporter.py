"""Detects that EigenLayer's transporter is late, from the age of the latest root of all operator tables.

The root covers every AVS, so its age is known before an AVS has a table.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace

from hourglass.avs.deployment import AvsDeployment
from hourglass.certificate.table_rule import TRANSPORT_GRACE_S, table_lifetime
from hourglass.chain.client import EvmChain
from hourglass.chain.quorum_limits import DAY_S
from hourglass.chain.tables.operator_sets import TABLE_UPDATE_INTERVAL_S
from hourglass.chain.tables.roots import read_latest_root
from hourglass.common.timestamps import format_timestamp
from hourglass.workflow.identifiers import Address

LONGEST_INTERVAL_S = max(TABLE_UPDATE_INTERVAL_S.values())
"""The interval that is assumed for a private deployment of EigenLayer."""
LATE_ROOT_ADVICE = (
    "The AVS's owner can report the delay to EigenLayer, or set `tables: own`, which needs no transporter. "
    "For a launched AVS, see the manual's page upgrade#move-an-avs-to-its-own-tables."
)


@dataclass(frozen=True, slots=True)
class LateRoot:
    """A chain's latest root, whose successor is overdue."""

    chain_id: int
    timestamp: int
    age_s: int
    interval_s: int
    is_expired: bool = False
    """True if none of the AVS's tables can be valid, because no table is later than the root."""

    def under_limits(self, lifetimes_s: Collection[int]) -> LateRoot:
        """Set `is_expired` from each operator set's limit on a table's age, where 0 means no limit."""
        return replace(self, is_expired=all(0 < lifetime_s < self.age_s for lifetime_s in lifetimes_s))

    def describe(self) -> str:
        """Return the root's date and age, and the consequence."""
        consequence = (
            "No table of the AVS can be valid there, so no result can be certified until the transporter resumes."
            if self.is_expired
            else "Until the transporter resumes, no new stake counts there, and work stops once the tables expire."
        )
        return (
            f"EigenLayer's transporter is late: the latest root of operator tables on chain {self.chain_id} is of "
            f"{format_timestamp(self.timestamp)}, {self.age_s / DAY_S:.1f} days ago, and one is due every "
            f"{self.interval_s // 3_600} h. {consequence}"
        )


async def find_late_root(chain: EvmChain, verifier: Address) -> LateRoot | None:
    """Return the latest root of the verifier's table updater if the next is overdue. Raises ChainError."""
    if (timestamp := await read_latest_root(chain, verifier)) is None:
        return None
    age_s = (await chain.head()).timestamp - timestamp
    interval_s = TABLE_UPDATE_INTERVAL_S.get(chain.chain_id, LONGEST_INTERVAL_S)
    if age_s <= interval_s + TRANSPORT_GRACE_S:
        return None
    return LateRoot(chain.chain_id, timestamp, age_s, interval_s)


async def list_late_roots(deployment: AvsDeployment) -> list[LateRoot]:
    """Return the late root of each chain on which the AVS needs EigenLayer's tables. Raises ChainError."""
    config = deployment.config
    roots = []
    if config.has_own_tables:
        return []
    needs = [(deployment.source, config.operator_sets, config.chain.max_table_age_s)]
    needs += [
        (deployment.sites[entry.chain_id], (config.operator_set(entry.operator_set),), entry.max_table_age_s)
        for entry in config.chains
    ]
    for site, sets, max_age_s in needs:
        # Both curves' verifiers have the same table updater.
        verifier = site.verifier(sets[0].curve if sets else "bn254")
        lifetimes_s = [table_lifetime(entry.max_staleness_s, max_age_s) for entry in sets] or [max_age_s]
        if root := await find_late_root(site.chain, verifier):
            roots.append(root.under_limits(lifetimes_s))
    return roots
