"""Checks the operator tables that an AVS's own verifier has on a destination chain, and what handovers depend on."""

from collections.abc import AsyncIterator
from dataclasses import dataclass

from hourglass.certificate.table_rule import Remedy, table_lifetime
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.comparison import compare_tables
from hourglass.chain.tables.handing_over import estimate_handover_gas, estimate_handover_wei
from hourglass.chain.tables.stored import HandoverTerms, StoredTable, VerifierAtBlock, has_expired
from hourglass.chain.transactions.pricing import max_cost_wei, plan_transaction
from hourglass.checks.results import CheckResult, fails, passes, unclear, warns
from hourglass.common.amounts import ETHER_DECIMALS, GWEI_DECIMALS, to_wei
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError
from hourglass.operations.admin.table_audit import FORGERS_ADVICE
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId

LATE_S = 2 * 3_600
"""The age at which a table should have reached every chain. Matches the alert `HourglassHandoverLate`."""
LOW_HANDOVERS = 5
"""Matches the alert `HourglassDestinationVerifierBalanceLow`."""
MAX_UNFINALIZED_BLOCKS = LATE_S // 12
"""Ethereum's finalized block is usually fewer than 100 blocks below its head."""
TERMS_ADVICE = "The AVS's owner must run `hourglass avs apply`, which resets the chain with the file's terms."
FINALITY_ADVICE = "Use an endpoint whose `finalized` block follows the chain, or no handover can be signed."


@dataclass(frozen=True, slots=True)
class DestinationTables:
    """An operator set's tables on one destination chain. Every method may raise ChainError."""

    source: VerifierAtBlock
    destination: VerifierAtBlock
    chain: EvmChain
    """The destination chain."""
    operator_set: OperatorSetId
    latest: StoredTable
    terms: HandoverTerms

    @classmethod
    async def read(
        cls, source: EvmChain, chain: EvmChain, verifier: Address, operator_set: OperatorSetId
    ) -> DestinationTables | None:
        """Return None if the chain has no table of the set."""
        destination = await VerifierAtBlock.at_head(chain, verifier)
        if not (timestamp := await destination.read_latest_timestamp(operator_set)):
            return None
        latest = await destination.require_table(operator_set, timestamp)
        terms = await destination.read_terms(operator_set)
        # Read last, the stake chain has every table that the destination chain can have.
        original = await VerifierAtBlock.at_head(source, verifier)
        return cls(original, destination, chain, operator_set, latest, terms)

    @property
    def has_expired(self) -> bool:
        """True if the chain is frozen until a reset."""
        return has_expired(self.latest.timestamp, self.destination.block.timestamp)

    async def check_contents(self) -> CheckResult:
        """Compare every unexpired table with the stake chain's."""
        comparison = await compare_tables(self.source, self.destination, self.operator_set)
        if (table := comparison.false_table) is not None:
            return grade_false_table(table, self.chain.chain_id)
        if not comparison.is_complete:
            return unclear(
                "A table is later than the stake chain's latest block, so it could not be compared.",
                Reason.ENDPOINT_LAGS,
            )
        return passes("Every unexpired table equals the stake chain's.")

    async def check_progress(self, max_age_s: int) -> CheckResult | None:
        """Warn if the next table is late. `max_age_s` is the deliveries contract's limit on a table's age, or 0."""
        if self.has_expired:
            return None
        missing = await self.source.read_tables_after(self.operator_set, self.latest.timestamp)
        if not missing or self.source.block.timestamp <= missing[0].timestamp + LATE_S:
            return None
        stops_at = self.latest.timestamp + table_lifetime(OWN_TABLE_LIFETIME_S, max_age_s)
        seen = (
            f"The table of {format_timestamp(missing[0].timestamp)} has not been handed over. Without a handover, work "
            f"on this chain stops at {format_timestamp(stops_at)}."
        )
        if all(table.total_weight < self.terms.min_stake for table in missing):
            return warns(
                f"{seen} No later table has the {self.terms.min_stake:,} shares that the chain requires.",
                Reason.REQUIRED_STAKE_NOT_MET,
                "Admit more operators, or ask operators to allocate more stake.",
            )
        return warns(seen, Reason.TABLE_OVERDUE, Remedy.HAND_OVER.value)

    def check_reports(self, reports: Address | None) -> CheckResult | None:
        """Fail unless the chain accepts handovers that are signed as reports of this contract."""
        if self.terms.reports == reports:
            return None
        return fails(
            f"The chain accepts handovers only as reports of {self.terms.reports}, but `chain.reports` is "
            f"{reports or 'not set'}.",
            Reason.WRONG_CONTRACT,
            f"Compare `chain.reports` with the AVS's invitation. If they agree: {TERMS_ADVICE}",
        )

    async def check_balance(self) -> CheckResult:
        """Check that the chain's verifier can reimburse the next handovers."""
        verifier = self.destination.address
        balance_wei = await self.chain.balance(verifier)
        handovers = balance_wei // estimate_handover_wei(self.latest.rows, self.chain.chain_id)
        seen = (
            f"The verifier has {ETHER.format_amount(balance_wei)}, which reimburses {handovers:,} handovers."
        )
        if handovers >= LOW_HANDOVERS:
            return passes(seen)
        advice = (
            f"Ask the AVS's owner to run `hourglass avs apply`. Unless a chain has a false table, whose forgers could "
            f"waste it, anyone can also send ether to {verifier} on that chain."
        )
        return warns(f"{seen} Aggregators pay for later ones themselves.", advice=advice)

    async def check_funds(self, aggregator: Address, settings: ChainConfig) -> AsyncIterator[CheckResult]:
        """Warn if an aggregator could not advance the gas of a handover. `settings` are the destination chain's."""
        gas = estimate_handover_gas(self.latest.rows)
        max_fee_wei = to_wei(settings.max_fee_gwei, GWEI_DECIMALS)
        needed_wei = max(
            max_cost_wei(plan_transaction(0, gas, await self.chain.fees(), max_fee_wei)),
            estimate_handover_wei(self.latest.rows, self.chain.chain_id),
        )
        seen = f"This aggregator must advance up to {ETHER.format_amount(needed_wei)} to send a handover"
        if (balance_wei := await self.chain.balance(aggregator)) < needed_wei:
            seen_balance = f"{seen}, but it has {ETHER.format_amount(balance_wei)}."
            yield warns(seen_balance, Reason.INSUFFICIENT_FUNDS, f"Send ether to {aggregator} on that chain.")
        budget = settings.budget_ether_per_day
        if budget is not None and to_wei(budget, ETHER_DECIMALS) < needed_wei:
            advice = f"Raise {settings.format_setting_name('budget_ether_per_day')}."
            yield warns(f"{seen}, which exceeds its daily budget.", Reason.SPEND_CAPPED, advice)


def grade_false_table(table: StoredTable, chain_id: int) -> CheckResult:
    """Return the failure for a destination chain's false table."""
    return fails(
        f"Block {table.block} stored a table of {format_timestamp(table.timestamp)} that the stake chain does not "
        "have. Whoever has its keys can forge every result on this chain.",
        Reason.TABLE_FALSE,
        f"{FORGERS_ADVICE} The arbiter finds the signers with `hourglass evidence signers {table.block} --chain "
        f"{chain_id}`.",
    )


async def check_finality(source: EvmChain) -> CheckResult:
    """Check that the stake chain's endpoint shows a recent finalized block. Raises ChainError if it is unreachable."""
    try:
        finalized = await source.finalized_block_number()
    except ChainError as error:
        # An endpoint without the tag rejects the request, or returns null. One that is down fails here too.
        await source.head()
        seen = f"The endpoint returns no finalized block: {error.detail or error.reason.summary}"
        return fails(seen, Reason.TABLE_NOT_FINAL, FINALITY_ADVICE)
    depth = (await source.head()).number - finalized
    seen = f"The finalized block, on which handovers depend, is {depth:,} blocks below the head."
    return (
        passes(seen)
        if depth <= MAX_UNFINALIZED_BLOCKS
        else warns(seen, Reason.TABLE_NOT_FINAL, FINALITY_ADVICE)
    )
