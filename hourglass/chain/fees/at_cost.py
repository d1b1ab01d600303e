"""Client for what an `AtCostVault` adds for payers: its terms, and their balances, budgets and sponsorships."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import ClassVar

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.fees.numbered_vaults import read_numbered_vaults
from hourglass.chain.fees.terms import Terms, overdraft_left
from hourglass.chain.fees.vault import FeeVault
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, WorkflowId

CONTRACT = "AtCostVault"
MAX_BUDGET_WEI = 2**80 - 1
MAX_PHASE_FEE_WEI = 2**64 - 1


@dataclass(frozen=True, slots=True)
class PayerAccount:
    """An account's standing in the vault, in wei."""

    balance: int
    """The ether that is neither spent nor locked."""
    budget: int
    """The daily budget (UTC), or 0 if the account has none."""
    spent_today: int
    running: int
    """The most that the account's running executions can cost in a day."""
    has_overdraft: bool = True
    """False in the vault of release 0.8.0."""

    @property
    def available(self) -> int:
        """The amount that the account can still spend today."""
        return min(self.balance, max(self.budget - self.spent_today, 0))

    @property
    def available_to_finish(self) -> int:
        """The amount that the account can still spend today on the results and deliveries of its executions."""
        overdraft = overdraft_left(self.budget, self.spent_today, self.running) if self.has_overdraft else 0
        return min(self.balance, self.available + overdraft)


@dataclass(frozen=True, slots=True)
class PayableGas:
    """The amount that an execution can pay for gas now. A sender bears any excess."""

    amount: int
    max_gas_price_wei: int


@dataclass(frozen=True, slots=True)
class Lock:
    """The ether that a start has set aside for its execution, in wei."""

    execution: ExecutionId
    at_start: int
    left: int


@dataclass(slots=True)
class AtCostVault(FeeVault):
    """A client for one deployed `AtCostVault`. It has no claims: see `pools.py`."""

    contract: Contract = field(default_factory=partial(load_contract, CONTRACT), init=False)
    has_overdraft: bool = field(default=True, kw_only=True)
    """False for the build of release 0.8.0, which also records no projects' parts."""
    _numbered: list[Address] = field(default_factory=list, init=False, repr=False, compare=False)
    """The state machine's vaults when they were last read, oldest first."""
    SPENDER_EVENTS: ClassVar = "SpenderAllowed", "Sponsored"

    @classmethod
    async def at(cls, chain: EvmChain, address: Address) -> AtCostVault | None:
        """Return the vault at this address, or None if it is of an earlier kind."""
        read = partial(chain.view_or_none, load_contract(CONTRACT), address)
        if await read("MAX_BUDGETS_PER_DAY") is not None:
            return cls(chain, address)
        return None if await read("MARGIN_GAS") is None else cls(chain, address, has_overdraft=False)

    @classmethod
    async def current(cls, chain: EvmChain) -> AtCostVault | None:
        """Return the state machine's vault, or None if it has none or one of an earlier kind."""
        vault = await FeeVault.find(chain)
        return None if vault is None else await cls.at(chain, vault.address)

    async def find_replaced(self) -> list[AtCostVault]:
        """Return the at-cost vaults before this one, latest first, or none if this one is not current.

        A payer's choice carries over from the latest vault that holds one, because a payer may never use a vault.
        """
        vaults = await self._read_numbered()
        if vaults[-1:] != [self.address]:
            return []
        return [
            replaced
            for address in dict.fromkeys(reversed(vaults))
            if address != self.address
            and await self.chain.has_code(address)
            and (replaced := await AtCostVault.at(self.chain, address)) is not None
        ]

    async def find_previous_address(self) -> Address | None:
        """Return the vault that the latest switch ended, or None if the state machine has had only one.

        Unlike `find_replaced`, this skips nothing: the vault may be of any kind, or this one if it was set twice.
        """
        vaults = await self._read_numbered()
        return vaults[-2] if len(vaults) > 1 else None

    async def _read_numbered(self) -> list[Address]:
        """Return the state machine's vaults, oldest first. While this vault stays the last, that reads one slot."""
        known = self._numbered if self._numbered[-1:] == [self.address] else []
        self._numbered = await read_numbered_vaults(self.chain, known)
        return self._numbered

    async def terms(self) -> Terms:
        """Return the terms for executions that start now."""
        return Terms(*await self.read_one("terms"))

    async def terms_of(self, execution: ExecutionId) -> Terms:
        """Return the terms under which an execution started."""
        _payer, _token, terms_id, *_ = await self.read_one("escrowOf", execution)
        return Terms(*await self.read_one("termsAt", terms_id))

    async def locked(self, account: Address, first: BlockNumber) -> int:
        """Return what is still locked for the executions that the account has paid for from block `first` on."""
        return sum(lock.left for lock in await self.locks(account, first))

    async def locks(self, account: Address, first: BlockNumber) -> list[Lock]:
        """Return the locks that still hold ether, of the executions that the account has paid for since `first`."""
        last = (await self.chain.head()).number
        starts = self.events("Locked", first, last, None, account)
        held = {event["executionId"]: event["amount"] async for event in starts}
        if held:
            async for event in self.events("EscrowReturned", first, last, None, account):
                held.pop(event["executionId"], None)
        return [
            Lock(execution, amount, escrow.amount)
            for execution, amount in held.items()
            if (escrow := await self.escrow(execution)) and escrow.amount
        ]

    async def sponsored(self, account: Address, first: BlockNumber) -> list[Address]:
        """Return the contracts that the account began to sponsor from block `first` on, and still sponsors."""
        last = (await self.chain.head()).number
        spenders = [event["spender"] async for event in self.events("Sponsored", first, last, account)]
        return [spender for spender in dict.fromkeys(spenders) if await self.sponsors(account, spender)]

    async def account(self, account: Address) -> PayerAccount:
        """Return an account's balance and budget."""
        balance, budget, spent, running = await self.read("accountOf", account)
        return PayerAccount(balance, budget, spent, running, self.has_overdraft)

    async def budget(self, account: Address) -> int:
        """Return an account's daily budget, or 0 if it has none."""
        return (await self.account(account)).budget

    async def part_of(self, account: Address, keys: Sequence[bytes]) -> tuple[int, int]:
        """Return the daily budget that is recorded for one project, and for all of the account's projects."""
        own, total = await self.read("partOf", account, list(keys)) if self.has_overdraft else (0, 0)
        return own, total

    async def sponsors(self, account: Address, spender: Address) -> bool:
        """Return True if only the account's budget limits what the spender takes from its balance."""
        return bool(await self.read_one("sponsors", account, spender))

    async def check_start(
        self,
        payer: Address,
        workflow: WorkflowId,
        initiator: Address,
        payload: bytes,
        phase_count: int,
        base_fee_wei: int,
    ) -> int:
        """Return what a start would lock from the payer's balance.

        Raises RevertedError with the error `BalanceTooLow`, `BudgetSpent` or `TooManyRunning` if the start would.
        """
        arguments = payer, workflow, initiator, payload, phase_count, base_fee_wei
        return int(await self.read_one("checkStart", *arguments))

    def build_set_terms_call(self, terms: Terms) -> CallContract:
        """Build a call that sets the terms for new executions. Requires the fee manager role."""
        return self.build_call("setTerms", terms.as_struct())

    async def build_set_pricer_call(self, pricer: Address) -> CallContract:
        """Build a call that changes only the pricer."""
        return self.build_set_terms_call(replace(await self.terms(), pricer=pricer))

    def build_set_budget_call(self, wei_per_day: int, deposit_wei: int = 0) -> CallContract:
        """Build a call that sets the sender's daily budget, and adds to its balance."""
        return self.build_call("setBudget", wei_per_day, value_wei=deposit_wei)

    def build_set_part_call(
        self, keys: Sequence[bytes], part_wei: int, wei_per_day: int, deposit_wei: int = 0
    ) -> CallContract:
        """Build `build_set_budget_call`'s call, which also records a project's part if the vault can."""
        if not self.has_overdraft:
            return self.build_set_budget_call(wei_per_day, deposit_wei)
        return self.build_call("setPart", list(keys), part_wei, wei_per_day, value_wei=deposit_wei)

    def build_sponsor_call(self, spenders: Sequence[Address]) -> CallContract:
        """Build a call that lets contracts spend the sender's balance within its budget."""
        return self.build_call("sponsor", list(spenders))
