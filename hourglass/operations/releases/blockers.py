"""Finds what keeps a registered release from acting: a lack of funds, or a target's access control."""

from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from pathlib import Path

from hourglass.chain.calls import CallContract
from hourglass.extensions.delivery.contracts.target_access import rejects_sender
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.payers.factory import payer_of
from hourglass.operations.declared.plan import Blocker
from hourglass.operations.payer import Payer
from hourglass.operations.project.allowed_calls import CALLS_KEY
from hourglass.operations.project.call_names import CallNames
from hourglass.operations.project.constructor_arguments import convert_allowed_calls
from hourglass.operations.project.settings import is_forwarder, load_project
from hourglass.operations.releases.handover import StreamMover
from hourglass.project.contract_addresses import read_addresses
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import WORD_BYTES

ZERO_ARGUMENTS = bytes(8 * WORD_BYTES)
"""Completes an allowed call. Zeros decode as a value of any type, and a contract ignores surplus calldata."""


async def find_unfunded(payer: Payer, schedules: Sequence[ScheduleOverview]) -> AsyncIterator[Blocker]:
    """Yield a blocker for each schedule that cannot pay for a start, unless a stream acts now. Raises ChainError."""
    for overview in schedules:
        if overview.is_active and (lack := payer_of(overview).explain_lack_of_funds()):
            latest = await payer.chain.latest_workflow(payer.address, overview.workflow)
            if latest is None or not await StreamMover(payer, latest).list_running():
                yield Blocker(f"The schedule {overview.schedule} of {overview.workflow} {lack[0]}. {lack[2]}")


async def find_unauthorized(
    payer: Payer, folder: Path, definitions: Sequence[WorkflowDefinition]
) -> AsyncIterator[Blocker]:
    """Yield a blocker for each call that its target rejects because of the forwarder's address. Raises ChainError."""
    addresses = read_addresses(folder, payer.chain.chain_id)
    consumers = {consumer.account for definition in definitions for consumer in definition.consumers.values()}
    for name, spec in load_project(folder).contracts.items():
        if not (isinstance(spec, dict) and is_forwarder(spec) and addresses.get(name) in consumers):
            continue
        with suppress(ValueError):  # the calls need more than the project's addresses
            for target, prefix in convert_allowed_calls(folder, spec[CALLS_KEY], addresses):
                probe = CallContract(target, prefix + ZERO_ARGUMENTS)
                if await rejects_sender(payer.chain, addresses[name], probe, payer.address):
                    call = CallNames.of_loaded(folder, payer.chain.chain_id).describe_allowed(target, prefix)
                    yield Blocker(f"{call} rejects {addresses[name]}. Its owner must authorize {name}.")
