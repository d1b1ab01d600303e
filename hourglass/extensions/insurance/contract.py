"""Client for the `ExecutionCover` insurance contract: underwriters' offers, premiums and insured executions."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import Build, find_earlier_deployments
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.fees.tokens import ETHER
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId, WorkflowId

FIRST_VERSION = Build("ExecutionCover", "babd88a9")
"""A replaced build. It cannot be upgraded, and its deployments may still hold deposits and insurance."""
SECOND_VERSION = Build("ExecutionCover", "f1ac5e8d")
"""The build that followed `FIRST_VERSION`. It has been replaced too, with the same consequences."""
BASIS_POINTS = 10_000
LEGACY_READ_CONCURRENCY = 16
"""Number of offers that are read concurrently from the first version of the contract, which returns one per call."""
PAGE_SIZE = 500
"""Number of offers per request. Pagination is needed because anyone can create any number of offers."""


@dataclass(frozen=True, slots=True)
class CoverOffer:
    """An underwriter's offer to insure executions of one workflow."""

    number: int
    underwriter: Address
    workflow_id: WorkflowId
    free_wei: int
    """The part of the underwriter's deposit that is not locked."""
    max_insured_wei: int
    """The maximum total amount that the offer insures at any time."""
    premium_bps: int
    covered_wei: int = 0
    """The part of the deposit that is locked for executions."""
    is_suspended: bool = False
    """True if the offer is suspended and insures no new executions. A payout suspends an offer until it is renewed."""
    payload_hash: bytes = keccak(b"")

    @property
    def available_wei(self) -> int:
        """The maximum amount that the offer can currently insure for one execution."""
        return 0 if self.is_suspended else min(self.free_wei, self.max_insured_wei - self.covered_wei)

    def premium_wei(self, amount_wei: int) -> int:
        """Return the premium for insuring `amount_wei`, rounded up."""
        return -(-amount_wei * self.premium_bps // BASIS_POINTS)


class EvmCover(DeployedContract):
    """Client for a state machine's `ExecutionCover` contract.

    Also supports the contract's first version, which insured executions after they had started.
    """

    @classmethod
    async def find(cls, chain: EvmChain, named: Address | None = None) -> EvmCover:
        """Return a client for the insurance contract at the address `named`.

        By default, the address is the one at which `hourglass deploy execution-cover` deploys the contract. Raises
        `ConfigError(CONTRACT_MISSING)` if the address has no code.
        """
        address = named or compute_create2_address(creation_code(chain))
        if not await chain.has_code(address):
            detail = (
                f"State machine {chain.state_machine} has no insurance contract. Deploy one with `hourglass deploy "
                "execution-cover`."
            )
            raise ConfigError(Reason.CONTRACT_MISSING, detail)
        cover = cls(chain, address, load_contract("ExecutionCover"))
        if named is None:
            return cover
        try:
            await cover.buyer_account_address(ZERO_ADDRESS)
        except RevertedError:
            return cls(chain, address, FIRST_VERSION.contract)
        return cover

    @classmethod
    async def find_earlier(cls, chain: EvmChain) -> dict[Build, EvmCover]:
        """Return clients for the replaced builds that are deployed for this state machine, newest first."""
        deployments = await find_earlier_deployments(chain, "ExecutionCover", str(chain.state_machine))
        return {build: cls(chain, address, build.contract) for build, address in deployments.items()}

    # ── Offers ────────────────────────────────────────────────────────────────────────────────────────

    async def list_offers(self, workflow_id: WorkflowId | None = None) -> tuple[CoverOffer, ...]:
        """Return the offers for one workflow, or for all workflows, cheapest first."""
        offers: list[CoverOffer] = []
        # Offers are numbered from 0 without gaps and are never removed.
        if self.contract is FIRST_VERSION.contract:
            size = LEGACY_READ_CONCURRENCY
            page_from = self._read_legacy_page
        else:
            size = PAGE_SIZE
            page_from = self._read_page
        while not len(offers) % size and (page := await page_from(len(offers))):
            offers += page
        wanted = [offer for offer in offers if workflow_id in (None, offer.workflow_id)]
        return tuple(sorted(wanted, key=lambda offer: (offer.premium_bps, offer.number)))

    async def _read_page(self, first: int) -> list[CoverOffer]:
        page = await self.read_one("offersFrom", first, PAGE_SIZE)
        return [_decode_offer(number, fields) for number, fields in enumerate(page, first)]

    async def _read_legacy_page(self, first: int) -> list[CoverOffer]:
        page = await gather_or_cancel(
            self._read_offer_or_none(number) for number in range(first, first + LEGACY_READ_CONCURRENCY)
        )
        return [offer for offer in page if offer is not None]

    async def _read_offer_or_none(self, number: int) -> CoverOffer | None:
        try:
            return await self.read_offer(number)
        except RevertedError:
            return None

    async def find_cheapest_offer(
        self, workflow_id: WorkflowId, amount_wei: int, payload: bytes = b""
    ) -> CoverOffer:
        """Return the cheapest offer that insures `amount_wei` for an execution with this payload.

        Raises `ConfigError(UNKNOWN_NAME)` if there is no such offer.
        """
        wanted = keccak(payload)
        offers = [offer for offer in await self.list_offers(workflow_id) if offer.payload_hash == wanted]
        for offer in offers:
            if offer.available_wei >= amount_wei:
                return offer
        largest_available = ETHER.format_amount(max((offer.available_wei for offer in offers), default=0))
        detail = (
            f"No offer covers {ETHER.format_amount(amount_wei)} for one execution of this workflow with "
            "this payload. The "
            f"largest available amount is {largest_available}. `hourglass cover list` shows all offers."
        )
        raise ConfigError(Reason.UNKNOWN_NAME, detail)

    async def read_offer(self, number: int) -> CoverOffer:
        """The offer with this number."""
        return _decode_offer(number, await self.read("offers", number))

    # ── Accounts ──────────────────────────────────────────────────────────────────────────────────────

    async def buyer_account_address(self, buyer: Address) -> Address:
        """Return the address of the contract account that starts this buyer's insured executions.

        The address is known even before the account is deployed.
        """
        return Address.parse(await self.read_one("accountOf", buyer))

    async def insured_amount_wei(self, execution_id: ExecutionId) -> int:
        """Return the amount locked for an execution, or 0 if the execution is uninsured or already settled."""
        _, amount, _ = await self.read("covers", execution_id)
        return int(amount)

    async def withdrawable_wei(self, account: Address) -> int:
        """The amount that the account can withdraw."""
        return int(await self.read_one("owed", account))

    # ── Calls ─────────────────────────────────────────────────────────────────────────────────────────

    def build_start_call(
        self, offer: CoverOffer, amount_wei: int, payload: bytes, fee_wei: int
    ) -> CallContract:
        """Build the call that starts an insured execution and pays the execution fee and the premium."""
        # Pass the workflow ID too, because a reorg may assign the offer number to a different offer.
        arguments = offer.workflow_id, offer.number, amount_wei, payload
        return self.build_call("startOnly", *arguments, value_wei=offer.premium_wei(amount_wei) + fee_wei)


def _decode_offer(number: int, fields: Sequence[Any]) -> CoverOffer:
    underwriter, free, workflow_id, *others = fields
    return CoverOffer(number, underwriter, workflow_id, free, *others)


def build_account_call(account: Address, function: str, *arguments: object) -> CallContract:
    """Build a `cancel` or `collect` call to a buyer's `CoverAccount`."""
    return CallContract(account, load_contract("CoverAccount").encode_call(function, *arguments))


def creation_code(chain: EvmChain) -> bytes:
    """Return the creation code of the insurance contract for the chain's state machine."""
    return load_contract("ExecutionCover").encode_creation_code(str(chain.state_machine))
