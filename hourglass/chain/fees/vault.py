"""Client for what all kinds of fee vault share: prices, balances, allowances and withdrawals."""

from collections.abc import AsyncIterator
from dataclasses import astuple, dataclass, field
from functools import partial
from typing import Any

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.block_ranges import FIRST_RANGE, WIDEST_RANGE, RangeSize, read_in_ranges
from hourglass.chain.fees.vault_reader import find_installed_vaults
from hourglass.errors import ConfigError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    BlockNumber,
    ExecutionId,
    WorkflowId,
)


@dataclass(frozen=True, slots=True)
class Price:
    """A quoted price: a token and an amount."""

    token: Address | None
    """The token's address, or None for ether."""
    amount: int
    """The amount, in the token's smallest unit."""


@dataclass(frozen=True, slots=True)
class FeeSchedule:
    """The contract's `FeeSchedule`; amounts are in the token's smallest unit."""

    token: Address | None
    """The fee token's address, or None for ether."""
    workflow_fee: int
    """The price of registering a workflow."""
    pricer: Address | None
    """An optional contract that prices executions instead of `phase_fee`."""
    phase_fee: int
    protocol_recipient: Address | None
    protocol_bps: int
    max_gas_price_wei: int
    submitter_bounty: int
    gas_rate: int
    """The exchange rate for gas costs: the number of token units charged per ether spent on gas."""

    def as_struct(self) -> tuple[object, ...]:
        """Return the fields in the form that the contract takes."""
        return tuple(ZERO_ADDRESS if value is None else value for value in astuple(self))


@dataclass(frozen=True, slots=True)
class Escrow:
    """The fees held in escrow for an execution's unfinished phases."""

    payer: Address
    token: Address | None
    remaining: int
    """Number of paid phases that are not settled yet. 0 once the execution has ended."""
    amount: int


@dataclass(frozen=True, slots=True)
class Allowance:
    """How much of an account's ether credit a contract may spend, in wei."""

    per_day: int
    available: int
    """The amount available now: the rest of today's allowance, or the account's credit if that is less."""


@dataclass(slots=True)
class FeeVault(DeployedContract):
    """A client for one deployed fee vault of any kind."""

    contract: Contract = field(default_factory=partial(load_contract, "FeeVault"), init=False)

    @classmethod
    async def find(cls, chain: EvmChain) -> FeeVault | None:
        """Return the state machine's current fee vault, or None if it has none."""
        (address,) = await chain.view(chain.machine, chain.state_machine, "feeVault")
        return None if address == ZERO_ADDRESS else cls(chain, address)

    @classmethod
    async def find_installed(cls, chain: EvmChain, first: BlockNumber, last: BlockNumber) -> list[FeeVault]:
        """Return the vaults that the state machine switched to in these blocks. An execution keeps its vault."""
        return [cls(chain, address) for address in await find_installed_vaults(chain, first, last)]

    @classmethod
    async def find_or_raise(cls, chain: EvmChain) -> FeeVault:
        """Return the state machine's fee vault. Raises ConfigError(NO_FEE_VAULT) if there is none."""
        vault = await cls.find(chain)
        if vault is None:
            raise ConfigError(
                Reason.NO_FEE_VAULT,
                f"The state machine {chain.state_machine} has no fee vault: it neither charges fees nor pays rewards.",
            )
        return vault

    # ── Prices ────────────────────────────────────────────────────────────────────────────────────────

    async def fee_schedule(self) -> FeeSchedule:
        """Return the current fee schedule."""
        fields = await self.read_one("schedule")
        token, workflow_fee, pricer, phase_fee, recipient, bps, max_gas_price, bounty, gas_rate = fields
        return FeeSchedule(
            _address_or_none(token),
            workflow_fee,
            _address_or_none(pricer),
            phase_fee,
            _address_or_none(recipient),
            bps,
            max_gas_price,
            bounty,
            gas_rate,
        )

    async def quote(
        self, workflow: WorkflowId, initiator: Address, payload: bytes, phase_count: int
    ) -> Price:
        """Return the price of an execution that starts now. Raises RevertedError if the pricing contract rejects it."""
        token, total = await self.read("quote", workflow, initiator, payload, phase_count)
        return Price(_address_or_none(token), total)

    async def tokens(self) -> tuple[Address | None, ...]:
        """Return every token that a fee schedule has ever used, starting with None for ether."""
        tokens: dict[Address | None, None] = {None: None}
        for number in range(await self.read_one("scheduleCount")):
            token, *_ = await self.read_one("scheduleAt", number)
            tokens[_address_or_none(token)] = None
        return tuple(tokens)

    # ── Balances ──────────────────────────────────────────────────────────────────────────────────────

    async def credit(self, token: Address | None, account: Address) -> int:
        """Return the amount that the account may withdraw from the vault."""
        return int(await self.read_one("creditOf", token or ZERO_ADDRESS, account))

    async def allowance(self, account: Address, spender: Address) -> Allowance | None:
        """Return how much of the account's credit `spender` may use, or None if the vault is too old to have
        allowances.
        """
        try:
            per_day, available = await self.read("allowanceOf", account, spender)
        except RevertedError:
            return None
        return Allowance(per_day, available)

    async def escrow(self, execution: ExecutionId) -> Escrow | None:
        """Return an execution's escrow, or None if the execution paid no fee into this vault."""
        payer, token, _schedule, remaining, per_phase, amount = await self.read_one("escrowOf", execution)
        return Escrow(payer, _address_or_none(token), remaining, amount) if per_phase else None

    async def events(
        self, name: str, first: BlockNumber, last: BlockNumber, *topics: bytes | None
    ) -> AsyncIterator[dict[str, Any]]:
        """Yield the fields of an event in these blocks. `topics` filter its indexed fields, and None matches any."""
        words = (None if topic is None else topic.rjust(WORD_BYTES, b"\0") for topic in topics)
        read = partial(self.chain.logs_matching, self.address, (self.contract.event_topic(name), *words))
        async for _, logs in read_in_ranges(read, first, last, size=RangeSize(FIRST_RANGE, WIDEST_RANGE)):
            for log in logs:
                if known := self.contract.event(list(log.topics), log.data):
                    yield known[1]

    # ── Calls ─────────────────────────────────────────────────────────────────────────────────────────

    def build_withdraw_call(self, token: Address | None, to: Address | None) -> CallContract:
        """Build a call that withdraws the sender's entire credit, to the sender or to the account `to`."""
        if to is None:
            return self.build_call("withdraw", token or ZERO_ADDRESS)
        return self.build_call("withdrawTo", token or ZERO_ADDRESS, to)

    def build_deposit_call(self, amount_wei: int, account: Address) -> CallContract:
        """Build a call that deposits ether into an account's credit."""
        return self.build_call("depositTo", account, value_wei=amount_wei)

    def build_allow_call(self, spender: Address, wei_per_day: int) -> CallContract:
        """Build a call that lets `spender` use this much of the sender's ether credit per day.

        0 revokes the allowance.
        """
        return self.build_call("allow", spender, wei_per_day)


def _address_or_none(address: Address) -> Address | None:
    """Return the address, or None if it is the zero address."""
    return None if address == ZERO_ADDRESS else address
