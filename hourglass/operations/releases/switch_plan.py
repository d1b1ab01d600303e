"""Describes what a switch to a release would send. `switch_to` reads the chain again when it makes the switch."""

from collections.abc import Sequence
from dataclasses import replace

from hourglass.operations.consumer_lookup import consumer_slots, read_consumers
from hourglass.operations.declared.plan import Plan, Step
from hourglass.operations.payer import Payer
from hourglass.operations.policies.admission import open_admission
from hourglass.operations.registration import (
    check_registration_fee,
    is_already_registered,
)
from hourglass.operations.releases.handover import StreamMover
from hourglass.operations.releases.switching import SwitchOptions
from hourglass.operations.releases.waiting import plan_restarts, show_plans
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition


def routine_step(chain_id: int, text: str) -> Step:
    """Return a step that the switch itself takes."""
    return Step(chain_id, text, None, is_routine=True)


async def plan_switch(
    payer: Payer, definitions: Sequence[WorkflowDefinition], options: SwitchOptions, plan: Plan
) -> None:
    """Put the proposals and registrations before a plan's steps, and the moves of running executions after them.

    Sends nothing. Raises ChainError, or ConfigError if a policy or `max_fee` forbids the switch.
    """
    steps = await _plan_proposals(payer, definitions, options, plan)
    moves = []
    chain_id = payer.chain.chain_id
    for definition in definitions:
        latest = await payer.chain.latest_workflow(payer.address, definition.name)
        sources = options.sources_after(latest)
        is_current = latest is not None and is_already_registered(latest, definition, sources)
        if latest is not None and is_current:
            steps += await _plan_connections(payer, latest, definition)
        else:
            await check_registration_fee(payer, options.max_fee)
            text = f"Register {definition.name} version {1 if latest is None else latest.version + 1}"
            if latest is not None:
                text += f", which new executions run instead of version {latest.version}"
            if set(sources) != set(() if latest is None else latest.authorized_triggers):
                text += f". Trigger sources: {', '.join(map(str, sources)) or 'none'}"
            steps.append(routine_step(chain_id, f"{text}."))
        if latest is not None:
            moves += await _describe_moves(payer, latest, None if is_current else definition, plan)
    plan.steps = [*steps, *plan.steps, *(routine_step(chain_id, text) for text in moves)]


async def _plan_proposals(
    payer: Payer, definitions: Sequence[WorkflowDefinition], options: SwitchOptions, plan: Plan
) -> list[Step]:
    async with open_admission(
        payer, () if options.skips_policies else definitions, options.force
    ) as admission:
        pending = [await proposal.describe_pending(payer) for proposal in admission.proposals]
        plan.pending_proposals += filter(None, pending)
        return [
            routine_step(
                proposal.site.policy.chain.chain_id,
                f"Propose this release of {proposal.definition.name} to the policy {proposal.site.policy.address}, "
                "which admits it after its delay, and then retires the current definition.",
            )
            for proposal in admission.proposals
            if await proposal.check(payer)
        ]


async def _plan_connections(
    payer: Payer, latest: RegisteredWorkflow, definition: WorkflowDefinition
) -> list[Step]:
    """Return the consumers that a registered version lacks, for example after an interruption."""
    if not (wanted := consumer_slots(definition, payer.chain.chain_id)):
        return []
    current = await read_consumers(payer, latest)
    listed = {payer.chain.chain_id, *(other.chain_id for other in payer.network.chains)}
    return [
        routine_step(chain_id, f"Connect {consumer.account} to {definition.phases[index].name}.")
        for (index, chain_id), consumer in wanted.items()
        if chain_id in listed
        and ((connected := current.get((index, chain_id))) is None or connected.account != consumer.account)
    ]


async def _describe_moves(
    payer: Payer, latest: RegisteredWorkflow, upcoming: WorkflowDefinition | None, plan: Plan
) -> list[str]:
    name = latest.definition.name
    streams = await StreamMover(payer, latest, skipped=plan.dropped).list_movable(
        None if upcoming is None else replace(latest, definition=upcoming)
    )
    texts = [
        f"Hand the running stream 0x{stream.start.execution_id.hex()} of {name} over to the new version: start a "
        "replacement, which costs a fee, and cancel the stream once that has a value."
        for stream in streams
    ]
    restarts = await plan_restarts(payer, latest, upcoming, plan.ending)
    if upcoming is not None:
        kept = [restart for restart in restarts if restart.action == "keep"]
        show_plans(payer, f"After registering {name}, unless these executions move on first:", kept)
    return texts + [restart.describe() for restart in restarts if restart.action != "keep"]
