"""Moves a sponsor's gas deposit, with its terms, from earlier releases' contracts to this release's."""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.fees.gas_deposits import (
    CONTRACT,
    EARLIER_GAS_DEPOSITS,
    GAS_DEPOSITS,
    WHOLE_BALANCE,
    GasDeposits,
    can_have_reserve,
)
from hourglass.chain.fees.gas_reserves import GasReserve
from hourglass.chain.fees.tokens import ETHER
from hourglass.errors import ChainError
from hourglass.operations.aggregator_features import check_new_deposit
from hourglass.operations.gas_deposits import add_aggregators, send_terms, send_to_deposits
from hourglass.operations.gas_reserves import choose_reserve, read_pushed_keys, set_reserve
from hourglass.operations.payer import ConnectSource, Payer
from hourglass.operations.safe_mode import add_caveat, is_for_safe, start_later_part
from hourglass.workflow.identifiers import WORD_BYTES, ZERO_ADDRESS, Address, BlockNumber


async def move_gas_deposit(
    payer: Payer, connect_source: ConnectSource, known_keys: Sequence[bytes] = ()
) -> None:
    """Move the payer's deposit and its terms from earlier releases' contracts. Raises ConfigError or ChainError.

    `known_keys` identify a project. If no other project has a part, they save a search of the logs.
    """
    in_use = await GasDeposits.of_sponsor(payer.chain, payer.address)
    if not (await GasDeposits(payer.chain, in_use.block).account(payer.address)).has_terms:
        payer.progress.warn(*await check_new_deposit(payer.network))
    start_later_part(
        payer.chain.chain_id, "This part moves the gas deposit. If it reverts, the earlier parts stand."
    )
    unmoved_wei = {}
    if not in_use.is_current:
        # A failed read must not leave half of the ether in a contract without terms.
        term_changes = await _plan_terms(payer, in_use, connect_source)
        await _copy_parts(payer, in_use, known_keys)
        unmoved_wei[in_use.address] = await _advance_half(payer, in_use)
        for send in term_changes:
            await send()
    for address in EARLIER_GAS_DEPOSITS:
        await _move_rest(payer, GasDeposits(payer.chain, in_use.block, address), unmoved_wei.get(address))


async def _move_rest(payer: Payer, earlier: GasDeposits, unmoved_wei: int | None) -> None:
    """End an earlier contract's terms, and move its balance, or at most `unmoved_wei` of it."""
    before = await earlier.account(payer.address)
    if before.has_terms:
        # Otherwise ether that arrives there later is spent on terms that `gas limit` no longer changes.
        await send_to_deposits(payer, earlier.address, "setTerms", 0, 0, ())
    latest = GasDeposits(payer.chain, await payer.chain.head(), earlier.address)
    if not (balance := (await latest.account(payer.address)).balance):
        return
    # Relayers are still paid while a Safe's owners sign the batch, so an exact amount would revert.
    await send_to_deposits(payer, earlier.address, "withdraw", WHOLE_BALANCE, payer.address)
    wei = balance if unmoved_wei is None else min(balance, unmoved_wei)
    if is_for_safe():
        spare_wei = await _count_spare_wei(payer, GasDeposits(payer.chain, latest.block), wei)
        wei -= await _keep_in_safe(payer, wei, before.per_day, spare_wei)
    if wei:
        await send_to_deposits(payer, GAS_DEPOSITS, "deposit", payer.address, value_wei=wei)


async def _count_spare_wei(payer: Payer, deposits: GasDeposits, added_wei: int) -> int:
    """Return how much ether the deposit can do without for a while, once it has received `added_wei`.

    It keeps its reserves, and of the rest a daily limit or one half, whichever is less.
    """
    account = await deposits.account(payer.address)
    reserves_wei = (await deposits.reserve(payer.address, ZERO_ADDRESS)).all_reserves
    unreserved_wei = max(0, account.balance + added_wei - reserves_wei)
    return max(unreserved_wei - account.per_day, unreserved_wei // 2)


async def _keep_in_safe(payer: Payer, withdrawn_wei: int, per_day_wei: int, spare_wei: int) -> int:
    """Return the part of a simulated withdrawal that the batch must not count on.

    The real withdrawal lacks what relayers are paid until the owners have signed. The batch allows for a whole day's
    limit, which the Safe's own ether covers first. It keeps at most `spare_wei`: a batch that reverts leaves the old
    deposit paying, but one that deposits too little stops ordinary updates.
    """
    own_wei = await payer.chain.balance(payer.address) - withdrawn_wei
    chain_id = payer.chain.chain_id
    if kept_wei := min(spare_wei, max(0, min(withdrawn_wei, per_day_wei) - own_wei)):
        add_caveat(
            chain_id,
            f"Up to {ETHER.format_amount(kept_wei)} of the gas deposit stays in the Safe, because relayers are still "
            f"paid until this batch is executed. Afterwards, add it with "
            f"`hourglass gas deposit ETHER --chain {chain_id}`.",
        )
    if (margin_wei := own_wei + kept_wei) < withdrawn_wei:
        add_caveat(
            chain_id,
            f"The batch reverts if relayers are paid more than {ETHER.format_amount(margin_wei)} before it is "
            "executed. In that case, add ether to the Safe, or run this command again.",
        )
    return kept_wei


async def _advance_half(payer: Payer, earlier: GasDeposits) -> int:
    """Even out the two balances, and return the wei that stays in the earlier contract.

    Both contracts can then pay while aggregators change from one to the other.
    """
    old_wei = (await earlier.account(payer.address)).balance
    new_wei = (await GasDeposits(payer.chain, earlier.block).account(payer.address)).balance
    if wei := max(0, old_wei - new_wei) // 2:
        await send_to_deposits(payer, earlier.address, "withdraw", wei, payer.address)
        await send_to_deposits(payer, GAS_DEPOSITS, "deposit", payer.address, value_wei=wei)
    return old_wei - wei


async def _copy_parts(payer: Payer, earlier: GasDeposits, known_keys: Sequence[bytes]) -> None:
    """Record each project's part, without which it would pay its deposit again or lower the others' limit."""
    _, missing_wei = await earlier.part_of(payer.address, ())
    if not missing_wei:
        return
    parts: dict[bytes, int] = {}
    try:
        async for key in _find_part_keys(payer.chain, earlier, payer.address, known_keys):
            if key not in parts:
                parts[key], _ = await earlier.part_of(payer.address, [key])
                missing_wei -= parts[key]
            if not missing_wei:
                break
    except ChainError as error:
        payer.progress.warn(
            f"The search for the projects' parts failed, so publish each project again. {error}"
        )
    for key, part in parts.items():
        if part:
            await send_to_deposits(payer, GAS_DEPOSITS, "setPart", [key], part)


async def _find_part_keys(
    chain: EvmChain, earlier: GasDeposits, sponsor: Address, known_keys: Sequence[bytes]
) -> AsyncIterator[bytes]:
    """Yield the known keys, and then the keys under which the sponsor has recorded a part, newest first."""
    for key in known_keys:
        yield key
    contract = load_contract(CONTRACT)
    topics = contract.event_topic("PartSet"), sponsor.rjust(WORD_BYTES, b"\0")
    read = partial(chain.logs_matching, earlier.address, topics)
    async for _, logs in search_in_ranges(read, BlockNumber(0), earlier.block.number, newest_first=True):
        for _, fields in filter(None, (contract.event(list(log.topics), log.data) for log in logs)):
            for key in fields["workflows"][:1]:
                yield key


async def _plan_terms(
    payer: Payer, earlier: GasDeposits, connect_source: ConnectSource
) -> list[Callable[[], Awaitable[object]]]:
    """Return the calls that give this release's contract an earlier one's covered contracts, reserves and terms."""
    current = GasDeposits(payer.chain, earlier.block)
    account = await earlier.account(payer.address)
    # An interrupted move may have moved half of the ether.
    balance_wei = account.balance + (await current.account(payer.address)).balance
    targets = await earlier.targets(payer.address)
    changes: list[Callable[[], Awaitable[object]]] = [
        partial(
            send_to_deposits, payer, GAS_DEPOSITS, "setTarget", address, target.max_gas, target.interval_s
        )
        for address, target in targets.items()
    ]
    # An interrupted move may have copied a cover that the owner has revoked since.
    copied = await current.targets(payer.address)
    changes += [
        partial(send_to_deposits, payer, GAS_DEPOSITS, "setTarget", address, 0, 0)
        for address in copied
        if address not in targets
    ]
    feeds = [address for address in targets if await can_have_reserve(payer.chain, address)]
    for address in targets:
        reserve = await earlier.reserve(payer.address, address)
        if not reserve.is_set and address in feeds:
            keys = await read_pushed_keys(await connect_source(), payer.chain, address)
            reserve = choose_reserve(reserve, None, keys, balance_wei - reserve.all_reserves, len(feeds))
            if reserve.is_set:
                payer.progress.note(_describe_default_reserve(address, reserve, payer.chain.chain_id))
        if reserve.is_set:
            by_hand = await earlier.is_chosen(payer.address, address, reserve)
            changes.append(partial(set_reserve, payer, GAS_DEPOSITS, address, reserve, by_hand))
    relayers = await earlier.relayers(payer.address)
    source = await connect_source()
    # A move must not change who is paid today.
    if source.chain_id == payer.chain.chain_id and set(await source.aggregators()) <= set(account.relayers):
        relayers = await add_aggregators(current, payer.chain, relayers)
    # Aggregators switch to the new contract once it has the terms.
    return [
        *changes,
        partial(send_terms, payer, GAS_DEPOSITS, account.per_day, account.max_gas_price, relayers),
    ]


def _describe_default_reserve(feed: Address, reserve: GasReserve, chain_id: int) -> str:
    return (
        f"The move reserves {ETHER.format_amount(reserve.size)} of the gas deposit for halts and large moves of the "
        f"feed {feed}, at any gas price and on top of the daily limit. To change that, run "
        f"`hourglass gas cover {feed} --reserve ETHER --chain {chain_id}`."
    )
