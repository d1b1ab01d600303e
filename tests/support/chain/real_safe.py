"""A real Safe 1.4.1, from its published contracts: 2 of 3 owners, whose keys exist only in memory.

safe = await RealSafe.deploy(anvil)
answer = json.loads(run("workflow", "register", "w.py:w", "--safe", str(safe.address), "-o", "json").stdout)
await safe.execute_file(answer["batches"][0]["file"])
"""

import asyncio
import json
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from support.chain.transactions import transact
from support.folders import ROOT

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.contracts.create2 import FACTORY, SALT
from hourglass.chain.encoding.codec import Contract
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.storage_costs import read_storage_prices
from hourglass.common.keccak import keccak
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

ARTIFACTS = ROOT / "contracts/node_modules/@safe-global/safe-contracts/build/artifacts/contracts"
SAFE_FACTORY = Address.parse("0x914d7Fec6aaC8cd542e72Bca78B30650d45643d7")
"""The CREATE2 factory through which Safe deploys its contracts. It has the same code as `FACTORY`."""
NOBODY = str(ZERO_ADDRESS)


@cache
def published(path: str) -> Contract:
    artifact = json.loads((ARTIFACTS / f"{path}.sol" / f"{Path(path).name}.json").read_text("utf-8"))
    return Contract(artifact["abi"], bytes.fromhex(artifact["bytecode"][2:]))


def new_owners() -> tuple[Account, ...]:
    keys = [secrets.token_bytes(32) for _ in range(3)]
    return tuple(
        sorted((Account(address_of(key), key) for key in keys), key=lambda owner: bytes(owner.address))
    )


@dataclass(frozen=True)
class RealSafe:
    """A Safe on one chain. Anvil's last account relays its transactions."""

    chain: DevelopmentChain
    address: Address
    owners: tuple[Account, ...]
    multi_send: Address

    @classmethod
    async def deploy(
        cls, chain: DevelopmentChain, owners: tuple[Account, ...] | None = None, wei: int = 10**19
    ) -> RealSafe:
        """Deploy a Safe. With the `owners` of a Safe on another chain, it gets the same address."""
        owners = owners or new_owners()
        if await chain.request("eth_getCode", str(SAFE_FACTORY), "latest") == "0x":
            code = await chain.request("eth_getCode", str(FACTORY), "latest")
            await chain.request("anvil_setCode", str(SAFE_FACTORY), code)
        singleton, factory, multi_send = [
            await _deploy(chain, path)
            for path in ("Safe", "proxies/SafeProxyFactory", "libraries/MultiSendCallOnly")
        ]
        addresses = [str(owner.address) for owner in owners]
        setup = published("Safe").encode_call("setup", addresses, 2, NOBODY, b"", NOBODY, NOBODY, 0, NOBODY)
        creation = published("proxies/SafeProxyFactory").encode_call(
            "createProxyWithNonce", str(singleton), setup, 0
        )
        address = Address.parse((await _relay(chain, factory, creation))["logs"][0]["address"])
        await chain.fund(address, wei)
        return cls(chain, address, owners, multi_send)

    async def execute_file(self, file: Path | str) -> dict[str, Any]:
        """Execute a Transaction Builder file as the Safe's web app does, and return the JSON-RPC receipt."""
        batch = json.loads(await asyncio.to_thread(Path(file).read_text, "utf-8"))
        assert batch["chainId"] == str(self.chain.chain_id)
        assert batch["meta"]["createdFromSafeAddress"] == str(self.address)
        return await self.execute(
            [
                (Address.parse(call["to"]), int(call["value"]), bytes.fromhex(call["data"][2:]))
                for call in batch["transactions"]
            ]
        )

    async def execute(self, calls: Sequence[tuple[Address, int, bytes]]) -> dict[str, Any]:
        """Execute calls, given as (recipient, wei, data), in one transaction that two owners sign.

        Raises ChainError if it reverts.
        """
        (to, wei, data), operation = calls[0], 0
        if len(calls) > 1:
            packed = b"".join(
                b"\0" + bytes(to) + wei.to_bytes(32) + len(data).to_bytes(32) + data
                for to, wei, data in calls
            )
            data = published("libraries/MultiSendCallOnly").encode_call("multiSend", packed)
            to, wei, operation = self.multi_send, 0, 1
        fields = str(to), wei, data, operation, 0, 0, 0, NOBODY, NOBODY
        digest = await self._view("getTransactionHash", *fields, await self._view("nonce"))
        signatures = b"".join(owner.sign(digest) for owner in self.owners[1:])
        return await _relay(
            self.chain, self.address, published("Safe").encode_call("execTransaction", *fields, signatures)
        )

    async def _view(self, function: str, *arguments: Any) -> Any:
        call = {
            "to": str(self.address),
            "data": "0x" + published("Safe").encode_call(function, *arguments).hex(),
        }
        returned = await self.chain.request("eth_call", call, "latest")
        return published("Safe").decode_result(function, bytes.fromhex(returned[2:]))[0]


async def _deploy(chain: DevelopmentChain, path: str) -> Address:
    """Deploy one of Safe's contracts at the address that it has on public chains."""
    code = published(path).bytecode
    address = Address(keccak(b"\xff" + bytes(SAFE_FACTORY) + SALT + keccak(code))[-20:])
    if await chain.request("eth_getCode", str(address), "latest") == "0x":
        await _relay(chain, SAFE_FACTORY, SALT + code)
    return address


async def _relay(chain: DevelopmentChain, to: Address, data: bytes) -> dict[str, Any]:
    # `eth_accounts` also lists the unfunded accounts that earlier tests impersonated on a shared chain.
    sender = str(chain.accounts[-1].address)
    # Anvil lacks the key of the account that `DevelopmentChain.connect` creates.
    if not isinstance(chain, Anvil):
        await chain.request("anvil_impersonateAccount", sender)
    gas = (await read_storage_prices(chain.rpc)).gas_cap
    call = {"from": sender, "to": str(to), "data": "0x" + data.hex(), "gas": hex(gas)}
    await chain.request("eth_call", call, "latest")
    return await transact(chain.rpc, call)
