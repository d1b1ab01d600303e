"""Recognizes this release's fee vault, and finds out whether the AVS is about to switch to it.

Only a CREATE2 address proves a contract's code, immutables and initial storage, so no other evidence counts.
"""

import re

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.contracts.roles import ROLES, logs_since_start, role_holders
from hourglass.chain.contracts.timelock import Timelock
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import CONTRACT, AtCostVault
from hourglass.chain.fees.numbered_vaults import read_numbered_vaults
from hourglass.chain.fees.terms import Terms
from hourglass.workflow.identifiers import Address

PUSHED_ADDRESS = re.compile(rb"(?=\x7f\0{12}(.{20}))", re.DOTALL)
"""An immutable address in runtime code, which is the operand of a PUSH32."""


async def list_latest_addresses(vault: AtCostVault) -> list[Address]:
    """Return the addresses that this release's vault could have for the same state machine. Raises ChainError.

    The key registrar is an argument of the vault's last module, and has no getter. Each address in that module's code
    therefore gives a candidate. All of them run this release's code.
    """
    chain = vault.chain
    machine = vault.chain.state_machine

    def address_of(name: str, *arguments: Address) -> Address:
        return compute_create2_address(load_contract(name).encode_creation_code(machine, *arguments))

    if not (modules := await chain.view_or_none(vault.contract, vault.address, "modules")):
        return []
    pushed = dict.fromkeys(map(Address, PUSHED_ADDRESS.findall(await chain.code(modules[-1]))))
    starts = address_of("VaultStarts")
    recounts = address_of("VaultRecounts")
    registrars = (address for address in pushed if address != machine and any(address[:4]))
    return [address_of(CONTRACT, starts, recounts, address_of("VaultPayouts", keys)) for keys in registrars]


async def is_latest_vault(vault: AtCostVault) -> bool:
    """Return True if the vault is this release's build for the chain's state machine. Raises ChainError."""
    return vault.address in await list_latest_addresses(vault)


async def find_successor(chain: EvmChain) -> AtCostVault | None:
    """Return this release's vault if it is deployed, and the state machine uses another at-cost vault.

    Anyone can deploy it, so its existence says nothing about the owner's plans. Raises ChainError.
    """
    if (current := await AtCostVault.current(chain)) is None:
        return None
    addresses = await list_latest_addresses(current)
    for address in () if current.address in addresses else addresses:
        if await chain.has_code(address):
            return AtCostVault(chain, address)
    return None


async def find_next_vault(chain: EvmChain) -> AtCostVault | None:
    """Return the successor if the AVS's owner has scheduled the switch to it, or has set its terms.

    An owner without a timelock can announce a switch only in the second way. Raises ChainError.
    """
    if (successor := await find_successor(chain)) is None:
        return None
    if await successor.terms() != Terms() and successor.address not in await read_numbered_vaults(chain):
        return successor
    switch = chain.state_machine, chain.machine.encode_call("setFeeVault", successor.address)
    for _, admin in await role_holders(chain, ROLES["admin"]):
        if (timelock := await Timelock.find(chain, admin)) is None:
            continue
        logs = await logs_since_start(chain, admin, (timelock.contract.event_topic("CallScheduled"),))
        for operation in await timelock.open_operations(logs):
            if any((call.to, call.data) == switch for call in operation.calls):
                return successor
    return None
