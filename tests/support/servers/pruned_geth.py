"""Runs go-ethereum in development mode, with its default pruning and mocks of EigenLayer's contracts."""

import asyncio
import json
import subprocess
import time
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from support.chain.transactions import enqueue
from support.folders import ROOT
from support.system_tools import unavailable
from support.waiting import TIMEOUT_S, eventually

from hourglass.avs.deployment import KEYS, MANAGER, PERMISSIONS, TABLE_REGISTRY
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.http import open_rpc
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.errors import ChainError
from hourglass.localnet.deployment import ECDSA_TABLE
from hourglass.localnet.nats_server import free_port
from hourglass.localnet.rehearsal import BN254_TABLES
from hourglass.runtime.process_group import child_process_group, stop_process
from hourglass.workflow.identifiers import Address

GETH = ROOT / ".setup" / "geth"
CHAIN_ID, GAS_LIMIT = 1337, 60_000_000
DEVELOPER = "0x71562b71999873DB5b286dF957af199Ec94617F7"
"""The account that geth unlocks in development mode."""


@dataclass
class Geth:
    rpc: RpcConnection

    async def wait_for(self, method: str, *parameters: Any) -> Any:
        """Return a request's first result. geth fails requests while it starts and while it indexes transactions."""
        result = None

        async def has_result() -> bool:
            nonlocal result
            with suppress(ChainError, RpcRefusedError):
                result = await self.rpc.request(method, *parameters)
            return result is not None

        await eventually(has_result, method)
        return result

    async def send(self, to: str | None, data: bytes) -> Any:
        sent = await enqueue(self.rpc, {"from": DEVELOPER, "to": to, "data": "0x" + data.hex()})
        receipt = await self.wait_for("eth_getTransactionReceipt", sent)
        assert receipt["status"] == "0x1"
        return receipt

    async def deploy(self, contract: Contract | str, *arguments: Any) -> str:
        abi = load_contract(contract) if isinstance(contract, str) else contract
        return str(
            Address.parse((await self.send(None, abi.encode_creation_code(*arguments)))["contractAddress"])
        )

    async def view(self, abi: Contract, to: str, *call: Any, block: str = "latest") -> Any:
        data = await self.rpc.request(
            "eth_call", {"to": to, "data": "0x" + abi.encode_call(*call).hex()}, block
        )
        return abi.decode_result(call[0], bytes.fromhex(data[2:]))[0]

    async def deploy_eigenlayer(self) -> dict[str, str]:
        """Return the `eigenlayer` section of an AVS file."""
        controller = await self.deploy(PERMISSIONS)
        manager = await self.deploy(MANAGER, controller)
        keys = await self.deploy(KEYS, manager)
        registry = await self.deploy(TABLE_REGISTRY, keys, [CHAIN_ID])
        return {
            "bn254_verifier": await self.deploy(BN254_TABLES, DEVELOPER),
            "ecdsa_verifier": await self.deploy(ECDSA_TABLE, DEVELOPER),
            "permission_controller": controller,
            "key_registrar": keys,
            **dict.fromkeys(("allocation_manager", "delegation_manager"), manager),
            **dict.fromkeys(
                ("cross_chain_registry", "bn254_table_calculator", "ecdsa_table_calculator"), registry
            ),
        }


def _initialize(folder: Path, funded: Iterable[str]) -> None:
    genesis = json.loads(subprocess.check_output([GETH, "--dev", "dumpgenesis"]))
    genesis["config"].pop("bogotaTime", None)  # No public chain has this fork.
    genesis |= {"gasLimit": hex(GAS_LIMIT), "timestamp": hex(int(time.time()))}
    genesis["alloc"] |= {account[2:].lower(): {"balance": hex(10**22)} for account in (DEVELOPER, *funded)}
    folder.mkdir()
    (file := folder / "genesis.json").write_text(json.dumps(genesis))
    subprocess.run([GETH, "--verbosity=1", "--datadir", folder, "init", file], check=True)


@asynccontextmanager
async def start_geth(folder: Path, funded: Iterable[str]) -> AsyncIterator[Geth]:
    """Start a node without peers that mines one block per second."""
    if not GETH.exists():
        unavailable("go-ethereum is not built: install Go, and run `make .setup/geth`")
    await asyncio.to_thread(_initialize, folder, funded)
    port = await free_port()
    options = (
        "--dev --dev.period=1 --nodiscover --maxpeers=0 --nat=none --ipcdisable --authrpc.port=0 --cache=256 "
        f"--verbosity=1 --miner.gaslimit={GAS_LIMIT} --miner.gasprice=1000000 "
        f"--http --http.addr=127.0.0.1 --http.port={port}"
    )
    process = await asyncio.create_subprocess_exec(
        GETH, "--datadir", folder, *options.split(), process_group=child_process_group()
    )
    try:
        async with open_rpc(f"http://127.0.0.1:{port}", TIMEOUT_S) as rpc:
            await (geth := Geth(rpc)).wait_for("eth_chainId")
            yield geth
    finally:
        await stop_process(process)
