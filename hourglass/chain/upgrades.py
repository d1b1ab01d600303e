"""The code behind a state machine's proxy: which one is there, what may follow it, and who may replace it."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from hourglass.chain import decoding
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.create2 import address_of_creation
from hourglass.chain.endpoints.block_ranges import in_ranges, wide_ranges
from hourglass.chain.port import Block, ChainLog
from hourglass.chain.transactions.storage_costs import guess_storage_prices
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, ZERO_ADDRESS, Address, BlockNumber

SLOT = int.from_bytes(keccak(b"eip1967.proxy.implementation"), "big") - 1
"""Where the proxy keeps the implementation's address (ERC-1967)."""
MACHINE, PARTS = "WorkflowStateMachine", ("WorkflowRegistry", "TriggerConditions")
"""The implementation, and the contracts that it calls."""
TRUE = (1).to_bytes(WORD_BYTES, "big")
VERSIONS = ("0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0")
"""All that `version()` has ever answered. Each reads what those before it have stored, not the reverse."""
STORED_AS = {"0.5.0": "0.4.0", "0.6.0": "0.4.0"}
"""Versions that store everything as an earlier one did, so that both read each other's."""
WITH_NUMBERED_VAULTS = "0.4.0"
"""From this version on, `setFeeVault` gives a vault a number, which saves each execution storage."""
GAS_OF_CREATION, GAS_OF_BYTE, GAS_OF_UPGRADE = 60_000, 20, 100_000
"""Deploying a contract costs the second for each byte of creation code, besides storing it."""
READ_ALIKE = ("Upgraded", "Initialized", "Paused", "Unpaused", "RoleGranted", "RoleRevoked")
"""Events about storage that all versions have in common."""


@dataclass(frozen=True, slots=True)
class Implementation:
    """An implementation with what its `version()` answers."""

    address: Address
    version: str


@dataclass(frozen=True, slots=True)
class UpgradeHistory:
    """What the state machine's events say about upgrades."""

    upgraders: tuple[Address, ...]
    """The accounts with UPGRADER_ROLE."""
    implementations: tuple[Address, ...]
    """All implementations so far, the present one last."""
    latest: BlockNumber
    """The block of the latest upgrade."""


@dataclass(frozen=True, slots=True)
class UpgradePlan:
    """An upgrade to do."""

    now: Implementation
    then: Implementation | None
    """None: the state machine has it already."""
    former: Implementation | None
    """The one before the present one."""
    upgraders: tuple[Address, ...]
    missing: Mapping[str, bytes]
    """Contracts to deploy first, by name: their creation code."""
    obstacle: str
    """Why it must not be done; empty if it may."""

    @property
    def is_one_way(self) -> bool:
        """Can the present version not read what the new one stores?"""
        return self.then is not None and is_older(self.now, self.then.version)

    async def gas(self, chain: EvmChain) -> int:
        """About what all transactions use."""
        of_byte = GAS_OF_BYTE + (await guess_storage_prices(chain.rpc)).code_byte
        return GAS_OF_UPGRADE + sum(GAS_OF_CREATION + of_byte * len(code) for code in self.missing.values())

    async def call(self, chain: EvmChain, by: Address) -> CallContract:
        """The call that replaces the implementation; with it the fee vault gets its number, if `by` may do that."""
        assert self.then is not None
        data = b""
        if is_older(self.now, WITH_NUMBERED_VAULTS) and not is_older(self.then, WITH_NUMBERED_VAULTS):
            (vault,) = await chain.view(chain.machine, chain.state_machine, "feeVault")
            role = bytes(WORD_BYTES)  # DEFAULT_ADMIN_ROLE
            (is_admin,) = await chain.view(chain.machine, chain.state_machine, "hasRole", role, str(by))
            if is_admin and vault != ZERO_ADDRESS:
                data = chain.machine.call("setFeeVault", vault)
        arguments = str(self.then.address), data
        return CallContract(chain.state_machine, chain.machine.call("upgradeToAndCall", *arguments))


async def plan_upgrade(chain: EvmChain, to: Address | None) -> UpgradePlan:
    """Plan the upgrade to a deployed implementation, or to this release's. Raises ChainError."""
    newest = await chain.head()
    now = await present_implementation(chain, newest)
    history = await read_history(chain, newest)
    former = history.implementations[-2:-1]
    before = await implementation_at(chain, former[0]) if former else None
    if to is None:
        is_there = now.version == VERSIONS[-1] and await is_this_release(chain, now.address)
        codes = released_contracts()
        then = Implementation(address_of_creation(codes[MACHINE]), VERSIONS[-1])
        deployed = {name: await chain.has_code(address_of_creation(code)) for name, code in codes.items()}
        missing = {name: code for name, code in codes.items() if not deployed[name]}
    else:
        then, is_there, missing = await implementation_at(chain, to), to == now.address, {}
    obstacle = "" if is_there else await _obstacle(chain, now, then, history, newest)
    return UpgradePlan(now, None if is_there else then, before, history.upgraders, missing, obstacle)


async def _obstacle(
    chain: EvmChain, now: Implementation, then: Implementation, history: UpgradeHistory, newest: Block
) -> str:
    for one in (now, then):
        if one.version not in VERSIONS:
            return f"{one.address} has version {one.version}, which this release does not know. → Use a newer one."
    if is_older(then, now.version) and await _has_stored_since(chain, history.latest, newest):
        return (
            f"Version {then.version} would misread what {now.version} has stored since block {history.latest}: "
            "executions would be lost. → Upgrade to a newer release instead."
        )
    return "" if history.upgraders else "No account has UPGRADER_ROLE. → The admin can grant it."


def is_older(one: Implementation, version: str) -> bool:
    """Does its storage come from before this version?"""
    then, now = (VERSIONS.index(STORED_AS.get(each, each)) for each in (one.version, version))
    return then < now


# ── What is there ─────────────────────────────────────────────────────────────────────────────────────


def released_contracts() -> dict[str, bytes]:
    """This release's implementation and what it calls, as creation code in the order of deployment."""
    parts = {name: load_contract(name).creation() for name in PARTS}
    addresses = (str(address_of_creation(code)) for code in parts.values())
    return parts | {MACHINE: load_contract(MACHINE).creation(*addresses)}


async def present_implementation(chain: EvmChain, block: Block) -> Implementation:
    """The implementation as of exactly this block. Raises ChainError(CONTRACT_MISSING) if there is no proxy."""
    address = Address((await chain.word_at(chain.state_machine, SLOT, block))[-ADDRESS_BYTES:])
    if address == ZERO_ADDRESS:
        raise ChainError(Reason.CONTRACT_MISSING, f"{chain.state_machine} is not an ERC-1967 proxy.")
    answer = await chain.call_at(chain.state_machine, chain.machine.call("version"), block)
    return Implementation(address, *chain.machine.answer("version", answer))


async def implementation_at(chain: EvmChain, address: Address) -> Implementation:
    """The implementation at this address. Raises ChainError(CONTRACT_MISSING) if it is something else."""
    try:
        await chain.view(chain.machine, address, "proxiableUUID")
        (version,) = await chain.view(chain.machine, address, "version")
    except (RevertedError, ChainError) as error:
        if error.reason not in (Reason.CALL_REFUSED, Reason.CONTRACT_MISSING):
            raise
        detail = f"{address} is not an implementation of the state machine."
        raise ChainError(Reason.CONTRACT_MISSING, detail) from error
    return Implementation(address, version)


async def is_this_release(chain: EvmChain, implementation: Address) -> bool:
    """Does it consist of this release's code, whoever has deployed it?"""
    (registry,) = await chain.view(chain.machine, implementation, "registry")
    (conditions,) = await chain.view(chain.machine, implementation, "triggerConditions")
    parts = dict(zip(PARTS, map(Address.parse, (registry, conditions)), strict=True))
    there = {MACHINE: implementation} | parts
    # The creation code has zeros in place of the values that a constructor sets: these addresses, and a flag.
    values = [TRUE, *map(bytes, there.values())]
    for name, address in there.items():
        code = await chain.code(address)
        for value in values:
            code = code.replace(value, bytes(len(value)))
        if not code or code not in load_contract(name).bytecode:
            return False
    return True


# ── What has happened ─────────────────────────────────────────────────────────────────────────────────


async def read_history(chain: EvmChain, newest: Block) -> UpgradeHistory:
    """Read the state machine's events about roles and upgrades, since its beginning."""
    topics = {name: chain.machine.topic(name) for name in ("RoleGranted", "RoleRevoked", "Upgraded")}
    (role,) = await chain.view(chain.machine, chain.state_machine, "UPGRADER_ROLE")
    upgraders: dict[Address, None] = {}
    upgrades: list[tuple[Address, BlockNumber]] = []

    async def read(first: BlockNumber, last: BlockNumber) -> tuple[ChainLog, ...]:
        return await _logs(chain, first, last, topics.values())

    async for _, logs in in_ranges(read, await chain.start_block(), newest.number, size=wide_ranges()):
        for log in logs:
            if log.topics[0] == topics["Upgraded"]:
                upgrades.append((Address(log.topics[1][-ADDRESS_BYTES:]), log.block))
            elif log.topics[1] == role:
                account = Address(log.topics[2][-ADDRESS_BYTES:])
                upgraders.pop(account, None)
                if log.topics[0] == topics["RoleGranted"]:
                    upgraders[account] = None
    return UpgradeHistory(tuple(upgraders), tuple(one for one, _ in upgrades), upgrades[-1][1])


async def _has_stored_since(chain: EvmChain, first: BlockNumber, newest: Block) -> bool:
    alike = {chain.machine.topic(name) for name in READ_ALIKE}
    async for _, logs in in_ranges(lambda start, end: _logs(chain, start, end), first, newest.number):
        if any(log.topics[0] not in alike for log in logs):
            return True
    return False


async def _logs(
    chain: EvmChain, first: BlockNumber, last: BlockNumber, topics: Iterable[bytes] = ()
) -> tuple[ChainLog, ...]:
    """The state machine's events in these blocks, with one of these first topics if any are given."""
    query = {"address": str(chain.state_machine), "fromBlock": hex(first), "toBlock": hex(last)}
    wanted = {"topics": [["0x" + one.hex() for one in topics]]} if topics else {}
    return await chain.logs(query | wanted, decoding.logs)
