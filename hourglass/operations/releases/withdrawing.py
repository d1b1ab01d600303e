"""Withdraws a release's announcement, so that operators stop serving it."""

from collections.abc import Sequence

from hourglass.chain.calls import Receipt
from hourglass.operations.insurance.executions import find_covers
from hourglass.operations.payer import Payer
from hourglass.operations.progress import AskConsent
from hourglass.operations.releases.history import ReleaseHistory, require_releases, short_digest
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import RegisteredWorkflow


async def withdraw_release(
    payer: Payer, history: ReleaseHistory, digest: bytes, confirm: AskConsent, *, force: bool = False
) -> Receipt:
    """Withdraw one of the payer's announcements.

    Raises ConfigError if a workflow's latest version runs the release, or, without `force`, if one of its versions is
    insured. Raises ChainError.
    """
    if current := [version for version in history.versions_of(digest) if history.is_latest(version)]:
        raise invalid_config_error(
            f"The latest version of {current[0].definition.name!r} runs release {short_digest(digest)}: "
            "publish another release, or roll back, first."
        )
    if not force:
        await _require_uninsured(payer, history.versions_of(digest))
    confirm(f"Withdraw {short_digest(digest)}? Executions that still run it may fail.")
    releases = await require_releases(payer.chain, payer.network.chain)
    return await payer.send(releases.withdraw(digest))


async def _require_uninsured(payer: Payer, versions: Sequence[RegisteredWorkflow]) -> None:
    """Raise ConfigError if any of these workflow versions has an open insurance offer or an insured execution."""
    covers = await find_covers(payer)
    ids = {version.workflow_id for version in versions}
    for offer in [offer for cover in covers for offer in await cover.list_offers()]:
        if offer.workflow_id in ids and (offer.available_wei or offer.covered_wei):
            raise invalid_config_error(
                f"Offer {offer.number} of {offer.underwriter} insures a version of this release, whose executions "
                "would then fail and be paid out. Have the underwriter run `hourglass cover withdraw`, or pass --force."
            )
