"""The checks of `hourglass avs check` that grade who holds each role, and how long the timelocks delay them."""

from collections import defaultdict
from collections.abc import AsyncIterator
from dataclasses import dataclass

from hourglass.avs.control import Control, Strength, find_control
from hourglass.avs.deployment import PERMISSIONS, TABLE_REGISTRY, TIMELOCK, AvsDeployment, AvsSite
from hourglass.avs.slashing.slasher import read_exposures
from hourglass.chain.contracts.roles import role_name
from hourglass.chain.encoding.codec import load_contract
from hourglass.checks.results import CheckResult, fails, passes, unclear, warns
from hourglass.common.keccak import keccak
from hourglass.workflow.encoding.abi import decode
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, OperatorSetId

LIMITED_ROLES = frozenset({"pauser", "workflow-creator", "trigger-source", "guardian", "arbiter", "vetoer"})
"""The roles that cannot change the AVS's rules, and need no delay."""
APPOINTEE_SET = keccak(b"AppointeeSet(address,address,address,bytes4)")
SHORT_DELAY_S = 86_400
MULTISIG_ADVICE = "Use a Safe that needs at least two signatures, and run `hourglass avs apply`."


@dataclass(frozen=True, slots=True)
class Holder:
    """An account that has a role."""

    site: AvsSite
    role: str
    account: Address


async def check_contract_roles(deployment: AvsDeployment) -> AsyncIterator[CheckResult]:
    """Grade the holders of the state machine's roles, and each guard's owner and guardian."""
    source = deployment.source
    held = await source.history.role_holders(source.addresses["state_machine"])
    holders = [Holder(source, role_name(role), account) for role, account in held]
    if not any(holder.role == "admin" for holder in holders):
        yield unclear("The endpoint's logs show no admin of the state machine, so they may be incomplete.")
    for site in (source, *deployment.destinations):
        for function, role in (("owner", "guard owner"), ("guardian", "guardian")):
            account = await site.read("Guard", site.addresses["guard"], function)
            if account and any(account):
                holders.append(Holder(site, role, account))
            else:
                yield warns(f"Chain {site.chain_id} has no {role}.", advice="Run `hourglass avs apply`.")
    async for result in _grade(holders):
        yield result


async def check_eigenlayer_roles(deployment: AvsDeployment) -> AsyncIterator[CheckResult]:
    """Grade the AVS's admins and appointees in EigenLayer, and each set's slasher and table owner."""
    if not deployment.config.operator_sets:
        return
    site = deployment.stake
    avs = deployment.avs
    holders = []
    controller = site.eigenlayer("permission_controller")
    for function, role in (("getAdmins", "AVS admin"), ("getPendingAdmins", "invited AVS admin")):
        holders += [
            Holder(site, role, account) for account in await site.read(PERMISSIONS, controller, function, avs)
        ]
    for entry in deployment.config.operator_sets:
        key = OperatorSetId(avs, entry.id)
        if not deployment.config.has_own_tables:
            owner, _ = await site.read(
                TABLE_REGISTRY, site.eigenlayer("cross_chain_registry"), "getOperatorSetConfig", key
            )
            if any(owner):
                holders.append(Holder(site, f"table owner of set {entry.id}", owner))
        for exposure in await read_exposures(deployment.slashing_scope, key):
            role = f"{'next ' if exposure.from_block else ''}slasher of set {entry.id}"
            holders += [Holder(site, role, account) for account in exposure.unchecked_accounts]
            if powers := exposure.powers:
                holders += [Holder(site, "arbiter", account) for account in powers.arbiters]
                holders += [Holder(site, "vetoer", account) for account in powers.vetoers]
    async for result in _grade(holders):
        yield result
    # This search comes last, because it covers the whole chain for an adopted AVS and may time out.
    async for result in _grade(
        [Holder(site, "AVS appointee", account) for account in await _appointees(deployment)]
    ):
        yield result


async def _appointees(deployment: AvsDeployment) -> list[Address]:
    site = deployment.stake
    avs = deployment.avs
    appointees = []
    controller = site.eigenlayer("permission_controller")
    topics = (APPOINTEE_SET, avs.rjust(WORD_BYTES, b"\0"))
    for log in await site.history.logs_since(await deployment.first_block(), controller, topics):
        account = Address(log.topics[2][-ADDRESS_BYTES:])
        asked = avs, account, *decode(["address", "bytes4"], log.data)
        if await site.chain.view_or_none(
            load_contract("LocalPermissionController"), controller, "canCall", *asked
        ):
            appointees.append(account)
    return appointees


async def _grade(holders: list[Holder]) -> AsyncIterator[CheckResult]:
    """Yield one result for each account, for all of its roles together."""
    grouped: defaultdict[tuple[int, Address], list[Holder]] = defaultdict(list)
    for holder in holders:
        grouped[holder.site.chain_id, holder.account].append(holder)
    for (chain_id, account), group in grouped.items():
        roles = list(dict.fromkeys(holder.role for holder in group))
        control = await find_control(group[0].site, account)
        yield _grade_control(control, roles, f"{account} on chain {chain_id}")


def _grade_control(control: Control, roles: list[str], about: str) -> CheckResult:
    seen = f"Holds {', '.join(roles)}. It is {control.description}."
    is_limited = LIMITED_ROLES.issuperset(roles)
    if control.strength is Strength.UNKNOWN:
        return unclear(seen, advice="Review by hand who can act through that contract.", about=about)
    if control.strength is Strength.ONE_KEY:
        return (warns if is_limited else fails)(seen, advice=MULTISIG_ADVICE, about=about)
    if control.strength is Strength.MULTISIG and not is_limited:
        advice = "Its changes take effect at once. Run `hourglass avs apply` to put a timelock's delay before them."
        return warns(seen, advice=advice, about=about)
    return passes(seen, about=about)


async def check_delays(deployment: AvsDeployment) -> AsyncIterator[CheckResult]:
    """Check that each timelock leaves time to react."""
    for site in deployment.sites.values():
        delay_s = await site.chain.view_or_none(load_contract(TIMELOCK), site.timelock, "getMinDelay")
        about = f"chain {site.chain_id}"
        advice = "Set `timelock_delay_s` to a day or more, and run `hourglass avs apply`."
        if not delay_s:
            yield fails("The owner's changes take effect without a delay.", advice=advice, about=about)
        elif delay_s < SHORT_DELAY_S:
            yield warns(
                f"Consumers have only {delay_s:,} s to react to a change.", advice=advice, about=about
            )
        else:
            yield passes(f"The owner's changes wait {delay_s:,} s.", about=about)
