"""Inspects and plans upgrades of the state machine's proxy: its implementation, compatible versions and upgraders."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding import decoding
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges, search_in_ranges
from hourglass.chain.port import Block, ChainLog
from hourglass.chain.transactions.storage_costs import read_storage_prices_or_default
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, ZERO_ADDRESS, Address, BlockNumber

IMPLEMENTATION_SLOT = int.from_bytes(keccak(b"eip1967.proxy.implementation"), "big") - 1
"""The proxy's storage slot for the implementation address (ERC-1967)."""
MACHINE = "WorkflowStateMachine"
"""The name of the implementation contract."""
PARTS = ("WorkflowRegistry", "TriggerConditions")
"""The names of the helper contracts that the implementation calls."""
TRUE = (1).to_bytes(WORD_BYTES, "big")
VERSIONS = ("0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.9.0", "0.10.0")
"""All released contract versions. Upgrading to a later version is always compatible with existing storage, but
downgrading may not be.
"""
SAME_STORAGE_LAYOUT = {"0.5.0": "0.4.0", "0.6.0": "0.4.0", "0.9.0": "0.4.0"}
"""Maps a version to an earlier version with the same storage layout. Such versions can read each other's storage."""
WITH_NUMBERED_VAULTS = "0.4.0"
"""The first contract version in which `setFeeVault` assigns a number to the fee vault.

Executions then store that number instead of the vault's address, which takes less storage.
"""
GAS_OF_CREATION = 60_000
"""The approximate gas of each contract deployment in an upgrade."""
GAS_OF_BYTE = 20
"""The approximate gas per byte of creation code, without storing the deployed code."""
GAS_OF_UPGRADE = 100_000
"""The approximate gas of the upgrade call."""
VERSION_NEUTRAL_EVENTS = ("Upgraded", "Initialized", "Paused", "Unpaused", "RoleGranted", "RoleRevoked")
"""Events for storage changes that all versions interpret in the same way."""


@dataclass(frozen=True, slots=True)
class Implementation:
    """An implementation contract's address and version."""

    address: Address
    version: str


@dataclass(frozen=True, slots=True)
class UpgradeHistory:
    """The state machine's upgrade history and upgraders, reconstructed from its events."""

    upgraders: tuple[Address, ...]
    implementations: tuple[Address, ...]
    """All implementations so far, with the current one last."""
    latest: BlockNumber


@dataclass(frozen=True, slots=True)
class UpgradePlan:
    """A planned upgrade of the state machine's implementation."""

    now: Implementation
    then: Implementation | None
    """The target implementation, or None if the state machine already uses it."""
    former: Implementation | None
    """The implementation that preceded the current one, if any."""
    upgraders: tuple[Address, ...]
    missing: Mapping[str, bytes]
    """The creation code of the contracts that must be deployed first, by name."""
    blocker: str
    """The reason why the upgrade must not proceed, or an empty string if it may."""

    @property
    def is_irreversible(self) -> bool:
        """True if the current version cannot read the new version's storage, which prevents a later rollback."""
        return self.then is not None and has_older_storage_layout(self.now, self.then.version)

    async def estimate_total_gas(self, chain: EvmChain) -> int:
        """Estimate the total gas of the deployments and the upgrade call."""
        of_byte = GAS_OF_BYTE + (await read_storage_prices_or_default(chain.rpc)).code_byte
        return GAS_OF_UPGRADE + sum(GAS_OF_CREATION + of_byte * len(code) for code in self.missing.values())

    async def build_upgrade_call(self, chain: EvmChain, by: Address) -> CallContract:
        """Build the call that upgrades the state machine.

        Newer contract versions refer to the fee vault by a number. If the vault has no number yet and the sender `by`
        is an admin, the call also assigns one.
        """
        assert self.then is not None
        data = b""
        if has_older_storage_layout(self.now, WITH_NUMBERED_VAULTS) and not has_older_storage_layout(
            self.then, WITH_NUMBERED_VAULTS
        ):
            (vault,) = await chain.view(chain.machine, chain.state_machine, "feeVault")
            role = bytes(WORD_BYTES)  # DEFAULT_ADMIN_ROLE
            (is_admin,) = await chain.view(chain.machine, chain.state_machine, "hasRole", role, str(by))
            if is_admin and vault != ZERO_ADDRESS:
                data = chain.machine.encode_call("setFeeVault", vault)
        arguments = str(self.then.address), data
        return CallContract(chain.state_machine, chain.machine.encode_call("upgradeToAndCall", *arguments))


async def plan_upgrade(chain: EvmChain, to: Address | None) -> UpgradePlan:
    """Plan an upgrade to the implementation at `to`, or to this release's if `to` is None. Raises ChainError."""
    newest = await chain.head()
    current = await current_implementation(chain, newest)
    history = await read_history(chain, newest)
    former = history.implementations[-2:-1]
    before = await implementation_at(chain, former[0]) if former else None
    if to is None:
        is_current = current.version == VERSIONS[-1] and await is_this_release(chain, current.address)
        codes = released_contracts()
        target = Implementation(compute_create2_address(codes[MACHINE]), VERSIONS[-1])
        deployed = {name: await chain.has_code(compute_create2_address(code)) for name, code in codes.items()}
        missing = {name: code for name, code in codes.items() if not deployed[name]}
    else:
        target = await implementation_at(chain, to)
        is_current = to == current.address
        missing = {}
    blocker = "" if is_current else await _find_upgrade_blocker(chain, current, target, history, newest)
    return UpgradePlan(current, None if is_current else target, before, history.upgraders, missing, blocker)


async def _find_upgrade_blocker(
    chain: EvmChain, current: Implementation, target: Implementation, history: UpgradeHistory, newest: Block
) -> str:
    for implementation in (current, target):
        if implementation.version not in VERSIONS:
            return (
                f"{implementation.address} has version {implementation.version}, "
                "which this release does not know. → Use a newer one."
            )
    if has_older_storage_layout(target, current.version) and await _has_storage_changes_since(
        chain, history.latest, newest
    ):
        return (
            f"Version {target.version} would misread what {current.version} has stored since block {history.latest}: "
            "executions would be lost. → Upgrade to a newer release instead."
        )
    return "" if history.upgraders else "No account has UPGRADER_ROLE. → The admin can grant it."


def has_older_storage_layout(implementation: Implementation, version: str) -> bool:
    """Return True if the implementation's storage layout is older than that of `version`."""
    own_layout, other_layout = (
        VERSIONS.index(SAME_STORAGE_LAYOUT.get(name, name)) for name in (implementation.version, version)
    )
    return own_layout < other_layout


# ── Deployed code ─────────────────────────────────────────────────────────────────────────────────────


def released_contracts() -> dict[str, bytes]:
    """Return the creation code of this release's implementation and helper contracts, in deployment order."""
    parts = {name: load_contract(name).encode_creation_code() for name in PARTS}
    addresses = (str(compute_create2_address(code)) for code in parts.values())
    return parts | {MACHINE: load_contract(MACHINE).encode_creation_code(*addresses)}


async def current_implementation(chain: EvmChain, block: Block) -> Implementation:
    """Return the proxy's implementation at this block. Raises ChainError(CONTRACT_MISSING) if it is not a proxy."""
    address = Address((await chain.word_at(chain.state_machine, IMPLEMENTATION_SLOT, block))[-ADDRESS_BYTES:])
    if address == ZERO_ADDRESS:
        raise ChainError(Reason.CONTRACT_MISSING, f"{chain.state_machine} is not an ERC-1967 proxy.")
    return_data = await chain.call_at_block(chain.state_machine, chain.machine.encode_call("version"), block)
    return Implementation(address, *chain.machine.decode_result("version", return_data))


async def implementation_at(chain: EvmChain, address: Address) -> Implementation:
    """Read the implementation at this address. Raises ChainError(CONTRACT_MISSING) if it is another contract."""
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
    """Return True if the implementation and its helper contracts have this release's bytecode."""
    (registry,) = await chain.view(chain.machine, implementation, "registry")
    (conditions,) = await chain.view(chain.machine, implementation, "triggerConditions")
    parts = dict(zip(PARTS, map(Address.parse, (registry, conditions)), strict=True))
    deployed = {MACHINE: implementation} | parts
    # The creation code has zeros in place of immutables, which are these addresses and a flag.
    values = [TRUE, *map(bytes, deployed.values())]
    for name, address in deployed.items():
        code = await chain.code(address)
        for value in values:
            code = code.replace(value, bytes(len(value)))
        if not code or code not in load_contract(name).bytecode:
            return False
    return True


# ── History ───────────────────────────────────────────────────────────────────────────────────────────


async def read_history(chain: EvmChain, newest: Block) -> UpgradeHistory:
    """Read the state machine's role and upgrade events since its deployment."""
    topics = {name: chain.machine.event_topic(name) for name in ("RoleGranted", "RoleRevoked", "Upgraded")}
    (role,) = await chain.view(chain.machine, chain.state_machine, "UPGRADER_ROLE")
    upgraders: dict[Address, None] = {}
    upgrades: list[tuple[Address, BlockNumber]] = []
    read = partial(_fetch_logs, chain, topics=topics.values())
    async for _, logs in search_in_ranges(read, await chain.start_block(), newest.number):
        for log in logs:
            if log.topics[0] == topics["Upgraded"]:
                upgrades.append((Address(log.topics[1][-ADDRESS_BYTES:]), log.block))
            elif log.topics[1] == role:
                account = Address(log.topics[2][-ADDRESS_BYTES:])
                upgraders.pop(account, None)
                if log.topics[0] == topics["RoleGranted"]:
                    upgraders[account] = None
    return UpgradeHistory(
        tuple(upgraders), tuple(implementation for implementation, _ in upgrades), upgrades[-1][1]
    )


async def _has_storage_changes_since(chain: EvmChain, first: BlockNumber, newest: Block) -> bool:
    alike = {chain.machine.event_topic(name) for name in VERSION_NEUTRAL_EVENTS}
    async for _, logs in read_in_ranges(
        lambda start, end: _fetch_logs(chain, start, end), first, newest.number
    ):
        if any(log.topics[0] not in alike for log in logs):
            return True
    return False


async def _fetch_logs(
    chain: EvmChain, first: BlockNumber, last: BlockNumber, topics: Iterable[bytes] = ()
) -> tuple[ChainLog, ...]:
    """Return the state machine's logs in a block range, filtered by event signature if `topics` is given."""
    query = {"address": str(chain.state_machine), "fromBlock": hex(first), "toBlock": hex(last)}
    wanted = {"topics": [["0x" + topic.hex() for topic in topics]]} if topics else {}
    return await chain.logs(query | wanted, decoding.decode_chain_logs)
