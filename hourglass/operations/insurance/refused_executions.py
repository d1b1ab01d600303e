"""Prevents insuring executions that agents would refuse, whose buyers would be certain of a payout."""

from collections.abc import Sequence

from hourglass.chain.contracts.releases import open_releases
from hourglass.extensions.insurance.contract import CoverOffer
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import WorkflowId
from hourglass.workflow.release import release_of
from hourglass.workflow.starting_event import decode_event_payload


async def require_insurable(payer: Payer, workflow_id: WorkflowId) -> None:
    """Raise ConfigError if agents would refuse this version's insured executions.

    Agents refuse a withdrawn release, of which `ExecutionCover` knows nothing. They sign no tick of an insured stream,
    because the buyer's `CoverAccount` starts it, which the workflow's creator need not have authorized. Earlier
    versions of `ExecutionCover` still insure it.
    """
    if await _is_withdrawn(payer, workflow_id):
        raise invalid_config_error(
            f"The release of workflow 0x{workflow_id.hex()} is withdrawn, so every insured execution would be paid "
            "out: insure the workflow's latest version instead."
        )
    if await _has_stream(payer, workflow_id):
        raise invalid_config_error(
            f"Workflow 0x{workflow_id.hex()} has a stream. Operators refuse a stream that its creator did not "
            "authorize, so any buyer could collect the payout. Insure only workflows without streams, and close "
            "existing offers with `hourglass cover withdraw`."
        )


def require_no_event(payload: bytes) -> None:
    """Raise ConfigError if this payload refers to an event. Agents refuse a third party's start for an old event."""
    if decode_event_payload(payload) is not None:
        raise invalid_config_error(
            "The payload refers to an event. Operators refuse an execution that starts long after its event, so any "
            "buyer could collect the payout. Pass another payload with --input."
        )


async def warn_about_uninsurable(payer: Payer, offers: Sequence[CoverOffer]) -> None:
    """Warn about each open offer on a withdrawn release, and about each funded offer on a stream."""
    open_offers = [offer for offer in offers if offer.available_wei]
    funded = [offer for offer in offers if offer.free_wei]
    for candidates, has_flaw, flaw in (
        (open_offers, _is_withdrawn, "a withdrawn release, whose executions fail"),
        (funded, _has_stream, "a stream, so any buyer can collect the payout"),
    ):
        flawed = {id_ for id_ in {offer.workflow_id for offer in candidates} if await has_flaw(payer, id_)}
        for offer in candidates:
            if offer.workflow_id in flawed:
                payer.progress.warn(
                    f"Offer {offer.number} insures {flaw}. Its underwriter closes it with `hourglass cover withdraw`."
                )


async def _has_stream(payer: Payer, workflow_id: WorkflowId) -> bool:
    version = await payer.chain.workflow(workflow_id)
    return version is not None and any(phase.is_stream for phase in version.definition.phases)


async def _is_withdrawn(payer: Payer, workflow_id: WorkflowId) -> bool:
    version = await payer.chain.workflow(workflow_id)
    if version is None or (digest := release_of(version.definition)) is None:
        return False
    if (releases := await open_releases(payer.chain, payer.network.chain)) is None:
        return False
    return all(entry.digest != digest for entry in await releases.announcements(version.creator))
