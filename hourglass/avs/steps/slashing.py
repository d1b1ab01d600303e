"""Steps that configure the slasher, give up its administration, and connect it to the operator sets."""

from dataclasses import astuple

from hourglass.avs.deployment import (
    MANAGER,
    AvsDeployment,
)
from hourglass.avs.planning.changes import Change, Findings, Note, Target
from hourglass.avs.planning.discovery import build_terms
from hourglass.avs.slashing.slasher import ACCUSER_ROLE, ADMIN_ROLE, SLASHER, VETOER_ROLE
from hourglass.avs.steps.contracts import describe_creation
from hourglass.workflow.identifiers import Address


async def configure_slasher(deployment: AvsDeployment) -> Findings:
    """Set a new slasher's terms and roles, and renounce its admin role in the same timelock operation."""
    slashing = deployment.config.slashing
    site = deployment.stake
    if slashing is None:
        return
    slasher = Target(site, SLASHER, site.addresses["slasher"])
    if not await slasher.read("hasRole", ADMIN_ROLE, site.timelock, default=True):
        return
    if (judge := site.creations.get("judge")) and judge.is_deferred:
        yield Change(site.chain_id, *describe_creation("judge", judge), site.timelock, judge.address)
    if site is not deployment.source:
        text = (
            "The state machine is on another chain, so there is no judge, and double-signing is not slashed."
        )
        yield Note(site.chain_id, text)
    for entry in deployment.config.operator_sets:
        description = (
            f"slash {slashing.penalty / 100:g}% per offence in operator set {entry.id}, "
            f"after a veto window of {slashing.veto_window_s:,} s"
        )
        terms = astuple(build_terms(slashing, entry))
        yield slasher.change(description, "setTerms", (deployment.avs, entry.id), terms)
    for account, role, power in (
        (site.addresses.get("judge"), ACCUSER_ROLE, "accuse operators of double-signing, with proof"),
        (slashing.arbiter, ACCUSER_ROLE, "accuse operators of signing a false result"),
        (slashing.vetoer, VETOER_ROLE, "veto slashes"),
    ):
        if account:
            yield slasher.change(f"let {account} {power}", "grantRole", role, Address.parse(str(account)))
    yield slasher.change(
        "make the slasher's terms and roles permanent", "renounceRole", ADMIN_ROLE, site.timelock
    )


async def connect_slasher(deployment: AvsDeployment) -> Findings:
    """Replace the slasher of each existing operator set. A new set is created with its slasher."""
    if deployment.config.slashing is None:
        return
    site = deployment.stake
    manager = Target(site, MANAGER, site.eigenlayer("allocation_manager"))
    wanted = site.addresses["slasher"]
    for entry in deployment.config.operator_sets:
        key = (deployment.avs, entry.id)
        name = f"operator set {entry.id}"
        if not await manager.read("isOperatorSet", key):
            continue
        current = await manager.read("getSlasher", key)
        pending, block = await site.chain.view(manager.abi, manager.address, "getPendingSlasher", key)
        if (pending if any(pending) else current) != wanted:
            description = f"make {wanted} the slasher of {name}, after EigenLayer's delay"
            yield manager.change(description, "updateSlasher", key, wanted)
        elif current != wanted:
            text = f"{wanted} becomes the slasher of {name} at block {block:,}. Until then, {current} is its slasher."
            yield Note(site.chain_id, text, waits_for="slasher")
