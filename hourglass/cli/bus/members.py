"""Finds the members of a secured bus: by operator sets on the chain, or by name."""

import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from hourglass.bus.node_keys import check_public_key
from hourglass.bus.secured_bus import BusMember
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.cli.common.arguments import address_of, operator_set_of
from hourglass.cli.common.refusals import invalid_config, unknown_name
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId
from messages.node_permissions import agent_access, aggregator_access, observer_access
from messages.subjects import agent_consumer, aggregator_consumer

PLAIN = re.compile(r"[A-Za-z0-9_-]+")
Sets = tuple[OperatorSetId, ...]


@dataclass(frozen=True, slots=True)
class NamedMembers:
    """The members as the command line names them."""

    operator_sets: tuple[str, ...]
    operators: tuple[str, ...]
    aggregators: tuple[str, ...]
    observers: tuple[str, ...]
    public_keys: tuple[str, ...]


async def find_members(
    wanted: NamedMembers, connect: Callable[[], Awaitable[EvmChain]]
) -> tuple[BusMember, ...]:
    """Find all members; those not named are read from the chain. Raises ChainError or ConfigError.

    `connect` opens the chain once, and is only called if something is not named.
    """
    home = ""
    if not (wanted.operators and wanted.aggregators and all("/" in one for one in wanted.operator_sets)):
        chain = await connect()
        (home,) = map(str, await chain.view(chain.machine, chain.state_machine, "avs"))
    sets = tuple(operator_set_of(one, home) for one in wanted.operator_sets)
    sets_of = {address_of(one): sets for one in wanted.operators} or await _operators(await connect(), sets)
    aggregators = tuple(map(address_of, wanted.aggregators)) or await (await connect()).aggregators()
    if not aggregators:
        raise invalid_config(
            "The state machine lists no aggregator, and only aggregators create the streams: name --aggregator."
        )
    plans = {agent_consumer(one): agent_access(one, its) for one, its in sets_of.items()}
    plans |= {aggregator_consumer(one): aggregator_access(one, sets) for one in aggregators}
    plans |= {f"observer-{_plain(name)}": observer_access() for name in wanted.observers}
    keys = dict(map(_public_key, wanted.public_keys))
    if strangers := sorted(keys.keys() - plans.keys()):
        raise unknown_name(
            f"--public-key {strangers[0]}: unknown node; there are {', '.join(sorted(plans))}."
        )
    return tuple(BusMember(name, plan, keys.get(name)) for name, plan in plans.items())


async def _operators(chain: EvmChain, sets: Sets) -> dict[Address, Sets]:
    """Each operator in the sets' newest tables, with its sets."""
    sets_of: dict[Address, Sets] = {}
    for which in sets:
        table = (await operator_set_state(chain, which)).table
        if table is None:
            detail = f"The operators in {which} are unknown: set `chain.eigenlayer`, or name each --operator."
            raise ConfigError(Reason.TABLE_UNAVAILABLE, detail)
        for operator in table.operators:
            sets_of[operator.address] = (*sets_of.get(operator.address, ()), which)
    return sets_of


def _public_key(text: str) -> tuple[str, str]:
    name, _, key = text.partition("=")
    if "-" not in name:
        # Every node's name has a hyphen, and no seed has one. This may be a seed, so it is not repeated.
        raise invalid_config("--public-key: expected NODE=KEY, a node and its public NKEY.")
    try:
        return name, check_public_key(key)
    except ValueError as error:
        raise invalid_config(f"--public-key {name}: {error}.") from error


def _plain(name: str) -> str:
    if not PLAIN.fullmatch(name):
        raise unknown_name(f"--observer {name!r}: use only letters, digits, - and _.")
    return name
