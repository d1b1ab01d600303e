"""A node with a .creds file, at a real server that knows its nodes by their accounts' JWTs."""

import base64
import json
import secrets
import time
from pathlib import Path
from typing import Any

import nkeys
import pytest
from support.waiting import TIMEOUT_S

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.port import StreamSpec
from hourglass.localnet.nats_server import NatsServer

WORK = StreamSpec("WORK", ("work.>",), 3_600, 2**20, 2**16)
UNLIMITED = {"subs": -1, "data": -1, "payload": -1, "conn": -1, "leaf": -1, "imports": -1, "exports": -1}
STORES = {"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1}


def new_key(prefix: int) -> tuple[Any, str]:
    seed = nkeys.encode_seed(secrets.token_bytes(32), prefix)
    return nkeys.from_seed(seed), seed.decode()


def jwt(issuer: Any, subject: Any, name: str, **claims: Any) -> str:
    """Signed by the issuer, as NATS has them (ADR-14)."""

    def part(fields: dict[str, Any] | bytes) -> str:
        data = fields if isinstance(fields, bytes) else json.dumps(fields).encode()
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    said = {
        "jti": secrets.token_hex(8),
        "iat": int(time.time()),
        "iss": issuer.public_key.decode(),
        "sub": subject.public_key.decode(),
        "name": name,
        "nats": claims | {"version": 2},
    }
    text = f"{part({'typ': 'JWT', 'alg': 'ed25519-nkey'})}.{part(said)}"
    return f"{text}.{part(issuer.sign(text.encode()))}"


@pytest.mark.processes
async def test_a_node_goes_on_with_its_last_credentials_while_the_file_is_incomplete(tmp_path: Path) -> None:
    operator, _ = new_key(nkeys.PREFIX_BYTE_OPERATOR)
    account, _ = new_key(nkeys.PREFIX_BYTE_ACCOUNT)
    system, _ = new_key(nkeys.PREFIX_BYTE_ACCOUNT)
    user, seed = new_key(nkeys.PREFIX_BYTE_USER)
    accounts = {
        keys.public_key.decode(): jwt(operator, keys, name, type="account", limits=UNLIMITED | stores)
        for keys, name, stores in ((account, "hourglass", STORES), (system, "system", {}))
    }
    known = "\n".join(f"  {key}: {token}" for key, token in accounts.items())
    more = (
        f"operator: {jwt(operator, operator, 'operator', type='operator')}\nresolver: MEMORY\n"
        f"system_account: {system.public_key.decode()}\nresolver_preload: {{\n{known}\n}}\n"
    )
    creds = tmp_path / "node.creds"
    token = jwt(account, user, "node", type="user", subs=-1, data=-1, payload=-1)
    complete = (
        f"-----BEGIN NATS USER JWT-----\n{token}\n------END NATS USER JWT------\n\n"
        f"-----BEGIN USER NKEY SEED-----\n{seed}\n------END USER NKEY SEED------\n"
    )
    creds.write_text(complete)
    async with NatsServer.start(tmp_path, more=more) as server:
        config = BusConfig(url=server.url, credentials_file=creds, publish_timeout_s=TIMEOUT_S)
        async with NatsBus.connect(config) as bus:
            await bus.ensure_streams((WORK,))
            await bus.publish("work.1", b"before")
            creds.write_text(complete[:40])
            await server.stop()
            await server.start_process()
            await bus.publish("work.2", b"after")
