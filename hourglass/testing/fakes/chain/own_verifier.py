"""An in-memory fake of the client of an AVS's own verifier. It shares the state machine's ledger.

A destination chain is a second `Ledger` with another chain ID and the same `genesis_time`. Call `deploy_on_destination`
on it, send `build_reset_call` from its admin, and give an aggregator a `TransactionSender` on its `MemoryChain`.
"""

from collections.abc import Hashable, Sequence
from dataclasses import dataclass, replace

from hourglass.certificate.operator_table import Operator
from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.refreshing import RefreshCause, RefreshTable, TableRefresher
from hourglass.chain.tables.stored import HandoverTerms
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.refresh_rules import find_cause
from hourglass.testing.fakes.chain.verifier_state import OWN_VERIFIER, StoredSet, VerifierState
from hourglass.workflow.identifiers import Address, ChainId, OperatorSetId


@dataclass(slots=True)
class MemoryVerifier(TableRefresher):
    """Fake `Bn254AvsVerifier` client that reads through one `MemoryChain` endpoint."""

    chain: MemoryChain

    @property
    def address(self) -> Address:
        """The verifier's address."""
        return OWN_VERIFIER

    async def open_all(self) -> Sequence[TableRefresher]:
        """Return the AVS's verifiers, which are only this one."""
        return (self,)

    async def operator_sets(self) -> Sequence[OperatorSetId]:
        """Return the operator sets that have had a table."""
        head = await self.chain.visible_head_with_state()
        return [key for key, stored in head.state.own_verifier.sets.items() if stored.latest]

    async def refresh_cause(self, operator_set: OperatorSetId) -> RefreshCause:
        """Return the reason for which a refresh would succeed now."""
        return find_cause(*await self._read_set(operator_set))

    async def latest_timestamp(self, operator_set: OperatorSetId) -> int:
        """Return the reference timestamp of the set's latest table, or 0 if it has none."""
        return (await self._read_set(operator_set))[0].latest

    async def count_rows(self, operator_set: OperatorSetId) -> int:
        """Return the number of operators in the set's latest table."""
        return len((await self._read_set(operator_set))[0].rows)

    async def roster(self, operator_set: OperatorSetId) -> Hashable:
        """Return the set's members and the number of its slashes."""
        return (await self._read_set(operator_set))[0].current_roster

    async def balance(self) -> int:
        """Return the wei from which the verifier reimburses refreshes."""
        return (await self.chain.visible_head_with_state()).state.own_verifier.balance_wei

    async def build_refresh_call(self, operator_set: OperatorSetId) -> RefreshTable:
        """Return the call that refreshes a set's table. The fake's estimate already covers every member."""
        return build_refresh_call(operator_set)

    async def _read_set(self, operator_set: OperatorSetId) -> tuple[StoredSet, int]:
        head = await self.chain.visible_head_with_state()
        return head.state.own_verifier.sets.get(operator_set, StoredSet()), head.header.timestamp


def build_refresh_call(operator_set: OperatorSetId) -> RefreshTable:
    """Encode the call with which any account refreshes a set's table in the fake verifier."""
    return RefreshTable(OWN_VERIFIER, load_contract(BN254_VERIFIER).encode_call("refresh", operator_set))


def build_reset_call(operator_set: OperatorSetId, snapshot: bytes, terms: HandoverTerms) -> CallContract:
    """Encode the call with which a destination ledger's admin seeds or resets a set's tables."""
    return CallContract(
        OWN_VERIFIER, load_contract(BN254_VERIFIER).encode_call("reset", operator_set, snapshot, terms)
    )


def deploy_on_destination(ledger: Ledger, stake_chain: ChainId, balance_wei: int = 0) -> None:
    """Put a verifier without tables into a destination chain's head block. The ledger's admin owns it."""
    ledger.change_state(own_verifier=VerifierState(balance_wei=balance_wei, stake_chain=stake_chain))


def set_members(ledger: Ledger, operator_set: OperatorSetId, members: Sequence[Operator]) -> None:
    """Change a set's members and their stakes in the head block, as EigenLayer's users would."""
    verifier = ledger.latest_block.state.own_verifier
    stored = replace(verifier.sets.get(operator_set, StoredSet()), members=tuple(members))
    ledger.change_state(own_verifier=replace(verifier, sets={**verifier.sets, operator_set: stored}))


def set_verifier_balance(ledger: Ledger, wei: int) -> None:
    """Change the verifier's balance in the head block."""
    ledger.change_state(own_verifier=replace(ledger.latest_block.state.own_verifier, balance_wei=wei))
