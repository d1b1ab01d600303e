"""Reads an account's standing in the next fee vault, and repeats there what a command changes in the current vault.

A command changes the current vault first. If it is interrupted, `VaultSwitch` shows the difference.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.fees.at_cost import AtCostVault, Lock
from hourglass.chain.fees.day_locks import Start, sum_day_locks
from hourglass.chain.fees.terms import LOCKED_RESULT_GAS, LOCKED_START_GAS
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.fees.vault_switch import SPONSORED, Standing, VaultSwitch
from hourglass.errors import ChainError
from hourglass.operations.pay.contract_events import search_events
from hourglass.operations.pay.next_vault import find_next_vault, find_successor
from hourglass.operations.payer import Payer
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address


async def find_vault_switch(chain: EvmChain, config: ChainConfig, owner: Address) -> VaultSwitch | None:
    """Return an account's standing in both vaults, or None if no switch is pending. Raises ChainError."""
    successor = await find_next_vault(chain)
    if successor is None or (current := await AtCostVault.current(chain)) is None:
        return None
    return await read_vault_switch(current, successor, config, owner)


async def read_vault_switch(
    current: AtCostVault, successor: AtCostVault, config: ChainConfig, owner: Address
) -> VaultSwitch:
    """Return an account's standing in both vaults. Raises ChainError."""
    locks = await _read_locks(current, owner)
    standing = await _read_standing(current, owner, locks)
    # The next vault may get its terms only with the switch.
    price_wei = (await current.terms()).lock_price_wei((await current.chain.fees()).base_fee_wei)
    start_wei = (LOCKED_RESULT_GAS + LOCKED_START_GAS) * price_wei
    deliveries = None if config.deliveries is None else Address.parse(config.deliveries)
    by_workflow = await _sum_by_workflow(current.chain, locks, LOCKED_START_GAS * price_wei)
    prepared = await _read_standing(successor, owner, await _read_locks(successor, owner))
    return VaultSwitch(successor.address, standing, prepared, start_wei, deliveries, by_workflow)


async def _sum_by_workflow(chain: EvmChain, locks: Sequence[Lock], start_gas_wei: int) -> dict[str, int]:
    """Return the wei that each workflow's starts need in one day.

    Executions with the same initiator and payload are a series, whose starts keep their distance. Different series can
    always meet on one day.
    """
    running: defaultdict[tuple[str, Address, bytes], list[Start]] = defaultdict(list)
    largest: Counter[tuple[str, Address, bytes]] = Counter()
    for lock in locks:
        view = await chain.execution(lock.execution)
        if view is None or (workflow := await chain.workflow(view.workflow_id)) is None:
            continue  # A reorg has removed the start.
        series = workflow.definition.name, view.initiator, view.payload
        wei = lock.at_start + start_gas_wei
        largest[series] = max(largest[series], wei)
        # An ended stream keeps its lock beside its successor's only until the refund.
        if view.status is ExecutionStatus.RUNNING:
            running[series].append(Start(view.started_at, wei))
    totals: Counter[str] = Counter()
    for series, wei in largest.items():
        name, _, _ = series
        totals[name] += max(wei, sum_day_locks(running[series]))
    return totals


async def _read_locks(vault: AtCostVault, owner: Address) -> list[Lock]:
    if not (await vault.account(owner)).running:
        return []
    return await vault.locks(owner, await vault.chain.start_block())


async def _read_standing(vault: AtCostVault, owner: Address, locks: Sequence[Lock]) -> Standing:
    account = await vault.account(owner)
    events = [event for name in vault.SPENDER_EVENTS for event in await search_events(vault, name, [owner])]
    spenders = dict.fromkeys(event["spender"] for event in events)
    limits = {spender: await _read_limit(vault, owner, spender) for spender in spenders}
    return Standing(account.balance, account.budget, limits, sum(lock.left for lock in locks))


async def _read_limit(vault: AtCostVault, owner: Address, spender: Address) -> int:
    if await vault.sponsors(owner, spender):
        return SPONSORED
    allowance = await vault.allowance(owner, spender)
    return 0 if allowance is None else allowance.per_day


async def find_prepared_vault(
    payer: Payer, vault: FeeVault, spender: Address | None = None
) -> AtCostVault | None:
    """Return the successor of `vault` if the payer has prepared its balance there, or lets `spender` spend there.

    No switch needs to be pending, because a cancelled switch can be scheduled again. A failed read gives a warning.
    """
    try:
        successor = await find_successor(payer.chain)
        if successor is None or (await FeeVault.find_or_raise(payer.chain)).address != vault.address:
            return None
        is_prepared = await _has_made_a_choice(successor, payer.address, spender)
    except ChainError as error:
        payer.progress.warn(
            f"A next fee vault could not be read. Check it with `hourglass fees show`. {error}"
        )
        return None
    return successor if is_prepared else None


async def _has_made_a_choice(vault: AtCostVault, owner: Address, spender: Address | None) -> bool:
    account = await vault.account(owner)
    if account.budget or (spender is not None and await _read_limit(vault, owner, spender)):
        return True
    # Anyone can add to a balance, so a balance alone does not show that its owner has prepared it.
    events = ("BudgetSet", "SpenderAllowed") if account.balance else ()
    return any([await search_events(vault, name, [owner]) for name in events])


async def copy_budget(
    payer: Payer, vault: FeeVault, budget: int, keys: Sequence[bytes] = (), part: int = 0
) -> None:
    """Repeat a new daily budget in the prepared vault, and a project's part if it has one there. Raises ChainError."""
    if (successor := await find_prepared_vault(payer, vault)) is None:
        return
    recorded, _ = await successor.part_of(payer.address, keys)
    # A new record would mark the project's deposit as paid.
    if recorded not in (0, part):
        await payer.send(successor.build_set_part_call(keys, part, budget), "Updating the next vault")
    elif await successor.budget(payer.address) != budget:
        await payer.send(successor.build_set_budget_call(budget), "Updating the next vault")


async def copy_allowance(payer: Payer, vault: FeeVault, spender: Address, per_day_wei: int) -> None:
    """Repeat a spender's new daily limit in the prepared vault. Raises ChainError."""
    if (successor := await find_prepared_vault(payer, vault, spender)) is not None:
        await payer.send(successor.build_allow_call(spender, per_day_wei), "Updating the next vault")
