"""Decides whether a destination chain needs a reset of an operator set's tables, and which table a reset may install.

A reset waits in the timelock with a fixed table. It helps only if that table is still valid when the reset is executed,
and if the chain can then catch up with the stake chain by handovers.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum

from hourglass.avs.config import DestinationChain, OperatorSetConfig
from hourglass.avs.deployment import MANAGER, OWN_VERIFIERS, REGISTRAR, TIMELOCK, AvsDeployment, AvsSite
from hourglass.avs.values import format_shares
from hourglass.certificate.table_rule import table_lifetime
from hourglass.certificate.takeover_rule import Takeover, TakeoverRule
from hourglass.chain.block_time import require_block
from hourglass.chain.quorum_limits import DAY_S, OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.comparison import Comparison
from hourglass.chain.tables.stored import HandoverTerms, StoredTable, has_expired
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.admin.table_audit import (
    AvsAudit,
    audit_avs,
    decode_weights,
    list_audited_sets,
)
from hourglass.workflow.identifiers import Address, BasisPoints, format_addresses

LOWEST_THRESHOLD = 6_666
"""Two thirds, rounded down so that two of three equal operators reach it. Mirrors `AvsVerifier.sol`."""
GRACE_S = 2 * 3_600
"""The time that a handover may take before it counts as late, as for the alert `HourglassHandoverLate`."""
NOTICE_S = DAY_S
"""How long before the last useful moment a late handover causes a proposal, so that a multisig has time to sign."""
CATCH_UP_S = 3_600
"""The validity that a table must have left when it is installed, for the handover to its successor."""
SIGNING_S = 5 * 3_600
"""The further validity that a new proposal needs, because neither of its two transactions is sent at once."""


class Cause(Enum):
    """The reason for a reset. Each value continues a sentence about the chain."""

    UNSEEDED = "has no table yet"
    FALSE_TABLE = "has a false table"
    FORGEABLE = "still trusts signers of a false handover"
    EXPIRED = "has only expired tables"
    OTHER_TERMS = "has other terms for handovers than the file"
    SIGNERS_LEFT = "lacks a handover, and too many of its signers have left"
    LATE = "lacks a handover, and its table expires soon"


@dataclass(frozen=True, slots=True)
class StakeTables:
    """An operator set on the stake chain."""

    tables: Sequence[StoredTable]
    """The unexpired tables, oldest first."""
    finalized_block: int
    rule: TakeoverRule
    forgers_to_remove: str | None
    """A sentence on the signers of a false handover that the AVS still has or admits, and how to remove them."""

    @property
    def finalized(self) -> list[StoredTable]:
        """The tables that no reorg can remove."""
        return [table for table in self.tables if table.block <= self.finalized_block]

    def can_hand_over(self, table: StoredTable, threshold: int) -> bool:
        """Return True if the members that have forged nothing are a quorum of the table."""
        return self.rule.can_hand_over(decode_weights(table), threshold)


@dataclass(frozen=True, slots=True)
class DestinationTables:
    """An operator set on a destination chain."""

    site: AvsSite
    entry: OperatorSetConfig
    stake: StakeTables
    terms: HandoverTerms
    """The terms that the file asks for."""
    now: int
    delay_s: int
    """The timelock's current delay."""
    lifetime_s: int
    """The age of its latest table at which work on this chain stops."""
    comparison: Comparison
    latest: StoredTable | None = None
    stored_at: int = 0
    """The time at which the chain got `latest`."""
    has_terms: bool = False
    takeover: Takeover | None = None

    @property
    def due_since(self) -> int | None:
        """The time since which a handover has been due, or None. A reset or a handover restarts it."""
        for table in self.stake.tables if self.latest else ():
            if self._is_ahead(table) and table.total_weight >= self.terms.min_stake:
                return max(table.timestamp, self.stored_at)
        return None

    @property
    def reset_from(self) -> int | None:
        """The time from which a handover that is still due causes a reset, or None if none is due."""
        if self.latest is None or self.due_since is None:
            return None
        late_at = self.due_since + GRACE_S
        # Operators that have left usually sign once more, so they too get the grace period.
        if self.have_signers_left:
            return late_at
        return max(late_at, self.latest.timestamp + self.lifetime_s - self.delay_s - NOTICE_S)

    @property
    def have_signers_left(self) -> bool:
        """True if the next handover needs former members, or if they hold much of this table or a later one."""
        if self.takeover is not None:
            return True
        return self.latest is not None and not self.stake.can_hand_over(self.latest, self.terms.threshold)

    @property
    def cause(self) -> Cause | None:
        """The reason for which the chain needs a reset now, or None."""
        if self.latest is None:
            return Cause.UNSEEDED
        if self.comparison.false_table is not None:
            return Cause.FALSE_TABLE
        if self.takeover is not None and self.takeover.is_by_forgers:
            return Cause.FORGEABLE
        if has_expired(self.latest.timestamp, self.now):
            return Cause.EXPIRED
        if not self.has_terms:
            return Cause.OTHER_TERMS
        if self.reset_from is None or self.now < self.reset_from:
            return None
        return Cause.SIGNERS_LEFT if self.have_signers_left else Cause.LATE

    def find_obstacle(self, table: StoredTable | None, executed_at: int) -> str | None:
        """Return a sentence on why a reset at that time must not install this finalized table, or None if it may."""
        # The reset would discard the tables that show who has forged.
        if self.stake.forgers_to_remove is not None:
            return self.stake.forgers_to_remove
        if table is None:
            return "The stake chain has no valid, finalized table."
        name = f"The table of {format_timestamp(table.timestamp)}"
        if table.total_weight < self.terms.min_stake:
            return f"{name} has {format_shares(table.total_weight)}, and needs {format_shares(self.terms.min_stake)}."
        if has_expired(table.timestamp, executed_at + CATCH_UP_S):
            return f"{name} would expire before the timelock could install it, so a refresh must come first."
        if self.stake.rule.find_takeover(table.timestamp, self.terms.min_stake) is not None:
            return f"{name}, or a later one, would let operators that have left forge results."
        # Later tables need no such test, because aggregators skip one whose operators do not sign.
        if not self.stake.can_hand_over(table, self.terms.threshold):
            return f"{name} could not be handed over, because too many of its operators have left."
        if table.timestamp > self.now:
            return f"{name} is later than this chain's latest block."
        if self.cause in (None, Cause.SIGNERS_LEFT, Cause.LATE) and not self._is_ahead(table):
            return f"{name} is not later than this chain's."
        return None

    def _is_ahead(self, table: StoredTable) -> bool:
        return self.latest is None or table.timestamp > self.latest.timestamp


def build_handover_terms(
    deployment: AvsDeployment, chain: DestinationChain, entry: OperatorSetConfig
) -> HandoverTerms:
    """Return the file's terms. A handover controls the chain, so it must not be easier to sign than a report."""
    threshold = BasisPoints(max(LOWEST_THRESHOLD, chain.threshold))
    return HandoverTerms(deployment.source.addresses["reports"], threshold, entry.min_stake)


async def read_destination_tables(
    deployment: AvsDeployment, entry: OperatorSetConfig, avs_audit: AvsAudit
) -> list[DestinationTables]:
    """Return an operator set's state on each destination chain. Raises ChainError."""
    finalized_block = await deployment.source.chain.finalized_block_number()
    audit = avs_audit.sets[deployment.operator_set_id(entry)]
    forgers_to_remove = await _name_forgers_to_remove(deployment, avs_audit)
    stake = StakeTables(audit.tables, finalized_block, audit.rule, forgers_to_remove)
    states = []
    for chain in deployment.config.chains:
        site = deployment.sites[chain.chain_id]
        current = audit.chains[chain.chain_id]
        terms = build_handover_terms(deployment, chain, entry)
        delay_s = await site.read(TIMELOCK, site.timelock, "getMinDelay", default=0)
        stored_at = (await require_block(site.chain, current.latest.block)).timestamp if current.latest else 0
        max_age_s = chain.max_table_age_s if chain.operator_set == entry.id else 0
        states.append(
            DestinationTables(
                site,
                entry,
                stake,
                terms,
                current.now,
                delay_s,
                table_lifetime(OWN_TABLE_LIFETIME_S, max_age_s),
                current.comparison,
                current.latest,
                stored_at,
                has_terms=current.terms == terms,
                takeover=current.takeover,
            )
        )
    return states


async def _name_forgers_to_remove(deployment: AvsDeployment, audit: AvsAudit) -> str | None:
    """Return advice on the forgers that are members of any set, or may join one."""
    if not (forgers := audit.forgers.operators):
        return None
    config = deployment.config
    site = deployment.stake
    manager = site.eigenlayer("allocation_manager")
    members = {
        key: forgers.intersection(await site.read(MANAGER, manager, "getMembers", key)) for key in audit.sets
    }
    remaining = set(forgers.intersection(map(Address.parse, config.operators))).union(*members.values())
    if registrar := site.addresses.get("registrar"):
        remaining.update(
            [forger for forger in forgers if await site.read(REGISTRAR, registrar, "isAdmitted", forger)]
        )
    if not remaining:
        return None
    names = format_addresses(sorted(remaining))
    if not audit.forgers.are_proven:
        return (
            f"Some of {names} signed a false handover, whose log this endpoint lacks. Use another endpoint."
        )
    finding = f"{names} signed a false handover, and could sign another."
    listed = set(map(deployment.operator_set_id, config.operator_sets))
    for key in (key for key in members if members[key] and key not in listed):
        finding += f" They are members of operator set {key.number} too, so add it to `operator_sets` again."
    if "registrar" not in site.addresses:
        return f"{finding} Eject them from every set first, and bar them in the AVS's own registrar."
    if config.open_registration:
        return (
            f"{finding} Eject them first: turn `open_registration` off, and follow the notes of `avs plan`."
        )
    return f"{finding} Eject them first: remove them from `operators`, and apply the file."


async def audit_deployment(deployment: AvsDeployment) -> AvsAudit:
    """Audit the file's sets, and all others that `guardian resume` audits. Raises ChainError."""
    source = deployment.source
    verifiers = await list_audited_sets(source.chain, map(source.verifier, OWN_VERIFIERS))
    for entry in deployment.config.operator_sets:
        verifiers[deployment.operator_set_id(entry)] = source.verifier(entry.curve)
    return await audit_avs(source.chain, [site.chain for site in deployment.destinations], verifiers)
