"""Withdraws a release's announcement, so that operators stop serving it."""

from hourglass.chain.calls import Receipt
from hourglass.operations.payer import Payer
from hourglass.operations.progress import AskConsent
from hourglass.operations.releases.history import ReleaseHistory, require_releases, short_digest
from hourglass.operations.releases.insurance import require_uninsured
from hourglass.settings.usage_errors import invalid_config_error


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
        await require_uninsured(payer, history.versions_of(digest))
    confirm(f"Withdraw {short_digest(digest)}? Executions that still run it may fail.")
    releases = await require_releases(payer.chain, payer.network.chain)
    return await payer.send(releases.withdraw(digest))
