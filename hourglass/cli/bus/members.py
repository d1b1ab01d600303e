"""Resolves the members of a secured bus from command-line options and on-chain operator sets."""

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
    """The bus members given on the command line."""

    operator_sets: tuple[str, ...]
    operators: tuple[str, ...]
    aggregators: tuple[str, ...]
    observers: tuple[str, ...]
    public_keys: tuple[str, ...]


async def find_members(
    wanted: NamedMembers, connect: Callable[[], Awaitable[EvmChain]]
) -> tuple[BusMember, ...]:
    """Return all bus members, reading from the chain those not given explicitly. Raises ChainError or ConfigError.

    `connect` returns the shared chain connection. It is called only if a chain read is needed.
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
            "The state machine lists no aggregator, and only aggregators create the NATS streams: pass "
            "--aggregator."
        )
    plans = {agent_consumer(one): agent_access(one, its) for one, its in sets_of.items()}
    plans |= {aggregator_consumer(one): aggregator_access(one, sets) for one in aggregators}
    plans |= {f"observer-{_plain(name)}": observer_access() for name in wanted.observers}
    keys = dict(map(_public_key, wanted.public_keys))
    if strangers := sorted(keys.keys() - plans.keys()):
        raise unknown_name(
            f"--public-key {strangers[0]}: unknown node; expected one of {', '.join(sorted(plans))}."
        )
    return tuple(BusMember(name, plan, keys.get(name)) for name, plan in plans.items())


async def _operators(chain: EvmChain, sets: Sets) -> dict[Address, Sets]:
    """Map each operator in the latest operator tables to the operator sets that it belongs to."""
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
        # Node names always contain a hyphen and NKEY seeds never do. This value may be a secret seed, so do not echo
        # it.
        raise invalid_config("--public-key: expected NODE=KEY, a node and its public NKEY.")
    try:
        return name, check_public_key(key)
    except ValueError as error:
        raise invalid_config(f"--public-key {name}: {error}.") from error


def _plain(name: str) -> str:
    if not PLAIN.fullmatch(name):
        raise unknown_name(f"--observer {name!r}: use only letters, digits, - and _.")
    return name
