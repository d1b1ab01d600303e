"""Whatever a payer does while a switch of fee vaults is pending, the switch changes nothing that it pays for."""

import random
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from itertools import product
from types import SimpleNamespace
from typing import Any

import pytest

from hourglass.chain.fees import at_cost
from hourglass.chain.fees.at_cost import AtCostVault, Lock, PayableGas
from hourglass.chain.fees.covers import describe_shortfall
from hourglass.chain.fees.terms import Terms
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.fees.vault_switch import SPONSORED, Standing, VaultSwitch
from hourglass.extensions.services.facts import ServiceFacts
from hourglass.extensions.services.health import ServiceState
from hourglass.extensions.services.rules.outlook import NOTE, judge_vault_switch
from hourglass.operations.declared import balance as declared_balance
from hourglass.operations.declared import vault_move
from hourglass.operations.declared.balance import BalancePlanner, Part
from hourglass.operations.declared.plan import BalanceTerms, Plan
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.pay import prepared_vault
from hourglass.operations.pay.credit import allow_spender, deposit_to_balance
from hourglass.operations.pay.payer_history import PayerHistory, part_key
from hourglass.operations.progress import Progress
from hourglass.operations.project.funding_settings import Budget
from hourglass.operations.review.exposure import Exposure
from hourglass.operations.schedules.sponsoring import end_sponsorship, plan_delivery_grant, sponsor
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.schedules.terms import DAY_S

ETHER = 10**18
PROJECTS = "first", "second", "third"
OLD, NEW, OWNER, MACHINE, DELIVERIES, SCHEDULE, LATER_SCHEDULE, THIRD = (
    Address(bytes([n]) * 20) for n in range(1, 9)
)


@dataclass(slots=True)
class MemoryVault(AtCostVault):
    """One account's storage in a vault. A built call is a function that changes it."""

    balance: int = 0
    per_day: int = 0
    limits: dict[Address, int] = field(default_factory=dict)
    parts: dict[bytes, int] = field(default_factory=dict)
    running: list[Lock] = field(default_factory=list)
    budgets_set: list[int] = field(default_factory=list)

    async def events(self, name: str, _first: int, _last: int, *topics: Any) -> AsyncIterator[dict[str, Any]]:
        if name == "BudgetSet":
            for per_day in self.budgets_set:
                yield {"perDay": per_day}
            return
        assert name == "SpenderAllowed"
        if self.limits.get(topics[1], SPONSORED) != SPONSORED:
            yield {"perDay": self.limits[topics[1]]}

    async def locks(self, *_: object) -> list[Lock]:
        return self.running

    async def read(self, function: str, *arguments: Any) -> Any:
        match function:
            case "accountOf":
                return self.balance, self.per_day, 0, len(self.running)
            case "partOf":
                return sum(self.parts.get(key, 0) for key in arguments[1]), sum(self.parts.values())
            case "sponsors":
                return (self.limits.get(arguments[1]) == SPONSORED,)
            case "allowanceOf":
                return self.limits.get(arguments[1], 0), 1
        assert function == "terms"
        return (Terms(max_gas_price_wei=10**11).as_struct(),)

    async def fee_schedule(self) -> Any:
        return await self.terms()

    def build_call(self, function: str, *arguments: Any, value_wei: int = 0) -> Any:
        def apply() -> None:
            self.balance += value_wei
            match function:
                case "setBudget":
                    (self.per_day,) = arguments
                    self.budgets_set.append(self.per_day)
                case "setPart":
                    keys, part, self.per_day = arguments
                    self.parts |= dict.fromkeys(keys, 0) | {keys[0]: part}
                    self.budgets_set.append(self.per_day)
                case "sponsor":
                    self.limits |= dict.fromkeys(arguments[0], SPONSORED)
                case "allow":
                    self.limits[arguments[0]] = arguments[1]
                case _:
                    assert function == "depositTo"

        return apply


def returning(value: Any) -> Callable[..., Awaitable[Any]]:
    async def read(*_: object) -> Any:
        return value

    return read


def lock_of(
    workflow: str, wei: int, started_at: int = 0, status: ExecutionStatus = ExecutionStatus.RUNNING
) -> Lock:
    """Return a lock whose execution's ID holds what `World` reports about that execution."""
    execution = ExecutionId(f"{workflow} {started_at} {status.name}".encode())
    return Lock(execution, at_start=wei, left=ETHER // 100)


class World:
    """The real operations on two vaults in memory. The account has one ether and a budget in the old vault."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        async def send(call: Callable[[], None], *_: str) -> SimpleNamespace:
            call()
            return SimpleNamespace(gas_used=1)

        async def search(vault: MemoryVault, *_: object) -> list[dict[str, Address]]:
            return [{"spender": spender} for spender in vault.limits]

        async def execution(execution_id: bytes) -> SimpleNamespace:
            name, started_at, status = execution_id.decode().split()
            return SimpleNamespace(
                workflow_id=name,
                initiator=SCHEDULE,
                payload=b"",
                started_at=int(started_at),
                status=ExecutionStatus[status],
            )

        async def workflow(name: str) -> SimpleNamespace:
            return SimpleNamespace(definition=SimpleNamespace(name=name))

        fees = returning(SimpleNamespace(base_fee_wei=10**9, priority_fee_wei=0))
        chain: Any = SimpleNamespace(
            chain_id=1, state_machine=MACHINE, fees=fees, balance=returning(100 * ETHER)
        )
        chain.start_block = returning(0)
        chain.head = returning(SimpleNamespace(number=0))
        chain.has_code = returning(True)
        chain.execution = execution
        chain.workflow = workflow
        self.payer: Any = SimpleNamespace(
            chain=chain,
            address=OWNER,
            send=send,
            progress=Progress(),
            sender=SimpleNamespace(finish_previous_run=returning(None)),
            network=SimpleNamespace(chain=SimpleNamespace(deliveries=str(DELIVERIES))),
        )
        self.old = MemoryVault(chain, OLD)
        self.new = MemoryVault(chain, NEW)
        for module, name in product((vault_move, prepared_vault), ("find_successor", "find_next_vault")):
            monkeypatch.setattr(module, name, returning(self.new))
        monkeypatch.setattr(prepared_vault, "search_events", search)
        monkeypatch.setattr(AtCostVault, "current", returning(self.old))
        monkeypatch.setattr(FeeVault, "find_or_raise", returning(self.old))
        self.reset()

    def reset(self) -> None:
        for vault in (self.old, self.new):
            vault.balance = vault.per_day = 0
            vault.limits = {}
            vault.parts = {}
            vault.budgets_set = []
        self.old.balance = ETHER
        self.old.per_day = ETHER // 2
        self.old.limits = {SCHEDULE: SPONSORED, DELIVERIES: SPONSORED}

    async def publish(self, name: str = "first", deposit: int = ETHER, has_consent: bool = True) -> Plan:
        terms = BalanceTerms(deposit, ETHER // 4, self.old.per_day, self.old.balance)
        plan = Plan(balance=terms if deposit else None)
        await vault_move.plan_vault_move(plan, self.payer, [name])
        for step in plan.steps:
            assert step.apply is not None
            assert step.is_optional or step.is_routine, "a move must not stop a script that publishes"
            if has_consent or step.is_routine:
                await step.apply()
        return plan

    async def read_part(self, vault: MemoryVault, *names: str) -> Part:
        return await Part.read(DeploymentSite(self.payer, self.payer), vault, names)

    async def read_shared_part(self, vault: MemoryVault, name: str) -> Part:
        return await (await self.read_part(vault, name)).with_unmoved_projects()

    async def set_part(self, per_day: int) -> None:
        await (await Part.read(DeploymentSite(self.payer, self.payer), self.old, ["first"])).top_up(
            0, per_day
        )

    async def compare(self) -> VaultSwitch:
        switch = await prepared_vault.find_vault_switch(self.payer.chain, self.payer.network.chain, OWNER)
        assert switch is not None
        return switch

    def has_equal_limits(self) -> bool:
        old, new = (
            {key: limit for key, limit in vault.limits.items() if limit} for vault in (self.old, self.new)
        )
        return (self.old.per_day, old) == (self.new.per_day, new)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return World(monkeypatch)


COMMANDS: dict[str, Callable[[World], Awaitable[object]]] = {
    "stop": lambda world: deposit_to_balance(world.payer, world.old, OWNER, 0, 0),
    "raise": lambda world: deposit_to_balance(world.payer, world.old, OWNER, ETHER, 2 * ETHER),
    "lower a part": lambda world: world.set_part(ETHER // 10),
    "revoke": lambda world: allow_spender(world.payer, world.old, DELIVERIES, 0),
    "allow": lambda world: allow_spender(world.payer, world.old, DELIVERIES, ETHER // 100),
    "create": lambda world: sponsor(world.payer, world.old, [LATER_SCHEDULE]),
    "delete": lambda world: end_sponsorship(world.payer, SCHEDULE),
    "publish another": lambda world: world.publish("second"),
}
ONE_SIDED: dict[str, Callable[[World], object]] = {
    "withdraw new": lambda world: setattr(world.new, "balance", 0),
    "dust in new": lambda world: setattr(world.new, "balance", world.new.balance + 1),
    "withdraw old": lambda world: setattr(world.old, "balance", 0),
    "dust in old": lambda world: setattr(world.old, "balance", world.old.balance + 1),
    "stop in old": lambda world: setattr(world.old, "per_day", 0),
    "lower in old": lambda world: setattr(world.old, "per_day", ETHER // 8),
    "revoke in old": lambda world: world.old.limits.update({SCHEDULE: 0}),
    "create in old": lambda world: world.old.limits.update({LATER_SCHEDULE: SPONSORED}),
}
"""The changes of an earlier release, an interrupted command or a third party, which reach only one vault."""


async def play(world: World, events: Sequence[str]) -> None:
    world.reset()
    await world.publish()
    for event in events:
        if event in COMMANDS:
            await COMMANDS[event](world)
        else:
            ONE_SIDED[event](world)


async def test_commands_keep_a_prepared_vault_equal_without_another_publication(world: World) -> None:
    for events in product(COMMANDS, repeat=3):
        await play(world, events)
        assert world.has_equal_limits(), events
        assert (await world.compare()).list_differences() == [], events


async def test_every_difference_is_reported_and_one_publication_removes_it(world: World) -> None:
    for events in product([*ONE_SIDED, "stop", "allow", "create"], repeat=3):
        await play(world, events)
        switch = await world.compare()
        if switch.current.is_paying:
            is_ready = world.has_equal_limits() and world.new.balance >= switch.start_wei
            assert bool(switch.list_differences()) != is_ready, events

        balance = world.new.balance
        await world.publish(has_consent=False)
        assert (world.new.balance, world.new.per_day <= world.old.per_day) == (balance, True), events
        assert all(limit <= world.old.limits[spender] for spender, limit in world.new.limits.items()), events

        await world.publish()
        if switch.current.is_paying:
            assert (world.has_equal_limits(), world.new.balance) == (True, max(ETHER, balance)), events
        else:
            assert world.new.balance == balance, events
        would_resume = world.old.balance < ETHER <= world.new.balance and bool(
            (await world.compare()).prepared.per_day
        )
        assert bool((await world.compare()).list_differences()) == would_resume, events
        assert (await world.publish()).steps == [], events


async def test_a_third_partys_ether_does_not_make_commands_prepare_a_vault(world: World) -> None:
    world.new.balance = 1
    for name in ("raise", "create", "allow"):
        await COMMANDS[name](world)
    assert (world.new.per_day, world.new.limits) == (0, {})


async def test_each_project_pays_its_deposit_once(world: World) -> None:
    for name in ("first", "second", "first", "second"):
        plan = await world.publish(name)
    assert (world.new.balance, world.new.per_day) == (2 * ETHER, world.old.per_day)
    assert plan.exposure is not None
    assert (plan.exposure.total_balance, plan.exposure.total_per_day) == (3 * ETHER, 5 * ETHER // 2)


async def test_a_project_without_a_deposit_pays_three_budgets_of_a_large_balance(world: World) -> None:
    world.old.balance = 50 * ETHER
    for _ in range(2):
        await world.publish(deposit=0)
        assert world.new.balance == 3 * world.old.per_day


async def test_a_payer_with_an_allowance_and_no_budget_is_moved(world: World) -> None:
    world.old.per_day = 0
    world.old.limits = {DELIVERIES: ETHER // 10}
    await world.publish(deposit=0)
    assert (world.has_equal_limits(), world.new.balance) == (True, 3 * ETHER // 10)


@pytest.mark.parametrize("wallet", [ETHER - 1, ETHER], ids=["no deposit", "no gas"])
async def test_without_the_ether_for_a_move_nothing_marks_its_deposit_as_paid(
    world: World, wallet: int
) -> None:
    world.payer.chain.balance = returning(wallet)
    plan = await world.publish()
    assert (plan.steps, len(plan.notes)) == ([], 1)


async def test_an_endpoint_with_a_narrow_range_gets_a_warning_instead_of_a_search(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(vault_move, "narrow_range_of", lambda _: 10)
    monkeypatch.delattr(vault_move, "find_next_vault")
    plan = await world.publish()
    assert (plan.steps, len(plan.notes)) == ([], 1)


@pytest.mark.parametrize("prepared", [0, ETHER // 2])
async def test_a_skipped_payment_is_not_exposed(world: World, prepared: int) -> None:
    world.new.balance = prepared
    plan = await world.publish(has_consent=False)
    plan.skip_optional_steps()
    assert plan.exposure is not None
    assert plan.exposure.total_balance == ETHER + prepared


@pytest.mark.parametrize(
    ("declared", "day_locks", "is_rejected"),
    [(ETHER // 10, 1, False), (ETHER, 1, True), (ETHER // 10, 4, False), (ETHER // 10, 6, True)],
)
async def test_a_publication_adds_its_declared_starts_to_the_other_projects_locks(
    world: World, declared: int, day_locks: int, is_rejected: bool
) -> None:
    world.old.running = [lock_of("first", ETHER), lock_of("second", ETHER)]
    funding: Any = SimpleNamespace(
        forecast=SimpleNamespace(
            least_balance=0, starts=[SimpleNamespace(lock=declared, day_locks=day_locks)]
        )
    )
    plan = Plan(funding=funding)
    await vault_move.plan_vault_move(plan, world.payer, ["first"])
    assert any("After the switch, starts that need" in str(note) for note in plan.notes) == is_rejected


@pytest.mark.parametrize("dust", [0, 1])
async def test_a_service_whose_balance_was_withdrawn_is_not_funded_again(world: World, dust: int) -> None:
    world.old.balance = dust
    assert (await world.publish()).steps == []


async def test_a_lock_that_returns_after_a_withdrawal_moves_only_its_own_amount(world: World) -> None:
    world.old.balance = ETHER // 20
    for _ in range(2):
        await world.publish()
        assert world.new.balance == ETHER // 20


@pytest.mark.parametrize(
    ("locks", "is_rejected"),
    [
        ([lock_of("first", ETHER // 100), lock_of("second", ETHER)], False),
        ([lock_of("first", 3 * ETHER // 2)], True),
        ([lock_of("first", ETHER), lock_of("second", ETHER)], True),
        ([lock_of("first", ETHER, status=ExecutionStatus.CANCELLED), lock_of("first", ETHER, 60)], False),
        ([lock_of("first", 3 * ETHER // 2, status=ExecutionStatus.CANCELLED)], True),
        ([lock_of("first", 2 * ETHER // 5, hour * 3_600) for hour in (12, 18, 24, 30)], True),
        ([lock_of("first", ETHER), lock_of("first", ETHER, 6 * DAY_S)], False),
        ([lock_of("first", ETHER, 30), lock_of("first", ETHER, DAY_S)], False),
        ([lock_of("first", ETHER), lock_of("second", ETHER, 3 * DAY_S)], True),
    ],
    ids=[
        "both fit",
        "one is too long",
        "each fits alone",
        "a stream and its successor",
        "an ended stream that is too long",
        "overlapping starts of one day",
        "a handover after six days",
        "a daily start that was late",
        "two workflows that began on different days",
    ],
)
async def test_a_start_beyond_three_budgets_is_a_difference_until_the_budget_is_raised(
    world: World, locks: list[Lock], is_rejected: bool
) -> None:
    world.old.running = locks
    plan = await world.publish()
    switch = await world.compare()
    assert switch.list_differences() == [switch.describe_rejection()] * is_rejected
    assert any(switch.describe_rejection() in str(note) for note in plan.notes) == is_rejected
    await COMMANDS["raise"](world)
    assert (await world.compare()).list_differences() == []


async def test_streams_that_are_started_by_hand_with_one_payload_add_up(world: World) -> None:
    world.old.running = [lock_of("first", ETHER)]
    single_wei = (await world.compare()).all_starts_wei
    world.old.running *= 3
    assert (await world.compare()).all_starts_wei == 3 * single_wei


@pytest.mark.parametrize(
    ("old_parts", "moved", "raised", "limit"),
    [
        ({"first": 2, "second": 4}, "second", "second", 7),
        ({"first": 2, "second": 4}, "second", "first", 9),
        ({"first": 2, "second": 1, "third": 3}, "second", "first", 9),
        ({"first": 2}, "first", "first", 5),
    ],
    ids=["moved project", "unmoved project", "three projects", "no other project"],
)
async def test_a_new_part_after_the_switch_keeps_the_share_of_projects_that_have_not_moved(
    world: World,
    monkeypatch: pytest.MonkeyPatch,
    old_parts: dict[str, int],
    moved: str,
    raised: str,
    limit: int,
) -> None:
    for name, per_day in old_parts.items():
        await (await world.read_part(world.old, name)).write(per_day, 6)
    await (await world.read_part(world.new, moved)).write(old_parts[moved], 6)
    monkeypatch.setattr(at_cost, "read_numbered_vaults", returning([OLD, NEW]))
    monkeypatch.setattr(AtCostVault, "at", returning(world.old))
    await (await (await world.read_part(world.new, raised)).with_unmoved_projects()).top_up(0, 5)
    assert world.new.per_day == limit


@pytest.mark.parametrize(("closed", "limit"), [("first", 5), ("second", 4)], ids=["moved", "unmoved"])
async def test_closing_after_the_switch_gives_up_a_share_once(
    world: World, monkeypatch: pytest.MonkeyPatch, closed: str, limit: int
) -> None:
    parts = {"first": 1, "second": 2, "third": 3}
    for name, per_day in parts.items():
        await (await world.read_part(world.old, name)).write(per_day, 6)
    await (await world.read_part(world.new, "first")).write(1, 6)
    await (await world.read_part(world.new, "third")).write(3, 6)
    monkeypatch.setattr(at_cost, "read_numbered_vaults", returning([OLD, NEW]))
    monkeypatch.setattr(AtCostVault, "at", returning(world.old))
    monkeypatch.setattr(FeeVault, "find_or_raise", returning(world.new))
    monkeypatch.setattr(prepared_vault, "find_successor", returning(None))
    for _ in range(2):
        part = await (await world.read_part(world.new, closed)).with_unmoved_projects()
        for step in await part.give_up([name] for name in parts if name != closed):
            assert step.apply is not None
            await step.apply()
        assert (world.new.per_day, world.old.per_day) == (limit, 6)
        assert (await world.read_part(world.old, closed)).own == 0


def complete_switch(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the new vault the current one."""
    monkeypatch.setattr(at_cost, "read_numbered_vaults", returning([OLD, NEW]))
    monkeypatch.setattr(AtCostVault, "at", returning(world.old))
    monkeypatch.setattr(prepared_vault, "find_successor", returning(None))


@pytest.mark.parametrize(
    ("old_limit", "new_limit", "limit"),
    [
        (None, None, SPONSORED),
        (SPONSORED, None, SPONSORED),
        (7, None, 7),
        (0, None, None),
        (7, 3, 3),
        (7, 0, 0),
    ],
    ids=["no choice", "sponsored", "limited", "revoked", "limited again", "revoked since"],
)
async def test_deliveries_get_the_owners_latest_choice_after_the_switch(
    world: World,
    monkeypatch: pytest.MonkeyPatch,
    old_limit: int | None,
    new_limit: int | None,
    limit: int | None,
) -> None:
    complete_switch(world, monkeypatch)
    world.old.limits = {} if old_limit is None else {DELIVERIES: old_limit}
    world.new.limits = {} if new_limit is None else {DELIVERIES: new_limit}
    await sponsor(world.payer, world.new, [SCHEDULE], await plan_delivery_grant(world.new, OWNER, DELIVERIES))
    assert (world.new.limits.get(DELIVERIES), world.new.limits[SCHEDULE]) == (limit, SPONSORED)
    assert await plan_delivery_grant(world.new, OWNER, DELIVERIES) is None


def switch_twice(world: World, monkeypatch: pytest.MonkeyPatch) -> MemoryVault:
    """Replace the new vault too, and return the third vault."""

    async def at(_chain: object, address: Address) -> MemoryVault:
        return {OLD: world.old, NEW: world.new}[address]

    complete_switch(world, monkeypatch)
    monkeypatch.setattr(at_cost, "read_numbered_vaults", returning([OLD, NEW, THIRD]))
    monkeypatch.setattr(AtCostVault, "at", at)
    return MemoryVault(world.payer.chain, THIRD)


async def plan_first_project(world: World, vault: MemoryVault, schedule: Address | None = None) -> Plan:
    plan = Plan()
    planner = BalancePlanner(
        plan, world.payer, vault, Budget(deposit="1 ether", per_day="1 ether"), ["first"]
    )
    if schedule is not None:
        await planner.add_existing("the schedule", schedule, 0, has_ended=False)
    review: Any = SimpleNamespace(forecast=SimpleNamespace(advised_budget=ETHER))
    await planner.add_steps(None, review, pays_executions=False)
    return plan


@pytest.mark.parametrize(
    ("old_limit", "new_limit", "limit"),
    [(0, None, None), (7, None, 7), (None, None, SPONSORED), (0, SPONSORED, SPONSORED), (7, 0, None)],
    ids=["revoked", "limited", "no choice", "sponsored since", "revoked since"],
)
async def test_deliveries_get_the_owners_latest_choice_after_two_switches(
    world: World,
    monkeypatch: pytest.MonkeyPatch,
    old_limit: int | None,
    new_limit: int | None,
    limit: int | None,
) -> None:
    third = switch_twice(world, monkeypatch)
    world.old.limits = {} if old_limit is None else {DELIVERIES: old_limit}
    world.new.limits = {} if new_limit is None else {DELIVERIES: new_limit}
    await sponsor(world.payer, third, [], await plan_delivery_grant(third, OWNER, DELIVERIES))
    assert third.limits.get(DELIVERIES) == limit


@pytest.mark.parametrize(("new_budget", "paid"), [(0, 0), (ETHER, ETHER)], ids=["never used", "resumed"])
async def test_a_stop_lasts_through_two_switches_unless_a_budget_was_set_between_them(
    world: World, monkeypatch: pytest.MonkeyPatch, new_budget: int, paid: int
) -> None:
    third = switch_twice(world, monkeypatch)
    monkeypatch.setattr(declared_balance, "is_latest_vault", returning(True))
    await world.payer.send(world.old.build_set_budget_call(0))
    world.new.per_day = new_budget
    plan = await plan_first_project(world, third)
    assert plan.balance is not None
    assert (plan.balance.balance, plan.balance.limit) == (paid, paid)


@pytest.mark.parametrize(
    ("new_parts", "share", "limit"),
    [({"first": 2}, 4, 9), ({"first": 2, "second": 1, "third": 3}, 1, 9), ({"first": 6}, 0, 5)],
    ids=["moved neither time", "changed between the switches", "given up between the switches"],
)
async def test_a_project_keeps_its_latest_share_through_two_switches(
    world: World, monkeypatch: pytest.MonkeyPatch, new_parts: dict[str, int], share: int, limit: int
) -> None:
    third = switch_twice(world, monkeypatch)
    for vault, parts in (
        (world.old, {"first": 2, "second": 4}),
        (world.new, new_parts),
        (third, {"first": 2}),
    ):
        for name, per_day in parts.items():
            await (await world.read_part(vault, name)).write(per_day, 6)
    assert (await (await world.read_part(third, "second")).with_unmoved_projects()).share == share
    await (await (await world.read_part(third, "first")).with_unmoved_projects()).top_up(0, 5)
    assert third.per_day == limit


@pytest.mark.parametrize(("new_budget", "is_optional"), [(0, True), (ETHER, True), (3 * ETHER, False)])
async def test_raising_a_budget_of_0_8_stays_optional_until_another_vault_has_changed_it(
    world: World, monkeypatch: pytest.MonkeyPatch, new_budget: int, is_optional: bool
) -> None:
    third = switch_twice(world, monkeypatch)
    monkeypatch.setattr(declared_balance, "is_latest_vault", returning(True))
    world.old.has_overdraft = False
    world.new.per_day = new_budget
    for name in ("first", "second"):
        await (await Part.read(DeploymentSite(world.payer, world.payer), third, [name])).write(ETHER, ETHER)
    plan = await plan_first_project(world, third)
    assert [step.is_optional for step in plan.steps] == [is_optional]


async def test_an_account_that_never_used_the_vault_of_0_8_has_no_budget_from_it(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    third = switch_twice(world, monkeypatch)
    monkeypatch.setattr(declared_balance, "is_latest_vault", returning(True))
    world.old.has_overdraft = False
    world.old.per_day = 0
    world.new.per_day = ETHER
    for name in ("first", "second"):
        await (await world.read_part(third, name)).write(ETHER, ETHER)
    plan = await plan_first_project(world, third)
    assert [step.is_optional for step in plan.steps] == [False]


async def test_a_stop_that_was_repeated_between_two_switches_stays_a_stop(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    third = switch_twice(world, monkeypatch)
    monkeypatch.setattr(declared_balance, "is_latest_vault", returning(True))
    await (await world.read_part(world.old, "first")).write(ETHER, 0)
    await (await world.read_part(world.new, "first")).top_up(0, 0)
    plan = await plan_first_project(world, third, SCHEDULE)
    assert plan.balance is not None
    assert (plan.balance.balance, plan.balance.limit) == (0, 0)


@pytest.mark.parametrize(("budget", "limit"), [(2, 1), (3, 2), (6, 5), (20, 5)])
async def test_a_closed_projects_old_part_keeps_only_spare_budget_and_needs_no_log_search(
    world: World, monkeypatch: pytest.MonkeyPatch, budget: int, limit: int
) -> None:
    third = switch_twice(world, monkeypatch)
    monkeypatch.setattr(MemoryVault, "events", None)
    await (await world.read_part(world.old, "second")).write(4, 4)
    await (await world.read_part(world.new, "second")).write(4, 4)
    await (await world.read_part(world.new, "second")).write(0, 0)
    # The only project has a part of 2, and its owner has added the rest by hand.
    await (await world.read_part(third, "first")).write(2, budget)
    await (await world.read_shared_part(third, "first")).top_up(0, 1)
    assert third.per_day == limit


@pytest.mark.parametrize("latest", ["second", "third"], ids=["moved", "new"])
@pytest.mark.parametrize(("budget", "limit"), [(6, 5), (10, 9), (20, 13)])
async def test_a_project_in_several_vaults_counts_again_only_within_the_budget(
    world: World, monkeypatch: pytest.MonkeyPatch, latest: str, budget: int, limit: int
) -> None:
    """A moved project and a new project leave the same totals in every vault."""
    third = switch_twice(world, monkeypatch)
    for vault, other in ((world.old, "second"), (world.new, "second"), (third, latest)):
        await (await world.read_part(vault, "first")).write(2, budget)
        await (await world.read_part(vault, other)).write(4, budget)
    await (await world.read_shared_part(third, "first")).top_up(0, 1)
    assert third.per_day == limit


async def test_closing_one_project_keeps_another_projects_share(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    third = switch_twice(world, monkeypatch)
    for name, share in (("first", 1), ("second", 2), ("third", 4)):
        await (await world.read_part(world.old, name)).write(share, 7)
    await (await world.read_part(world.new, "first")).write(1, 7)
    await (await world.read_part(third, "second")).write(2, 7)
    # The owner stops the replaced vault from paying.
    await world.payer.send(world.new.build_set_budget_call(0))
    assert (await world.read_shared_part(third, "third")).share == 4
    (step,) = await (await world.read_shared_part(third, "first")).give_up([["second"], ["third"]])
    assert step.apply is not None
    await step.apply()
    assert third.per_day == 6
    await (await world.read_shared_part(third, "second")).top_up(0, 2)
    assert third.per_day == 6, "the running project `third` still needs its 4"


@dataclass(slots=True)
class Choices:
    """What an account has chosen, as if there had only ever been one vault."""

    shares: dict[str, int] = field(default_factory=dict)
    spare: int = 0
    """The budget that the owner has added by hand."""
    is_stopped: bool = False
    deliveries: int | None = None

    @property
    def budget(self) -> int:
        return sum(self.shares.values()) + self.spare


async def make_choice(world: World, vault: MemoryVault, choices: Choices, draw: random.Random) -> None:
    """Apply a random command to the vault and to the model."""
    command = draw.choice(["publish", "publish", "raise", "set part", "close", "stop", "allow"])
    name = draw.choice(PROJECTS)
    is_open = bool(vault.per_day) and name in choices.shares
    if command == "publish":
        share = choices.shares.setdefault(name, draw.randint(1, 9))
        choices.is_stopped = False
        await (await world.read_part(vault, name)).write(share, choices.budget)
    elif command == "raise" and vault.per_day:
        choices.spare += draw.randint(1, 20)
        await world.payer.send(vault.build_set_budget_call(choices.budget))
    elif command == "set part" and is_open:
        choices.shares[name] = draw.randint(1, 9)
        await (await world.read_shared_part(vault, name)).top_up(0, choices.shares[name])
        kept = vault.per_day - sum(choices.shares.values())
        assert 0 <= kept <= choices.spare
        choices.spare = kept
    elif command == "close" and is_open:
        del choices.shares[name]
        await close_project(world, vault, choices, name)
    elif command == "stop":
        choices.is_stopped = bool(choices.shares)
        await (await world.read_part(vault, name)).top_up(0, 0)
    elif command == "allow":
        choices.deliveries = vault.limits[DELIVERIES] = draw.choice([0, 7, SPONSORED])


async def close_project(world: World, vault: MemoryVault, choices: Choices, name: str) -> None:
    if not choices.shares:
        choices.spare = 0
        await (await world.read_part(vault, *PROJECTS)).write(0, 0)
        return
    (step,) = await (await world.read_shared_part(vault, name)).give_up([other] for other in choices.shares)
    assert step.apply is not None
    await step.apply()
    # Shares carry over only into a vault that records a part, so a remaining project is published.
    other, share = next(iter(choices.shares.items()))
    await (await world.read_part(vault, other)).write(share, vault.per_day)


def sum_outdated_parts(vaults: Sequence[MemoryVault], choices: Choices, name: str) -> int:
    """Return a project's recorded parts, without the latest part of a running project."""
    recorded = sum(vault.parts.get(part_key(MACHINE, name), 0) for vault in vaults)
    return recorded - choices.shares.get(name, 0)


async def check_shares(world: World, vault: MemoryVault, choices: Choices, seed: int) -> None:
    """Check that a running project's share is exact, and that only outdated parts keep spare budget."""
    vaults = [world.old, world.new] + [vault] * (vault.address == THIRD)
    outdated = {name: sum_outdated_parts(vaults, choices, name) for name in PROJECTS}
    for name in PROJECTS:
        part = await world.read_shared_part(vault, name)
        excess = part.share + part.others - sum(choices.shares.values())
        most = sum(outdated.values())
        if name in choices.shares:
            assert part.share == choices.shares[name], seed
            most -= outdated[name]
        else:
            assert part.share <= outdated[name], seed
        assert 0 <= excess <= min(choices.spare, most), seed


async def test_generated_histories_over_three_vaults_keep_the_latest_choices(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    switch_twice(world, monkeypatch)
    for seed in range(300):
        draw = random.Random(seed)
        choices = Choices()
        world.old, world.new, third = (
            MemoryVault(world.payer.chain, address) for address in (OLD, NEW, THIRD)
        )
        numbered = []
        for vault in (world.old, world.new, third):
            numbered.append(vault.address)
            monkeypatch.setattr(at_cost, "read_numbered_vaults", returning([*numbered]))
            history = PayerHistory(vault, OWNER)
            is_stopped = await history.is_stopped() and await history.has_open_services([])
            assert is_stopped == choices.is_stopped, seed
            assert await history.find_spender_limit(DELIVERIES) == choices.deliveries, seed
            for _ in range(draw.choice([0, 1, 4, 10])):
                await make_choice(world, vault, choices, draw)
                if not vault.per_day:
                    continue
                assert vault.per_day == choices.budget, seed
                await check_shares(world, vault, choices, seed)


async def test_a_history_opens_each_replaced_vault_once_and_reads_its_latest_state(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    history = PayerHistory(switch_twice(world, monkeypatch), OWNER)
    open_vault = AtCostVault.at
    opened = []

    async def at(chain: Any, address: Address) -> AtCostVault | None:
        opened.append(address)
        return await open_vault(chain, address)

    monkeypatch.setattr(AtCostVault, "at", at)
    assert not await history.is_stopped()
    assert await history.has_open_services([SCHEDULE])
    assert not await history.is_budget_of_0_8(ETHER)
    assert (await history.find_unmoved_parts([], ETHER)).others == 0
    assert await history.find_spender_limit(DELIVERIES) == SPONSORED
    world.new.limits[DELIVERIES] = 7
    assert await history.find_spender_limit(DELIVERIES) == 7
    assert opened == [NEW, OLD]


async def test_a_plan_names_the_carried_limit_and_needs_no_new_consent_once_it_is_set(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def plan_balance() -> Plan:
        plan = Plan()
        planner = BalancePlanner(
            plan, world.payer, world.new, Budget(deposit="1 ether", per_day="1 ether"), ["first"]
        )
        planner.add_new("the schedule", lambda: SCHEDULE)
        review: Any = SimpleNamespace(forecast=SimpleNamespace(advised_budget=ETHER))
        await planner.add_steps(DELIVERIES, review, pays_executions=False)
        return plan

    complete_switch(world, monkeypatch)
    monkeypatch.setattr(declared_balance, "is_latest_vault", returning(True))
    world.old.limits = {DELIVERIES: ETHER // 100}
    payment, limit, sponsorship = (await plan_balance()).steps
    assert f"{DELIVERIES} cost 0.01 ETH a day" in limit.description
    assert str(DELIVERIES) not in sponsorship.description

    assert limit.apply is not None
    await limit.apply()
    assert [step.terms for step in (await plan_balance()).steps] == [payment.terms, sponsorship.terms]
    assert sponsorship.apply is not None
    await sponsorship.apply()
    assert world.new.limits == {DELIVERIES: ETHER // 100, SCHEDULE: SPONSORED}


@pytest.mark.parametrize(("budget", "replaced", "per_day"), [(1, 0, 3), (0, 0, 10), (1, 20, 23)])
def test_the_exposure_counts_what_no_budget_protects(budget: int, replaced: int, per_day: int) -> None:
    exposure = Exposure(10, budget, is_capped=True, replaced=replaced)
    assert (exposure.total_balance, exposure.total_per_day) == (10 + replaced, per_day)


@pytest.mark.parametrize(
    ("start", "locked", "unpaid"), [(5, 0, 10), (11, 0, 22), (5, 30, 60), (70, 0, 100), (500, 0, 100)]
)
def test_a_deposit_that_admits_no_start_is_raised_within_the_old_balance(
    start: int, locked: int, unpaid: int
) -> None:
    switch = VaultSwitch(NEW, Standing(100 * ETHER, 50, locked=locked * ETHER), Standing(), start * ETHER)
    assert switch.count_unpaid(10 * ETHER, 0, 0) == unpaid * ETHER
    paid = replace(switch, prepared=Standing(unpaid * ETHER, 50))
    assert (paid.count_unpaid(10 * ETHER, 50, 0), paid.list_differences()) == (0, [])


@pytest.mark.parametrize(
    ("current", "prepared", "state"),
    [
        (Standing(ETHER, 5), Standing(ETHER, 5), NOTE),
        (Standing(), Standing(), NOTE),
        (Standing(ETHER, 5), Standing(0, 5), ServiceState.AT_RISK),
        (Standing(0, 5), Standing(ETHER, 5), ServiceState.AT_RISK),
    ],
    ids=["ready", "pays nothing", "withdrawn", "would resume"],
)
def test_status_announces_a_switch(current: Standing, prepared: Standing, state: ServiceState) -> None:
    facts = ServiceFacts(name="w", creator=OWNER, vault_switch=VaultSwitch(NEW, current, prepared, 1))
    assert [problem.state for problem in judge_vault_switch(facts)] == [state]


def test_a_result_beyond_its_cover_names_the_daily_bound_that_no_top_up_lifts() -> None:
    assert "higher budget, or waits for midnight" in describe_shortfall(PayableGas(1, 10), 1_000_000, 10)
