"""The scenario in which a quorum is Byzantine, and hands false tables over. Only the aggregators' audit can notice."""

import asyncio
from collections.abc import Callable

from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import report_message_hash
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.tables.handing_over import build_handover_call
from hourglass.chain.tables.own import encode_snapshot
from hourglass.devtools.simulator.adversary.handovers import forge_table, handover_slot
from hourglass.devtools.simulator.identities import RELAYER, derive_bls_key
from hourglass.devtools.simulator.network import BLOCK_S, SimulatedNetwork
from hourglass.devtools.simulator.oracle.handovers import FalseTable
from hourglass.devtools.simulator.own_tables import OwnTables, latest_table, read_alarms, stored_set
from hourglass.devtools.simulator.plan import seeded_random
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.own_verifier import build_reset_call
from hourglass.testing.fakes.chain.verifier_state import OWN_VERIFIER
from hourglass.workflow.identifiers import OperatorSetId, Round

ALARM_WITHIN_S = 40.0
"""The audit's interval of 30 s, and time for slow endpoints."""


async def run_false_tables(world: SimulatedNetwork) -> None:
    """Forge a table on each chain, and check that every honest aggregator has the alarm until the owner resets.

    On one chain, the true table follows the false one in the same block. The nodes must be running without faults.
    """
    tables = world.own_tables
    assert tables is not None
    random = seeded_random(world.seed, "false tables")
    tables.oracle.is_quorum_byzantine = True
    if world.handover_attacker is not None:
        world.handover_attacker.is_active = False
    await asyncio.sleep(random.uniform(2 * BLOCK_S, ALARM_WITHIN_S))
    operator_set = random.choice(tables.sets)
    tables.slash_and_refresh(operator_set)
    await asyncio.sleep(3 * BLOCK_S)
    true = latest_table(world.ledger, operator_set)
    hidden, plain = random.sample(tables.destinations, 2)
    false = _forge(tables, hidden, operator_set, true.timestamp - 1)
    _hand_over(tables, hidden, false, true.snapshot)
    _forge(tables, plain, operator_set, true.timestamp - random.randrange(2))
    await asyncio.sleep(1.5 * BLOCK_S)
    forged = set(tables.oracle.false_tables)
    assert len(forged) == len(tables.destinations), "a quorum's handover has reverted"
    for name, alarms in await _wait_for_alarms(world, forged.issubset):
        for missed in sorted(forged - alarms):
            place = " behind a true one" if missed.chain == str(hidden.home.chain_id) else ""
            world.checker.report_violation(f"{name} raised no alarm in time about a false table{place}.")
    for ledger in tables.destinations:
        terms = stored_set(ledger, operator_set).terms
        ledger.send(build_reset_call(operator_set, true.snapshot, terms), tables.owner)
    for name, _ in await _wait_for_alarms(world, forged.isdisjoint):
        world.checker.report_violation(f"{name} kept its alarm after the reset.")
    tables.counts["false tables of a Byzantine quorum"] += len(forged)


def _forge(tables: OwnTables, ledger: Ledger, operator_set: OperatorSetId, timestamp: int) -> OperatorTable:
    signers = tables.source.latest_block.state.table(
        operator_set, latest_table(ledger, operator_set).timestamp
    )
    assert isinstance(signers, OperatorTable)
    false = forge_table(signers, timestamp)
    _hand_over(tables, ledger, signers, encode_snapshot(false))
    return false


def _hand_over(tables: OwnTables, ledger: Ledger, signers: OperatorTable, snapshot: bytes) -> None:
    """Send a handover that every operator of a table has signed without its agent."""
    key = signers.operator_set
    slot = handover_slot(tables.source, key, signers.reference_timestamp, int.from_bytes(snapshot[:4]))
    message = report_message_hash(slot.in_round(Round(0)), snapshot)
    signatures = {
        row.address: derive_bls_key(number).sign(signers.digest(message))
        for number, row in enumerate(tables.operators)
        if row.address in signers.members
    }
    certificate = certify(signers, message, signatures, ledger.home.backend)
    ledger.send(build_handover_call(OWN_VERIFIER, key, snapshot, certificate.encode()), RELAYER)


async def _wait_for_alarms(
    world: SimulatedNetwork, is_right: Callable[[set[FalseTable]], bool]
) -> list[tuple[str, set[FalseTable]]]:
    """Return the names and alarms of the honest aggregators whose alarms have not become right in time."""
    honest = [node for node in world.aggregators if not node.is_byzantine]
    for _ in range(int(ALARM_WITHIN_S / BLOCK_S)):
        await asyncio.sleep(BLOCK_S)
        wrong = [(node.name, alarms) for node in honest if not is_right(alarms := read_alarms(node))]
        if not wrong:
            break
    return wrong
