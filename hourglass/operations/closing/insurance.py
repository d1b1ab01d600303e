"""Plans the end of a payer's insurance offers, and the return of its premiums and payouts."""

from collections.abc import Sequence
from functools import partial

from hourglass.chain.fees.tokens import ETHER
from hourglass.extensions.insurance.contract import EvmCover
from hourglass.operations.closing.outcome import ClosePlan, Money
from hourglass.operations.closing.scope import Scope
from hourglass.operations.declared.plan import Step
from hourglass.operations.insurance.executions import find_covers, withdraw_owed
from hourglass.operations.pay.contract_events import search_events
from hourglass.operations.payer import Payer
from hourglass.releases.text import quoted
from hourglass.workflow.execution.state import ExecutionStatus


async def plan_insurance(plan: ClosePlan, scope: Scope) -> None:
    """Add the steps that close offers, settle the payer's insurance and withdraw its due. Raises ChainError.

    An offer is a service of its own, so it stays unless its workflow is one of those to close.
    """
    payer = scope.payer
    chain = scope.payer.chain
    for cover in await find_covers(payer):
        offers = await _choose_offers(plan, scope, cover)
        first_step = len(plan.steps)
        await _plan_settlements(plan, scope, cover, list(offers))
        wei = await cover.withdrawable_wei(payer.address)
        wei += sum([(await cover.read_offer(number)).free_wei for number in offers])
        if wei or len(plan.steps) > first_step:
            text = (
                f"Withdraw {ETHER.format_amount(wei)} of offers and premiums, and what the settlements release, from "
                f"the insurance contract {cover.address}."
            )
            text += "".join(f" This closes {label}." for label in offers.values())
            plan.steps.append(
                Step(chain.chain_id, text, partial(_withdraw, plan, payer, cover, list(offers)))
            )


async def _choose_offers(plan: ClosePlan, scope: Scope, cover: EvmCover) -> dict[int, str]:
    """Return the description of each offer to close, by number, and report the payer's other offers as kept."""
    payer = scope.payer
    chosen = {}
    for offer in await cover.list_offers():
        if offer.underwriter != payer.address:
            continue
        version = await payer.chain.workflow(offer.workflow_id)
        name = f"0x{offer.workflow_id.hex()}" if version is None else quoted(version.definition.name)
        label = f"the insurance offer {offer.number} for {name}"
        if version is not None and scope.closes((version.creator, version.definition.name)):
            chosen[offer.number] = label
        elif offer.free_wei:
            reason = "It is for another workflow. To close all your offers, run `hourglass cover withdraw`."
            plan.kept.append(Money(payer.chain.chain_id, cover.address, label, offer.free_wei, reason=reason))
    return chosen


async def _plan_settlements(plan: ClosePlan, scope: Scope, cover: EvmCover, offers: Sequence[int]) -> None:
    payer = scope.payer
    chain = scope.payer.chain
    now = (await chain.head()).timestamp
    for event in await search_events(cover, "Covered"):
        execution = event["executionId"]
        is_underwriter = event["offerId"] in offers
        if not is_underwriter and event["buyer"] != payer.address:
            continue
        wei = await cover.insured_amount_wei(execution)
        view = await chain.execution(execution)
        if not wei or view is None or (version := await chain.workflow(view.workflow_id)) is None:
            continue
        if not scope.includes((version.creator, version.definition.name)):
            continue
        what = f"the insurance of execution 0x{execution.hex()}"
        if view.status is ExecutionStatus.RUNNING and view.deadline is not None and now <= view.deadline:
            reason = f"It is yours if the execution {'succeeds' if is_underwriter else 'fails'}."
            plan.pending.append(
                Money(chain.chain_id, cover.address, what, wei, ETHER, view.deadline + 1, reason)
            )
        elif is_underwriter or view.status in (ExecutionStatus.RUNNING, ExecutionStatus.FAILED):
            text = f"Settle {what}, of {ETHER.format_amount(wei)}, in {cover.address}."
            plan.steps.append(
                Step(chain.chain_id, text, partial(payer.send, cover.build_call("settle", execution)))
            )


async def _withdraw(plan: ClosePlan, payer: Payer, cover: EvmCover, offers: Sequence[int]) -> None:
    for number in offers:
        if free_wei := (await cover.read_offer(number)).free_wei:
            await payer.send(cover.build_call("reduce", number, free_wei))
    if wei := await withdraw_owed(payer, [cover]):
        what = "the insurance offers, premiums and payouts"
        plan.returned.append(Money(payer.chain.chain_id, cover.address, what, wei))
