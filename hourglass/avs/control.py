"""Finds out who controls an account: one key, a Safe, a timelock, or a contract of an unknown kind."""

from dataclasses import dataclass
from enum import IntEnum

from hourglass.avs.deployment import AvsSite
from hourglass.avs.steps.ownership import OWNER_ROLES
from hourglass.chain.contracts.account_code import DELEGATION_PREFIX
from hourglass.chain.contracts.safe import SAFE
from hourglass.chain.contracts.timelock import Timelock
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address

FIRST_MODULE = Address((1).to_bytes(ADDRESS_BYTES, "big"))
"""The sentinel at which a Safe's list of modules starts."""
MAX_DEPTH = 4
MAX_OWNERS = 50


class Strength(IntEnum):
    """The protection of an account, from the weakest to the strongest."""

    ONE_KEY = 0
    UNKNOWN = 1
    MULTISIG = 2
    DELAYED_MULTISIG = 3


@dataclass(frozen=True, slots=True, order=True)
class Control:
    """The easiest way to act as an account."""

    strength: Strength
    description: str
    """A noun phrase, such as "a single key"."""


async def find_control(site: AvsSite, account: Address, depth: int = 0) -> Control:
    """Return the weakest way to act as an account. Contracts are recognized by their views. Raises ChainError."""
    if not (code := await site.chain.code(account)):
        return Control(Strength.ONE_KEY, "a single key, or a contract that is not deployed on this chain")
    if code.startswith(DELEGATION_PREFIX):
        return Control(Strength.ONE_KEY, "a single key with delegated code (EIP-7702)")
    if depth == MAX_DEPTH:
        return Control(Strength.UNKNOWN, "a contract that is nested too deeply to follow")
    if threshold := await site.chain.view_or_none(SAFE, account, "getThreshold"):
        return await _control_of_safe(site, account, threshold, depth)
    if timelock := await Timelock.find(site.chain, account):
        return await _control_of_timelock(site, timelock, depth)
    return Control(Strength.UNKNOWN, "a contract that is neither a Safe nor a timelock")


async def _control_of_safe(site: AvsSite, safe: Address, threshold: int, depth: int) -> Control:
    owners = await site.chain.view_or_none(SAFE, safe, "getOwners") or ()
    if not threshold <= len(owners) <= MAX_OWNERS:
        return Control(Strength.UNKNOWN, "a multisig whose owners could not be listed")
    name = f"a {threshold}-of-{len(owners)} Safe"
    ways = [Control(Strength.MULTISIG, name)]
    if threshold == 1:
        ways = [await _through(site, f"{name} whose owner", owner, depth) for owner in owners]
    modules = await site.chain.view_or_none(SAFE, safe, "getModulesPaginated", FIRST_MODULE, 1)
    if modules is None or modules:
        ways.append(Control(Strength.UNKNOWN, f"{name} in which a module may act without the owners"))
    return min(ways)


async def _control_of_timelock(site: AvsSite, timelock: Timelock, depth: int) -> Control:
    delay_s = await timelock.delay_s()
    grants = await site.timelock_grants(timelock.address)
    name = f"a timelock with a delay of {delay_s:,} s" if delay_s else "a timelock without a delay"
    if grants.since is None:
        return Control(Strength.UNKNOWN, f"{name}, whose proposers the endpoint's logs do not show")
    powers = {grants.admin_role: "admin", OWNER_ROLES["proposer"]: "proposer"}
    ways = []
    for role, account in grants.pairs:
        if (
            role in powers
            and account != timelock.address
            and await timelock.read_one("hasRole", role, account)
        ):
            ways.append(await _through(site, f"{name}, whose {powers[role]}", account, depth))
    weakest = min(ways, default=Control(Strength.UNKNOWN, f"{name} and no proposer"))
    if delay_s and weakest.strength is Strength.MULTISIG:
        return Control(Strength.DELAYED_MULTISIG, weakest.description)
    return weakest


async def _through(site: AvsSite, relation: str, account: Address, depth: int) -> Control:
    inner = await find_control(site, account, depth + 1)
    return Control(inner.strength, f"{relation} {account} is {inner.description}")
