"""Scenes that bring about each reimbursed call, and measure it."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

from amsterdam.reimbursement_chain import ETHER, ReimbursementChain, creation_code, started

from hourglass.certificate.digests import expiring_report_id, report_id, report_message_hash
from hourglass.certificate.ecdsa import address_of, sign_digest
from hourglass.certificate.slots import report_slot
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.calls import CallContract, Receipt
from hourglass.chain.encoding.calldata import batch_calldata
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees import gas_deposits
from hourglass.chain.fees.pools import AbsenceReport, Pools, PoolTable
from hourglass.chain.fees.recounts import Recounts, StreamId
from hourglass.extensions.schedules.contracts.renewals import Renewals
from hourglass.localnet.deployment import republish_operator_table
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, ROUND_0, SET, build_phase_definition
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.identifiers import Address, ChainTime, CurveType, ExecutionId, Tick
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.latest import StreamFormat, StreamValue
from hourglass.workflow.streams.series import encode_continuous_metadata

RESULT = bytes(31) + b"\x01"
"""Mostly zero bytes, because cheap calldata favours the sender."""
SKIP, WAIT = 0, 1
ECDSA_SET, ECDSA_SECRET = 7, b"\x07" * 32
ANSWERS_ERC165 = bytes.fromhex("5f3560e01c6301ffc9a7141560255760043560e01c63ffffffff1815155f5260205ff300005b")
"""Claims every interface, and continues behind this code for any other call."""
SLOTS = range(30)
CONSUMERS = {
    "": creation_code(ANSWERS_ERC165),
    ", storage refunds": creation_code(
        ANSWERS_ERC165 + b"".join(bytes([0x5F, 0x60, slot, 0x55]) for slot in SLOTS),
        b"".join(bytes([0x60, 1, 0x60, slot, 0x55]) for slot in SLOTS),
    ),
}
"""A consumer that does nothing, and one that clears enough storage to earn the greatest possible refund."""
CONSUMER_GAS = 1_000_000
TICKS_WORTH_A_RECOUNT = 2_000


def stream(name: str, *, until: bool = False) -> WorkflowDefinition:
    """A stream that ticks every second for two hours."""
    metadata = encode_continuous_metadata(1, 0, "median", True, until=until, max_backoff_s=60 * until)
    phase = build_phase_definition("ticks", kind=PhaseType.CONTINUOUS, metadata=metadata, timeout_s=7_200)
    return WorkflowDefinition(name, (phase,))


async def result_call(world: ReimbursementChain, execution: ExecutionId, absent: int = 0) -> CallContract:
    view = await world.view(execution)
    certificate = await world.certify(view, world.message(execution, view, RESULT), absent)
    return _submission(world, execution, certificate)


def _submission(world: ReimbursementChain, execution: ExecutionId, certificate: bytes) -> CallContract:
    arguments = execution, FIRST, ROUND_0, RESULT, certificate
    return world.build("WorkflowStateMachine", world.chain.state_machine, "submitPhaseResult", *arguments)


async def complete(world: ReimbursementChain, execution: ExecutionId) -> ExecutionId:
    await world.send(await result_call(world, execution), world.sender)
    return execution


async def create_timed_schedule(world: ReimbursementChain, name: str, overlap: int) -> Address:
    terms = world.author.address, name, b"", await world.now(), 0, 60, 0, overlap, (0, 0, 0, 0, 0, False)
    schedule = await world.create_account("Schedules", world.service.deployment.schedules, "create", terms)
    await world.wait(60)
    return schedule


async def recount_call(world: ReimbursementChain, execution: ExecutionId, count: int) -> CallContract:
    """Return the call that proves this many ticks of a stream."""
    view = await world.view(execution)
    value = StreamValue(ChainTime(view.started_at + count - 1), count, RESULT).encode()
    certificate = await world.certify(view, world.message(execution, view, value, count))
    stream_id = StreamId(execution, FIRST, view.attempt)
    return Recounts(world.service.vault).build_recount_call(stream_id, [(count, 0, value, certificate)])


async def payout_call(
    world: ReimbursementChain, execution: ExecutionId, missed_bps: dict[int, int] | None = None
) -> CallContract:
    """Return the call that pays out the execution's table."""
    view = await world.view(execution)
    table = PoolTable(
        view.operator_set.avs, view.operator_set.number, view.reference_timestamp, CurveType.BN254
    )
    return Pools(world.service.vault).build_payout_call(table, await world.table(view), 0, missed_bps)


# ── Schedules ─────────────────────────────────────────────────────────────────────────────────────────


async def timed_starts(world: ReimbursementChain) -> None:
    await world.register(ONE_PHASE)
    starts = [
        world.build("TimedSchedule", await create_timed_schedule(world, ONE_PHASE.name, SKIP), "start")
        for _ in range(3)
    ]
    await world.measure_repeated("timed start", starts)
    await world.measure("timed start", starts[0])
    for start in starts[1:]:
        await world.send(start)
    await world.wait(60)
    await world.measure_repeated("skip", starts)
    assert not (await world.measure("skip", starts[0])).events


async def event_starts(world: ReimbursementChain) -> None:
    await world.register(ONE_PHASE)
    terms = world.author.address, ONE_PHASE.name, world.forwarder, [RESULT]
    factory = world.service.deployment.schedules
    build = partial(
        world.build,
        "EventSchedule",
        await world.create_account("Schedules", factory, "createForEvents", terms),
    )
    first = started(await world.measure("event start", build("start", (RESULT, 0, [RESULT], bytes(320)))))
    second = started(await world.measure("event replace", build("replace", first)))
    await world.wait(ONE_PHASE.phases[0].timeout_s + 1)
    await world.measure("event restart", build("restart", second))


async def _publish_table(world: ReimbursementChain) -> None:
    deployment = world.service.deployment
    await republish_operator_table(world.service.anvil, deployment, deployment.operator_set_id(SET), {})


async def _earn_mostly_fees(world: ReimbursementChain, name: str) -> ExecutionId:
    """Fill the latest table's pool so that the operators bear part of the payout's gas."""
    execution = await world.execute(await world.register(stream(name)))
    await world.wait(2_500)
    return await complete(world, execution)


async def _earn_mostly_margins(world: ReimbursementChain) -> ExecutionId:
    """Fill the latest table's pool so that the aggregators bear all of the payout's gas."""
    workflow = await world.register(ONE_PHASE)
    for _ in range(8):
        execution = await complete(world, await world.execute(workflow))
    return execution


async def _finish_and_pay_out(
    world: ReimbursementChain, original: ExecutionId, other: ExecutionId, *, keeps_original: bool
) -> Callable[[Receipt | None], Awaitable[None]]:
    """Return the steps by which aggregators earn from a renewal. `other` has earned under the new table."""
    now = await world.now()
    ends_at, ticks = now + 3_600, now - (await world.view(original)).started_at

    async def steps(renewal: Receipt | None) -> None:
        if renewal and not keeps_original and ticks >= TICKS_WORTH_A_RECOUNT:
            await world.send(await recount_call(world, original, ticks), world.sender)
        await world.service.anvil.mine_at(ends_at)
        running = [original] if keeps_original or renewal is None else []
        for execution in running + ([started(renewal)] if renewal else []):
            await complete(world, execution)
        await world.wait(8 * DAY_S)
        for execution in (original, other):
            await world.send(await payout_call(world, execution), world.sender)

    return steps


async def stream_renewal(world: ReimbursementChain) -> None:
    original = await world.execute(await world.register(stream("stream")))
    factory = await world.deploy(
        Renewals(world.service.schedules, world.service.deliveries.address).creation_code
    )
    call = world.build(
        "RenewalAccount", await world.create_account("Renewals", factory, "create"), "renew", original
    )
    await _publish_table(world)
    later = await _finish_and_pay_out(world, original, await _earn_mostly_margins(world), keeps_original=True)
    async with world.undone():
        await world.measure("stream renewal, after the payout", call, later)
    await world.measure("stream renewal", call)


async def watcher_renewal(world: ReimbursementChain) -> None:
    await _earn_mostly_fees(world, "earlier work")
    await world.register(stream("watcher", until=True))
    build = partial(world.build, "TimedSchedule", await create_timed_schedule(world, "watcher", WAIT))
    original = started(await world.send(build("start")))
    await _publish_table(world)
    earnings = {
        "after the payout": partial(_earn_mostly_fees, world, "later work"),
        "into a fuller pool": partial(_earn_mostly_margins, world),
    }
    for name, earn in earnings.items():
        async with world.undone():
            later = await _finish_and_pay_out(world, original, await earn(), keeps_original=False)
            await world.measure(f"watcher renewal, {name}", build("renew", original), later)
    await world.measure("watcher renewal", build("renew", original))


# ── The fee vault ─────────────────────────────────────────────────────────────────────────────────────


async def results(world: ReimbursementChain) -> None:
    workflow = await world.register(ONE_PHASE)
    await world.measure("result", await result_call(world, await world.execute(workflow)))
    await world.measure(
        "result, one absent", await result_call(world, await world.execute(workflow), absent=1)
    )
    calls = [await result_call(world, await world.execute(workflow)) for _ in range(4)]
    await world.measure_repeated("result", calls)
    data = batch_calldata(world.chain.machine, [call.data for call in calls], [1_500_000] * len(calls))
    assert not (await world.measure("four results", CallContract(world.chain.state_machine, data))).reverted
    execution = await world.execute(await world.register(stream("stream")))
    await world.wait(600)
    await world.measure("stream result", await result_call(world, execution))


async def ecdsa_results(world: ReimbursementChain) -> None:
    """One operator's certificate is the shortest, so a fixed allowance for calldata is the most generous here."""
    deployment, signer = world.service.deployment, address_of(ECDSA_SECRET)
    operator_set, table = (deployment.avs, ECDSA_SET), deployment.ecdsa_table
    await world.send(world.build("EcdsaOperatorTable", table, "configureOperatorSet", operator_set, 0))
    await world.send(
        world.build("EcdsaOperatorTable", table, "publishTable", operator_set, [(signer, signer, [1])])
    )
    definition = WorkflowDefinition("ecdsa", (build_phase_definition("only", operator_set=ECDSA_SET),))
    workflow = await world.register(definition)

    async def submission() -> CallContract:
        execution = await world.execute(workflow)
        view = await world.view(execution)
        signed = view.reference_timestamp, world.message(execution, view, RESULT)
        contract = load_contract("EcdsaOperatorTable")
        (digest,) = await world.chain.view(contract, table, "calculateCertificateDigest", *signed)
        certificate = abi.encode(["(uint32,bytes32,bytes)"], [(*signed, sign_digest(ECDSA_SECRET, digest))])
        return _submission(world, execution, certificate)

    await world.measure("ECDSA result", await submission())
    data = batch_calldata(world.chain.machine, [(await submission()).data for _ in range(4)], [1_500_000] * 4)
    assert not (
        await world.measure("four ECDSA results", CallContract(world.chain.state_machine, data))
    ).reverted


async def timeouts(world: ReimbursementChain) -> None:
    vault, workflow = world.service.vault, await world.register(ONE_PHASE)
    calls = [vault.build_call("timeOut", await world.execute(workflow), FIRST) for _ in range(3)]
    await world.wait(ONE_PHASE.phases[0].timeout_s + 1)
    await world.measure_repeated("timeOut", calls)
    await world.measure("timeOut", calls[0])


async def recounts(world: ReimbursementChain) -> None:
    vault, workflow = Recounts(world.service.vault), await world.register(stream("stream"))
    cancelled, lossy = await world.execute(workflow), await world.execute(workflow)
    await world.wait(7_000)
    await world.send(
        world.build("WorkflowStateMachine", world.chain.state_machine, "cancelExecution", cancelled)
    )
    await complete(world, lossy)
    window_s = (await world.service.vault.terms()).window_s

    async def refund(recount: Receipt | None) -> None:
        await world.wait(window_s + 1)
        if recount is not None:
            await world.send(vault.build_refund_call(lossy))

    await world.measure("recount upwards", await recount_call(world, cancelled, 6_900))
    async with world.undone():
        await world.measure(
            "recount downwards, after the refund", await recount_call(world, lossy, 100), refund
        )
    await world.wait(window_s + 1)
    await world.measure("refund", vault.build_refund_call(cancelled))


async def repeated_refunds(world: ReimbursementChain) -> None:
    vault, workflow = world.service.vault, await world.register(stream("stream"))
    executions = [await world.execute(workflow) for _ in range(3)]
    for execution in executions:
        await world.send(
            world.build("WorkflowStateMachine", world.chain.state_machine, "cancelExecution", execution)
        )
    await world.wait((await vault.terms()).window_s + 1)
    await world.measure_repeated("refund", list(map(Recounts(vault).build_refund_call, executions)))


async def payouts(world: ReimbursementChain) -> None:
    vault, workflow = world.service.vault, await world.register(stream("stream"))
    executions = [await world.execute(workflow) for _ in range(4)]
    await world.wait(7_000)
    for execution in executions:
        await complete(world, execution)
    await world.wait(8 * DAY_S)
    receipt = await world.measure("payOut", await payout_call(world, executions[0], {4: 10_000}))
    (report,) = await world.read_events(receipt, "AbsencesReported")
    await world.wait(3 * DAY_S + 1)
    await world.measure("forfeit", Pools(vault).build_forfeit_call(AbsenceReport.decode(report["report"])))


async def deliveries(world: ReimbursementChain) -> None:
    client, workflow = world.service.deliveries, await world.register(ONE_PHASE)
    build = partial(world.build, "Deliveries", client.address)
    for name, code in CONSUMERS.items():
        await world.send(build("setConsumer", workflow, FIRST, await world.deploy(code), CONSUMER_GAS))
        executions = [await complete(world, await world.execute(workflow)) for _ in range(3)]
        calls = [build("deliver", each, FIRST, await world.number_of(each), RESULT) for each in executions]
        await world.measure_repeated(f"delivery{name}", calls)
        await world.measure(f"delivery{name}", calls[0])


# ── Gas deposits ──────────────────────────────────────────────────────────────────────────────────────

build_deposits_call = partial(gas_deposits.build_call, gas_deposits.GAS_DEPOSITS)


async def start_feed(world: ReimbursementChain) -> Callable[..., Awaitable[CallContract]]:
    """Start the oracle, and return a function that builds its feed's next update."""
    service = world.service
    execution = await world.execute(service.registered.workflow_id)
    view, number = await world.view(execution), await world.number_of(execution)

    async def update(function: str, price: int, absent: int = 0) -> CallContract:
        await world.wait(90)
        time = await world.now()
        tick, definition = Tick((time - view.started_at) // 6), service.registered.definition_hash
        value = StreamValue(
            ChainTime(time), tick, INT.encode(price), definition, StreamFormat.WITH_DEFINITION
        )
        certificate = await world.certify(view, world.message(execution, view, value.encode(), tick), absent)
        proof = StreamProof(1, number, world.author.address, view.attempt, tick, ROUND_0, value, certificate)
        return build_deposits_call(function, world.author.address, service.contracts["Feed"], proof.encode())

    return update


async def feed_updates(world: ReimbursementChain) -> None:
    update = await start_feed(world)
    await world.measure("first feed update", await update("updateFeed", 1_000))
    await world.measure("feed update", await update("updateFeed", 1_010))
    await world.measure("feed update, one absent", await update("updateFeed", 1_020, absent=1))
    await world.send(build_deposits_call("setReserve", world.service.contracts["Feed"], ETHER, b""))
    await world.measure("reserve update", await update("updateFeedFromReserve", 500))
    # The reserve takes the whole balance, as if another service had spent the rest.
    balance = await world.chain.balance(gas_deposits.GAS_DEPOSITS)
    await world.send(build_deposits_call("setReserve", world.service.contracts["Feed"], balance, b"calls"))
    await world.wait(DAY_S // 12)
    await world.measure("action from a reserve", await update("updateFeed", 500))


async def report_deliveries(world: ReimbursementChain) -> None:
    """The source chain is its own destination."""
    chain, deployment, workflow = world.chain, world.service.deployment, await world.register(ONE_PHASE)
    contract, operator_set = load_contract("Reports"), deployment.operator_set_id(SET)
    reports = await world.deploy(contract.encode_creation_code(chain.state_machine, deployment.deliveries))
    terms = chain.chain_id, reports, deployment.operator_table, False, (operator_set.avs, SET), 6_667
    remote = await world.deploy(load_contract("RemoteDeliveries").encode_creation_code(*terms))
    await world.send(build_deposits_call("setTarget", remote, 2 * CONSUMER_GAS, 0))
    for name, code in CONSUMERS.items():
        consumer = chain.chain_id, await world.deploy(code), CONSUMER_GAS, 0
        await world.send(world.build("Reports", reports, "setConsumer", workflow, FIRST, *consumer))
        execution = await complete(world, await world.execute(workflow))
        arguments = chain.chain_id, execution, FIRST, await world.number_of(execution), RESULT
        (report,) = await chain.view(contract, reports, "reportOf", *arguments)
        view, expires_at = await world.view(execution), await world.now() + DAY_S
        encoded = contract.encode_result("reportOf", report) + expires_at.to_bytes(32, "big")
        identifier = expiring_report_id(report_id(operator_set, report), expires_at)
        slot = report_slot(chain.chain_id, reports, identifier, view.reference_timestamp)
        certificate = await world.certify(view, report_message_hash(slot, encoded))
        call = build_deposits_call("deliverReport", remote, encoded, certificate)
        await world.measure(f"report delivery{name}", call)


SCENES = (
    timed_starts,
    event_starts,
    stream_renewal,
    watcher_renewal,
    results,
    ecdsa_results,
    timeouts,
    recounts,
    repeated_refunds,
    payouts,
    deliveries,
    feed_updates,
    report_deliveries,
)


async def play(world: ReimbursementChain, *, is_sponsored: bool) -> ReimbursementChain:
    """Play every scene from the same state, and return the chain with their losses."""
    world = replace(world, is_sponsored=is_sponsored, losses={})
    async with world.undone():
        terms = ETHER, 10**12, []
        await world.send(
            build_deposits_call("setTermsWithAggregators", *terms, world.chain.state_machine)
            if is_sponsored
            else build_deposits_call("setTerms", *terms)
        )
        if not is_sponsored:
            await world.send(world.service.vault.build_set_budget_call(0))
            await world.send(world.service.vault.build_allow_call(world.service.deliveries.address, ETHER))
        for scene in SCENES:
            async with world.undone():
                await scene(world)
    return world
