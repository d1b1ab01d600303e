"""The agent's work on a confined process's bytes is bounded, and charged to the author."""

import asyncio
import json
import os
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from agent.host.client import Host
from agent.host.messages import HostSettings
from agent.performers.python_calls import CallServer
from agent.performers.python_messages import Message, ServiceCall
from agent.sandbox.metering import PIPE_READ_COST_S, metered, open_metered_pipe
from agent.sandbox.quota import Quota
from hourglass.runtime.cpu_budget import CpuBudget, Steps
from hourglass.runtime.remote_reads import serve_chain_read
from hourglass.secrets.known import KnownSecrets, Secret


async def test_invalid_chain_read_is_not_quoted() -> None:
    assert await serve_chain_read(AsyncMock(), [["a"]]) == await serve_chain_read(AsyncMock(), ["b"])


async def test_pipe_reads_are_charged_and_paced() -> None:
    quota = Mock(event_loop=Mock(wait_s=0.05))
    read_end, write_end = os.pipe()
    reader, transport = await open_metered_pipe(read_end, quota)
    transport.pause_reading = Mock(wraps=transport.pause_reading)
    os.write(write_end, b"a")
    assert await reader.read(9) == b"a"
    quota.charge_cpu.assert_called_once_with(PIPE_READ_COST_S)
    transport.pause_reading.assert_called_once_with()
    os.write(write_end, b"b")
    os.close(write_end)
    assert await reader.read() == b"b"
    transport.close()


async def test_serving_a_call_is_charged(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, quota = Mock(return_value=0), Mock(event_loop=CpuBudget())
    monkeypatch.setattr("agent.sandbox.metering.time", Mock(thread_time=clock))

    async def service(arguments: object) -> Message:
        clock.return_value += 1
        await asyncio.sleep(0)
        clock.return_value += 2
        return {}

    server = CallServer(Mock(), AsyncMock(), {}, quota)
    with server.serving(1, {"service": service}) as calls:
        server.begin(ServiceCall(1, 0, "service", None), 1)
        await asyncio.gather(*calls.tasks)
    assert [charge.args for charge in quota.charge_cpu.call_args_list] == [(1, 0), (2, 0)]


async def test_decoding_a_handlers_rpc_response_is_charged(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, quota = Mock(return_value=0), Mock(event_loop=CpuBudget())
    monkeypatch.setattr("agent.sandbox.metering.time", Mock(thread_time=clock))

    def decode(_: str) -> Message:
        clock.return_value += 3
        return {}

    monkeypatch.setattr("agent.host.client.parse_json", decode)
    host = Host(HostSettings())
    host.supervisor = Mock(use=lambda: nullcontext(Mock(call=AsyncMock(return_value="{}"))))
    server = CallServer(Mock(), AsyncMock(), {}, quota)
    with server.serving(1, {"chain": host.request_rpc}) as calls:
        server.begin(ServiceCall(1, 0, "chain", "eth_call"), 1)
        await asyncio.gather(*calls.tasks)
    assert sum(charge.args[0] for charge in quota.charge_cpu.call_args_list) == 3


async def test_rpc_response_is_charged_whichever_code_requested_it() -> None:
    account = Quota(event_loop=CpuBudget(1e-6))
    host = Host(HostSettings(), account=account)
    logs = [{"topics": ["0x01"], "data": "0x"}] * 10_000
    host.supervisor = Mock(use=lambda: nullcontext(Mock(call=AsyncMock(return_value=json.dumps(logs)))))
    assert await host.request_rpc("eth_getLogs") == logs
    assert account.event_loop.wait_s


async def test_search_inside_a_metered_step_is_charged_once(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = Mock(side_effect=[0, 100, 300, 400])
    monkeypatch.setattr("agent.sandbox.metering.time", Mock(thread_time=clock))
    account = CpuBudget(0.5, clock)
    known = KnownSecrets(account)
    known.register("key", [Secret("a1b2c3d4e5")])

    async def check_result() -> None:
        known.find_leaked_secret_source(b"an ordinary result")

    await metered(check_result(), Quota(event_loop=account))
    assert (account.measured_s, account.wait_s) == pytest.approx((200, 800), abs=5)


async def test_work_stops_when_the_budget_is_spent() -> None:
    done: list[int] = []

    def hour_long_steps() -> Steps[None]:
        for step in range(3):
            done.append(step)
            yield

    work = asyncio.create_task(CpuBudget(cpu_clock=lambda: 3600 * len(done)).run(hour_long_steps()))
    for _ in range(20):
        await asyncio.sleep(0)
    work.cancel()
    await asyncio.wait([work])
    assert done == [0]


async def test_refunds_do_not_accumulate_as_credit() -> None:
    account = CpuBudget(0.5)
    account.charge(-1_000)
    account.charge(100)
    assert account.wait_s == pytest.approx(200, abs=5)
