"""The simulator's `ExecutionCover` does what the contract does: the same calls lead to the same money and refusals."""

from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, replace

import pytest
from support.chain.backends import ChainUnderTest, open_anvil_chain, open_memory_chain
from support.chain.fee_vaults import create
from support.chain.shared_chain import SharedChain

from hourglass.chain.calls import CallContract, ExecuteWorkflow, SetMaxTableAge
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.testing.chain_under_test import FIRST, MAIN_SET_ID, ONE_PHASE, THIRD_PARTY, WEIGHTS
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.cover_state import COVER, buyer_account_address
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, ExecutionId, WorkflowId

COVERED = replace(ONE_PHASE, name="covered", execution_timeout_s=3_600)
PAYLOAD = b"as agreed"
MOST, PREMIUM = 1_000, 20


@dataclass(frozen=True, slots=True)
class Scene:
    """The admin is the underwriter, the stranger the buyer."""

    world: ChainUnderTest
    cover: Address
    workflow: WorkflowId
    account: Address
    """That of the buyer."""
    money: Callable[[], Awaitable[tuple[int, int, bool, int, int]]]
    """Of the offer what is free, what is covered, and whether it rests; what underwriter and buyer are owed."""

    async def underwrite(self, function: str, *arguments: object, value: int = 0) -> None:
        data = load_contract("ExecutionCover").encode_call(function, *arguments)
        await self.world.send(CallContract(self.cover, data, value))

    async def buy(self, amount: int = MOST, payload: bytes = PAYLOAD, value: int = PREMIUM) -> ExecutionId:
        data = load_contract("ExecutionCover").encode_call("start", 0, amount, payload)
        receipt = await self.world.send(CallContract(self.cover, data, value), THIRD_PARTY)
        (started,) = [e.event for e in receipt.events if isinstance(e.event, WorkflowExecutionStarted)]
        assert started.initiator == self.account
        return started.execution_id

    async def refused(self, what: Awaitable[object]) -> str:
        with pytest.raises(RevertedError) as refusal:
            await what
        return refusal.value.error_name


@pytest.fixture(params=["memory", "anvil"])
async def scene(request: pytest.FixtureRequest, shared_chain: SharedChain) -> AsyncIterator[Scene]:
    if request.param == "memory":
        async with open_memory_chain() as world:
            assert isinstance(world.chain, MemoryChain)
            ledger = world.chain.ledger

            async def kept() -> tuple[int, int, bool, int, int]:
                own = ledger.latest_block.state.cover
                owed = (
                    own.owed_wei.get(account, 0) for account in (world.admin.address, THIRD_PARTY.address)
                )
                (offer,) = own.offers
                return offer.free_wei, offer.covered_wei, offer.is_suspended, *owed

            account = buyer_account_address(THIRD_PARTY.address)
            yield await offered(Scene(world, COVER, await world.register_workflow(COVERED), account, kept))
        return
    async with (
        shared_chain.as_deployed() as (anvil, deployed),
        open_anvil_chain(anvil, deployed) as world,
    ):
        assert isinstance(world.chain, EvmChain)
        contract, chain = load_contract("ExecutionCover"), world.chain
        at = await create(chain, world.admin, contract.encode_creation_code(str(chain.state_machine)))

        async def read() -> tuple[int, int, bool, int, int]:
            _, free, _, _, _, covered, rests, _ = await chain.view(contract, at, "offers", 0)
            people = world.admin.address, THIRD_PARTY.address
            (first,), (second,) = [await chain.view(contract, at, "owed", str(account)) for account in people]
            return free, covered, rests, first, second

        (account,) = await chain.view(contract, at, "accountOf", str(THIRD_PARTY.address))
        await anvil.fund(THIRD_PARTY.address, 10**18)
        workflow = await world.register_workflow(COVERED)
        yield await offered(Scene(world, at, workflow, Address.parse(account), read))


async def offered(scene: Scene) -> Scene:
    """Three times what is covered at once, for 2 %."""
    terms = scene.workflow, keccak(PAYLOAD), MOST, 200
    await scene.underwrite("offerFor", *terms, value=3 * MOST)
    return scene


async def test_a_failure_is_paid_for_once_and_the_offer_rests(scene: Scene) -> None:
    execution = await scene.buy()
    assert await scene.money() == (2 * MOST, MOST, False, PREMIUM, 0)
    assert await scene.refused(scene.buy(1)) == "TooMuch"
    assert await scene.refused(scene.underwrite("settle", execution)) == "NotOver"
    assert await scene.refused(scene.underwrite("reduce", 0, 3 * MOST)) == "TooMuch"
    await scene.world.advance(3_601)
    await scene.underwrite("settle", execution)
    assert await scene.money() == (2 * MOST, 0, True, PREMIUM, MOST)
    assert await scene.refused(scene.underwrite("settle", execution)) == "NothingCovered"
    assert await scene.refused(scene.buy()) == "OfferRests"
    await scene.underwrite("renew", 0)
    await scene.buy()


async def test_neither_success_nor_the_buyers_own_end_is_paid_for(scene: Scene) -> None:
    done = await scene.buy()
    await scene.world.send(await scene.world.build_result_submission(done, FIRST, b"done"))
    await scene.underwrite("settle", done)
    given_up = await scene.buy()
    cancelling = CallContract(scene.account, load_contract("CoverAccount").encode_call("cancel", given_up))
    assert await scene.refused(scene.world.send(cancelling)) == "NotAllowed"
    await scene.world.send(cancelling, THIRD_PARTY)
    await scene.underwrite("settle", given_up)
    assert await scene.money() == (3 * MOST, 0, False, 2 * PREMIUM, 0)


async def test_cover_is_sold_for_the_payload_of_the_offer_and_at_the_start_alone(scene: Scene) -> None:
    assert await scene.refused(scene.buy(payload=b"another")) == "OtherPayload"
    assert await scene.refused(scene.buy(value=PREMIUM - 1)) == "OtherPremium"
    receipt = await scene.world.send(ExecuteWorkflow(scene.workflow, PAYLOAD), THIRD_PARTY)
    (started,) = [e.event for e in receipt.events if isinstance(e.event, WorkflowExecutionStarted)]
    late = load_contract("ExecutionCover").encode_call("buy", 0, started.execution_id, MOST)
    assert (
        await scene.refused(scene.world.send(CallContract(scene.cover, late), THIRD_PARTY))
        == "SoldAtTheStartOnly"
    )


async def test_cover_is_not_sold_if_a_table_reaches_the_maximum_age_before_the_deadline(scene: Scene) -> None:
    await scene.world.republish(MAIN_SET_ID, [(weight,) for weight in WEIGHTS], 0)
    await scene.world.send(SetMaxTableAge(3_000))
    assert await scene.refused(scene.buy()) == "OperatorsEndEarly"
    await scene.world.send(SetMaxTableAge(7_200))
    await scene.buy()
