"""The in-memory meter, vault and renewal account move the same amounts as the contracts, and revert like them."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import astuple, dataclass, replace
from typing import Any, cast

import pytest
from support.chain.backends import ChainUnderTest, open_anvil_chain, open_memory_chain
from support.chain.earlier_vaults import vault_deployment
from support.chain.shared_chain import SharedChain, evm

from aggregator.extensions.fees.calls import CorrectPeriod
from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest, phase_message_hash
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.slots import Slot
from hourglass.chain.calls import Call, CallContract, CancelExecution, ExecuteWorkflow
from hourglass.chain.contracts.create2 import deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.fees.vault import FeeSchedule
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import RevertedError
from hourglass.extensions.fees.earlier.meter import (
    Bill,
    EvmMeters,
    Meter,
    Meters,
    Period,
    SettledPart,
    StreamRate,
)
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import SpendingLimits, StartRejection
from hourglass.extensions.schedules.contracts.renewals import RenewalAccount, RenewalAccounts, Renewals
from hourglass.testing.chain_under_test import (
    FIRST,
    KEYS,
    MAIN_SET_ID,
    ONE_PHASE,
    OPERATORS,
    THIRD_PARTY,
    WEIGHTS,
    build_phase_definition,
)
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.fee_state import METER, VAULT
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.meters import MemoryMeters
from hourglass.testing.fakes.chain.renewals import MemoryRenewals
from hourglass.testing.fakes.chain.schedule_state import RENEWALS
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.series import encode_continuous_metadata

ETHER, INTERVAL_S, WINDOW_S, ALLOWANCE = 10**18, 600, 3_600, 1_000
SETTLER, CORRECTOR = THIRD_PARTY, Account(address_of(b"\x22" * 32), b"\x22" * 32)
OUTSIDER, PROTOCOL = Account(address_of(b"\x23" * 32), b"\x23" * 32), Address(b"\x7e" * 20)
SCHEDULE = FeeSchedule(None, 0, None, 0, PROTOCOL, 1_250, 10**11, 0, ETHER)
RATE = StreamRate(1_000, ALLOWANCE, 429, WINDOW_S, per_tick=1_800)
"""A period lasts two ticks."""
"""Every call costs more than the allowance, so reimbursements do not depend on measured gas."""
METADATA = encode_continuous_metadata(INTERVAL_S, 0, "stake_weighted_median", keeps_latest=True)
TICKER = WorkflowDefinition(
    "ticker",
    (build_phase_definition("price", kind=PhaseType.CONTINUOUS, metadata=METADATA, timeout_s=7_200),),
)
TO_PROTOCOL, PER_TICK, FOR_GAS = 75_225, 526_575, 15 * ALLOWANCE
DEPOSIT = 12 * (TO_PROTOCOL + PER_TICK) + FOR_GAS
FEE = DEPOSIT + 1
"""The phase itself costs one wei."""


@dataclass(frozen=True, slots=True)
class Scene:
    """A chain with the fee contracts. The admin is the creator and the payer."""

    world: ChainUnderTest
    meters: Meters
    renewals: RenewalAccounts
    addresses: Mapping[str, Address]
    credit_of: Callable[[Address], Awaitable[int]]

    def call(self, contract: str, function: str, *arguments: object, value: int = 0) -> CallContract:
        return CallContract(
            self.addresses[contract], load_contract(contract).encode_call(function, *arguments), value
        )

    async def install(self) -> Scene:
        await self.world.register_workflow(TICKER)
        await self.world.send(self.call("StreamFeeVault", "setSchedule", SCHEDULE.as_struct()))
        await self.world.send(self.call("StreamMeter", *RATE.as_call(None)))
        await self.world.send(
            self.call("WorkflowStateMachine", "setFeeVault", self.addresses["StreamFeeVault"])
        )
        return self

    async def start(self, value: int = FEE, payer: Account | None = None) -> tuple[Meter, StreamId]:
        workflow = await self.world.chain.latest_workflow(self.world.admin.address, TICKER.name)
        receipt = await self.world.send(ExecuteWorkflow(workflow.workflow_id, b"ETH", value), payer)
        return await self.meters.find_current(), StreamId(receipt.events[0].event.execution_id, FIRST, 1)

    async def certify(
        self, stream: StreamId, tick: int, count: int, signers: Sequence[int] = range(5)
    ) -> Any:
        chain, view = self.world.chain, await self.world.view(stream.execution, FIRST)
        table = await chain.operator_table(view.operator_set, view.reference_timestamp)
        value = StreamValue(view.started_at, count, bytes(32)).encode()
        slot = Slot(chain.chain_id, chain.state_machine, *astuple(stream), tick, 0)
        message = phase_message_hash(slot, view.operator_set, view.inputs_hash, value)
        digest = certificate_digest(view.reference_timestamp, message)
        signatures = {OPERATORS[index]: sign(KEYS[index], digest, default_backend()) for index in signers}
        return tick, 0, value, certify(table, message, signatures, default_backend()).encode()

    async def claim(self, meter: Meter, stream: StreamId, index: int) -> CallContract:
        view = await self.world.view(stream.execution, FIRST)
        table = await self.world.chain.operator_table(view.operator_set, view.reference_timestamp)
        return meter.build_claim_call(stream, table, index)

    async def revert_of(self, call: Call, account: Account | None = SETTLER) -> str:
        with pytest.raises(RevertedError) as revert:
            await self.world.send(call, account)
        return revert.value.error_name

    async def credits(self, *accounts: Address) -> list[int]:
        return [await self.credit_of(account) for account in accounts]

    async def renewal_account(self) -> RenewalAccount:
        return await self.renewals.account_of(self.world.admin.address)

    async def publish_table(self) -> None:
        await self.world.advance(10)
        await self.world.republish(MAIN_SET_ID, [(weight,) for weight in WEIGHTS], 0)


@pytest.fixture(params=["memory", "anvil"])
async def scene(request: pytest.FixtureRequest, shared_chain: SharedChain) -> AsyncIterator[Scene]:
    names = "WorkflowStateMachine", "StreamFeeVault", "StreamMeter", "Renewals", "Deliveries"
    if request.param == "memory":
        new_ledger: Any = lambda home, listed: Ledger(home, (*listed, CORRECTOR.address))  # noqa: E731
        async with open_memory_chain(new_ledger) as world:
            fake = cast(MemoryChain, world.chain)

            async def stored_credit(account: Address) -> int:
                return fake.visible_state.fees.credits.get(account, 0)

            addresses = dict(
                zip(names, (fake.state_machine, VAULT, METER, RENEWALS, DELIVERIES), strict=True)
            )
            yield await Scene(
                world, MemoryMeters(fake), MemoryRenewals(fake), addresses, stored_credit
            ).install()
        return
    async with shared_chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        chain, fees = evm(world), vault_deployment(deployed.state_machine, deployed.operator_table)
        renewals = Renewals(EvmSchedules(chain, deployed.schedules), deployed.deliveries)
        for code in (fees.meter_code, fees.vault_code, renewals.creation_code):
            await deploy_if_missing(chain, TransactionSender(chain, world.admin), code)
        for account in (SETTLER, CORRECTOR, OUTSIDER):
            await anvil.fund(account.address, ETHER)
        listing = chain.machine.encode_call("setAggregators", [SETTLER.address, CORRECTOR.address])
        await world.send(CallContract(chain.state_machine, listing))

        async def read_credit(account: Address) -> int:
            return (
                await chain.view(
                    load_contract("StreamFeeVault"), fees.vault, "creditOf", ZERO_ADDRESS, account
                )
            )[0]

        found = chain.state_machine, fees.vault, fees.meter, renewals.address, deployed.deliveries
        yield await Scene(
            world, EvmMeters(chain), renewals, dict(zip(names, found, strict=True)), read_credit
        ).install()


async def test_a_deposit_is_divided_among_protocol_operators_aggregators_and_payer(scene: Scene) -> None:
    world, payer = scene.world, scene.world.admin.address
    with pytest.raises(RevertedError, match="FeeNotPaid"):
        await scene.start(FEE - 1)
    meter, stream = await scene.start(FEE + 5)
    execution, vault = stream.execution, scene.addresses["StreamFeeVault"]
    bill = await meter.bill(execution)
    assert bill == Bill(vault, bill.schedule_id, False, 0, RATE, FOR_GAS)
    assert await scene.credits(payer) == [5]

    await world.advance(3 * INTERVAL_S)
    await world.send(
        meter.build_settle_call(stream, 1, await scene.certify(stream, 4, 3), {0: 9, 1: 2}), SETTLER
    )
    table = (await world.view(execution, FIRST)).reference_timestamp
    assert await meter.progress(stream) == SettledPart(table, 5, INTERVAL_S, 4, 3, 3, PER_TICK)
    (period,) = await meter.periods(stream, 0, (await world.chain.head()).number)
    assert period == Period(1, 4, 3, SETTLER.address, ((0, 3), (1, 2)))

    lower = meter.build_correct_call(stream, period, {0: 1, 1: 7})
    assert await scene.revert_of(lower, SETTLER) == "AlreadyReportedBy"
    assert (
        await scene.revert_of(meter.build_correct_call(stream, period, {0: 3, 1: 2}), CORRECTOR)
        == "NothingCorrected"
    )
    # The first credit of an aggregator needs more gas than the usual margin on the estimate allows.
    await world.send(CorrectPeriod.of(lower, execution), CORRECTOR)
    assert await scene.revert_of(lower, CORRECTOR) == "OtherPeriod"

    claim = await scene.claim(meter, stream, 0)
    await world.send(claim, OUTSIDER)
    assert await scene.revert_of(claim) == "NothingToClaim"
    earned = 2 * PER_TICK * WEIGHTS[0] // sum(WEIGHTS)
    paid = await scene.credits(PROTOCOL, SETTLER.address, CORRECTOR.address, OPERATORS[0])
    assert paid == [3 * TO_PROTOCOL, ALLOWANCE, ALLOWANCE, earned]

    close = meter.build_close_call(execution)
    assert await scene.revert_of(close) == "BillNotDue"
    await world.send(await world.build_result_submission(execution, FIRST, b"done"), SETTLER)
    assert await scene.revert_of(close) == "BillNotDue"
    await world.advance(WINDOW_S)
    await world.send(close, SETTLER)
    assert await scene.revert_of(close) == "NoOpenBill"
    await world.send(claim, OUTSIDER)
    missed = 3 * PER_TICK * WEIGHTS[0] // sum(WEIGHTS) - earned
    refund = DEPOSIT - 3 * (TO_PROTOCOL + PER_TICK) - 3 * ALLOWANCE
    assert await scene.credits(payer, SETTLER.address) == [5 + refund + missed, 2 * ALLOWANCE + 1]
    reserved = 3 * PER_TICK - earned - missed
    assert await meter.bill(execution) == replace(bill, is_closed=True, reserved=reserved, gas_left=0)
    assert (await meter.deposit(execution, bill)).amount == reserved

    withdraw = scene.call("StreamFeeVault", "withdraw", ZERO_ADDRESS)
    await world.send(withdraw)
    assert await scene.revert_of(withdraw, None) == "NothingToWithdraw"


async def test_only_certified_ticks_that_are_due_are_charged_and_only_once(scene: Scene) -> None:
    world, (meter, stream) = scene.world, await scene.start()

    async def settle(
        first: int, tick: int, count: int, missed: Mapping[int, int] | None = None
    ) -> CallContract:
        return meter.build_settle_call(stream, first, await scene.certify(stream, tick, count), missed or {})

    assert await scene.revert_of(await settle(1, 9, 9)) == "PeriodTooShort"
    await world.advance(INTERVAL_S)
    signed = await scene.certify(stream, 2, 2)
    for error, call in {
        "OtherPeriod": await settle(2, 2, 2),
        "InvalidAbsence": await settle(1, 2, 2, {5: 1}),
        "TickNotCertified": meter.build_settle_call(stream, 1, (3, *signed[1:]), {}),
        "ThresholdNotMet": meter.build_settle_call(stream, 1, await scene.certify(stream, 2, 2, (0, 1)), {}),
        "NotACurrentStream": meter.build_settle_call(replace(stream, attempt=2), 1, signed, {}),
        "NoOpenBill": meter.build_settle_call(
            replace(stream, execution=ExecutionId(bytes(32))), 1, signed, {}
        ),
    }.items():
        assert await scene.revert_of(call) == error
    early = await settle(1, 9, 9)
    assert await scene.revert_of(early, OUTSIDER) == "OnlyAggregators"
    await world.send(early, SETTLER)
    assert astuple(await meter.progress(stream))[3:6] == (2, 2, 2)
    assert await scene.revert_of(early) == "NoNewTicks"

    await world.advance(2 * INTERVAL_S)
    await world.send(await settle(3, 4, 1), SETTLER)
    assert astuple(await meter.progress(stream))[3:6] == (4, 1, 2), "a restarted count charges nothing"

    await world.advance(2 * INTERVAL_S)
    await world.send(CancelExecution(stream.execution))
    assert await scene.credits(world.admin.address) == [1]
    await world.advance(2 * INTERVAL_S)
    await world.send(await settle(5, 5, 2), SETTLER)
    last = await settle(6, 8, 5)
    assert await scene.revert_of(last, SETTLER) == "AlreadyReportedBy"
    await world.send(last, CORRECTOR)
    assert astuple(await meter.progress(stream))[3:6] == (6, 3, 4), "ticks after the cancellation are free"


async def test_a_reorg_undoes_a_refund_and_a_bill_outlives_its_vaults_removal(scene: Scene) -> None:
    world, (meter, stream) = scene.world, await scene.start()
    await world.send(scene.call("WorkflowStateMachine", "setFeeVault", ZERO_ADDRESS))
    assert await scene.meters.find_current() is None
    await world.send(CancelExecution(stream.execution))
    await world.advance(WINDOW_S)
    await world.send(meter.build_close_call(stream.execution), OUTSIDER)
    head = (await world.chain.head()).number
    assert [found.address for found in await scene.meters.find_installed(0, head)] == [meter.address]
    assert await scene.credits(world.admin.address, OUTSIDER.address) == [FEE, 0]
    assert await meter.open_bills(0, head, closed_by=head) == set()
    assert await meter.open_bills(0, head, closed_by=head - 1) == {stream.execution}
    await world.reorg(1)
    assert not (await meter.bill(stream.execution)).is_closed
    assert await meter.open_bills(0, head, closed_by=head) == {stream.execution}
    assert await scene.credits(world.admin.address) == [1]


async def test_a_stream_is_renewed_once_for_each_table_within_the_accounts_limits(scene: Scene) -> None:
    world, creator = scene.world, scene.world.admin.address
    assert await scene.renewal_account() is None
    # At a maximum gas price of 0, the account pays only the fee.
    await world.send(scene.call("Renewals", "create", SpendingLimits(FEE, 0).as_tuple(), value=FEE - 1))
    address = (await scene.renewal_account()).address
    assert await scene.renewals.is_account(creator, address)
    await world.send(scene.call("Deliveries", "setStarter", address, True))
    assert await scene.renewal_account() == RenewalAccount(
        address, SpendingLimits(FEE, 0), FEE - 1, False, True
    )
    scene = replace(scene, addresses={**scene.addresses, "RenewalAccount": address})

    (meter, stream), (_, foreign) = await scene.start(), await scene.start(payer=OUTSIDER)
    renew = scene.call("RenewalAccount", "renew", stream.execution)
    assert await scene.revert_of(renew, OUTSIDER) == "RenewalNotAllowed"
    assert await scene.revert_of(replace(renew, data=renew.data + b"\0")) == "PaddedCalldata"
    for other in (foreign.execution, await world.register_and_execute(ONE_PHASE)):
        assert await scene.revert_of(scene.call("RenewalAccount", "renew", other)) == "NotRenewable"
    assert await scene.revert_of(renew) == "DepositTooSmall"
    await world.send(CallContract(address, b"", ETHER))
    assert await scene.revert_of(renew) == "NoNewerTable"

    await scene.publish_table()
    replacement = (await world.send(renew, SETTLER)).events[0].event.execution_id
    table = await scene.renewals.latest_table(MAIN_SET_ID)
    assert (await world.view(replacement, FIRST)).reference_timestamp == table.timestamp
    assert (await meter.deposit(replacement, await meter.bill(replacement))).amount == DEPOSIT
    assert (await scene.renewal_account()).balance_wei == ETHER - 1
    assert await scene.revert_of(renew, CORRECTOR) == "NoNewerTable"
    assert await scene.revert_of(scene.call("RenewalAccount", "renew", replacement)) == "NotRenewable"

    await world.reorg(1)
    assert (await scene.renewal_account()).balance_wei == ETHER - 1 + FEE
    await world.send(scene.call("RenewalAccount", "setLimits", SpendingLimits(FEE - 1, 0).as_tuple()))
    assert await scene.revert_of(renew) == "DailyLimitReached"
    await world.send(scene.call("RenewalAccount", "setLimits", SpendingLimits(ETHER, 10**11).as_tuple()))
    await world.send(
        await scene.renewals.prepare_renewal(
            await scene.renewal_account(), stream.execution, SETTLER.address
        ),
        SETTLER,
    )
    account = await scene.renewal_account()
    assert account.balance_wei < ETHER - 1, "the account also reimburses the gas"
    again = await scene.renewals.prepare_renewal(account, stream.execution, CORRECTOR.address)
    assert isinstance(again, StartRejection)
    assert again.is_over
    await world.send(scene.call("RenewalAccount", "setPaused", True))
    assert await scene.revert_of(renew) == "Paused"
