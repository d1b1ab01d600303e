"""An event's outcome rests on lasting evidence, so no later change of the configuration rewrites it."""

from dataclasses import dataclass, field, replace

import pytest
from support.chain.retries import LIMITS, PAY, PAYOUT, RAIN, RAINFALL, UNLISTED, cover
from unit.extensions.services.test_event_account import (
    ACTED,
    CONSUMER,
    DAY,
    IN_PROGRESS,
    LOST,
    NOT_NEEDED,
    Service,
    service,
)

from hourglass.chain.encoding.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call
from hourglass.extensions.services.reader import ServiceReader
from hourglass.extensions.services.sources import Destination
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY, build_phase_definition
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.consumers import ConsumerReverted, ForwarderTerms, MemoryConsumer
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.report_rules import REPORTS
from hourglass.testing.fakes.chain.reports import MemoryReports
from hourglass.workflow.definition import Consumer, WorkflowDefinition
from hourglass.workflow.handler.chain_reads import ContractError
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.starting_event import AwaitedResult, UpstreamTrust
from hourglass.workflow.streams.actions import CallTerms

__all__ = ["service"]

BASE, AMOUNT = 8_453, (500).to_bytes(32)
CALL_ON_BASE = BASE.to_bytes(8) + PAYOUT[8:]
FEED, FORWARDER, LATE, GUARD, POLICY, REMOTE_DELIVERIES = (
    Address(bytes([byte]) * 20) for byte in range(0xA1, 0xA7)
)


@dataclass
class Views:
    """A contract with only the views that a test sets. One that is set to None reverts."""

    balance: int = 0
    results: dict = field(default_factory=dict)

    def call(self, data):
        if (result := self.results.get(data, self.results.get(data[:4], b""))) is None:
            raise ContractError("the view reverts")
        return result


def set_view(ledger, address, contract, function, value, *arguments):
    """Set a view's value, for these arguments or else for all."""
    abi = load_contract(contract)
    selector = {"isTrusted": b"isTrusted(bytes32)", "isStarter": b"isStarter(address)"}.get(function)
    key = keccak(selector)[:4] if selector and not arguments else abi.encode_call(function, *arguments)
    result = None if value is None else abi.encode_result(function, value)
    ledger.contracts.setdefault(address, Views()).results[key] = result


def rejecting(contract, error, *fields):
    def judge(*_):
        raise ConsumerReverted(load_contract(contract).encode_revert(error, *fields))

    return judge


async def read_anew(service: Service, name="cover"):
    """Return what a new run of `status` reads."""
    reader = ServiceReader(service.reader.sources)
    return await reader.read_events(service.insurer.world.admin.address, name)


async def outcomes_anew(service: Service, name="cover"):
    return [each.outcome for each in (await read_anew(service, name)).account.entries]


async def run(service: Service, result):
    insurer = service.insurer
    await insurer.complete(execution := await insurer.start(await insurer.emit()), RAINFALL, result, b"")
    return execution


def add_destination(service: Service):
    """Connect the latest version's payout to a consumer on Base, and return that chain's ledger."""
    ledger, version = Ledger(replace(service.ledger.home, chain_id=BASE), ()), service.insurer.version
    service.ledger.remote_consumers[version, PAY, BASE] = Consumer(CONSUMER, 100_000, BASE, confirmations=0)
    fields = {"workflowId": version, "phaseIndex": PAY, "chainId": BASE, "consumer": CONSUMER}
    log = load_contract("Reports").encode_log(
        "RemoteConsumerSet", fields | {"gasLimit": 1, "confirmations": 0}
    )
    service.ledger.emit_log(REPORTS, *log)
    sources, destination = service.reader.sources, Destination(MemoryChain(ledger), REMOTE_DELIVERIES)
    service.reader = ServiceReader(
        replace(sources, reports=MemoryReports(sources.chain), destinations={BASE: destination})
    )
    return ledger


def catch_up(ledger, service: Service):
    ledger.mine(max(1, service.ledger.head.timestamp - ledger.head.timestamp))


def make_feed(ledger, address, latest_execution):
    set_view(ledger, address, "PriceFeed", "decimals", 8)
    set_view(ledger, address, "PriceFeed", "description", "ETH / USD")
    set_view(ledger, address, "PriceFeed", "latestExecution", latest_execution)


def make_fixed_call(ledger, address):
    set_view(ledger, address, "FixedCall", "target", str(GUARD))
    set_view(ledger, address, "FixedCall", "data", b"pause")


async def remove_starter(service, _versions):
    await service.call_deliveries("setStarter", service.insurer.schedule, False)


async def retire_versions(service, _versions):
    judge = rejecting("TrustPolicy", "DefinitionNotTrusted", bytes(32))
    service.ledger.code = {key: replace(code, judge=judge) for key, code in service.ledger.code.items()}


async def stop_guard(service, _versions):
    set_view(service.ledger, DELIVERIES, "GuardedDeliveries", "guard", str(GUARD))
    set_view(service.ledger, GUARD, "Guard", "stopped", True)
    judge = rejecting("Guard", "GuardStopped")
    service.ledger.code = {key: replace(code, judge=judge) for key, code in service.ledger.code.items()}


def connect(phase, consumer):
    async def change(service, versions):
        judge = rejecting("ResultForwarder", "StartedTooEarly", 2, 1)
        service.ledger.code[LATE] = MemoryConsumer(judge=judge)
        for version in versions:
            await service.call_deliveries("setConsumer", version, phase, str(consumer), 100_000)

    return change


async def omit_destination(service, _versions):
    service.reader = ServiceReader(replace(service.reader.sources, destinations={}))


async def release(service, _versions):
    await service.insurer.register(cover("rain", "refund"))


CHANGES = {
    "starter removed": remove_starter,
    "version retired": retire_versions,
    "guard stopped": stop_guard,
    "consumer removed": connect(PAY, ZERO_ADDRESS),
    "consumer replaced": connect(PAY, LATE),
    "consumer added": connect(RAIN, LATE),
    "chain missing": omit_destination,
    "release": release,
}


@pytest.mark.parametrize("change", CHANGES)
async def test_no_later_change_settles_an_event_or_reopens_one(service, change):
    insurer, expected, versions = service.insurer, {}, [service.insurer.version]

    async def publish(consumer):
        await insurer.register(cover("rain", "pay", f"audit {len(versions)}"))
        await insurer.set_consumer(PAY, consumer)
        versions.append(insurer.version)

    async def add(name, outcome, result, is_delivered=False):
        expected[name], execution = outcome, await run(service, result)
        if is_delivered:
            await service.deliver(execution, result)
        return execution

    service.ledger.code |= dict.fromkeys((CONSUMER, FEED), MemoryConsumer(is_receiver=True))
    await add("overtaken claim", LOST, AMOUNT)
    await add("paid claim", ACTED, AMOUNT, is_delivered=True)
    await add("false alarm", NOT_NEEDED, b"")
    await add("undelivered value", IN_PROGRESS, AMOUNT)
    service.ledger.code[FORWARDER] = MemoryConsumer(forwarder=ForwarderTerms())
    await publish(FORWARDER)
    await add("undelivered call", IN_PROGRESS, PAYOUT)
    await add("owed call", IN_PROGRESS, CallTerms(0).encode() + PAYOUT)
    await add("expired call", LOST, CallTerms(300).encode() + PAYOUT)
    await publish(FEED)
    await add("overtaken price", NOT_NEEDED, AMOUNT)
    await add("latest price", ACTED, AMOUNT, is_delivered=True)
    make_feed(service.ledger, FEED, len(expected))
    await publish(ZERO_ADDRESS)
    expected["without a consumer"] = ACTED
    await insurer.complete(await insurer.start(await insurer.emit()), RAINFALL, AMOUNT, AMOUNT)
    await publish(ZERO_ADDRESS)
    remote = add_destination(service)
    await add("value for Base", IN_PROGRESS, AMOUNT)
    await add("call for Base", IN_PROGRESS, CALL_ON_BASE)
    expected |= {"failed": LOST, "never started": LOST}
    await service.lose()
    await insurer.emit()
    await insurer.world.advance(2 * DAY)
    catch_up(remote, service)
    assert dict(zip(expected, await outcomes_anew(service), strict=True)) == expected

    await CHANGES[change](service, versions)
    reading = await read_anew(service)
    assert reading.account.is_complete is (change != "chain missing")
    for (name, before), entry in zip(expected.items(), reading.account.entries, strict=True):
        assert entry.outcome in ((IN_PROGRESS, LOST) if before is IN_PROGRESS else (before,)), (name, entry)


async def test_a_result_that_precedes_the_connection_of_its_published_consumer_must_be_delivered(service):
    await service.insurer.register(cover("rain", "pay", "report"))
    await run(service, AMOUNT)
    service.ledger.code[LATE] = MemoryConsumer(is_receiver=True)
    await service.insurer.set_consumer(PAY, LATE)
    assert await outcomes_anew(service) == [LOST]


async def test_the_removal_of_a_consumer_counts_only_for_the_executions_that_start_afterwards(service):
    insurer = service.insurer
    running = await insurer.start(await insurer.emit())
    await insurer.set_consumer(PAY, ZERO_ADDRESS)
    for execution in (running, await insurer.start(await insurer.emit())):
        await insurer.complete(execution, RAINFALL, AMOUNT, AMOUNT)
    assert await service.outcomes() == [LOST, ACTED]


@pytest.mark.parametrize("kind", ["PriceFeed", "FixedCall", None])
async def test_an_overtaken_result_is_lost_unless_its_consumer_needs_only_the_latest(service, kind):
    service.ledger.code[CONSUMER] = MemoryConsumer(is_receiver=True)
    if kind == "PriceFeed":
        make_feed(service.ledger, CONSUMER, 0)  # A CRE receiver does not count the executions.
    elif kind == "FixedCall":
        make_fixed_call(service.ledger, CONSUMER)
    await run(service, AMOUNT)
    await service.deliver(await run(service, AMOUNT), AMOUNT)
    assert [(each.outcome, each.reason) for each in await service.events()] == [
        (NOT_NEEDED, None) if kind else (LOST, Reason.CONSUMER_FAILED),
        (ACTED, None),
    ]


async def test_a_call_whose_consumer_is_removed_is_lost_but_cannot_be_dismissed_until_it_is_dropped(service):
    await run(service, PAYOUT)
    await service.insurer.set_consumer(PAY, ZERO_ADDRESS)
    (event,) = await service.events()
    assert (event.outcome, event.retry_command, event.dismiss_command) == (LOST, "", "")
    set_view(service.ledger, CONSUMER, "ResultForwarder", "notBefore", service.ledger.head.timestamp + 1)
    assert (await service.events())[0].dismiss_command


@pytest.mark.parametrize(
    ("end", "reason"),
    [
        ("reports expired", Reason.CALL_EXPIRED),
        ("ignoreEarlier", Reason.CONSUMER_FAILED),
        ("guard stopped", Reason.GUARD_STOPPED),
        ("guard resumed", Reason.GUARD_STOPPED),
        ("reports that never expire", None),
    ],
)
async def test_an_owed_call_can_be_dismissed_once_its_destination_can_no_longer_accept_it(
    service, end, reason
):
    await service.insurer.set_consumer(PAY, ZERO_ADDRESS)
    remote = add_destination(service)
    set_view(remote, REMOTE_DELIVERIES, "GuardedDeliveries", "guard", str(GUARD))
    set_view(remote, REMOTE_DELIVERIES, "RemoteDeliveries", "minStake", 1 if reason else None)
    await run(service, CallTerms(0).encode() + CALL_ON_BASE)
    await service.insurer.world.advance(29 * DAY)
    catch_up(remote, service)
    assert await outcomes_anew(service) == [IN_PROGRESS]
    if end == "ignoreEarlier":
        set_view(remote, CONSUMER, "ResultForwarder", "notBefore", remote.head.timestamp)
    elif end == "guard stopped":
        set_view(remote, GUARD, "Guard", "stopped", True)
    elif end == "guard resumed":
        set_view(remote, GUARD, "Guard", "resumedAt", remote.head.timestamp)
    else:
        await service.insurer.world.advance(2 * DAY)
        catch_up(remote, service)
    (event,) = (await read_anew(service)).account.entries
    assert (event.outcome, event.reason, bool(event.dismiss_command)) == (
        (LOST, reason, True) if reason else (IN_PROGRESS, Reason.DELIVERY_OVERDUE, False)
    )


async def test_a_feed_on_a_destination_chain_needs_no_overtaken_value(service):
    await service.insurer.set_consumer(PAY, ZERO_ADDRESS)
    remote = add_destination(service)
    await run(service, AMOUNT), await run(service, AMOUNT)
    make_feed(remote, CONSUMER, 2)
    catch_up(remote, service)
    assert await outcomes_anew(service) == [NOT_NEEDED, IN_PROGRESS]


@pytest.mark.parametrize("result", [AMOUNT, CALL_ON_BASE], ids=["value", "call"])
async def test_an_event_is_unread_if_the_network_file_lacks_a_chain_on_which_it_can_act(service, result):
    await service.insurer.set_consumer(PAY, ZERO_ADDRESS)
    add_destination(service)
    await service.insurer.fail(await service.insurer.start(await service.insurer.emit()), RAINFALL, result)
    await omit_destination(service, ())
    reading = await read_anew(service)
    assert [history.is_unread for history in reading.histories.values()] == [True]
    assert any(f"chain {BASE}" in gap for gap in reading.gaps)


@pytest.mark.parametrize(
    ("has_policy", "change"),
    [
        (False, "starter removed"),
        (False, "release"),
        *((True, each) for each in ("starter removed", "version retired", "guard stopped", "guard resumed")),
    ],
)
async def test_no_later_change_of_trust_settles_a_lost_upstream_result(service, has_policy, change):
    insurer, world, ledger = service.insurer, service.insurer.world, service.ledger
    owner, starter = world.admin.address, str(UNLISTED.address)
    await world.register_workflow(WorkflowDefinition("audit", (build_phase_definition("check"),)))
    trust = UpstreamTrust(POLICY, keccak(b"")) if has_policy else None
    awaited = AwaitedResult("cover", "pay").event(owner, world.chain.state_machine, trust)
    await world.send(
        build_create_for_events_call(insurer.schedules.address, owner, "audit", awaited, LIMITS, 10**18)
    )
    for view, value in {
        "guard": str(GUARD),
        "isTrusted": True,
        "listsStarters": True,
        "isStarter": False,
    }.items():
        set_view(ledger, POLICY, "TrustPolicy", view, value)
    set_view(ledger, POLICY, "TrustPolicy", "isStarter", True, starter)
    set_view(ledger, GUARD, "Guard", "requireRunning", 0)
    await service.call_deliveries("setStarter", starter, not has_policy)

    await insurer.complete(await world.execute(insurer.version, b"", UNLISTED), RAINFALL, PAYOUT)
    await insurer.complete(await world.execute(insurer.version, b"", THIRD_PARTY), RAINFALL, PAYOUT)
    await insurer.complete(await world.execute(insurer.version, b"other", UNLISTED), RAINFALL, PAYOUT)
    await world.advance(2 * DAY)
    expected = [LOST, NOT_NEEDED, NOT_NEEDED if has_policy else LOST]
    assert await service.outcomes("audit") == expected

    if change == "starter removed" and has_policy:
        set_view(ledger, POLICY, "TrustPolicy", "isStarter", False, starter)
        fields = {"starter": UNLISTED.address, "allowed": False}
        ledger.emit_log(POLICY, *load_contract("TrustPolicy").encode_log("StarterAllowed", fields))
    elif change == "starter removed":
        await service.call_deliveries("setStarter", starter, False)
    elif change == "version retired":
        set_view(ledger, POLICY, "TrustPolicy", "isTrusted", False)
    elif change == "release":
        await release(service, ())
    else:
        resumed_at = None if change == "guard stopped" else ledger.head.timestamp
        set_view(ledger, GUARD, "Guard", "requireRunning", resumed_at)
    assert await service.outcomes("audit") == await outcomes_anew(service, "audit") == expected
