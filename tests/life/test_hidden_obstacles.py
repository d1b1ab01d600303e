"""An earlier success must not hide what would stop the next action."""

from dataclasses import replace

from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.extensions.services.health import ServiceState
from hourglass.reasons import Reason
from life.launch import MINUTE
from life.scenarios import demand, is_done, play, stay_awake


def test_an_earlier_action_does_not_hide_that_the_deposit_no_longer_covers_the_forwarder():
    async def script(world):
        work = demand(world)
        await stay_awake(world, 2 * MINUTE)
        assert is_done(work)
        before = await world.status.read()
        world.chain.set_models({GAS_DEPOSITS: replace(world.chain.state.models[GAS_DEPOSITS], max_gas=0)})
        await stay_awake(world, 30)
        return before, await world.status.read()

    before, after = play("keeper", script, 3 * MINUTE)
    assert before.state is ServiceState.HEALTHY
    assert (after.state, after.problems[0].reason) == (ServiceState.UNHEALTHY, Reason.FEED_UNPAID)
