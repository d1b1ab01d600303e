"""Client for `Renewals`, the factory of the accounts that restart streams under a newer operator table."""

from abc import ABC, abstractmethod
from dataclasses import dataclass
from functools import cached_property

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.builds import Build, builds_of
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.tables.acceptance import TableId
from hourglass.chain.tables.operator_sets import latest_table_info
from hourglass.extensions.schedules.contracts.budget import Funding
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.events import LogBasedSchedules
from hourglass.extensions.schedules.contracts.port import SpendingLimits, StartOccurrence, StartRejection
from hourglass.extensions.schedules.contracts.start_rejections import decode_start_revert
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId, ReferenceTimestamp

RENEWAL_GAS = 550_000
"""An estimate of the gas of one renewal."""


@dataclass(frozen=True, slots=True)
class RenewStream(StartOccurrence):
    """A successfully simulated call to `RenewalAccount.renew` or `TimedSchedule.renew`."""


@dataclass(frozen=True, slots=True)
class RenewalAccount:
    """The state of a creator's renewal account."""

    address: Address
    limits: SpendingLimits
    balance_wei: int
    is_paused: bool
    is_trusted: bool
    """True if the creator trusts the account as a starter. Operators serve its executions only then."""
    sponsor: PayerAccount | None = None
    """The creator's balance in the fee vault, if it pays in place of the account's deposit."""

    @property
    def obstacle(self) -> str:
        """The reason why the account renews nothing, or an empty string."""
        if self.is_paused or not self.limits.runs:
            return "is paused" if self.limits.runs else "has ended"
        if not self.is_trusted:
            return "is not a trusted starter"
        return "" if self.balance_wei or self.sponsor else "has no deposit"


class RenewalAccounts(ABC):
    """The reads and simulations that the renewal job needs. Every method may raise ChainError."""

    schedules: LogBasedSchedules

    @abstractmethod
    async def is_account(self, creator: Address, address: Address) -> bool:
        """Return True if `address` is the creator's account."""

    @abstractmethod
    async def account_of(self, creator: Address) -> RenewalAccount | None:
        """Return the creator's account, or None if the creator has none."""

    @abstractmethod
    async def quote_funding(self, account: Address, workflow: RegisteredWorkflow, payload: bytes) -> Funding:
        """Return the fee that an account would pay for an execution, and the account's refunds."""

    @abstractmethod
    async def latest_table(self, operator_set: OperatorSetId) -> TableId:
        """Return the table that a new execution would use."""

    async def prepare_renewal(
        self, account: RenewalAccount, original: ExecutionId, sender: Address
    ) -> StartOccurrence | StartRejection:
        """Simulate a renewal like a start. Return the call to send, or why it would fail or be of no use."""
        if account.obstacle:
            detail = f"The renewal account {account.address} {account.obstacle}."
            return StartRejection(Reason.STREAM_TABLE_REJECTED, detail)
        data = load_contract("RenewalAccount").encode_call("renew", original)
        ready = await self.schedules.simulate(sender, account.address, data)
        return ready if isinstance(ready, StartRejection) else RenewStream(account.address, data)

    async def prepare_restart(
        self, schedule: Address, original: ExecutionId, sender: Address
    ) -> StartOccurrence | StartRejection:
        """Simulate the renewal of a watcher by its own timed schedule, which cancels the original."""
        data = load_contract("TimedSchedule").encode_call("renew", original)
        ready = await self.schedules.simulate(sender, schedule, data)
        if not isinstance(ready, StartRejection):
            return RenewStream(schedule, data, owner=ready.owner)
        if ready == decode_start_revert(b""):
            detail = (
                f"Schedule {schedule} is from an earlier release, and cannot renew an execution. Its owner must run "
                f"`hourglass workflow cancel 0x{original.hex()}`."
            )
            return StartRejection(ready.reason, detail)
        return ready


@dataclass
class Renewals(RenewalAccounts):
    """A network's `Renewals` contract, which need not be deployed yet. Every coroutine may raise ChainError."""

    schedules: EvmSchedules
    deliveries: Address

    @property
    def chain(self) -> EvmChain:
        """The source chain."""
        return self.schedules.chain

    @cached_property
    def creation_code(self) -> bytes:
        """The code that deploys the contract with CREATE2."""
        related = self.chain.state_machine, self.deliveries, self.schedules.address
        return load_contract("Renewals").encode_creation_code(*map(str, related))

    @cached_property
    def address(self) -> Address:
        """The contract's address, which follows from the network's other contracts and so needs no setting."""
        return compute_create2_address(self.creation_code)

    async def account_address(self, creator: Address) -> Address:
        """Return the address of the creator's account of this release. The factory must be deployed."""
        (address,) = await self.chain.view(load_contract("Renewals"), self.address, "accountOf", str(creator))
        return Address(address)

    async def is_account(self, creator: Address, address: Address) -> bool:
        """Return True if `address` is the creator's account, of this release or an earlier one."""
        return address in await self.find_addresses(creator)

    async def account_of(self, creator: Address) -> RenewalAccount | None:
        """Return the creator's latest account that can renew, or else its latest. Returns None if it has none."""
        accounts = [
            account
            for address, build in (await self.find_addresses(creator)).items()
            if await self.chain.has_code(address)
            # A deleted account of an earlier release makes way for one that can be sponsored.
            and ((account := await self._read_account(creator, address)).limits.runs or build.is_current)
        ]
        return min(accounts, key=lambda account: bool(account.obstacle), default=None)

    @cached_property
    def _factories(self) -> dict[Build, Address]:
        """The address of each build, latest first. Anyone can deploy a factory, but only a creator its own account."""
        related = self.chain.state_machine, self.deliveries, self.schedules.address
        return {build: build.create2_address(*map(str, related)) for build in reversed(builds_of("Renewals"))}

    async def find_addresses(self, creator: Address) -> dict[Address, Build]:
        """Return the address that each deployed factory gives the creator's account, latest first."""
        builds_by_address: dict[Address, Build] = {}
        for build, factory in self._factories.items():
            if await self.chain.has_code(factory):
                (address,) = await self.chain.view(build.contract, factory, "accountOf", str(creator))
                builds_by_address[Address(address)] = build
        return builds_by_address

    async def _read_account(self, creator: Address, address: Address) -> RenewalAccount:
        chain = self.chain
        limits, (_, _, is_paused, *_) = await chain.view(load_contract("RenewalAccount"), address, "standing")
        (is_trusted,) = await chain.view(
            load_contract("Deliveries"), self.deliveries, "startsFor", str(creator), str(address)
        )
        balance_wei = await chain.balance(address)
        sponsor = await self.schedules.sponsors.read(address, creator)
        return RenewalAccount(address, SpendingLimits(*limits), balance_wei, is_paused, is_trusted, sponsor)

    async def quote_funding(self, account: Address, workflow: RegisteredWorkflow, payload: bytes) -> Funding:
        """Return the fee that an account would pay for an execution, and the account's refunds."""
        return await self.schedules.funding.quote(account, workflow, payload)

    async def latest_table(self, operator_set: OperatorSetId) -> TableId:
        """Return the table that a new execution would use."""
        _, timestamp, _ = await latest_table_info(self.chain, operator_set)
        return TableId(operator_set, ReferenceTimestamp(timestamp))

    def build_create_call(self, limits: SpendingLimits, deposit_wei: int) -> CallContract:
        """Build the call that creates the sender's account."""
        data = load_contract("Renewals").encode_call("create", limits.as_tuple())
        return CallContract(self.address, data, deposit_wei)


def open_renewals(chain: EvmChain, config: ChainConfig) -> Renewals | None:
    """Return the network's `Renewals`, or None if `chain.schedules` or `chain.deliveries` is not set."""
    if config.schedules is None or config.deliveries is None:
        return None
    return Renewals(EvmSchedules(chain, Address.parse(config.schedules)), Address.parse(config.deliveries))


async def is_renewal_account(
    chain: EvmChain, config: ChainConfig, creator: Address, address: Address
) -> bool:
    """Return True if `address` is the creator's renewal account. Raises ChainError."""
    renewals = open_renewals(chain, config)
    return renewals is not None and await renewals.is_account(creator, address)
