"""`hourglass replay` reports no mismatch for the results that a resumed execution has kept."""

from collections.abc import Sequence

from simulation.test_replay import running

from hourglass import Call, Context, Weighed, reducer
from hourglass.cli.executions.export import record
from hourglass.replay.findings import ReplayVerdict
from hourglass.replay.new_code import rerun
from hourglass.replay.past_chain import HistoricalChain
from hourglass.testing.fakes.bus import MemoryBus
from outages.rig import cover, play
from outages.workflows import OWED, Bug, on_opened


@reducer("doubled")
def doubled(observed: Sequence[Weighed[int]]) -> int:
    return 2 * observed[0].value


def test_kept_results_are_not_recomputed_and_later_handlers_get_the_original_calls():
    bug = Bug(KeyError)

    def build():
        workflow = on_opened("replayed")

        @workflow.coordination(timeout="1m", reduce=doubled)
        async def amount(ctx: Context) -> int:
            return 4

        @workflow.immediate(timeout="1m", after=[amount], **OWED)
        async def approve(ctx: Context) -> Call:
            return cover.approve(ctx.result(amount))

        @workflow.immediate(timeout="1m", after=[approve], attempts=1, **OWED)
        async def pay(ctx: Context) -> Call:
            bug(1)
            return cover.pay(len(ctx.result(approve).data))

        return workflow

    async def script(world):
        world.service.emit(1)
        assert await world.wait_for(lambda: world.executions and world.executions[0].status.name == "FAILED")
        bug.is_fixed = True
        assert await world.wait_for(lambda: len(world.service.calls) == 2)
        chain, workflow = world.chain.connect(), world.service.project.workflow
        recording = await record(chain, MemoryBus(world.hub), world.executions[-1].execution_id)
        results = await rerun(recording, workflow, running(workflow, recording, HistoricalChain(chain)))
        assert {result.phase: result.verdict for result in results} == {
            "amount": ReplayVerdict.GAP,
            "approve": ReplayVerdict.GAP,
            "pay": ReplayVerdict.EXACT,
        }
        offline = await rerun(recording, workflow, running(workflow, recording))
        assert [result.verdict for result in offline] == [ReplayVerdict.EXACT, *[ReplayVerdict.GAP] * 2]

    play(build, script)
