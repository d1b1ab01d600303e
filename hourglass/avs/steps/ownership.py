"""Steps that give every privilege to the timelocks, and the timelocks to the owner.

A new AVS belongs to its timelocks from the start. For an adopted one, a former admin makes one call that invites the
timelock, which then removes the former admins.
"""

from hourglass.avs.deployment import PERMISSIONS, TIMELOCK, AvsDeployment, AvsSite
from hourglass.avs.planning.changes import Findings, Note, Target
from hourglass.avs.steps.contracts import state_machine
from hourglass.chain.contracts.roles import ROLES
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

OWNER_ROLES = {
    name: keccak(f"{name.upper()}_ROLE".encode()) for name in ("proposer", "executor", "canceller")
}
"""The owner's roles in a timelock."""


async def assign_roles(deployment: AvsDeployment) -> Findings:
    """Give the state machine's roles to the timelock and the accounts in the file, and revoke all others."""
    config = deployment.config
    site = deployment.source
    machine = state_machine(deployment)
    held = [(role, site.timelock) for role in ROLES.values()]
    if await site.chain.has_code(machine.address):
        held = await site.history.role_holders(machine.address)
    admin = ROLES["admin"]
    if (admin, site.timelock) not in held:
        former = next((account for role, account in held if role == admin), None)
        if former is None:
            raise invalid_config_error(f"{machine.address} has no admin, so it cannot be adopted.")
        description = "make the timelock an admin of the state machine"
        yield machine.change(description, "grantRole", admin, site.timelock, by=former)
        held.append((admin, site.timelock))
    listed = {
        "workflow-creator": config.creators,
        "trigger-source": config.trigger_sources,
        "pauser": config.pausers,
    }
    for name, role in ROLES.items():
        wanted = dict.fromkeys([site.timelock, *map(Address.parse, listed.get(name, ()))])
        for account in wanted:
            if (role, account) not in held:
                yield machine.change(f"grant the {name} role to {account}", "grantRole", role, account)
        for account in (account for its_role, account in held if its_role == role and account not in wanted):
            yield machine.change(f"revoke the {name} role of {account}", "revokeRole", role, account)


async def take_over_guards(deployment: AvsDeployment) -> Findings:
    """Make each guard belong to its chain's timelock, and set its guardian."""
    for site in (deployment.source, *deployment.destinations):
        guard = Target(site, "Guard", site.addresses["guard"])
        deliveries = site.addresses["deliveries"]
        is_adopted = "deliveries" not in site.creations
        if (
            is_adopted
            and await site.chain.view_or_none(load_contract("GuardedDeliveries"), deliveries, "guard") is None
        ):
            yield Note(
                site.chain_id,
                f"The guardian cannot stop the deliveries contract {deliveries}: it has no guard.",
            )
        if (former := await guard.read("owner", default=site.timelock)) != site.timelock:
            if await guard.read("pendingOwner") != site.timelock:
                yield guard.change(
                    "offer the guard to the timelock", "transferOwnership", site.timelock, by=former
                )
            yield guard.change("accept ownership of the guard", "acceptOwnership")
        if await guard.read("guardian", default=site.guardian) != site.guardian:
            yield guard.change(f"set the guardian to {site.guardian}", "setGuardian", site.guardian)


async def take_over_avs(deployment: AvsDeployment) -> Findings:
    """Make the timelock the AVS's only admin in EigenLayer, which also makes it the registrar's owner."""
    if not deployment.config.operator_sets:
        return
    site = deployment.stake
    avs = deployment.avs
    controller = Target(site, PERMISSIONS, site.eigenlayer("permission_controller"))
    admins = await controller.read("getAdmins", avs)
    invited = await controller.read("getPendingAdmins", avs)
    if site.timelock not in admins:
        if site.timelock not in invited:
            description = "invite the timelock to administer the AVS in EigenLayer"
            yield controller.change(description, "addPendingAdmin", avs, site.timelock, by=admins[0])
        yield controller.change("accept the administration of the AVS", "acceptAdmin", avs)
    # An account without admins is listed as its own admin, and loses that power once another admin accepts.
    # The two cases look the same, so an AVS that named itself as its only admin is removed by the next operation.
    for account in () if list(admins) == [avs] else admins:
        if account != site.timelock:
            yield controller.change(f"remove the AVS's admin {account}", "removeAdmin", avs, account)
    for account in invited:
        if account != site.timelock:
            yield controller.change(
                f"withdraw the invitation of {account}", "removePendingAdmin", avs, account
            )


async def configure_timelocks(deployment: AvsDeployment) -> Findings:
    """Make the owner the only proposer, executor and canceller of each timelock, and set the delay."""
    delay_s = deployment.config.timelock_delay_s
    for site in deployment.sites.values():
        if site.timelock == site.owner:
            continue  # local networks and DevKit have an account in place of a timelock
        timelock = Target(site, TIMELOCK, site.timelock)
        former = [account for account in await _candidates(site) if account != site.owner]
        if (await site.timelock_grants(site.timelock)).since is None:
            yield Note(
                site.chain_id,
                f"The endpoint's logs do not show the creation of the timelock {site.timelock}, so other accounts "
                "may keep roles in it. Use an endpoint that serves all logs.",
            )
        for name, role in OWNER_ROLES.items():
            if not await timelock.read("hasRole", role, site.owner, default=True):
                yield timelock.change(
                    f"make {site.owner} the timelock's {name}", "grantRole", role, site.owner
                )
            for account in former:
                if await timelock.read("hasRole", role, account):
                    yield timelock.change(
                        f"remove the timelock's {name} {account}", "revokeRole", role, account
                    )
        if await timelock.read("getMinDelay", default=0) != delay_s:
            yield timelock.change(f"set the timelock's delay to {delay_s:,} s", "updateDelay", delay_s)


async def proposers(site: AvsSite) -> list[Address]:
    """Return the accounts that can schedule the timelock's operations now, with the file's owner first."""
    if not await site.chain.has_code(site.timelock):
        return [site.owner]
    role = OWNER_ROLES["proposer"]
    return [
        account
        for account in await _candidates(site)
        if await site.read(TIMELOCK, site.timelock, "hasRole", role, account)
    ]


async def _candidates(site: AvsSite) -> list[Address]:
    """Return the file's owner, and then every account that may have one of the owner's roles in the timelock."""
    pairs = (await site.timelock_grants(site.timelock)).pairs
    granted = (account for role, account in pairs if role in OWNER_ROLES.values())
    return list(dict.fromkeys([site.owner, *map(Address.parse, site.record.owners), *granted]))
