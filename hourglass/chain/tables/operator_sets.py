"""Reads the current state of operator sets from the certificate verifier, for checks before an execution."""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import ChainLog
from hourglass.chain.quorum_limits import DAY_S, REFRESH_INTERVAL_S
from hourglass.chain.tables.roots import root_is_disabled
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainTime, OperatorSetId, ReferenceTimestamp

if TYPE_CHECKING:
    from hourglass.certificate.certification import AnyTable
    from hourglass.certificate.operator_set_checks import OperatorSetState
    from hourglass.chain.client import EvmChain
    from hourglass.workflow.definition import RegisteredWorkflow

TABLE_UPDATE_INTERVAL_S = {1: 7 * DAY_S, 8_453: 7 * DAY_S, 11_155_111: DAY_S, 84_532: DAY_S}
"""How often EigenLayer publishes operator tables, by chain ID: Ethereum, Base and their testnets. Membership changes
and slashing cause additional updates.
"""


def table_interval_s(chain_id: int, is_own: bool) -> int:
    """Return the longest regular time between two tables of an operator set, or 0 if it is unknown."""
    return REFRESH_INTERVAL_S if is_own else TABLE_UPDATE_INTERVAL_S.get(chain_id, 0)


async def operator_set_state(
    chain: EvmChain, operator_set: OperatorSetId, *, with_members: bool = True
) -> OperatorSetState:
    """Return an operator set's latest table and its validity limits.

    Raises ChainError, also if the table exists but cannot be read. Without `with_members`, the state has no `table`,
    and needs only the latest block.
    """
    from hourglass.certificate.operator_set_checks import OperatorSetState

    contract = load_contract("OperatorTable")
    verifier, newest, is_ecdsa = await latest_table_info(chain, operator_set)
    keys_end = await read_bn254_cutoff(chain) if newest and not is_ecdsa else None
    (staleness_s,) = await chain.view(contract, verifier, "maxOperatorTableStaleness", operator_set)
    is_own = await chain.is_own_verifier(verifier)
    if not newest:
        return OperatorSetState(operator_set, None, staleness_s, (), None, is_own=is_own)
    timestamp = ReferenceTimestamp(newest)
    try:
        (totals,) = await chain.view(contract, verifier, "getTotalStakeWeights", operator_set, timestamp)
    except RevertedError:
        # A new set's first table may be empty, and EigenLayer's ECDSA verifier reverts for such a table.
        if any(await chain.view(contract, verifier, "getOperatorCount", operator_set, timestamp)):
            raise
        totals = ()
    return OperatorSetState(
        operator_set,
        timestamp,
        staleness_s,
        totals,
        await _read_members(chain, operator_set, timestamp, any(totals)) if with_members else None,
        keys_end,
        not is_own and await root_is_disabled(chain, verifier, timestamp),
        table_interval_s(chain.chain_id, is_own),
        await max_table_age(chain) or 0,
        is_own,
    )


async def require_table(chain: EvmChain, state: OperatorSetState) -> AnyTable | None:
    """Return the table in `state`, or None if the set has no table with stake.

    Raises ChainError with the cause and its remedy if the table is disabled, or the verifier does not list it.
    """
    if state.table is not None or state.reference_timestamp is None or not any(state.total_weights):
        return state.table
    return await chain.operator_table(state.operator_set, state.reference_timestamp)


async def read_earlier_tables(
    chain: EvmChain,
    operator_set: OperatorSetId,
    logs_since: Callable[[int, Address, tuple[bytes, ...]], Awaitable[list[ChainLog]]],
) -> dict[ReferenceTimestamp, AnyTable | None]:
    """Return the tables before the latest that the verifier still accepts. One that cannot be rebuilt is None.

    Of EigenLayer's tables, only those since the state machine's deployment are found. Empty tables are left out,
    because nobody can sign under them. Raises ChainError.
    """
    verifier, newest, is_ecdsa = await latest_table_info(chain, operator_set)
    if not newest:
        return {}
    contract = load_contract("EcdsaOperatorTable" if is_ecdsa else "OperatorTable")
    (staleness_s,) = await chain.view(contract, verifier, "maxOperatorTableStaleness", operator_set)
    oldest = (await chain.head()).timestamp - staleness_s if staleness_s else 0
    if await chain.is_own_verifier(verifier):
        return {
            timestamp: await _read_earlier_table(chain, operator_set, timestamp)
            for timestamp in await _list_replaced_tables(chain, verifier, operator_set, newest, oldest)
        }
    logs = await logs_since(await chain.start_block(), verifier, (contract.event_topic("TableUpdated"),))
    events = filter(None, (contract.event(list(log.topics), log.data) for log in logs))
    timestamps = [
        fields["referenceTimestamp"]
        for _, fields in events
        if OperatorSetId(*fields["operatorSet"]) == operator_set
        and _count_operators(fields, is_ecdsa=is_ecdsa)
    ]
    return {
        timestamp: await _read_earlier_table(chain, operator_set, timestamp)
        for timestamp in timestamps
        if oldest <= timestamp < newest and not await root_is_disabled(chain, verifier, timestamp)
    }


async def _list_replaced_tables(
    chain: EvmChain, verifier: Address, operator_set: OperatorSetId, newest: int, oldest: int
) -> list[ReferenceTimestamp]:
    """Return the timestamps of an own verifier's tables with rows, from `oldest` until before `newest`.

    Logs would miss a table that someone stored before the state machine existed, which feeds accept too.
    """
    from hourglass.chain.tables.own import BN254_VERIFIER

    # Both curves' verifiers have these functions.
    view = partial(chain.view, load_contract(BN254_VERIFIER), verifier)
    timestamps = []
    _, timestamp, _ = await view("snapshotOf", operator_set, newest)
    while timestamp >= max(oldest, 1):
        if any(await view("getOperatorCount", operator_set, timestamp)):
            timestamps.append(ReferenceTimestamp(timestamp))
        _, timestamp, _ = await view("snapshotOf", operator_set, timestamp)
    return timestamps[::-1]


def _count_operators(table_updated: Mapping[str, Any], *, is_ecdsa: bool) -> int:
    if is_ecdsa:
        return len(table_updated["operatorInfos"])
    _, count, *_ = table_updated["operatorSetInfo"]
    return int(count)


async def table_limits(chain: EvmChain, operator_set: OperatorSetId) -> OperatorSetState:
    """Return a state with only the lifetime and renewal interval of the set's tables. Raises ChainError."""
    from hourglass.certificate.operator_set_checks import OperatorSetState

    verifier, newest, _ = await latest_table_info(chain, operator_set)
    contract = load_contract("OperatorTable")
    staleness_s = 0
    if newest:
        (staleness_s,) = await chain.view(contract, verifier, "maxOperatorTableStaleness", operator_set)
    is_own = await chain.has_own_tables()
    return OperatorSetState(
        operator_set,
        None,
        staleness_s,
        (),
        None,
        renewed_every_s=table_interval_s(chain.chain_id, is_own),
        max_table_age_s=await max_table_age(chain) or 0,
        is_own=is_own,
    )


async def require_valid_tables(chain: EvmChain, workflow: RegisteredWorkflow) -> None:
    """Raise ChainError(TABLE_DISABLED) if an initial phase would use an operator table whose root is disabled.

    The state machine does not check this, so it would start a phase that can never be certified.
    """
    for operator_set in {workflow.operator_set(phase) for phase in workflow.definition.first_phases}:
        verifier, newest, _ = await latest_table_info(chain, operator_set)
        timestamp = ReferenceTimestamp(newest)
        if newest and await root_is_disabled(chain, verifier, timestamp):
            raise ChainError(
                Reason.TABLE_DISABLED,
                f"The latest operator table of {operator_set}, at {newest}, is disabled.",
            )


async def read_bn254_cutoff(chain: EvmChain) -> ChainTime | None:
    """Return the last timestamp at which BN254 signatures are accepted, or None if no cutoff is set or supported."""
    try:
        (last_second,) = await chain.view(chain.machine, chain.state_machine, "bn254End")
    except RevertedError:
        return None
    return ChainTime(last_second) if last_second else None


async def max_table_age(chain: EvmChain) -> int | None:
    """Return the state machine's limit on a table's age in seconds: 0 if it is off, None before version 0.6.0."""
    try:
        (age_s,) = await chain.view(chain.machine, chain.state_machine, "maxTableAge")
    except RevertedError:
        return None
    return int(age_s)


async def latest_table_info(chain: EvmChain, operator_set: OperatorSetId) -> tuple[Address, int, bool]:
    """Return the set's verifier, the timestamp of its latest table (0 if none), and whether it uses ECDSA keys."""
    (bn254,) = await chain.view(chain.machine, chain.state_machine, "verifier")
    if any(bn254) and (newest := await read_latest_timestamp(chain, bn254, operator_set)):
        return bn254, newest, False
    (ecdsa,) = await chain.view(chain.machine, chain.state_machine, "ecdsaVerifier")
    newest = await read_latest_timestamp(chain, ecdsa, operator_set) if any(ecdsa) else 0
    return (ecdsa, newest, True) if newest else (bn254, 0, False)


async def read_latest_timestamp(chain: EvmChain, verifier: Address, operator_set: OperatorSetId) -> int:
    """Return the timestamp of the verifier's latest table for the set, or 0. Works with BN254 and ECDSA verifiers."""
    (newest,) = await chain.view(
        load_contract("OperatorTable"), verifier, "latestReferenceTimestamp", operator_set
    )
    return int(newest)


async def _read_members(
    chain: EvmChain, operator_set: OperatorSetId, timestamp: ReferenceTimestamp, has_stake: bool
) -> AnyTable | None:
    """Return the full table. Returns None only on the contracts' evidence: it is empty, disabled or not listed."""
    try:
        return await chain.operator_table(operator_set, timestamp)
    except RevertedError:
        return None
    except ChainError as error:
        if error.reason is Reason.TABLE_DISABLED or (
            error.reason is Reason.TABLE_UNAVAILABLE and not has_stake
        ):
            return None
        raise


async def _read_earlier_table(
    chain: EvmChain, operator_set: OperatorSetId, timestamp: ReferenceTimestamp
) -> AnyTable | None:
    """Return the full table, or None if it is unknown. The caller must report an unknown table."""
    try:
        return await _read_members(chain, operator_set, timestamp, has_stake=True)
    except ChainError as error:
        if error.reason is not Reason.TABLE_UNAVAILABLE:
            raise
        return None
