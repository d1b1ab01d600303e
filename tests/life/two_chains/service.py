"""A service that answers each claim of the source chain with one call on the destination chain."""

import asyncio
from collections import Counter

from hourglass.project.contract_addresses import PROJECT, placeholder_address, write_addresses
from hourglass.testing.life.project import Project
from hourglass.workflow.definition import UNTIL_FINALIZED
from life.chain import now
from life.launch import MINUTE
from life.real.faults import get_judge
from life.real.stories import open_cover
from life.two_chains.destination import DESTINATION_ID, FINALITY_S

WORKFLOW = f"""
from hourglass import Call, Consumer, Context, Workflow, contract, contract_address

cover = contract("Cover", abi="event ClaimOpened(uint256 id);")
payouts = contract("Payouts", abi="function pay(uint256 id, uint256 mm);", chain_id={DESTINATION_ID})
address = contract_address("Forwarder", chain_id={DESTINATION_ID})
# Only a real network waits for finality by default.
forwarder = Consumer(address, chain_id={DESTINATION_ID}, confirmations={UNTIL_FINALIZED})
claims = Workflow("claims", operator_set=1, threshold="66.67%")
claims.on_event(cover, cover.ClaimOpened)


@claims.immediate(timeout="2m", calls_expire="never", deliver_to=forwarder)
async def pay(ctx: Context) -> Call:
    return payouts.pay(ctx.event.args(cover.ClaimOpened).id, 1)
"""
SETTINGS = f"""
rules: 2
policies:
  Policy: {{delay: 2d}}
stand_ins:
  Cover: [Cover]
destination_contracts:
  Payouts: [Cover]
  Forwarder:
    calls:
      - $Payouts.pay(uint256,uint256)
funding:
  deposit: 5 ether
  per_day: 2 ether
  schedules: {{per_day: 1 ether}}
  chains:
    {DESTINATION_ID}: {{deposit: 3 ether, per_day: 1 ether}}
"""
ANSWERED_WITHIN_S = FINALITY_S + 5 * MINUTE
WAIT_ALERT_S = 15 * MINUTE
"""The wait of a final result from which `HourglassOtherChainWaits` is pending."""


class TwoChainProject(Project):
    def _require_one_network(self):
        pass


def write_project(folder):
    folder.mkdir()
    (folder / "workflow.py").write_text(WORKFLOW)
    (folder / PROJECT).write_text(SETTINGS)
    names = "Policy", "Payouts", "Forwarder"
    write_addresses(folder, DESTINATION_ID, {name: placeholder_address(f"remote {name}") for name in names})


async def open_claims(life, count):
    """Return the time at which the claims were opened."""
    await asyncio.gather(*(life.send(open_cover(life).open(), sender=1) for _ in range(count)))
    return now()


async def expect_answers(life, start):
    world = life._world
    judge = get_judge(world)
    claims = await life.call(open_cover(life).claims())

    def find_deadline():
        return world.obstacles.find_deadline(start, ANSWERED_WITHIN_S)

    def find_finality():
        executions = world.history.executions.values()
        results_at = [result.started_at for execution in executions for result in execution.results.values()]
        return max([start, *results_at]) + FINALITY_S

    def find_wake():
        """Nodes must be awake when the results become final, when their alert is due, and before the time is up."""
        final_at = find_finality()
        moments = [time for time in (final_at, final_at + WAIT_ALERT_S) if now() < time + 4 * MINUTE]
        return min([*moments, find_deadline() - 5 * MINUTE])

    with world.clock.awaiting(find_wake):
        while len(judge.destination.answers) < claims:
            assert now() < find_deadline(), f"claim {claims} has no answer on the destination chain"
            await world.clock.wait_for_block()
            # After an obstacle, a skip would use up the time in which the nodes must retry.
            if now() > find_finality() and not world.obstacles.is_blocked:
                world.clock.note_change()
    judge.record_wait("the answers on the destination chain", start, ANSWERED_WITHIN_S)


async def claim_follows_a_new_table(life, template):
    """The report is due just after the handover."""
    await get_judge(life._world).tables.provoke_table()
    await expect_answers(life, await open_claims(life, 1))


async def three_claims_precede_a_new_table(life, template):
    """The reports are due just before the handover, which makes their signatures worthless."""
    start = await open_claims(life, 3)
    await asyncio.gather(get_judge(life._world).tables.provoke_table(), expect_answers(life, start))


async def each_claim_is_answered_once(life):
    claims = await life.call(open_cover(life).claims())
    answers = Counter(get_judge(life._world).destination.answers)
    assert answers == Counter(range(1, claims + 1)), f"{claims} claims have the answers {answers}"
