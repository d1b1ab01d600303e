"""Plans the return of an account's gas deposits on one chain, with their reserves."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import partial

from hourglass.chain.fees.gas_deposits import (
    EARLIER_GAS_DEPOSITS,
    GAS_DEPOSITS,
    WHOLE_BALANCE,
    GasDeposits,
    build_call,
)
from hourglass.chain.fees.tokens import ETHER
from hourglass.operations.closing.outcome import ClosePlan, Money
from hourglass.operations.closing.scope import Scope, WorkflowKey
from hourglass.operations.consumer_lookup import read_consumers
from hourglass.operations.declared.parts import Part
from hourglass.operations.declared.plan import Step
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.payer import Payer
from hourglass.operations.running_executions import recent_versions
from hourglass.workflow.identifiers import Address


@dataclass(slots=True)
class Consumers:
    """The consumers of the recent versions of an account's workflows. They are read only if a deposit covers any."""

    scope: Scope
    _found: list[tuple[int, Address | None, WorkflowKey]] | None = field(default=None, init=False)

    async def users_of(self, chain_id: int, feed: Address | None) -> list[WorkflowKey]:
        """Return the workflows that update a stream's feed, or with None, that deliver results on the chain.

        A feed's own views do not identify it, because one deposit serves every network on its chain.
        """
        if self._found is None:
            payer, found = self.scope.payer, []
            for name, latest in self.scope.registered.items():
                for version in await recent_versions(payer.chain, latest):
                    for (index, at), consumer in (await read_consumers(payer, version)).items():
                        is_stream = version.definition.phases[index].is_stream
                        found.append((at, consumer.account if is_stream else None, (payer.address, name)))
            self._found = found
        return list(dict.fromkeys(key for at, each, key in self._found if (at, each) == (chain_id, feed)))


async def plan_gas(plan: ClosePlan, payer: Payer, consumers: Consumers) -> None:
    """Add the steps for the deposits on the payer's chain, in every build of the contract. Raises ChainError."""
    head = await payer.chain.head()
    for address in (GAS_DEPOSITS, *EARLIER_GAS_DEPOSITS):
        await _plan_deposit(plan, payer, GasDeposits(payer.chain, head, address), consumers)


async def _plan_deposit(plan: ClosePlan, payer: Payer, deposits: GasDeposits, consumers: Consumers) -> None:
    scope, chain_id, owner = consumers.scope, payer.chain.chain_id, payer.address
    account = await deposits.account(owner)
    if not account.balance and not account.has_terms:
        return

    def add(description: str, function: str, *arguments: object) -> None:
        call = build_call(deposits.address, function, *arguments)
        plan.steps.append(Step(chain_id, description, partial(payer.send, call)))

    needing: list[WorkflowKey] = []
    unknown: list[Address] = []
    # A deposit without terms pays for nothing, as after `hourglass gas move`.
    for target in await deposits.targets(owner) if account.has_terms else ():
        # On a destination chain, the chain client points at the contract that delivers all workflows' results.
        is_deliveries = payer is not scope.payer and target == payer.chain.state_machine
        users = await consumers.users_of(chain_id, None if is_deliveries else target)
        if others := [key for key in users if key in scope.others]:
            needing += others
        elif not users and not is_deliveries:
            unknown.append(target)
        else:
            reserve = (await deposits.reserve(owner, target)).size
            released = f", and release its reserve of {ETHER.format_amount(reserve)}" if reserve else ""
            add(f"Stop paying for the calls to {target}{released}.", "setTarget", target, 0, 0)
    # The last service also gives up the parts of abandoned workflows.
    names = scope.closed_projects if needing or unknown else scope.registered
    part = await Part.read(DeploymentSite(scope.payer, payer), deposits, names)
    plan.steps += await part.give_up([*map(scope.project_of, needing), *([] for _ in unknown)])
    if needing or unknown:
        reason = (
            scope.explain_need(dict.fromkeys(needing)) if needing else _explain_unknown(chain_id, unknown)
        )
        if account.balance:
            plan.kept.append(
                Money(chain_id, deposits.address, "the gas deposit", account.balance, reason=reason)
            )
        return

    async def withdraw() -> None:
        latest = GasDeposits(payer.chain, await payer.chain.head(), deposits.address)
        if wei := (await latest.account(owner)).balance:
            await payer.send(build_call(deposits.address, "withdraw", WHOLE_BALANCE, owner))
            plan.returned.append(Money(chain_id, deposits.address, "the gas deposit", wei))

    if account.balance:
        text = f"Withdraw the gas deposit: {ETHER.format_amount(account.balance)} from {deposits.address}."
        plan.steps.append(Step(chain_id, text, withdraw))
    if account.has_terms:
        # The terms record that a declared deposit was paid, so a later `release publish` would not pay it again.
        add(f"Clear the gas deposit's limits in {deposits.address}.", "setTerms", 0, 0, ())


def _explain_unknown(chain_id: int, targets: Iterable[Address]) -> str:
    return (
        f"It also pays for {', '.join(map(str, targets))}, which no workflow of yours on this network names. To "
        f"release it, run `hourglass gas cover ADDRESS --max-gas 0 --chain {chain_id}`."
    )
