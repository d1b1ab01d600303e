"""Refreshes tables on the fake chain according to `RefreshRules.sol` and `TableFund.sol`. No I/O.

An `OperatorTable` cannot be empty, so a table without stake is stored only in the verifier's own state.
"""

from dataclasses import replace

from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import ChainLog
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S, REFRESH_INTERVAL_S
from hourglass.chain.tables.own import BN254_VERIFIER, encode_snapshot
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas
from hourglass.chain.tables.refreshing import RefreshCause
from hourglass.chain.tables.stored import StoredTable
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.testing.fakes.chain.verifier_state import OWN_VERIFIER, StoredSet
from hourglass.workflow.identifiers import WORD_BYTES, OperatorSetId, ReferenceTimestamp

STAKE_BURST = 8
STAKE_SPACING_S = 12 * 3_600
STAKE_CHANGE_DIVISOR = 20
MAX_GAS_PRICE_WEI = 500 * 10**9
HEADER_BYTES = 32
COMMITMENT_BYTES = 96


def find_cause(stored: StoredSet, now: int) -> RefreshCause:
    """Return the first cause that allows a refresh at the time `now`."""
    if now <= stored.latest:
        return RefreshCause.NONE
    if not stored.latest or stored.roster != stored.current_roster or stored.staked - stored.counted:
        return RefreshCause.ROSTER
    earlier = {row.address: row.weights[0] for row in stored.rows}
    moved = sum(abs(member.weights[0] - earlier.get(member.address, 0)) for member in stored.members)
    if now >= stored.latest + REFRESH_INTERVAL_S:
        return RefreshCause.AGE if stored.rows or moved else RefreshCause.NONE
    is_large = moved * STAKE_CHANGE_DIVISOR > sum(earlier.values())
    is_limited = stored.limited_until > now + (STAKE_BURST - 1) * STAKE_SPACING_S
    return RefreshCause.STAKE if is_large and not is_limited else RefreshCause.NONE


def refresh_set(stored: StoredSet, now: int) -> StoredSet:
    """Return a set's state after a refresh. Raises RevertedError if none is due."""
    if (cause := find_cause(stored, now)) is RefreshCause.NONE:
        raise revert_error("RefreshNotDue")
    if cause is RefreshCause.STAKE:
        stored = replace(stored, limited_until=max(stored.limited_until, now) + STAKE_SPACING_S)
    rows = tuple(member for member in stored.members if member.weights[0])
    counted = stored.staked | stored.counted if stored.roster == stored.current_roster else stored.staked
    return replace(stored, latest=now, roster=stored.current_roster, counted=counted, rows=rows)


def perform_refresh(call: CallState, key: OperatorSetId) -> None:
    """Execute a `refresh` call, and reimburse its sender. Raises RevertedError."""
    before = call.state.own_verifier.sets.get(key, StoredSet())
    stored = refresh_set(before, call.now)
    snapshot = call.now.to_bytes(4).ljust(HEADER_BYTES + COMMITMENT_BYTES, b"\0")
    if stored.rows:
        table = OperatorTable(
            key, ReferenceTimestamp(call.now), OWN_TABLE_LIFETIME_S, stored.rows, call.home.backend
        )
        snapshot = encode_snapshot(table)
        tables = call.state.tables
        call.state = replace(call.state, tables={**tables, key: (*tables.get(key, ()), table)})
    latest = StoredTable(snapshot, ReferenceTimestamp(before.latest), call.block.number)
    save_set(call, key, replace(stored, tables={**stored.tables, call.now: latest}))
    call.gas_used = estimate_refresh_gas(len(stored.members), strategies=1)
    reimburse(call)


def save_set(call: CallState, key: OperatorSetId, stored: StoredSet) -> None:
    """Replace a set's state in the verifier."""
    verifier = call.state.own_verifier
    call.state = replace(call.state, own_verifier=replace(verifier, sets={**verifier.sets, key: stored}))


def reimburse(call: CallState) -> None:
    """Pay the sender for the call's gas, as far as the verifier's balance allows."""
    verifier = call.state.own_verifier
    cost_wei = call.gas_used * min(call.gas_price_wei, MAX_GAS_PRICE_WEI)
    paid_wei = min(cost_wei, verifier.balance_wei)
    call.state = replace(
        call.state, own_verifier=replace(verifier, balance_wei=verifier.balance_wei - paid_wei)
    )
    call.log(BN254_VERIFIER, OWN_VERIFIER, "GasReimbursed", caller=call.sender, cost=cost_wei, paid=paid_wei)


def reimbursed_wei(call: CallState) -> int:
    """Return the ether that the verifier paid to a transaction's sender."""
    logs = (log for log in call.events if isinstance(log, ChainLog) and log.emitter == OWN_VERIFIER)
    payments = (
        log for log in logs if log.topics[0] == load_contract(BN254_VERIFIER).event_topic("GasReimbursed")
    )
    return sum(int.from_bytes(log.data[-WORD_BYTES:]) for log in payments)
