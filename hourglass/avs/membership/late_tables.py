"""Finds and sends the refreshes of an AVS's own tables that its aggregators should have sent."""

from dataclasses import dataclass

from hourglass.avs.membership.joining import OperatorCall
from hourglass.certificate.table_rule import TRANSPORT_GRACE_S, table_lifetime
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.acceptance import LATEST, TableChecker, TableId
from hourglass.chain.tables.operator_sets import max_table_age
from hourglass.chain.tables.refreshing import OwnVerifier, RefreshCause, RefreshTable, open_own_verifiers
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import RevertedError
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import OperatorSetId


@dataclass(frozen=True, slots=True)
class LateTable:
    """An operator set whose refresh is overdue, and would succeed."""

    verifier: OwnVerifier
    operator_set: OperatorSetId
    latest: int
    """The timestamp of the set's latest table."""
    state: str
    """A sentence about that table."""
    call: RefreshTable

    @property
    def step(self) -> OperatorCall:
        """The refresh, as it is shown for consent."""
        description = (
            f"refresh the table of operator set {self.operator_set.number} from EigenLayer's stake and keys. The "
            "verifier reimburses the gas as far as its balance allows"
        )
        return OperatorCall("verifier", description, self.call)

    async def send_refresh(self, payer: Payer) -> bool:
        """Send the refresh, and return False if someone else was first. Raises ChainError."""
        try:
            await payer.send(self.call)
        except RevertedError as error:
            # The cause of a mined transaction's revert is not always known.
            is_replaced = await self.verifier.latest_timestamp(self.operator_set) > self.latest
            if is_replaced or error.error_name == "RefreshNotDue":
                return False
            raise
        payer.progress.mark_rerun_safe()
        return True


async def find_late_tables(chain: EvmChain) -> list[LateTable]:
    """Return the sets whose latest table is overdue or has expired. With EigenLayer's tables, there are none.

    Raises ChainError.
    """
    late = []
    for verifier in await open_own_verifiers(chain):
        for key in await verifier.operator_sets():
            table = await _find_late_table(chain, verifier, key)
            # A set that stays empty gets no tables.
            if table and await verifier.refresh_cause(key) is not RefreshCause.NONE:
                late.append(table)
    return late


async def _find_late_table(chain: EvmChain, verifier: OwnVerifier, key: OperatorSetId) -> LateTable | None:
    facts = await TableChecker().read(chain, TableId(key, LATEST), verifier.address)
    if facts is None:
        return None
    expiry = facts.latest + table_lifetime(facts.staleness_s, await max_table_age(chain) or 0)
    # An empty table has no `overdue_at`, but is late too if its set has gained stake.
    if facts.as_of <= min(expiry, facts.latest + facts.interval_s + TRANSPORT_GRACE_S):
        return None
    verb = "expired" if facts.as_of > expiry else "expires"
    state = f"The refresh of operator set {key.number} is overdue: its table {verb} at {format_timestamp(expiry)}."
    return LateTable(verifier, key, facts.latest, state, await verifier.build_refresh_call(key))
