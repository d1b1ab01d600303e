"""Plans the return of a payer's gas deposits, and finds the chains whose deposits a closing would overlook."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import partial

from hourglass.chain.contracts.builds import builds_of
from hourglass.chain.fees.gas_deposits import (
    EARLIER_GAS_DEPOSITS,
    GAS_DEPOSITS,
    WHOLE_BALANCE,
    GasDeposits,
    build_call,
)
from hourglass.chain.fees.tokens import ETHER
from hourglass.errors import ChainError, HourglassError
from hourglass.extensions.delivery.contracts.reports import EvmReports, open_reports
from hourglass.operations.closing.outcome import ClosePlan, Money
from hourglass.operations.closing.scope import Scope, WorkflowKey
from hourglass.operations.consumer_lookup import read_consumers
from hourglass.operations.declared.balance import Part
from hourglass.operations.declared.plan import Step
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.payer import Payer
from hourglass.operations.running_executions import recent_versions
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


async def find_unsearched_chains(scope: Scope) -> list[tuple[int, HourglassError]]:
    """Return an error for each chain that the network file lacks, and on which a recent version had a consumer."""
    payer = scope.payer
    chain_ids = set[int]()
    try:
        for reports in await _find_reports(payer):
            for latest in (own for name, own in scope.registered.items() if name in scope.names):
                for version in await recent_versions(payer.chain, latest):
                    chain_ids.update(await reports.destinations_of(version.workflow_id))
    except ChainError as error:
        error.detail = f"The search for consumers on other chains failed. {error.detail}"
        return [(payer.chain.chain_id, error)]
    chain_ids.difference_update(other.chain_id for other in payer.network.chains)
    also = " and set `chain.reports`" if payer.network.chain.reports is None else ""
    text = (
        f"It has a consumer, but the network file lacks it. To get its gas deposit, add it to `chains`{also}."
    )
    return [(chain_id, invalid_config_error(text)) for chain_id in sorted(chain_ids)]


async def _find_reports(payer: Payer) -> list[EvmReports]:
    """Return the network's `Reports`, or else its CREATE2 deployments. A network with one chain has none."""
    chain = payer.chain
    config = payer.network.chain
    if (named := await open_reports(chain, config)) is not None:
        return [named]
    related = str(chain.state_machine), str(config.deliveries)
    addresses = [build.create2_address(*related) for build in builds_of("Reports")]
    return [EvmReports(chain, address) for address in addresses if await chain.has_code(address)]


@dataclass(slots=True)
class Consumers:
    """The consumers of the recent versions of an account's workflows. They are read only if a deposit covers any."""

    scope: Scope
    _users: list[tuple[int, Address | None, WorkflowKey]] | None = field(default=None, init=False)

    async def users_of(self, chain_id: int, feed: Address | None) -> list[WorkflowKey]:
        """Return the workflows that update a stream's feed, or with None, that deliver results on the chain.

        A feed's own views do not identify it, because one deposit serves every network on its chain.
        """
        if self._users is None:
            payer = self.scope.payer
            users = []
            for name, latest in self.scope.registered.items():
                for version in await recent_versions(payer.chain, latest):
                    for (index, at), consumer in (await read_consumers(payer, version)).items():
                        is_stream = version.definition.phases[index].is_stream
                        users.append((at, consumer.account if is_stream else None, (payer.address, name)))
            self._users = users
        return list(dict.fromkeys(key for at, used, key in self._users if (at, used) == (chain_id, feed)))


async def plan_gas(plan: ClosePlan, payer: Payer, consumers: Consumers) -> None:
    """Add the steps for the deposits on the payer's chain, in every build of the contract. Raises ChainError."""
    head = await payer.chain.head()
    for address in (GAS_DEPOSITS, *EARLIER_GAS_DEPOSITS):
        await _plan_deposit(plan, payer, GasDeposits(payer.chain, head, address), consumers)


async def _plan_deposit(plan: ClosePlan, payer: Payer, deposits: GasDeposits, consumers: Consumers) -> None:
    scope = consumers.scope
    chain_id = payer.chain.chain_id
    owner = payer.address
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
