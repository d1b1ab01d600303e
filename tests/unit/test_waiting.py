"""The helpers with which other tests wait, and the address that they use for a server that is down."""

import asyncio
import socket

import pytest
from support.closed_port import CLOSED_PORT
from support.waiting import eventually, eventually_blocking, on_virtual_time


@on_virtual_time
async def test_eventually_returns_the_first_true_value_of_a_plain_or_async_condition():
    values = [None, 0, "plain", "", "async"]

    async def pop():
        return values.pop(0)

    assert await eventually(lambda: values.pop(0)) == "plain"
    assert await eventually(pop) == "async"


@pytest.mark.parametrize("condition", [bool, lambda: asyncio.Event().wait()], ids=["false", "hung"])
@on_virtual_time
async def test_eventually_fails_with_details_at_its_timeout(condition):
    with pytest.raises(pytest.fail.Exception, match=r"3600 s for a block\.\nthe log"):
        await eventually(condition, "a block", timeout_s=3_600, details=lambda: "the log")
    assert asyncio.get_running_loop().time() == 3_600


@on_virtual_time
async def test_eventually_propagates_a_timeout_of_the_condition():
    with pytest.raises(TimeoutError):
        await eventually(lambda: asyncio.wait_for(asyncio.Event().wait(), 1))


def test_blocking_form_returns_the_value_or_fails():
    assert eventually_blocking([7, None].pop) == 7
    with pytest.raises(pytest.fail.Exception, match="a block"):
        eventually_blocking(bool, "a block", timeout_s=0)


def test_closed_port_refuses_connections_and_cannot_be_taken():
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", CLOSED_PORT))
    with socket.socket() as server, pytest.raises(OSError, match="in use"):
        server.bind(("127.0.0.1", CLOSED_PORT))
