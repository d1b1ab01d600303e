"""Deploys and calls contracts with Foundry and JSON-RPC, as a contract's author does."""

import json
import os
import shlex
import subprocess
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from eth_abi.abi import decode, encode
from eth_hash.auto import keccak
from support.chain.transactions import transact_blocking
from support.folders import ROOT
from support.waiting import TIMEOUT_S

from hourglass.workflow.encoding.abi_signatures import parse_function_signature

CONTRACTS = ROOT / "contracts"
COMPILER = {"FOUNDRY_SOLC": str(CONTRACTS / "solc"), "FOUNDRY_OFFLINE": "true"}
"""The variables that make Foundry use this checkout's compiler instead of downloading one."""


def forge() -> Path:
    """Return the path of the forge that npm installed."""
    (found,) = CONTRACTS.glob("node_modules/@foundry-rs/forge-*/bin/forge")
    return found


@dataclass(frozen=True, slots=True)
class Author:
    """A contract author whose account anvil has unlocked."""

    rpc_url: str
    account: str = "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266"
    """Anvil's first account, which also administers a local network."""

    def create(self, folder: Path, contract: str, *arguments: str) -> str:
        """Deploy `FILE.sol:NAME`, and return its address. Foundry writes its output to `folder`."""
        command = [forge(), "create", contract, "--json", "--broadcast", "--rpc-url", self.rpc_url]
        command += ["--unlocked", "--from", self.account]
        finished = subprocess.run(
            [*command, *(("--constructor-args", *arguments) if arguments else ())],
            cwd=folder,
            env={**os.environ, **COMPILER},
            capture_output=True,
            text=True,
            timeout=2 * TIMEOUT_S,
            check=False,
        )
        assert finished.returncode == 0, finished.stdout + finished.stderr
        return str(json.loads(finished.stdout)["deployedTo"])

    def send(self, to: str, function: str, *arguments: object) -> None:
        """Send a transaction, and wait until it is mined."""
        call = {"from": self.account, "to": to, "data": _data(function, arguments)}
        transact_blocking(self._request, call)

    def read(self, to: str, function: str, *arguments: object) -> Any:
        """Call a view function and return its result as an unsigned integer."""
        reply = self._request("eth_call", {"to": to, "data": _data(function, arguments)}, "latest")
        (number,) = decode(["uint256"], bytes.fromhex(reply[2:]))
        return number

    def set_balance(self, account: str, wei: int) -> None:
        """Give an account this balance."""
        self._request("anvil_setBalance", account, hex(wei))

    def count_reverted_transactions(self) -> int:
        """Return the number of mined transactions that have reverted."""
        blocks = map(hex, range(int(self._request("eth_blockNumber"), 16) + 1))
        return sum(
            each["status"] != "0x1"
            for block in blocks
            for each in self._request("eth_getBlockReceipts", block)
        )

    def cast(self, line: str) -> int | None:
        """Perform a guide's `cast call`, or its `cast send` with `bytes` arguments. The tests do not install cast."""
        program, action, to, function, *words = shlex.split(line, comments=True)
        assert program == "cast"
        if action == "call":
            assert words == ["--rpc-url", self.rpc_url]
            return int(self.read(to, function[: function.index(")") + 1]))
        options = ["--rpc-url", self.rpc_url, "--unlocked", "--from", self.account]
        assert (action, words[-len(options) :]) == ("send", options)
        self.send(to, function, *(bytes.fromhex(word.removeprefix("0x")) for word in words[: -len(options)]))
        return None

    def _request(self, method: str, *parameters: object) -> Any:
        body = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
        request = urllib.request.Request(
            self.rpc_url, json.dumps(body).encode(), {"Content-Type": "application/json"}
        )
        with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
            reply = json.load(response)
        assert "result" in reply, reply
        return reply["result"]


def _data(function: str, arguments: tuple[object, ...]) -> str:
    types = parse_function_signature(function).input_types
    selector = keccak(function.encode())[:4]
    return "0x" + (selector + encode(types, arguments)).hex()
