"""Plans a local network's operators, their stakes, their operator sets and the example prices that they read."""

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from itertools import cycle, islice
from pathlib import Path
from typing import TYPE_CHECKING

from hourglass.project.workflow_files import load_workflow
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.identifiers import OperatorSetId

if TYPE_CHECKING:
    from hourglass.localnet.deployment import OperatorSetRef
    from hourglass.localnet.local_network import NetworkPlan

WEIGHTS = (400, 250, 150, 120, 80)
"""The operators' stake weights. The first three hold 80 %. The last operator, which is faulty in the demo, holds 8 %.
Larger networks repeat the weights.
"""
SHUTDOWN_GRACE_S = 10.0
"""The time that a local network's nodes are given to shut down."""
SCHEDULE_DEPOSIT_ETHER = "10"
"""The deposit of each schedule on a local network in ether, or the creator's balance if the network has fees."""

FEED_SEED = 7
EXAMPLES = Path(__file__).parents[2] / "examples"
DEFAULT_WORKFLOW = f"{EXAMPLES}/price_agreement/workflow.py:oracle"


def network_plan(
    feed_url: str,
    workflows: tuple[str, ...],
    operators: int,
    environment: Mapping[str, str],
    stakes: Mapping[OperatorSetRef, Sequence[int]] | None = None,
    sets: tuple[OperatorSetRef, ...] | None = None,
    required_stake: int = 0,
) -> NetworkPlan:
    """Build a network plan in which the operators have unequal stakes and each reads its own price feed.

    An operator has the same stake in every operator set, unless `stakes` overrides the stakes of that set. The
    default stakes are scaled up to meet `required_stake`.
    """
    from hourglass.localnet.default_stakes import scale_stakes
    from hourglass.localnet.handler_access import HandlerAccess
    from hourglass.localnet.local_network import NetworkPlan, OperatorPlan
    from hourglass.testing.price_feed import PRICE_HOSTS

    sets = operator_sets_of(workflows) if sets is None else sets
    plans = []
    default_stakes = scale_stakes(tuple(islice(cycle(WEIGHTS), operators)), required_stake)
    for number in range(operators):
        name = f"operator-{number + 1}"
        custom_environment = {key: value.replace("{name}", name) for key, value in environment.items()}
        handler_environment = {"PRICE_FEED_URL": f"{feed_url}/{name}"} | custom_environment
        weights = {set_name: (stakes or {}).get(set_name, default_stakes)[number] for set_name in sets}
        access = HandlerAccess(mock_hosts=dict.fromkeys(PRICE_HOSTS, f"{feed_url}/{name}"))
        plans.append(OperatorPlan(name, weights, workflows, handler_environment, access=access))
    return NetworkPlan(tuple(plans), operator_sets=sets)


def require_known_operator_sets(
    plan: NetworkPlan, ecdsa_sets: Iterable[OperatorSetRef], stakes: Iterable[OperatorSetRef]
) -> None:
    """Raise ConfigError(UNKNOWN_NAME) if an option refers to an operator set that no workflow uses."""
    for option, set_names in (("--ecdsa-set", ecdsa_sets), ("--stake", stakes)):
        if unknown := [set_name for set_name in set_names if set_name not in plan.operator_sets]:
            raise unknown_name_error(f"{option} {unknown[0]}: no phase of these workflows uses that set.")


def parse_stakes(options: Iterable[str], operators: int) -> dict[OperatorSetRef, tuple[int, ...]]:
    """Parse the `--stake` options into stakes by operator set. Raises ConfigError."""
    stakes_by_set: dict[OperatorSetRef, tuple[int, ...]] = {}
    for option in options:
        set_id, _, stake_list = option.partition("=")
        numbers = stake_list.split(",")
        if not all(text.isascii() and text.isdecimal() for text in (set_id, *numbers)):
            raise invalid_config_error(f"--stake {option}: expected SET=STAKES, such as 2=0,100,100.")
        stakes = tuple(map(int, numbers))
        if len(stakes) != operators or not any(stakes):
            raise invalid_config_error(
                f"--stake {option}: name a stake for each of the {operators} operators, at least one of them above "
                "zero."
            )
        stakes_by_set[int(set_id)] = stakes
    return stakes_by_set


def operator_sets_of(workflows: Iterable[str]) -> tuple[OperatorSetRef, ...]:
    """Return all operator sets that these workflows use."""
    set_names = {
        OperatorSetId(phase.options.avs, phase.operator_set_id)
        if phase.options.avs
        else phase.operator_set_id
        for spec in workflows
        for phase in load_workflow(spec).compile().phases
    }
    return tuple(sorted(set_names, key=str))


@asynccontextmanager
async def serve_example_prices(
    series: Sequence[int] | None = None, prices: Mapping[str, float] | None = None
) -> AsyncIterator[str]:
    """Serve a replayed price series, in cents, for the example workflows. Yields the server's URL."""
    from hourglass.testing.price_feed import SERIES_CENTS, serve_prices

    async with serve_prices(FEED_SEED, series or SERIES_CENTS, prices=prices) as url:
        yield url
