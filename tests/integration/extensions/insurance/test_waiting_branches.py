"""`ExecutionCover` refuses a workflow with a waiting branch, although it cannot see a wait in the metadata."""

from meaning.comparison import following
from meaning.test_known_cases import load
from support.chain.backends import open_anvil_chain
from support.chain.fee_vaults import create
from support.chain.shared_chain import SharedChain

from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.errors import RevertedError
from hourglass.workflow.rules import Rules

REFUSED = "ConditionNotCovered"
OUTCOMES = {
    "act = when(n > 5)": "offered",
    "act = when(PAID, timeout='1d')": REFUSED,
    "act = when(at_time(2**40), timeout='1h')": REFUSED,
    "act = when(lambda ctx: at_time(ctx.result(n)), timeout='1h')": REFUSED,
    "act = when(all_of(n > 5, PAID), timeout='1d')": REFUSED,
    "act = when(all_of(any_of(n > 5, n < 2), at_block(2**40)), timeout='1h')": REFUSED,
}


async def test_a_wait_that_a_buyer_could_let_run_out_is_not_insured(shared_chain: SharedChain) -> None:
    contract, outcomes = load_contract("ExecutionCover"), {}
    async with shared_chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        code = contract.encode_creation_code(str(world.chain.state_machine))
        cover = await create(world.chain, world.admin, code)
        for phases in OUTCOMES:
            with following(Rules.CHECKED):
                definition = load(phases, helpers="flow.timeout = '2h'\n").flow.compile()
            offer = contract.encode_call("offer", await world.register_workflow(definition), 1_000, 200)
            try:
                await world.send(CallContract(cover, offer, 1_000))
                outcomes[phases] = "offered"
            except RevertedError as error:
                outcomes[phases] = error.error_name
    assert outcomes == OUTCOMES
