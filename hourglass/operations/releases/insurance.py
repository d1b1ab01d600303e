"""Checks that prevent insuring executions of a withdrawn release.

Agents refuse to run a withdrawn release, so every execution of that release fails. The `ExecutionCover` contract does
not know about withdrawals, and would still insure those executions.
"""

from collections.abc import Sequence
from contextlib import suppress

from hourglass.chain.contracts.releases import open_releases
from hourglass.errors import ConfigError
from hourglass.extensions.insurance.contract import CoverOffer, EvmCover
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import WorkflowId
from hourglass.workflow.release import release_of


async def require_uninsured(payer: Payer, versions: Sequence[RegisteredWorkflow]) -> None:
    """Raise ConfigError if any of these workflow versions has an open insurance offer or an insured execution."""
    covers = list((await EvmCover.find_earlier(payer.chain)).values())
    with suppress(ConfigError):
        covers.append(await EvmCover.find(payer.chain))
    ids = {version.workflow_id for version in versions}
    for offer in [offer for cover in covers for offer in await cover.list_offers()]:
        if offer.workflow_id in ids and (offer.available_wei or offer.covered_wei):
            raise invalid_config_error(
                f"Offer {offer.number} of {offer.underwriter} insures a version of this release, whose executions "
                "would then fail and be paid out. Have the underwriter run `hourglass cover withdraw`, or pass --force."
            )


async def require_announced(payer: Payer, workflow_id: WorkflowId) -> None:
    """Raise ConfigError if this workflow version runs a release that has been withdrawn."""
    if await _is_withdrawn(payer, workflow_id):
        raise invalid_config_error(
            f"The release of workflow 0x{workflow_id.hex()} is withdrawn, so every insured execution would be paid "
            "out: insure the workflow's latest version instead."
        )


async def warn_about_withdrawn(payer: Payer, offers: Sequence[CoverOffer]) -> None:
    """Warn about each open insurance offer on a workflow version whose release has been withdrawn."""
    open_offers = [offer for offer in offers if offer.available_wei]
    ids = {offer.workflow_id for offer in open_offers}
    withdrawn = {workflow_id for workflow_id in ids if await _is_withdrawn(payer, workflow_id)}
    for offer in open_offers:
        if offer.workflow_id in withdrawn:
            payer.progress.note(
                f"! Offer {offer.number} insures a withdrawn release, whose executions fail. "
                "Its underwriter closes it with `hourglass cover withdraw`."
            )


async def _is_withdrawn(payer: Payer, workflow_id: WorkflowId) -> bool:
    version = await payer.chain.workflow(workflow_id)
    if version is None or (digest := release_of(version.definition)) is None:
        return False
    if (releases := await open_releases(payer.chain, payer.network.chain)) is None:
        return False
    return all(entry.digest != digest for entry in await releases.announcements(version.creator))
