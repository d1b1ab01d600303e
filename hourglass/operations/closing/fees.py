"""Plans the end of schedules and executions, and the return of their money from the fee vaults."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.insurance.contract import build_account_call
from hourglass.operations.cancelling import cancel_if_running, find_running
from hourglass.operations.closing.interruption import describe_interruption
from hourglass.operations.closing.outcome import ClosePlan, Money, format_total
from hourglass.operations.closing.scope import Scope, WorkflowKey
from hourglass.operations.closing.stopping import close_account
from hourglass.operations.declared.balance import Part
from hourglass.operations.declared.plan import Step
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.insurance.executions import is_insured
from hourglass.operations.pay.contract_events import search_events
from hourglass.operations.pay.credit import AnyVault
from hourglass.operations.pay.locks import VaultLock, send_refund
from hourglass.operations.pay.lower_budget import warn_if_lowered_too_far
from hourglass.operations.pay.next_vault import find_successor
from hourglass.operations.safe_mode import add_caveat, start_later_part
from hourglass.operations.schedules.account import read_funds, return_deposit
from hourglass.operations.schedules.owned import OwnedAccount, is_closed, read_limits
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId

STALE_BATCH = (
    "The batch reverts if one of its executions ends, or one of its refunds is sent, before it is executed. In that "
    "case, reject it and run the command again."
)
KEEPS_PART = (
    "The project keeps its part of the daily budget until then, because with a lower budget this lock could stop your "
    "other services. The next run after that gives the part up."
)


@dataclass(slots=True)
class FeePlanner:
    """Plans the steps on the source chain, each after the steps that release its money."""

    plan: ClosePlan
    scope: Scope
    _released: list[VaultLock] = field(default_factory=list)
    """The locks that the plan's own steps refund."""
    _has_warned_signers: bool = False

    async def add_steps(self) -> None:
        """Add the steps, and the money that they leave. Raises ChainError."""
        scope = self.scope
        accounts = [account for account in scope.accounts if await self._closes(account)]
        running = [account for account in accounts if not account.has_ended]
        for account in running:
            self._add(f"End {account.label}.", partial(close_account, scope.payer, account.address))
        for account in accounts:
            if account.has_ended and await self._lacks_closed_mark(account):
                text = f"Mark {account.label} as closed, so that a later publication replaces it."
                self._add(text, partial(close_account, scope.payer, account.address))
        await self._plan_cancellations(follows_schedules=bool(running))
        await self._plan_refunds()
        for account in accounts:
            await self._plan_deposit(account)
        current = await FeeVault.find(scope.payer.chain)
        successor = await find_successor(scope.payer.chain)
        if successor is not None and successor not in scope.vaults:
            # A payer prepares its balance there before the switch.
            await self._plan_balance(successor, accounts, is_current=True)
        for vault in scope.vaults:
            is_current = current is not None and vault.address == current.address
            await self._plan_balance(vault, accounts, is_current)
            for buyer_account in scope.buyer_accounts:
                await self._plan_withdrawal(vault, buyer_account, "the refunds of insured executions")

    @property
    def _chain_id(self) -> int:
        return self.scope.payer.chain.chain_id

    def _add(self, description: str, apply: Callable[[], Awaitable[object]]) -> None:
        self.plan.steps.append(Step(self._chain_id, description, apply))

    async def _price(
        self, contract: Address, what: str, amounts: Mapping[Address | None, int]
    ) -> list[Money]:
        return [
            Money(self._chain_id, contract, what, amount, await read_currency(self.scope.payer.chain, token))
            for token, amount in amounts.items()
            if amount
        ]

    async def _closes(self, account: OwnedAccount) -> bool:
        """Return True if the account ends. Report the deposit of a renewal account that other streams need."""
        scope = self.scope
        if account.workflow is not None:
            return scope.includes(account.workflow)
        users = [
            (version.creator, version.definition.name)
            for version in scope.own_others
            if any(phase.is_stream for phase in version.definition.phases)
        ]
        if account.has_ended or not users:
            return True
        funds = await read_funds(scope.payer.chain, scope.vaults, account.address)
        kept = await self._price(account.address, "the renewal account's deposit", funds)
        self.plan.kept += [replace(money, reason=scope.explain_need(users)) for money in kept]
        return False

    async def _lacks_closed_mark(self, account: OwnedAccount) -> bool:
        """Return True for an account without runs. That of another workflow must stay deleted."""
        scope = self.scope
        if not (scope.closes(account.workflow) if account.workflow else not scope.others):
            return False
        limits = await read_limits(scope.payer.chain, account.address)
        return not limits.runs and not is_closed(limits)

    # ── Executions ────────────────────────────────────────────────────────────────────────────────────

    async def _plan_cancellations(self, follows_schedules: bool) -> None:
        scope = self.scope
        payer = self.scope.payer
        executions = {
            execution: name
            for name in scope.names
            for execution in await find_running(payer, payer.address, name, scope.initiators)
        }
        # An execution that nobody has timed out can be older than the search above, and still holds its lock.
        executions |= {lock.execution: lock.workflow for lock in scope.locks if self._cancels(lock)}

        async def cancel(execution: ExecutionId, is_first: bool) -> None:
            if is_first and follows_schedules:
                # A keeper's execution can end while the owners sign, which must not revert the end of its schedule.
                start_later_part(self._chain_id, "This part cancels the executions, and returns the money.")
            await cancel_if_running(payer, execution)
            self._warn_signers()

        for position, (execution, name) in enumerate(executions.items()):
            effects = await describe_interruption(payer, execution)
            text = f"Cancel the running execution 0x{execution.hex()} of {name}. {effects}".rstrip()
            self._add(text, partial(cancel, execution, is_first=position == 0))

    async def _refund(self, lock: VaultLock) -> None:
        await send_refund(self.scope.payer, lock)
        self._warn_signers()

    def _warn_signers(self) -> None:
        if not self._has_warned_signers:
            add_caveat(self._chain_id, STALE_BATCH)
        self._has_warned_signers = True

    def _cancels(self, lock: VaultLock) -> bool:
        is_own = lock.initiator in self.scope.initiators
        return lock.due_at is None and is_own and self.scope.includes((lock.creator, lock.workflow))

    def _is_of_closed_project(self, lock: VaultLock) -> bool:
        return lock.creator == self.scope.payer.address and lock.workflow in self.scope.closed_projects

    async def _plan_refunds(self) -> None:
        scope = self.scope
        for lock in scope.locks:
            # A workflow of the same project that was closed earlier may still wait for its refund.
            is_left_over = lock.due_at is not None and self._is_of_closed_project(lock)
            if not (is_left_over or scope.includes((lock.creator, lock.workflow))):
                continue
            what = _name_lock(lock)
            money = Money(self._chain_id, lock.vault.address, what, lock.amount, lock.currency)
            if lock.is_due(scope.now):
                text = f"Refund {what}: {format_total([money])} in the fee vault {lock.vault.address}."
                self._add(text, partial(self._refund, lock))
                self._released.append(lock)
            elif self._cancels(lock) and not lock.hold_s:
                self._released.append(lock)
            elif lock.due_at is not None or self._cancels(lock):
                reason = "The vault holds it until the stream's ticks are counted, and charges those ticks."
                until = lock.due_at or scope.now + lock.hold_s
                self.plan.pending.append(replace(money, until=until, reason=reason))
            else:
                await self._plan_running_lock(lock, money)

    async def _plan_running_lock(self, lock: VaultLock, money: Money) -> None:
        """Report the lock of an execution that must end by itself."""
        view = await self.scope.payer.chain.execution(lock.execution)
        until = None if view is None or view.deadline is None else view.deadline + 1
        if lock.initiator not in self.scope.buyer_accounts:
            reason = f"It returns when the execution ends. Only {lock.initiator} can cancel it."
            self.plan.pending.append(replace(money, reason=reason))
        elif until is None or until > self.scope.now:
            reason = "It returns when the execution ends. Cancelling would forfeit its insurance."
            self.plan.pending.append(replace(money, until=until, reason=reason))
        else:
            await self._plan_insured_cancellation(lock)

    async def _plan_insured_cancellation(self, lock: VaultLock) -> None:
        """Cancel an insured execution that has missed its deadline. An earlier step has settled its insurance."""
        payer = self.scope.payer

        async def cancel() -> None:
            if await is_insured(payer, lock.execution):
                raise invalid_config_error(
                    f"Cancelling execution 0x{lock.execution.hex()} would forfeit its payout. Run `hourglass cover "
                    "claim` for it first."
                )
            await payer.send(build_account_call(lock.initiator, "cancel", lock.execution))

        effects = await describe_interruption(payer, lock.execution)
        text = f"Cancel the overdue execution 0x{lock.execution.hex()} of {lock.workflow}. {effects}"
        self._add(text.rstrip(), cancel)
        self._released.append(lock)

    def _with_refunds(
        self, amounts: Mapping[Address | None, int], account: Address, vaults: Sequence[FeeVault]
    ) -> dict[Address | None, int]:
        """Return an account's amounts as they will be after the plan's refunds."""
        totals = dict(amounts)
        for lock in self._released:
            if lock.payer == account and lock.vault in vaults:
                totals[lock.currency.token] = totals.get(lock.currency.token, 0) + lock.amount
        return totals

    # ── Withdrawals ───────────────────────────────────────────────────────────────────────────────────

    async def _plan_deposit(self, account: OwnedAccount) -> None:
        payer = self.scope.payer
        vaults = self.scope.vaults
        address = account.address
        what = f"the deposit and refunds of {account.label}"

        async def withdraw() -> None:
            self.plan.returned += await self._price(
                address, what, await return_deposit(payer, address, vaults)
            )

        funds = self._with_refunds(await read_funds(payer.chain, vaults, address), address, vaults)
        if expected := await self._price(address, what, funds):
            self._add(f"Withdraw {what}: {format_total(expected)}.", withdraw)

    async def _plan_balance(self, vault: AnyVault, closed: Sequence[OwnedAccount], is_current: bool) -> None:
        """Revoke what may spend the owner's balance and withdraw it, unless another service needs it."""
        payer = self.scope.payer
        spenders = await _find_spenders(vault, payer.address) if is_current else {}
        budget = await vault.budget(payer.address)
        users = self._list_users(vault, budget, spenders, is_current)
        unknown = [
            account for account in spenders if account not in (self._deliveries, *self.scope.initiators)
        ]
        reason = self._explain_need(users, unknown)
        self._plan_revocations(vault, closed, spenders, is_kept=bool(reason))
        if is_current and isinstance(vault, AtCostVault):
            await self._plan_budget(vault, budget, users, unknown)
        what = "the balance in the fee vault" if is_current else "the credit in a replaced fee vault"
        if reason:
            kept = await self._price(vault.address, what, await _read_credit(vault, payer.address))
            self.plan.kept += [replace(money, reason=reason) for money in kept]
            return
        await self._plan_withdrawal(vault, payer.address, what)

    @property
    def _deliveries(self) -> Address | None:
        address = self.scope.payer.network.chain.deliveries
        return Address.parse(address) if address else None

    def _list_users(
        self, vault: AnyVault, budget: int, spenders: Mapping[Address, bool], is_current: bool
    ) -> list[WorkflowKey]:
        """Return the workflows that stay, and that the balance in this vault may pay for."""
        scope = self.scope
        if is_current and (budget or self._deliveries in spenders):
            return list(scope.others)
        if not budget:
            return []
        # An execution keeps its vault, and takes more from the balance there if gas becomes expensive.
        locks = [lock for lock in scope.locks if lock.vault == vault and lock.payer == scope.payer.address]
        running = {(lock.creator, lock.workflow) for lock in locks if lock.due_at is None}
        return [key for key in scope.others if key in running]

    def _explain_need(self, users: Sequence[WorkflowKey], unknown: Sequence[Address]) -> str:
        """Return why a balance stays, or "" if nothing needs it."""
        if users:
            return self.scope.explain_need(users)
        if not unknown:
            return ""
        return (
            f"You allow {', '.join(map(str, unknown))} to spend it. To release it, run `hourglass fees allow 0 "
            "--spender ADDRESS`."
        )

    def _plan_revocations(
        self, vault: AnyVault, closed: Sequence[OwnedAccount], spenders: Mapping[Address, bool], is_kept: bool
    ) -> None:
        revoked = [account.address for account in closed if account.address in spenders]
        deliveries = self._deliveries
        # A sponsorship of the deliveries ends with the budget. Revoking it would count as the owner's own choice, and
        # a service that is published later would get no deliveries.
        if not is_kept and deliveries and spenders.get(deliveries) is False:
            revoked.append(deliveries)
        for spender in revoked:
            text = f"Stop {spender} from spending the balance in the fee vault {vault.address}."
            self._add(text, partial(self.scope.payer.send, vault.build_allow_call(spender, 0)))

    async def _plan_budget(
        self, vault: AtCostVault, budget: int, users: Sequence[WorkflowKey], unknown: Sequence[Address]
    ) -> None:
        """Give up the closed projects' parts of the budget, or the whole budget if nothing else needs it."""
        scope = self.scope
        site = DeploymentSite(scope.payer, scope.payer)
        if users or unknown:
            part = await (await Part.read(site, vault, scope.closed_projects)).with_unmoved_projects()
            await self._plan_giving_up(part, [*map(scope.project_of, users), *([] for _ in unknown)])
            return
        # The last service also clears the parts of projects that were stopped in another way.
        part = await Part.read(site, vault, scope.registered)
        if part.own or budget:
            text = f"Set the daily budget in the fee vault {vault.address} to 0, so that it pays for nothing."
            self._add(text, partial(part.write, 0, 0))

    async def _plan_giving_up(self, part: Part, continuing: Sequence[Sequence[str]]) -> None:
        """Give up the closed projects' part, unless their locks still count against the vault's daily bound."""
        payer = self.scope.payer
        held = {
            _name_lock(lock)
            for lock in self.scope.locks
            if lock.payer == payer.address and self._is_of_closed_project(lock) and lock not in self._released
        }
        if part.share and held:
            self.plan.pending = [
                _note_kept_part(money) if money.description in held else money for money in self.plan.pending
            ]
            return

        async def give_up(step: Step) -> None:
            assert step.apply is not None
            async with warn_if_lowered_too_far(payer):
                await step.apply()

        for step in await part.give_up(continuing):
            self._add(step.description, partial(give_up, step))

    async def _plan_withdrawal(self, vault: FeeVault, account: Address, what: str) -> None:
        """Withdraw the credit of the owner, or of its insurance account."""
        payer = self.scope.payer

        async def withdraw() -> None:
            for money in await self._price(vault.address, what, await _read_credit(vault, account)):
                token = money.currency.token
                await payer.send(
                    vault.build_withdraw_call(token, None)
                    if account == payer.address
                    else build_account_call(
                        account, "collect", str(vault.address), str(token or ZERO_ADDRESS)
                    )
                )
                self.plan.returned.append(money)

        credit = self._with_refunds(await _read_credit(vault, account), account, [vault])
        if expected := await self._price(vault.address, what, credit):
            self._add(f"Withdraw {what}: {format_total(expected)} from {vault.address}.", withdraw)


def _name_lock(lock: VaultLock) -> str:
    return f"the lock of execution 0x{lock.execution.hex()}"


def _note_kept_part(lock: Money) -> Money:
    """Add the note only once, although the next vault keeps the part too."""
    return lock if KEEPS_PART in lock.reason else replace(lock, reason=f"{lock.reason} {KEEPS_PART}")


async def _read_credit(vault: FeeVault, account: Address) -> dict[Address | None, int]:
    return {token: await vault.credit(token, account) for token in await vault.tokens()}


async def _find_spenders(vault: AnyVault, owner: Address) -> dict[Address, bool]:
    """Return the contracts that may spend the owner's balance: True if sponsored, False if it has its own limit."""
    events = [event for name in vault.SPENDER_EVENTS for event in await search_events(vault, name, [owner])]
    spenders = {}
    for spender in dict.fromkeys(event["spender"] for event in events):
        if await vault.sponsors(owner, spender):
            spenders[spender] = True
        elif (allowance := await vault.allowance(owner, spender)) is not None and allowance.per_day:
            spenders[spender] = False
    return spenders
