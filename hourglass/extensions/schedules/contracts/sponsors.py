"""Finds the schedules and renewal accounts that spend their owners' balances in an `AtCostVault`."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.chain.encoding.view_batches import MAX_VIEWS
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.fees.at_cost import CONTRACT, AtCostVault, PayerAccount
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.loop_time import loop_time
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.listing import NEGATIVE_CACHE_SIZE, PAGE_SIZE
from hourglass.extensions.schedules.contracts.overviews import apply_sponsor
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ADDRESS_BYTES, ZERO_ADDRESS, Address

MAX_READS_PER_PAGE = 20
"""The sponsorships, and the balances, that one poll reads for a page of schedules. Anyone can create schedules."""
SPONSORSHIP_TTL_S = 600.0
"""Seconds until the sponsorship of a schedule that has funds is read again."""
CLONE_PREFIX_BYTES = 10
"""The length of the code before the implementation's address in a minimal proxy (EIP-1167)."""
NEXT_BASE_FEE_PERMILLE = 1_125
"""The highest base fee of the next block, in thousandths of the latest (EIP-1559)."""
NEVER = float("-inf")


def supports_sponsors(code: bytes) -> bool:
    """Return False for the builds up to release 0.7.0, which spend their deposit even if they are sponsored."""
    return load_contract(CONTRACT).encode_call("chargeTo", ZERO_ADDRESS)[:SELECTOR_BYTES] in code


@dataclass(slots=True)
class Sponsors:
    """Reads sponsorships and balances from the state machine's current vault. Every method may raise ChainError."""

    chain: EvmChain
    _address: Address | None = None
    _vault: AtCostVault | None = None
    _sponsored: BoundedCache[Address, tuple[float, bool]] = field(
        default_factory=partial(BoundedCache, NEGATIVE_CACHE_SIZE)
    )
    """The time and result of each schedule's last read."""
    _accounts: BoundedCache[Address, tuple[float, PayerAccount]] = field(
        default_factory=partial(BoundedCache, NEGATIVE_CACHE_SIZE)
    )
    _can_be_sponsored: BoundedCache[Address, bool] = field(
        default_factory=partial(BoundedCache, NEGATIVE_CACHE_SIZE)
    )

    async def vault(self) -> AtCostVault | None:
        """Return the current vault if it charges gas at cost."""
        fee_vault = await FeeVault.find(self.chain)
        return None if fee_vault is None else await self.as_at_cost(fee_vault.address)

    async def as_at_cost(self, address: Address) -> AtCostVault | None:
        """Return the current vault, whose address is given, if it charges gas at cost."""
        if address != self._address:
            self._vault = await AtCostVault.at(self.chain, address)
            self._address = address
            self.chain.followed.follow(CONTRACT, address, "accountOf", also=self.chain.state_machine)
            self._sponsored.clear()
            self._accounts.clear()
        return self._vault

    async def read(self, account: Address, owner: Address) -> PayerAccount | None:
        """Return the owner's balance and budget if they pay for this schedule or renewal account."""
        vault = await self.vault()
        if vault is None or not await self._read_sponsorship(vault, account, owner):
            return None
        return await vault.account(owner)

    async def check_start(
        self,
        vault: AtCostVault,
        owner: Address,
        account: Address,
        workflow: RegisteredWorkflow,
        payload: bytes,
    ) -> str:
        """Return the error with which the owner's balance or budget would reject a start, or an empty string."""
        base_fee = (await self.chain.fees()).base_fee_wei * NEXT_BASE_FEE_PERMILLE // 1_000
        phase_count = len(workflow.definition.phases)
        try:
            await vault.check_start(owner, workflow.workflow_id, account, payload, phase_count, base_fee)
        except RevertedError as error:
            return error.detail if error.reason is Reason.BALANCE_SPENT else ""
        return ""

    def expire(self, account: Address) -> None:
        """Make the next poll read a sponsorship again, because a rejected start suggests that it has changed."""
        if account in self._sponsored:
            self._sponsored[account] = NEVER, self.is_known_sponsored(account)

    def is_known_sponsored(self, account: Address) -> bool:
        """Return True if the account was sponsored at its last read."""
        return self._sponsored.get(account, (NEVER, False))[1]

    async def apply(
        self, overviews: Sequence[ScheduleOverview], is_poll: bool = False, is_fresh: bool = False
    ) -> tuple[ScheduleOverview, ...]:
        """Add their owners' accounts to a page of schedules.

        A poll reuses the latest readings beyond `MAX_READS_PER_PAGE`. It looks for a new vault only together with the
        sponsorships, which is at once if a schedule has no funds.
        """
        if not overviews:
            return ()
        keeps_vault = is_poll and not any(map(self._is_outdated, overviews))
        if (vault := self._vault if keeps_vault else await self.vault()) is None:
            return tuple(overviews)
        max_reads = MAX_READS_PER_PAGE if is_poll else PAGE_SIZE
        if not is_fresh and any(
            self._is_outdated(overview) and self._has_funds(overview) for overview in overviews
        ):
            await self._confirm_sponsorships(vault, overviews)
        outdated = [overview for overview in overviews if is_fresh or self._is_outdated(overview)]
        outdated.sort(
            key=lambda overview: (self._read_at(overview.schedule), overview.owner != overview.creator)
        )
        await gather_or_cancel(
            self._read_sponsorship(vault, overview.schedule, overview.owner)
            for overview in outdated[:max_reads]
        )
        owners = {
            overview.schedule: overview.owner
            for overview in overviews
            if self.is_known_sponsored(overview.schedule)
        }
        due = sorted(dict.fromkeys(owners.values()), key=lambda owner: self._accounts.get(owner, (NEVER,))[0])
        await gather_or_cancel(self._read_account(vault, owner) for owner in due[:max_reads])
        return tuple(
            apply_sponsor(overview, known[1])
            if overview.schedule in owners and (known := self._accounts.get(overview.owner))
            else overview
            for overview in overviews
        )

    def _read_at(self, schedule: Address) -> float:
        return self._sponsored.get(schedule, (NEVER, False))[0]

    def _has_funds(self, overview: ScheduleOverview) -> bool:
        return self.is_known_sponsored(overview.schedule) or bool(overview.balance_wei and overview.can_pay)

    def _is_outdated(self, overview: ScheduleOverview) -> bool:
        expires_at = self._read_at(overview.schedule) + SPONSORSHIP_TTL_S
        return not self._has_funds(overview) or loop_time() >= expires_at

    async def _confirm_sponsorships(self, vault: AtCostVault, overviews: Sequence[ScheduleOverview]) -> None:
        """Renew the readings that still hold, in batches. The others stay outdated, and are then read one by one."""
        known = [overview for overview in overviews if self._read_at(overview.schedule) != NEVER]
        encode = partial(load_contract(CONTRACT).encode_call, "sponsors")
        with suppress(ChainError):  # Some endpoints refuse a batch.
            for first in range(0, len(known), MAX_VIEWS):
                batch = known[first : first + MAX_VIEWS]
                calls = [(vault.address, encode(overview.owner, overview.schedule)) for overview in batch]
                for overview, word in zip(batch, await self.chain.call_views(calls), strict=True):
                    if word is not None and any(word) == self.is_known_sponsored(overview.schedule):
                        self._sponsored[overview.schedule] = loop_time(), any(word)

    async def _read_account(self, vault: AtCostVault, owner: Address) -> None:
        self._accounts[owner] = loop_time(), await vault.account(owner)

    async def _read_sponsorship(self, vault: AtCostVault, account: Address, owner: Address) -> bool:
        is_sponsored = await vault.sponsors(owner, account) and await self.can_sponsor(account)
        self._sponsored[account] = loop_time(), is_sponsored
        return is_sponsored

    async def can_sponsor(self, account: Address) -> bool:
        """Return True if a schedule or a renewal account can spend its owner's balance."""
        if (is_supported := self._can_be_sponsored.get(account)) is None:
            implementation = (await self.chain.code(account))[CLONE_PREFIX_BYTES:][:ADDRESS_BYTES]
            if len(implementation) < ADDRESS_BYTES:
                return False
            is_supported = supports_sponsors(await self.chain.code(Address(implementation)))
            self._can_be_sponsored[account] = is_supported
        return is_supported
