"""The keeper in the benchmark's harness: in its earlier form, and with the funding that the template ships."""

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

from earlier_templates import write_guarded_upkeep_project
from support.chain.time_of_day import chains_at_fixed_hour

from aggregator.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from aggregator.leader_rotation import LeaderRotation
from aggregator.streams.latest import ProvenStreamValue
from hourglass import Consumer, Workflow
from hourglass.bls.signatures import SecretKey
from hourglass.certificate.certification import decode_certificate
from hourglass.chain.calls import Call, Receipt
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.transactions.measured_gas import max_certificate_gas
from hourglass.common.keccak import keccak
from hourglass.devtools.bench import template_service
from hourglass.devtools.bench.monthly_gas import MILLION, SCENARIOS, open_auction
from hourglass.devtools.bench.template_service import GWEI, Execution, GasMarket, Step, TemplateService
from hourglass.extensions.delivery.contracts.reimbursement import Reimbursements
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.node_files import new_account
from hourglass.localnet.project.funding import fund_workflow
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import load_project
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import ScheduleCreator, WorkflowStartRules
from hourglass.operations.schedules.limit_options import parse_sponsored_limits
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import DAY_S

MAX_LOSS_GAS = 1_200
"""The gas deposit pays slightly less than a call costs."""
(KEEPER,) = (scenario for scenario in SCENARIOS if scenario.template == "keeper")
WEEKLY_GOALS = {
    "security-monitor": (7, 11),
    "keeper": (17, 22),
    "price-oracle": (490, 565),
    "yield": (18, 32),
}
"""The millions of gas that a month may take on weekly tables, before and after the fork."""
ON_WEEKLY_TABLES = {
    scenario.template: replace(
        scenario,
        goal=WEEKLY_GOALS[scenario.template][0] * MILLION,
        goal_after_fork=WEEKLY_GOALS[scenario.template][1] * MILLION,
        has_own_tables=False,
        has_small_pools=scenario is KEEPER,
    )
    for scenario in SCENARIOS
}
"""Each template's month on an AVS that uses EigenLayer's tables, which has half as many pools to pay out."""
UNTIL_KEEPER = replace(
    ON_WEEKLY_TABLES["keeper"],
    goal=42 * MILLION,
    goal_after_fork=65 * MILLION,
    alarm_gaps_s=(DAY_S,),
    call_gap_s=0,
    has_small_pools=False,
)
"""The month of the earlier form, which `earlier_form` must put in the template's place."""


@contextmanager
def earlier_form() -> Iterator[None]:
    """Make the benchmark deploy the keeper with `until=` and a `GuardedUpkeep`, as existing projects have it."""
    with patch.object(
        template_service, "write_project", lambda folder, _: write_guarded_upkeep_project(folder)
    ):
        yield


@asynccontextmanager
async def open_funded(
    folder: Path, template: str, gwei: float = 0.5, *, has_own_tables: bool = False
) -> AsyncIterator[TemplateService]:
    """Set a template up with the `funding` that it suggests, and advance to the start of a day."""

    async def create_schedule(payer: Payer, workflow: Workflow) -> Address:
        vault, account = await AtCostVault.current(payer.chain), await open_schedule_account(payer)
        await fund_workflow(payer, vault, workflow, load_project(folder), (), 0)
        limits = parse_sponsored_limits(payer.network)
        creator = await ScheduleCreator.for_balance(account, payer.address, workflow.name, limits)
        return (await creator.create(WorkflowStartRules.from_workflow(workflow)))[0].address

    # Only the benchmark needs the costly traces that count storage slots.
    mocks = {"create_schedule": create_schedule, "read_new_slots": AsyncMock(return_value=0)}
    with patch.multiple(template_service, **mocks, cover_consumer=AsyncMock()), chains_at_fixed_hour():
        market = GasMarket(int(gwei * GWEI))
        async with template_service.open_template_service(
            folder, template, market, has_own_tables=has_own_tables
        ) as service:
            await next_day(service)
            yield service


@contextmanager
def operator_set_of(size: int) -> Iterator[None]:
    """Make the benchmark register this many operators with equal stakes."""

    @asynccontextmanager
    async def start() -> AsyncIterator[Anvil]:
        async with Anvil.start() as anvil:
            anvil.accounts = (*anvil.accounts, *(new_account() for _ in range(size)))
            yield anvil

    keys = tuple(SecretKey(7_000 + number) for number in range(size))
    anvil = SimpleNamespace(start=start)
    with patch.multiple(template_service, KEYS=keys, WEIGHTS=(10,) * size, Anvil=anvil):
        yield


async def now(service: TemplateService) -> int:
    return (await service.chain.head()).timestamp


async def next_day(service: TemplateService) -> None:
    await service.advance_to((await now(service) // DAY_S + 1) * DAY_S)


async def set_base_fee(service: TemplateService, gwei: int) -> None:
    service.market = GasMarket(gwei * GWEI)
    await service.advance_to(await now(service) + 1)


async def act(execution: Execution, after_s: int = 120, *, is_overtaken: bool = False) -> bool:
    """Make an upkeep due, and give its tick to one aggregator's feed job. Return True if the job has sent it.

    An overtaken upkeep finds that somebody else has closed the auction, so it frees no storage.
    """
    service, target = execution.service, execution.service.contracts["Target"]
    closed, relayer = (
        await service.local.call(target, "closedCount()(uint256)"),
        service.aggregators[0].address,
    )
    await open_auction(service.local, service.contracts)
    proof = await execution.certify_calls(await now(service) + after_s - execution.view.started_at)
    if is_overtaken:
        await service.local.send(
            target, "performUpkeep(bytes)", abi.encode(["uint256[]"], [[closed]]), sender=2
        )
        await service.advance_to(await now(service) + 1)

    async def consumer_of(*_: object) -> Consumer | None:
        return service.stream.consumer

    async def send(call: Call) -> Receipt:
        return await service.send(Step.FORWARDED_CALL, call)

    work = StreamFeedWork(
        turns=LeaderRotation(relayer, allowlist=(relayer,)),
        chain=service.chain,
        consumer_of=consumer_of,
        send=send,
        sender=relayer,
        creators=frozenset(),
        reimbursements=Reimbursements(service.chain, relayer),
    )
    key, sent = (service.registered.workflow_id, 0, keccak(b"")), len(service.sent[Step.FORWARDED_CALL])
    allowance = max_certificate_gas(
        decode_certificate(execution.table, proof.certificate), len(service.operators)
    )
    creator, interval_s = service.registered.creator, execution.ticks.interval_s
    value = ProvenStreamValue(
        execution.id, "upkeep", proof, creator, interval_s, None, allowance, sends_calls=True
    )
    work.on_value_certified(key, value)
    await work.process_item(work.feeds[key])
    has_sent = len(service.sent[Step.FORWARDED_CALL]) > sent
    assert (await service.local.call(target, "closedCount()(uint256)") > closed) == (has_sent or is_overtaken)
    return has_sent


async def assert_the_shipped_funding_acts_at_100_gwei(folder: Path) -> None:
    """One of two aggregators is down, and operators are absent for the first time: one at 100 gwei, then two at 50."""
    async with open_funded(folder, "keeper") as service:
        execution = await service.start()
        await set_base_fee(service, 100)
        execution.absent = service.operators[1:2]
        assert await act(execution)
        await next_day(service)
        execution.absent = ()
        assert await act(execution, is_overtaken=True)
        await next_day(service)
        await set_base_fee(service, 50)
        execution.absent = service.operators[0:3:2]
        assert await act(execution)
        await set_base_fee(service, 100)
        for sent in service.sent[Step.FORWARDED_CALL]:
            assert -MAX_LOSS_GAS * sent.price_wei < sent.net_wei < sent.cost_wei / 20
        assert service.sent[Step.FORWARDED_CALL][1].net_wei < 0, "a needless action gains its sender nothing"
        # The successor starts while this execution still holds its lock.
        await service.start()
        assert await service.vault.escrow(execution.id) is not None
