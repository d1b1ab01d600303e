"""Derives each simulated node's settings from the seed. They are those of `avs join`, unless the seed varies them."""

from collections.abc import Mapping
from typing import Any

from pydantic import BaseModel

from agent.config import AgentConfig
from aggregator.config import AggregatorConfig
from hourglass.devtools.simulator.plan import FaultKind, Plan, seeded_random

OWN_SETTINGS_PROBABILITY = 1 / 3
"""The share of seeds in which nodes have their own settings. The other seeds run the shipped ones."""
CHAIN_VALUES: Mapping[str, tuple[float, ...]] = {
    "chain.poll_interval_s": (0.5, 2),
    "chain.request_timeout_s": (2, 20),
    "chain.max_lag_s": (2, 30),
    "chain.max_lag_blocks": (1, 15),
}
VARIED_VALUES: Mapping[str, Mapping[str, tuple[float, ...]]] = {
    "agent": {
        **CHAIN_VALUES,
        "chain.confirmations": (0, 1, 3),
        "handler_timeout_s": (10, 3_600),
        # A longer time would trust the backups that the simulation restores, which the manual forbids.
        "journal_trusted_s": (15,),
    },
    "aggregator": {
        **CHAIN_VALUES,
        "chain.confirmations": (1, 2),
        "chain.transaction_timeout_s": (30, 240),
        "chain.transaction_patience_s": (5, 60),
        "pace.solicit_s": (0.5, 4),
        "pace.turn_s": (1, 10),
        "pace.gather_s": (0, 0.5),
        "pace.gather_any_s": (0.25, 2),
        "pace.grace_s": (0, 2),
        "pace.recall_s": (1, 10),
        "pace.resubmit_s": (0.5, 6),
        "pace.redeliver_s": (1, 30),
    },
}
"""For each kind of node, the values that a setting may have instead of the shipped one.

The largest values still leave room for a retry within the simulated phases' timeout of a minute.
"""


def has_own_settings(plan: Plan, seed: int) -> bool:
    """Return True if this seed's nodes vary their settings."""
    is_drawn = seeded_random(seed, "own settings").random() < OWN_SETTINGS_PROBABILITY
    return FaultKind.OWN_SETTINGS in plan.faults and is_drawn


def choose_settings[Config: (AgentConfig, AggregatorConfig)](
    shipped: Config, plan: Plan, seed: int, node: str
) -> Config:
    """Return the settings of the node with this name, such as "agent 3"."""
    kind = node.partition(" ")[0]
    chosen: dict[str, float] = {}
    if has_own_settings(plan, seed):
        random = seeded_random(seed, f"settings of {node}")
        drawn = {name: random.choice(values) for name, values in VARIED_VALUES[kind].items()}
        chosen = {name: value for name, value in drawn.items() if random.random() < 0.5}
    for name, value in plan.settings:
        if name.startswith(f"{kind}."):
            chosen[name.removeprefix(f"{kind}.")] = value
    config = shipped
    for name, value in chosen.items():
        config = _with_value(config, name.split("."), value)
    return config


def _with_value(section: BaseModel, path: list[str], value: float) -> Any:
    name, *rest = path
    current = getattr(section, name)  # raises for a misspelt setting, which `model_copy` would accept
    return section.model_copy(update={name: _with_value(current, rest, value) if rest else value})
