"""Checks that prevent insuring executions that agents refuse because of who started them.

An insured execution is started by the buyer's `CoverAccount`, which the workflow's creator need not have authorized.
Agents then sign no tick of a stream, so the execution fails. Earlier versions of `ExecutionCover` still insure it.
"""

from collections.abc import Sequence

from hourglass.chain.port import Chain
from hourglass.extensions.insurance.contract import CoverOffer
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import WorkflowId
from hourglass.workflow.starting_event import decode_event_payload


def require_no_event(payload: bytes) -> None:
    """Raise ConfigError if this payload refers to an event. Agents refuse a third party's start for an old event."""
    if decode_event_payload(payload) is not None:
        raise invalid_config_error(
            "The payload refers to an event. Operators refuse an execution that starts long after its event, so any "
            "buyer could collect the payout. Pass another payload with --input."
        )


async def require_no_stream(chain: Chain, workflow_id: WorkflowId) -> None:
    """Raise ConfigError if this workflow version has a stream."""
    if await _has_stream(chain, workflow_id):
        raise invalid_config_error(
            f"Workflow 0x{workflow_id.hex()} has a stream. Operators refuse a stream that its creator did not "
            "authorize, so any buyer could collect the payout. Insure only workflows without streams, and close "
            "existing offers with `hourglass cover withdraw`."
        )


async def warn_about_streams(payer: Payer, offers: Sequence[CoverOffer]) -> None:
    """Warn about each funded insurance offer on a workflow version that has a stream."""
    funded = [offer for offer in offers if offer.free_wei]
    ids = {offer.workflow_id for offer in funded}
    with_stream = {workflow_id for workflow_id in ids if await _has_stream(payer.chain, workflow_id)}
    for offer in funded:
        if offer.workflow_id in with_stream:
            payer.progress.note(
                f"! Offer {offer.number} insures a stream, so any buyer can collect the payout. "
                "Its underwriter closes it with `hourglass cover withdraw`."
            )


async def _has_stream(chain: Chain, workflow_id: WorkflowId) -> bool:
    version = await chain.workflow(workflow_id)
    return version is not None and any(phase.is_stream for phase in version.definition.phases)
