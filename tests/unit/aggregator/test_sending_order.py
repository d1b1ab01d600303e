"""The order in which an account's transactions are sent."""

import asyncio

import pytest

from aggregator.sending.sending_order import MAX_UNSPONSORED_IN_FLIGHT, MAX_YIELD_S, SendingOrder
from hourglass.chain.calls import Call, CallContract, CheckPhaseTimeout, Receipt
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address, BlockNumber, TxHash

FEED = Address(b"\xfe" * 20)
TX = TxHash(b"\x07" * 32)


def test_certificates_go_first_but_not_for_ever() -> None:
    async def main() -> list[tuple[str, float]]:
        done: list[tuple[str, float]] = []
        clock = asyncio.get_running_loop().time

        async def send(call: Call, _cause: TransactionCause) -> Receipt:
            assert isinstance(call, CallContract)
            if call.value_wei:
                await asyncio.sleep(call.value_wei)
            done.append((call.data.decode(), clock()))
            if call.data == b"refused":
                raise RevertedError(Reason.CALL_REFUSED, "")
            return Receipt(TX, BlockNumber(0), True, 1, 1, ())

        order = SendingOrder(send)
        async with asyncio.TaskGroup() as group:
            group.create_task(order.send_urgent(CallContract(FEED, b"certificate", 3)))
            await asyncio.sleep(0)
            group.create_task(order.send_deferred(CallContract(FEED, b"delivery")))
        with pytest.raises(RevertedError):
            await order.send_urgent(CallContract(FEED, b"refused"))
        async with asyncio.TaskGroup() as group:
            group.create_task(order.send_urgent(CallContract(FEED, b"stuck", 100)))
            await asyncio.sleep(0.01)
            group.create_task(order.send_deferred(CallContract(FEED, b"patient")))
        return done

    done = run_simulated(main, 1)
    assert [name for name, _ in done] == ["certificate", "delivery", "refused", "patient", "stuck"]
    times = dict(done)
    assert MAX_YIELD_S <= times["patient"] - times["refused"] < 2 * MAX_YIELD_S


def test_a_flood_of_strangers_waits_for_all_others_and_comes_a_few_at_a_time() -> None:
    async def main() -> tuple[list[bytes], int]:
        done: list[bytes] = []
        under_way = most = 0

        async def send(call: Call, cause: TransactionCause) -> Receipt:
            nonlocal under_way, most
            assert isinstance(call, CallContract)
            if cause is TransactionCause.STRANGER:
                under_way += 1
                most = max(most, under_way)
            await asyncio.sleep(1)
            under_way -= cause is TransactionCause.STRANGER
            done.append(call.data)
            return Receipt(TX, BlockNumber(0), True, 1, 1, ())

        async def cause_of(call: Call) -> TransactionCause:
            return (
                TransactionCause.STRANGER if call == CallContract(FEED, b"free") else TransactionCause.CREATOR
            )

        order = SendingOrder(send, cause_of)
        async with asyncio.TaskGroup() as group:
            group.create_task(order.send_deferred(CallContract(FEED, b"delivery")))
            await asyncio.sleep(0.1)
            for _ in range(3 * MAX_UNSPONSORED_IN_FLIGHT):
                group.create_task(order.send_urgent(CallContract(FEED, b"free")))
            await asyncio.sleep(0.1)
            group.create_task(order.send_urgent(CallContract(FEED, b"certificate")))
        return done, most

    done, most = run_simulated(main, 1)
    assert done[:2] == [b"delivery", b"certificate"]
    assert len(done) == 2 + 3 * MAX_UNSPONSORED_IN_FLIGHT
    assert most == MAX_UNSPONSORED_IN_FLIGHT


def test_waiting_calls_are_sent_in_arrival_order() -> None:
    """A consumer written for CRE refuses a result that is older than its latest."""

    async def main() -> list[bytes]:
        done: list[bytes] = []

        async def send(call: Call, _cause: TransactionCause) -> Receipt:
            assert isinstance(call, CallContract)
            await asyncio.sleep(call.value_wei)
            done.append(call.data)
            return Receipt(TX, BlockNumber(0), True, 1, 1, ())

        order = SendingOrder(send)
        async with asyncio.TaskGroup() as group:
            group.create_task(order.send_urgent(CallContract(FEED, b"certificate", 1)))
            for number in range(5):
                await asyncio.sleep(0.03)
                group.create_task(order.send_deferred(CallContract(FEED, b"%d" % number)))
        return done

    assert run_simulated(main, 1) == [b"certificate", b"0", b"1", b"2", b"3", b"4"]


def test_a_timeout_waits_for_results_and_deliveries_but_not_for_ever() -> None:
    async def main(mining_s: float) -> list[tuple[str, float]]:
        sent = []

        async def send(call: Call, _cause: TransactionCause) -> Receipt:
            sent.append((type(call).__name__, round(asyncio.get_running_loop().time())))
            await asyncio.sleep(mining_s)
            return Receipt(TX, BlockNumber(0), True, 1, 1, ())

        order = SendingOrder(send)
        async with asyncio.TaskGroup() as group:
            group.create_task(order.send_deferred(CallContract(FEED, b"delivery")))
            await asyncio.sleep(0.01)
            group.create_task(order.send_urgent(CheckPhaseTimeout(bytes(32), 0)))
            await asyncio.sleep(2)
            group.create_task(order.send_urgent(CallContract(FEED, b"certificate")))
        return sent

    results = [("CallContract", 0), ("CallContract", 2)]
    assert run_simulated(lambda: main(3), 1) == [*results, ("CheckPhaseTimeout", 5)]
    assert run_simulated(lambda: main(100), 1) == [*results, ("CheckPhaseTimeout", MAX_YIELD_S)]
