"""Plans the creator's gas deposit on one chain: its ether, its limits and the contracts that it covers."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.gas_deposits import (
    EARLIER_GAS_DEPOSITS,
    MAX_RELAYERS,
    GasAccount,
    GasDeposits,
    GasTarget,
    Relayers,
    can_have_reserve,
    read_view,
)
from hourglass.chain.fees.gas_reserves import GasReserve, describe_low_reserve, plausible_cap_wei
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.port import Chain
from hourglass.chain.reading.scan_cache import narrow_range_of
from hourglass.common.amounts import WEI_PER_GWEI, format_gwei
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.measured_gas import FEED_UPDATE
from hourglass.extensions.schedules.contracts.budget import DEFAULT_DEPOSIT_DAYS
from hourglass.operations.aggregator_features import all_serve_new_deposit, check_existing_deposit
from hourglass.operations.consumer_lookup import consumer_slots, read_consumers
from hourglass.operations.declared.balance import Part
from hourglass.operations.declared.feed import DeclaredFeed
from hourglass.operations.declared.gas_move_checks import check_interrupted_move, serves_only_this_network
from hourglass.operations.declared.plan import Plan, Step, describe_limits
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.gas_deposits import (
    DEFAULT_FEED_INTERVAL_S,
    DEFAULT_GAS_PRICE_GWEI,
    DEFAULT_MAX_GAS,
    EARLIER_MAX_GAS,
    add_aggregators,
    check_relayers,
    check_served,
    choose_deposits,
    send_terms,
    send_to_deposits,
    warn_about_unfunded_relayers,
)
from hourglass.operations.gas_move import move_gas_deposit
from hourglass.operations.gas_reserves import choose_action_reserves, choose_reserve, is_replaced, set_reserve
from hourglass.operations.payer import Payer
from hourglass.operations.project.funding_settings import GasBudget
from hourglass.operations.review.forecast import ActionCosts
from hourglass.operations.review.funding_review import ActionReview
from hourglass.operations.review.network_checks import read_absences_gas
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, format_addresses
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.feed_updates import UpdateRule
from hourglass.workflow.streams.series import decode_continuous_metadata, sends_calls

_Lookup = Callable[[], Address | None]


@dataclass(frozen=True, slots=True)
class Covered:
    """A contract whose calls the deposit must pay for."""

    label: str
    address: _Lookup
    """Returns None until an earlier step has deployed the contract."""
    is_feed: bool = True
    replaces: tuple[Address, ...] = ()
    """The feed's predecessors, on any chain."""
    rule: UpdateRule | None = None
    """The rule by which aggregators update the feed, or None if they never do."""
    is_declared_positive: bool = False
    """True for a declared feed of positive prices, which can have a reserve once it is deployed."""
    call_gas: int = 0
    """The gas limit of a forwarder's calls, or 0 for any other contract."""
    actions: ActionCosts | None = None
    """The costs of a forwarder's actions."""

    @property
    def heartbeats_s(self) -> frozenset[int]:
        """The ages at which aggregators update the feed's keys."""
        return frozenset() if self.rule is None else self.rule.heartbeats_s


async def find_covered(
    site: DeploymentSite, definitions: Sequence[WorkflowDefinition], feeds: Sequence[DeclaredFeed]
) -> list[Covered]:
    """Return the streams' feeds on a chain, and its deliveries contract if it is a destination of other results."""
    chain = site.target.chain
    by_name = {definition.name: definition for definition in definitions}
    covered = []
    has_results = False
    for feed in feeds:
        if feed.chain_id != chain.chain_id:
            continue
        if (phase := by_name[feed.workflow].phases[feed.phase]).is_stream:
            label = f"the updates of the feed {feed.name}"
            replaces = tuple(map(Address.parse, feed.config.replaces))
            covered.append(
                Covered(
                    label,
                    _address_of(feed),
                    replaces=replaces,
                    rule=_rule_of(phase),
                    is_declared_positive=not feed.config.allow_non_positive,
                )
            )
        else:
            has_results = True
    for definition in definitions:
        for (index, chain_id), consumer in consumer_slots(definition, site.source.chain.chain_id).items():
            if chain_id == chain.chain_id and sends_calls(definition.phases[index]):
                # A forwarder acts at most once per tick, and a feed's interval would make its backlog wait.
                label = f"the calls of the forwarder {consumer.account}"
                address = _constant(consumer.account)
                absences_gas = await read_absences_gas(site.source.chain, definition)
                costs = ActionCosts.of(definition.phases[index], consumer, absences_gas)
                covered.append(
                    Covered(label, address, is_feed=False, call_gas=consumer.gas_limit, actions=costs)
                )
            elif chain_id == chain.chain_id and definition.phases[index].is_stream:
                label = f"the updates of {consumer.account}"
                rule = _rule_of(definition.phases[index])
                covered.append(Covered(label, _constant(consumer.account), rule=rule))
            elif chain_id == chain.chain_id:
                has_results = True
    if has_results and site.destination_id is not None:
        covered.append(Covered("the deliveries of results", _constant(chain.state_machine), is_feed=False))
    return covered


async def find_result_destinations(payer: Payer, workflows: Sequence[str]) -> set[int]:
    """Return the destination chains that get results of the workflows' registered versions. Raises ChainError."""
    ids: set[int] = set()
    for name in workflows if payer.network.chains and payer.network.chain.reports else ():
        if latest := await payer.chain.latest_workflow(payer.address, name):
            phases = latest.definition.phases
            slots = await read_consumers(payer, latest)
            ids |= {at for index, at in slots if at != payer.chain.chain_id and not phases[index].is_stream}
    return ids


def _rule_of(stream: PhaseDefinition) -> UpdateRule | None:
    return decode_continuous_metadata(stream.metadata).deliver_when


def _address_of(feed: DeclaredFeed) -> _Lookup:
    return lambda: feed.address


def _constant(address: Address) -> Callable[[], Address]:
    return lambda: address


async def plan_gas(
    plan: Plan,
    site: DeploymentSite,
    budget: GasBudget,
    covered: Sequence[Covered],
    *,
    workflows: Sequence[str] = (),
    has_delivered: bool = False,
    may_lower_limit: bool = True,
    advised_per_day: int = 0,
) -> GasBudget:
    """Add the steps that a deposit lacks, and return the project's real amounts. Raises ConfigError or ChainError.

    `workflows` identify the project. Without them, only a new deposit is paid. Without `may_lower_limit`, or if other
    projects share the deposit, a higher daily limit stays. `advised_per_day` is the least part of a new project that
    declares none. With `has_delivered`, the project counts as paid without a record, which earlier builds lack.
    """
    payer = site.target
    deposits = await choose_deposits(payer.network, payer.chain, payer.address)
    account = await deposits.account(payer.address)
    part = await Part.read(site, deposits, workflows)
    plan.warn(*await check_served(payer.network, deposits, payer.address))
    if account.has_terms:
        plan.warn(*await check_existing_deposit(payer.network, deposits.address, payer.chain.chain_id))
    targets = {*await deposits.targets(payer.address)}
    own = await _find_own(payer.chain, targets, covered, workflows)
    is_shared = bool(part.others or targets - own)
    has_paid = has_delivered or _shows_payment(part, own)
    is_new = not account.has_terms or bool(workflows and is_shared and not has_paid)
    project = _ProjectShare(part, account, is_shared, is_new)
    per_day, limit = project.choose_limits(plan, budget, may_lower_limit, advised_per_day)
    planner = _GasPlanner(plan, site, budget.model_copy(update={"per_day": limit}), deposits, account, is_new)
    updates_per_day = await planner.plan_funding_and_covers(workflows, part, per_day, covered)
    funded = await planner.plan_reserves(covered, targets, own)
    await planner.note_low_limits(0 if project.is_stopped else updates_per_day)
    costs = ActionCosts.combine(target.actions for target in covered if target.actions)
    if costs is not None and site.destination_id is not None:
        await planner.note_actions(costs, funded.deposit)
    await planner.plan_move(workflows, part, per_day, covered)
    return funded


def _shows_payment(part: Part, own_targets: set[Address]) -> bool:
    """Return True if the project's record or one of its covers shows that its deposit was paid."""
    # All projects' results use one contract. Its cover shows a payment only if some of the limit has no record.
    deliveries = {part.site.target.chain.state_machine}
    return bool(part.own or (own_targets if part.limit > part.others else own_targets - deliveries))


@dataclass(frozen=True, slots=True)
class _ProjectShare:
    """A project's place in a deposit that other projects may share."""

    part: Part
    account: GasAccount
    is_shared: bool
    is_new: bool
    """True if the project has yet to pay its deposit."""

    @property
    def is_stopped(self) -> bool:
        """True if the sponsor has set the limit to 0, which no publication undoes."""
        return self.account.has_terms and not self.part.limit and bool(self.part.own or self.is_shared)

    def choose_limits(
        self, plan: Plan, budget: GasBudget, may_lower_limit: bool, advised_per_day: int
    ) -> tuple[int, int]:
        """Return the project's part and the deposit's daily limit, and note why a limit is not the declared one."""
        part = self.part
        chain_id = part.site.target.chain.chain_id
        command = f"hourglass gas limit ETHER --chain {chain_id}"
        default = max(advised_per_day, budget.deposit // DEFAULT_DEPOSIT_DAYS) if self.is_new else part.own
        declared = default if budget.per_day is None else budget.per_day
        if self.is_stopped:
            problem = f"The gas deposit on chain {chain_id} has a daily limit of 0, so it pays for nothing."
            plan.warn(f"{problem} To continue, run `{command}`.")
            return max(part.own, declared), 0
        per_day, limit = part.choose(declared, self.is_new)
        if self.is_new:
            return per_day, limit
        if budget.per_day is None:
            return per_day, self.account.per_day
        if may_lower_limit and not self.is_shared:
            return declared, declared
        if limit > part.others + declared:
            plan.notes.append(part.explain_kept(declared, "limit", command))
        return per_day, limit


async def _find_own(
    chain: Chain, targets: set[Address], covered: Sequence[Covered], workflows: Sequence[str]
) -> set[Address]:
    """Return the deposit's targets that the project uses or has used."""
    own = targets & {address for used in covered for address in (used.address(), *used.replaces) if address}
    hashes = {keccak(name.encode()) for name in workflows}
    return own | {
        target for target in targets - own if await read_view(chain, target, "workflowNameHash") in hashes
    }


async def note_uncovered(plan: Plan, site: DeploymentSite, covered: Sequence[Covered]) -> None:
    """Name the feeds whose updates nobody pays for, on a chain without a declared deposit. Raises ChainError."""
    payer = site.target
    setting = "deposit" if site.destination_id is None else f"chains.{site.destination_id}"
    for contract in covered:
        if not (contract.heartbeats_s or contract.call_gas):
            continue
        if (address := contract.address()) is not None:
            deposits = await GasDeposits.of_sponsor(payer.chain, payer.address)
            if (await deposits.target(payer.address, address)).max_gas:
                continue
        plan.warn(
            f"No gas deposit on chain {payer.chain.chain_id} pays for {contract.label}, so an aggregator sends them "
            f"only if its `feeds_of` lists you. To pay for them, declare `funding.{setting}`."
        )


@dataclass(frozen=True, slots=True)
class _GasPlanner:
    plan: Plan
    site: DeploymentSite
    budget: GasBudget
    deposits: GasDeposits
    account: GasAccount
    is_new: bool
    """True if the project has yet to pay its deposit."""

    @property
    def _chain_id(self) -> int:
        return self.site.target.chain.chain_id

    def _unpaid_wei(self, account: GasAccount) -> int:
        """Return the part of the declared deposit that has never been paid.

        Only the creator can set terms, and nothing is spent without them, so until then the balance shows what an
        interrupted run has paid.
        """
        paid_wei = 0 if account.has_terms else account.balance
        return max(0, self.budget.deposit - paid_wei) if self.is_new else 0

    async def plan_funding_and_covers(
        self, workflows: Sequence[str], part: Part, per_day: int, covered: Sequence[Covered]
    ) -> int:
        """Plan the payment, the terms and the covers. Return the heartbeats that the deposit pays for in a day."""
        steps = self.plan.steps
        first_step = len(steps)
        self.plan_payment(workflows, part, per_day)
        await self.plan_terms()
        funding_steps = len(steps) - first_step
        updates_per_day = 0
        for contract in covered:
            interval_s = await self.plan_cover(contract)
            wanted = sum(DAY_S // age_s for age_s in contract.heartbeats_s)
            updates_per_day += min(wanted, DAY_S // max(interval_s, 1))
            await self.note_replaced("feed", contract.replaces)
        if self.is_new and self.account.has_terms and not self.deposits.is_shareable:
            # An earlier build records no part, so only the cover keeps a run after an interruption from paying again.
            steps += [steps.pop(first_step) for _ in range(funding_steps)]
        return updates_per_day

    def plan_payment(self, workflows: Sequence[str], part: Part, per_day: int) -> None:
        """Plan the payment, together with the record of the project's part."""
        payer = self.site.target
        chain_id = self._chain_id
        wei = self._unpaid_wei(self.account)

        async def pay() -> None:
            # The plan did not see a payment that an interrupted run left pending.
            await payer.sender.finish_previous_run()
            deposits = replace(self.deposits, block=await payer.chain.head())
            account = await deposits.account(payer.address)
            latest = await Part.read(self.site, deposits, workflows)
            is_paid = account.has_terms and (latest.own or not self.account.has_terms)
            await latest.write(per_day, wei=0 if is_paid else min(wei, self._unpaid_wei(account)))

        if not self.is_new:
            command = f"hourglass gas deposit ETHER --chain {chain_id}"
            label = f"The gas deposit on chain {chain_id}"
            self.plan.note_shortfall(label, self.account.balance, self.budget.deposit, command)
        if wei:
            text = f"Pay {ETHER.format_amount(wei)} into the gas deposit, once."
            self.plan.steps.append(Step(chain_id, text, pay, wei))
        elif not part.is_recorded(per_day):
            text = f"Record {ETHER.format_amount(per_day)} a day as this project's part of the gas deposit's limit."
            self.plan.steps.append(Step(chain_id, text, pay, is_routine=True))

    @property
    def _limits(self) -> tuple[int, int]:
        """The daily limit and the highest gas price that the deposit will have, in wei."""
        price_wei = self.budget.max_gas_price or self.account.max_gas_price
        return self.budget.per_day or 0, price_wei or DEFAULT_GAS_PRICE_GWEI * WEI_PER_GWEI

    async def plan_terms(self) -> None:
        account = self.account
        limits = self._limits
        payer = self.site.target
        former = await self.deposits.relayers(payer.address)
        current = (account.per_day, account.max_gas_price)
        relayers = await self._choose_relayers(former)
        if (limits, relayers) == (current, former):
            return

        async def set_terms() -> None:
            await send_terms(payer, self.deposits.address, *limits, relayers)
            if self.site.destination_id is not None:
                await warn_about_unfunded_relayers(payer, relayers.listed)

        before = (
            f", instead of {describe_limits(*current)}" if account.has_terms and limits != current else ""
        )
        payees = [f"the aggregators that {relayers.machine} lists at the time"] if relayers.machine else []
        payees += map(str, relayers.listed)
        text = f"Let the gas deposit pay {describe_limits(*limits)}{before}, to {', '.join(payees) or 'any account'}."
        if account.has_terms and (added := relayers.listed[len(former.listed) :]):
            text += f" New aggregators: {format_addresses(added)}."
        self.plan.steps.append(Step(self._chain_id, text, set_terms))

    async def _choose_relayers(self, former: Relayers) -> Relayers:
        """Return relayers that include the network's aggregators, unless the deposit pays any account."""
        source = self.site.source.chain
        if not self.account.has_terms:
            return check_relayers(await add_aggregators(self.deposits, source, Relayers()), self._chain_id)
        if former == Relayers():
            return former
        aggregators = await source.aggregators()
        label = f"The gas deposit on chain {self._chain_id}"
        remedy = f"To change its relayers, use `hourglass gas limit ETHER --relayer ADDRESS --chain {self._chain_id}`."
        if others := [relayer for relayer in former.listed if relayer not in aggregators]:
            self.plan.notes.append(
                f"{label} also pays accounts that are not aggregators: {format_addresses(others)}. {remedy}"
            )
        relayers = await add_aggregators(self.deposits, source, former)
        if len(relayers.listed) > MAX_RELAYERS:
            self.plan.warn(
                f"{label} can list only {MAX_RELAYERS} relayers, so it does not pay the aggregators "
                f"{format_addresses(relayers.listed[len(former.listed) :])}. {remedy}"
            )
            return former
        return relayers

    async def plan_cover(self, contract: Covered) -> int:
        """Plan the contract's cover, and return the seconds between its paid calls."""
        address = contract.address()
        budget = self.budget
        target = (
            GasTarget() if address is None else await self.deposits.target(self.site.target.address, address)
        )
        max_gas = budget.max_gas or target.max_gas or DEFAULT_MAX_GAS
        interval_s = target.interval_s
        earlier_gas = EARLIER_MAX_GAS + contract.call_gas
        if budget.max_gas is None and max_gas in (EARLIER_MAX_GAS, earlier_gas):
            max_gas = DEFAULT_MAX_GAS
        elif budget.max_gas is None and contract.call_gas and max_gas < earlier_gas:
            self.plan.warn(
                f"The cap of {max_gas:,} gas may be too low for {contract.label}. To raise it, run "
                f"`hourglass gas cover {address} --max-gas {DEFAULT_MAX_GAS} --chain {self._chain_id}`."
            )
        if contract.is_feed and budget.interval_s is not None:
            interval_s = budget.interval_s
        elif contract.is_feed and not target.max_gas:
            interval_s = DEFAULT_FEED_INTERVAL_S
        if (max_gas, interval_s) != (target.max_gas, target.interval_s):
            text = f"Cover {contract.label}: up to {max_gas:,} gas each, at least {interval_s} s apart."
            send = partial(send_to_deposits, self.site.target, self.deposits.address, "setTarget")
            step = Step(self._chain_id, text, lambda: send(contract.address(), max_gas, interval_s))
            # An earlier default serves small operator sets, so raising it must not stop a script that publishes.
            is_earlier = target.max_gas == earlier_gas and budget.max_gas is None
            self.plan.steps.append(replace(step, is_optional=is_earlier and interval_s == target.interval_s))
        if 0 < (heartbeat_s := min(contract.heartbeats_s, default=0)) < interval_s:
            self.plan.warn(
                f"The gas deposit on chain {self._chain_id} pays for {contract.label} only every {interval_s} s, but "
                f"`or_older_than` is {heartbeat_s} s. Lower the deposit's `interval_s` in `funding`."
            )
        return interval_s

    async def plan_reserves(
        self, covered: Sequence[Covered], targets: set[Address], own: set[Address]
    ) -> GasBudget:
        """Plan the feeds' and all forwarders' reserves. Return the project's amounts, without others' reserves."""
        owner = self.site.target.address
        deposits = self.deposits
        unreserved = self.account.balance + self._unpaid_wei(self.account)
        unreserved -= (await deposits.reserve(owner, ZERO_ADDRESS)).all_reserves
        own_wei, added_wei = await self._plan_feed_reserves(covered, unreserved)
        unreserved -= added_wei
        # A feed that the plan deploys has no address yet, and counts as another service.
        addresses = {contract.address() or ZERO_ADDRESS for contract in covered}
        former = {used for used in targets - addresses if await is_replaced(self.site, used, used in own)}
        serving = sorted((addresses | targets) - former)
        kept = set[Address]()
        chosen = await choose_action_reserves(deposits, owner, serving, unreserved, self._limits[0])
        forwarders = [address for contract in covered if contract.actions and (address := contract.address())]
        for old in sorted(former & own):
            await self.note_replaced("forwarder", [old])
            reserve = await deposits.reserve(owner, old)
            new = {*forwarders} - targets
            if len(new) == 1 and await deposits.is_chosen(owner, old, reserve):
                chosen = chosen | dict.fromkeys(new, reserve) | {old: replace(reserve, size=0)}
                kept = new
        for forwarder, reserve in chosen.items():
            purpose = f"the actions of the forwarder {forwarder}, on top of the shared daily limit"
            current = await deposits.reserve(owner, forwarder)
            self._plan_reserve(_constant(forwarder), reserve, purpose, current.is_set, forwarder in kept)
            unreserved -= reserve.size - current.size
        for forwarder in forwarders:
            own_wei += (chosen.get(forwarder) or await deposits.reserve(owner, forwarder)).size
        return self.budget.model_copy(update={"deposit": max(0, unreserved + own_wei), "reserve": own_wei})

    async def _plan_feed_reserves(self, covered: Sequence[Covered], unreserved: int) -> tuple[int, int]:
        """Plan a reserve for each guarded feed that aggregators update. Return their total size, and its growth."""
        owner = self.site.target.address
        own_wei = 0
        added_wei = 0
        feeds = [
            (feed, feed.rule.keys, await self.deposits.reserve(owner, feed.address() or ZERO_ADDRESS))
            for feed in covered
            if self.deposits.has_reserves and feed.rule is not None and await self._can_have_reserve(feed)
        ]
        new_count = sum(not current.is_set for *_, current in feeds)
        for feed, keys, current in feeds:
            is_chosen = await self.deposits.is_chosen(owner, feed.address() or ZERO_ADDRESS, current)
            is_fixed = is_chosen or self.budget.reserve is not None
            grown = None if is_fixed else current.grown_size(unreserved // len(feeds), len(keys))
            if self.budget.reserve is None:
                reserve = choose_reserve(current, grown, keys, unreserved, new_count)
            else:
                reserve = choose_reserve(current, self.budget.reserve, keys, unreserved - added_wei)
            own_wei = own_wei + reserve.size
            added_wei = added_wei + reserve.size - current.size
            if reserve != current:
                purpose = f"halts and large moves among {feed.label}, at any gas price and on top of the daily limit"
                self._plan_reserve(feed.address, reserve, purpose, bool(grown) and keys == current.keys)
            subject = f"{feed.label} on chain {self._chain_id}"
            cap_wei = plausible_cap_wei(self._chain_id, self._limits[1])
            if warning := describe_low_reserve(subject, reserve, keys, cap_wei):
                self.plan.warn(f"{warning} Deposit more and publish again, or raise `reserve` in `funding`.")
        return own_wei, added_wei

    async def _can_have_reserve(self, feed: Covered) -> bool:
        # A declared feed can have an address and no code, while a multisig has yet to execute its batch.
        if feed.is_declared_positive or (address := feed.address()) is None:
            return feed.is_declared_positive
        return await can_have_reserve(self.site.target.chain, address)

    def _plan_reserve(
        self, target: _Lookup, reserve: GasReserve, purpose: str, is_growth: bool, by_hand: bool = False
    ) -> None:
        """Add a step. Growth after a top-up is optional, so that it does not stop a script that publishes."""
        text = f"Reserve {ETHER.format_amount(reserve.size)} of the gas deposit for {purpose}."
        send = partial(set_reserve, self.site.target, self.deposits.address)
        self.plan.steps.append(
            Step(self._chain_id, text, lambda: send(target(), reserve, by_hand), is_optional=is_growth)
        )

    async def plan_move(
        self, workflows: Sequence[str], part: Part, per_day: int, covered: Sequence[Covered]
    ) -> None:
        """Move the deposit to this release's contract as the chain's last step, or name what earlier ones hold."""
        payer = self.site.target
        chain_id = self._chain_id
        command = f"`hourglass gas move --chain {chain_id}`"

        async def connect_source() -> EvmChain:
            return self.site.source.chain

        async def move() -> None:
            await move_gas_deposit(payer, connect_source, part.keys)
            moved = await Part.read(self.site, GasDeposits(payer.chain, await payer.chain.head()), workflows)
            await moved.write(per_day)

        own_targets = [address for used in covered for address in (used.address(), *used.replaces)]
        if self.account.has_terms and not narrow_range_of(payer.chain):
            self.plan.warn(*await check_interrupted_move(payer))
        if self.deposits.is_current:
            for address in EARLIER_GAS_DEPOSITS:
                if wei := (await replace(self.deposits, address=address).account(payer.address)).balance:
                    self.plan.warn(
                        f"The replaced gas deposit {address} on chain {chain_id} still holds "
                        f"{ETHER.format_amount(wei)} of {payer.address}. To use it, run {command}."
                    )
        elif not await all_serve_new_deposit(payer.network):
            self.plan.warn(
                f"The gas deposit on chain {chain_id} is in an earlier release's contract, and `hourglass doctor` "
                f"names what that lacks. After the aggregators upgrade, run {command}."
            )
        elif await serves_only_this_network(self.site, self.deposits, part, own_targets):
            text = "Move the gas deposit, with its limits, reserves and covered contracts, to this release's contract."
            self.plan.gas_moves.append(Step(chain_id, text, move, is_optional=True))
        else:
            self.plan.warn(
                f"The gas deposit on chain {chain_id} stays in an earlier release's contract, because it may also pay "
                f"for another network. After the aggregators of all your networks upgrade, run {command}."
            )

    async def note_low_limits(self, updates_per_day: int) -> None:
        """Warn if the limits would stop the payments at the current gas price, even if no price moves."""
        (per_day_wei, cap_wei) = self._limits
        price_wei = (await self.site.target.chain.fees()).price_wei
        label = f"The gas deposit on chain {self._chain_id}"
        if price_wei > cap_wei:
            self.plan.warn(
                f"{label} pays nothing while gas costs {format_gwei(price_wei, 3)}: it pays at most "
                f"{format_gwei(cap_wei)}. Raise its `max_gas_price` in `funding`."
            )
        elif per_day_wei < updates_per_day * (update_wei := FEED_UPDATE.gas * price_wei):
            self.plan.warn(
                f"{label} may spend {ETHER.format_amount(per_day_wei)} a day, which now pays for about "
                f"{per_day_wei // update_wei:,} of the {updates_per_day:,} updates that `or_older_than` needs. Raise "
                "its `per_day` in `funding`."
            )

    async def note_actions(self, costs: ActionCosts, deposit: int) -> None:
        """Forecast the actions at a destination chain's gas price, which the balance's forecast does not know."""
        fees = await self.site.target.chain.fees()
        chain_id = self._chain_id
        review = ActionReview(costs, chain_id, fees.price_wei, deposit, self._limits[0])
        self.plan.notes += review.lines()
        if problem := review.explain_low_limit():
            self.plan.warn(f"{problem} Raise `funding.chains.{chain_id}.per_day`.")
        if problem := review.explain_low_deposit():
            self.plan.warn(f"{problem} Run `hourglass fees deposit ETHER --chain {chain_id}`.")

    async def note_replaced(self, kind: str, addresses: Sequence[Address]) -> None:
        """Name the replaced contracts that are still covered. They stay so, because a rollback may reconnect them."""
        for address in addresses:
            if (await self.deposits.target(self.site.target.address, address)).max_gas:
                self.plan.warn(
                    f"The gas deposit on chain {self._chain_id} still covers the replaced {kind} {address}. Once no "
                    f"rollback will need it, run `hourglass gas cover {address} --max-gas 0 --chain {self._chain_id}`."
                )
