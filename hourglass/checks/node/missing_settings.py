"""Warns if the network has a `Deliveries` or `Schedules` contract that an agent's settings do not list.

The state machine does not store the addresses of these contracts. The check therefore tries the addresses that this
project's tools would use, and may miss a contract.

Anyone can deploy such a contract, so a contract found this way may be untrusted. The warning tells the operator to take
the address from the network file.
"""

from collections.abc import AsyncIterator
from functools import partial
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import builds_of
from hourglass.chain.contracts.create2 import FACTORY, compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.encoding import compute_create_address
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.results import CheckResult, warns
from hourglass.errors import ChainError
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

NEXT_NONCES = 16
"""How many nonces of the deploying account to try when searching for `Deliveries` and `Schedules`.

A contract's address depends on the deployer's nonce. The deployment scripts create both contracts within this many
transactions after the state machine.
"""
NEXT_BLOCKS = 32
"""How many blocks to search for both contracts, from the state machine's creation by the CREATE2 factory on."""
SALT_BYTES = 32
IDENTIFYING_CALLS: dict[str, tuple[Any, ...]] = {
    "Deliveries": ("startsFor", ZERO_ADDRESS, ZERO_ADDRESS),
    "Schedules": ("timedSchedule",),
}
"""For each contract, a view call that no other extension contract supports. Used to detect the contract's type."""


async def check_missing_contract_settings(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Warn about each `Deliveries` or `Schedules` contract that is deployed but missing from the `chain` settings."""
    config = resources.network_settings.chain
    missing = [name for name in IDENTIFYING_CALLS if getattr(config, name.lower()) is None]
    if not missing:
        return
    chain = resources.chain.get()
    candidates = [
        build.create2_address(str(chain.state_machine))
        for name in missing
        for build in reversed(builds_of(name))
    ]
    if config.reports is not None:
        reports = Address.parse(config.reports)
        if deliveries := await chain.view_or_none(load_contract("Reports"), reports, "deliveries"):
            candidates.append(deliveries)
    candidates += await _candidate_contract_addresses(chain)
    deployed = [address for address in dict.fromkeys(candidates) if await chain.has_code(address)]
    for name in missing:
        for address in deployed:
            read = partial(chain.view_or_none, load_contract(name), address)
            if (
                await read("machine") == chain.state_machine
                and await read(*IDENTIFYING_CALLS[name]) is not None
            ):
                setting = config.format_setting_name(name.lower())
                message = f"{setting} is not set, but {address} is a `{name}` contract of this state machine."
                advice = (
                    f"Copy {setting} from the network file, or the agent may reject authorized executions."
                )
                yield warns(message, advice=advice)
                break


async def _candidate_contract_addresses(chain: EvmChain) -> list[Address]:
    """Return the addresses at which the state machine's deployer may have created its next contracts."""
    first = hex(await chain.start_block())
    query = {"address": str(chain.state_machine), "fromBlock": first, "toBlock": first}
    try:
        logs = await chain.request("eth_getLogs", query)
        creation = await chain.request("eth_getTransactionByHash", logs[0]["transactionHash"])
        deployer = Address.parse(creation["from"])
        nonce = int(creation["nonce"], 16)
        if creation["to"] and Address.parse(creation["to"]) == FACTORY:
            return await _find_factory_creations(chain, deployer)
    except ChainError, LookupError, TypeError, ValueError:
        # An agent's endpoint may have pruned old logs or transactions.
        return []
    return [compute_create_address(deployer, nonce + offset) for offset in range(1, NEXT_NONCES + 1)]


async def _find_factory_creations(chain: EvmChain, deployer: Address) -> list[Address]:
    """Return the deployer's next CREATE2 contracts whose constructor takes the state machine. Raises ChainError.

    Their addresses depend on a salt and a guard, which an agent's settings may not reveal.
    """
    first = await chain.start_block()
    head = (await chain.head()).number
    creations: list[Address] = []
    for number in range(first, min(first + NEXT_BLOCKS, head + 1)):
        block = await chain.request("eth_getBlockByNumber", hex(number), True)
        for sent in block["transactions"]:
            if sent.get("to") and (Address.parse(sent["from"]), Address.parse(sent["to"])) == (
                deployer,
                FACTORY,
            ):
                data = bytes.fromhex(sent["input"].removeprefix("0x"))
                if bytes(chain.state_machine) in data:
                    creations.append(compute_create2_address(data[SALT_BYTES:], data[:SALT_BYTES]))
        if len(creations) >= len(IDENTIFYING_CALLS):
            break
    return creations
