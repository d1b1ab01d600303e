"""Plans the return of what an account has in insurance contracts, as an underwriter and as a buyer."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from hourglass.chain.fees.tokens import ETHER
from hourglass.extensions.insurance.contract import FIRST_VERSION, EvmCover
from hourglass.operations.closing.outcome import ClosePlan, Money
from hourglass.operations.declared.plan import Step
from hourglass.operations.insurance.executions import find_covers, withdraw_owed
from hourglass.operations.pay.contract_events import search_events
from hourglass.operations.payer import Payer
from hourglass.releases.text import quoted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ExecutionId, WorkflowId

Includes = Callable[[tuple[Address, str]], bool]
"""Takes a workflow's creator and name, and returns True if that workflow's money returns."""


async def find_buyer_accounts(payer: Payer) -> list[Address]:
    """Return the contracts that have started the payer's insured executions. Raises ChainError."""
    accounts = [
        await cover.buyer_account_address(payer.address)
        for cover in await find_covers(payer)
        if cover.contract is not FIRST_VERSION.contract
    ]
    return [account for account in accounts if await payer.chain.has_code(account)]


async def is_insured(payer: Payer, execution: ExecutionId) -> bool:
    """Return True if an execution has insurance that is not settled. Raises ChainError."""
    return any([await cover.insured_amount_wei(execution) for cover in await find_covers(payer)])


async def plan_insurance(plan: ClosePlan, payer: Payer, includes: Includes, closes: Includes) -> None:
    """Add the steps that close offers, settle the payer's insurance and withdraw its due. Raises ChainError.

    An offer is a service of its own, so it stays unless `closes` accepts its workflow.
    """
    chain = payer.chain

    async def is_included(workflow_id: WorkflowId) -> bool:
        version = await chain.workflow(workflow_id)
        return version is not None and includes((version.creator, version.definition.name))

    for cover in await find_covers(payer):
        offers = await _choose_offers(plan, payer, cover, closes)
        first_step = len(plan.steps)
        await _plan_settlements(plan, payer, cover, list(offers), is_included)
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


async def _choose_offers(plan: ClosePlan, payer: Payer, cover: EvmCover, closes: Includes) -> dict[int, str]:
    """Return the description of each offer to close, by number, and report the payer's other offers as kept."""
    chosen = {}
    for offer in await cover.list_offers():
        if offer.underwriter != payer.address:
            continue
        version = await payer.chain.workflow(offer.workflow_id)
        name = f"0x{offer.workflow_id.hex()}" if version is None else quoted(version.definition.name)
        label = f"the insurance offer {offer.number} for {name}"
        if version is not None and closes((version.creator, version.definition.name)):
            chosen[offer.number] = label
        elif offer.free_wei:
            reason = "It is for another workflow. To close all your offers, run `hourglass cover withdraw`."
            plan.kept.append(Money(payer.chain.chain_id, cover.address, label, offer.free_wei, reason=reason))
    return chosen


async def _plan_settlements(
    plan: ClosePlan,
    payer: Payer,
    cover: EvmCover,
    offers: Sequence[int],
    is_included: Callable[[WorkflowId], Awaitable[bool]],
) -> None:
    chain = payer.chain
    now = (await chain.head()).timestamp
    for event in await search_events(cover, "Covered"):
        execution, is_underwriter = event["executionId"], event["offerId"] in offers
        if not is_underwriter and event["buyer"] != payer.address:
            continue
        wei, view = await cover.insured_amount_wei(execution), await chain.execution(execution)
        if not wei or view is None or not await is_included(view.workflow_id):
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
