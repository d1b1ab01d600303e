"""Passwords and tokens in the bus's URL, at a real server."""

from pathlib import Path

import pytest
from pydantic import ValidationError

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.errors import BusError
from hourglass.localnet.nats_server import NatsServer
from hourglass.reasons import Reason

USERS = """authorization {users: [
  {user: agent, password: "tq4#Lm/8x"}, {user: "a@b.example", password: "p@ss,é"}, {user: earlier, password: "50%25off"}
]}"""


async def log_in(server: NatsServer, credentials: str) -> None:
    async with NatsBus.connect(BusConfig(url=f"nats://{credentials}@127.0.0.1:{server.port}")):
        pass


@pytest.mark.processes
async def test_a_password_is_accepted_percent_encoded_or_as_earlier_releases_sent_it(tmp_path: Path) -> None:
    async with NatsServer.start(tmp_path, more=USERS) as server:
        for credentials in ("agent:tq4%23Lm%2F8x", "a%40b.example:p%40ss%2C%C3%A9", "earlier:50%25off"):
            await log_in(server, credentials)
        with pytest.raises(BusError, match=r"password or token in `bus\.url`") as raised:
            await log_in(server, "agent:s3cr3t%23")
    assert raised.value.reason is Reason.BUS_DENIED
    assert "s3cr3t" not in str(raised.value)


@pytest.mark.processes
async def test_a_percent_encoded_token_is_accepted(tmp_path: Path) -> None:
    async with NatsServer.start(tmp_path, more='authorization {token: "a/b+c="}') as server:
        await log_in(server, "a%2Fb%2Bc%3D")


@pytest.mark.parametrize("password", ["tq4#Lm", "12/8x", "a?b", "a,b"])
def test_a_reserved_character_in_a_password_is_rejected_with_the_remedy(password: str) -> None:
    with pytest.raises(ValidationError, match="percent-encode"):
        BusConfig(url=f"nats://agent:{password}@bus.example.org:4222")
