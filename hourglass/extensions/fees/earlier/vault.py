"""Client for what only earlier vaults have: a settable fee schedule, and a pool per phase that operators claim."""

from dataclasses import dataclass, replace
from functools import partial
from typing import ClassVar

from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.calls import CallContract
from hourglass.chain.endpoints.block_ranges import FIRST_RANGE, WIDEST_RANGE, RangeSize, read_in_ranges
from hourglass.chain.fees.vault import FeeSchedule, FeeVault
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    BlockNumber,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    StakeWeight,
)


@dataclass(frozen=True, slots=True)
class RewardPool:
    """The reward that the signers of a phase's result share."""

    token: Address | None
    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    amount: int
    paid: int
    """The amount that has already been claimed."""
    signed_weight: StakeWeight

    def share_of(self, weight: int) -> int:
        """Return the reward of an operator with this stake weight. For weights above 152 bits, the contract rounds
        differently.
        """
        return self.amount * weight // self.signed_weight


@dataclass(slots=True)
class EarlierVault(FeeVault):
    """A client for one deployed `FeeVault` or `StreamFeeVault`."""

    SPENDER_EVENTS: ClassVar = ("SpenderAllowed",)

    async def budget(self, account: Address) -> int:
        """Return 0, because this kind has no daily budgets."""
        return 0

    async def sponsors(self, account: Address, spender: Address) -> bool:
        """Return False, because this kind has no sponsorships."""
        return False

    async def reward_pool(self, execution: ExecutionId, phase: PhaseIndex) -> RewardPool | None:
        """Return a phase's reward pool, or None if the phase is not settled."""
        settled, token, avs, number, timestamp, amount, paid, signed_weight = await self.read_one(
            "poolOf", execution, phase
        )
        if not settled:
            return None
        return RewardPool(
            None if token == ZERO_ADDRESS else token,
            OperatorSetId(avs, number),
            timestamp,
            amount,
            paid,
            signed_weight,
        )

    async def has_signed(self, execution: ExecutionId, phase: PhaseIndex, operator_index: int) -> bool:
        """Return True if the operator at this index in the operator table signed the settled phase's result."""
        return not await self.read_one("isNonSigner", execution, phase, operator_index)

    async def signers(self, execution: ExecutionId, phase: PhaseIndex) -> tuple[Address, ...]:
        """Return the signing addresses of a settled ECDSA phase in ascending order. Empty for any other phase."""
        topics = (self.contract.event_topic("PhaseSigned"), execution, phase.to_bytes(WORD_BYTES, "big"))
        view = await self.chain.phase(execution, phase)
        head = await self.chain.head()
        # Older state machines do not record the block in which a phase started.
        first = view.started_block if view and view.started_block else await self.chain.start_block()
        read = partial(self.chain.logs_matching, self.address, topics)
        async for _, logs in read_in_ranges(
            read, first, head.number, size=RangeSize(FIRST_RANGE, WIDEST_RANGE)
        ):
            if logs:
                known = self.contract.event(list(logs[-1].topics), logs[-1].data)
                return () if known is None else known[1]["signers"]
        return ()

    async def has_claimed(self, execution: ExecutionId, phase: PhaseIndex, operator_index: int) -> bool:
        """Return True if the operator's share of the phase's reward has been claimed."""
        return bool(await self.read_one("hasClaimed", execution, phase, operator_index))

    async def unclaimed_phases(
        self, operator: Address, first: BlockNumber, last: BlockNumber
    ) -> set[tuple[ExecutionId, PhaseIndex]]:
        """Return the phases settled in these blocks that the operator has not claimed, even if it did not sign."""
        settled = set()
        claimed = set()
        async for event in self.events("PhaseSettled", first, last):
            if event["pool"]:
                settled.add((event["executionId"], event["phaseIndex"]))
        async for event in self.events("ShareClaimed", first, last):
            if event["operator"] == operator:
                claimed.add((event["executionId"], event["phaseIndex"]))
        return settled - claimed

    def build_set_schedule_call(self, schedule: FeeSchedule) -> CallContract:
        """Build a call that sets the fee schedule for new executions. Requires the fee manager role."""
        return self.build_call("setSchedule", schedule.as_struct())

    async def build_set_pricer_call(self, pricer: Address) -> CallContract:
        """Build a call that changes only the pricer."""
        return self.build_set_schedule_call(replace(await self.fee_schedule(), pricer=pricer))

    def build_claim_call(
        self, execution: ExecutionId, phase: PhaseIndex, table: OperatorTable, operator_index: int
    ) -> CallContract:
        """Build a call that credits an operator's share of a phase's reward, with a Merkle proof of its table entry."""
        info = table.operators[operator_index].info
        row = ((info.pubkey.x, info.pubkey.y), info.weights)
        proof = table.proof(operator_index)
        return self.build_call("claim", execution, phase, operator_index, row, proof)

    def build_ecdsa_claim_call(
        self, execution: ExecutionId, phase: PhaseIndex, operator_index: int, signers: tuple[Address, ...]
    ) -> CallContract:
        """Build a call that claims a reward in an ECDSA operator set.

        The call must include the list of signers, because the vault stores only the list's hash.
        """
        return self.build_call("claimAsSigner", execution, phase, operator_index, signers)
