"""Finds and sends the refreshes of an AVS's own tables that its aggregators should have sent."""

from collections.abc import Mapping
from dataclasses import dataclass

from hourglass.avs.membership.joining import OperatorCall
from hourglass.certificate.table_rule import table_lifetime
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.acceptance import LATEST, TableChecker, TableId
from hourglass.chain.tables.operator_sets import max_table_age
from hourglass.chain.tables.refreshing import OwnVerifier, RefreshCause, open_own_verifiers
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import RevertedError
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import Address, OperatorSetId


@dataclass(frozen=True, slots=True)
class LateTable:
    """An operator set whose refresh is overdue, and would succeed."""

    verifier: OwnVerifier
    operator_set: OperatorSetId
    latest: int
    """The timestamp of the set's latest table, or 0 if it has none."""
    state: str
    """A sentence about that table."""

    @property
    def step(self) -> OperatorCall:
        """The refresh, as it is shown for consent."""
        description = (
            f"refresh the table of operator set {self.operator_set.number} from EigenLayer's stake and keys. The "
            "verifier reimburses the gas as far as its balance allows"
        )
        return OperatorCall("verifier", description, self.verifier.build_refresh_call(self.operator_set))

    async def send_refresh(self, payer: Payer) -> bool:
        """Send the refresh, and return False if someone else was first. Raises ChainError."""
        try:
            await payer.send(self.step.call)
        except RevertedError as error:
            if await has_lost_race(error, self.verifier, self.operator_set, self.latest):
                return False
            raise
        payer.progress.mark_rerun_safe()
        return True


async def has_lost_race(error: RevertedError, verifier: OwnVerifier, key: OperatorSetId, latest: int) -> bool:
    """Return True if a refresh reverted because the table `latest` has been replaced. Raises ChainError."""
    # The cause of a mined transaction's revert is not always known.
    return error.error_name == "RefreshNotDue" or await verifier.latest_timestamp(key) > latest


async def find_late_tables(chain: EvmChain, joined: Mapping[OperatorSetId, Address]) -> list[LateTable]:
    """Return the sets whose latest table is overdue or has expired. With EigenLayer's tables, there are none.

    `joined` has the verifiers of further sets, which count as late if they have no table at all. Raises ChainError.
    """
    late = []
    for verifier in await open_own_verifiers(chain):
        wanted = [key for key, address in joined.items() if address == verifier.address]
        for key in dict.fromkeys([*await verifier.operator_sets(), *wanted]):
            table = await _find_late_table(chain, verifier, key)
            # A set that stays empty gets no tables.
            if table and await verifier.refresh_cause(key) is not RefreshCause.NONE:
                late.append(table)
    return late


async def _find_late_table(chain: EvmChain, verifier: OwnVerifier, key: OperatorSetId) -> LateTable | None:
    facts = await TableChecker().read(chain, TableId(key, LATEST), verifier.address)
    if facts is None:
        return LateTable(verifier, key, 0, f"Operator set {key.number} has no table yet.")
    expiry = facts.latest + table_lifetime(facts.staleness_s, await max_table_age(chain) or 0)
    if facts.as_of <= min(expiry, facts.overdue_at or expiry):
        return None
    verb = "expired" if facts.as_of > expiry else "expires"
    state = f"The refresh of operator set {key.number} is overdue: its table {verb} at {format_timestamp(expiry)}."
    return LateTable(verifier, key, facts.latest, state)
