"""Every reducer that comes with the package: its name on-chain, and its rule in its own words."""

import typing
from collections.abc import Callable, Iterator, Sequence
from types import GenericAlias, ModuleType
from typing import Any

import hourglass
from generators.prose import NOTE, table
from hourglass.cli.config.schema import one_line
from hourglass.workflow import merkle, reducers, votes
from hourglass.workflow.identifiers import BasisPoints
from hourglass.workflow.reducers import Reducer, Weighed
from hourglass.workflow.stake_tolerance import percent

MODULES: tuple[tuple[ModuleType, str], ...] = (
    (reducers, "Values, numbers and lists"),
    (votes, "Votes"),
    (merkle, "Merkle trees"),
)
SAMPLE_ARGUMENTS: dict[str, dict[str, int]] = {
    "weighted_vote_with": {"quorum_bps": 2_000, "majority_bps": 6_667},
    "vote_counts": {"choices": 3},
}
"""For those that are made with arguments, which become part of the name."""

INTRODUCTION = """\
From the operators' observations to the one value that they agree on. The name stands in the phase's metadata on-chain.
How to write one: [write-a-workflow.md](../developers/write-a-workflow.md#reducers).
"""

THRESHOLDS = (5_100, 6_667, 9_000)
TOLERANCE = """\
## Stake that can move the result

A proposal needs only the phase's threshold of stake, and a Byzantine aggregator chooses its observations: all
Byzantine ones, and just enough honest ones. So the share of **all** stake that can move a result is the reducer's share
of a proposal, multiplied by the threshold. `hourglass workflow validate` prints it for each phase.

With less than the share below, the result stays within the range of the honest operators' observations; for values
without an order, it is a value that an honest operator observed. Within that range an aggregator can still bias it.
Less stake may be enough to prevent a result. Stake is the operator set's first weight.
"""
AFTER_TOLERANCE = """\
The shares of votes are for the worst case, in which honest operators abstain: `quorum_bps` times `majority_bps` of a
proposal. If none abstains, it takes `majority_bps` of a proposal, which is half for `weighted_vote`.

`workflow.combine` reduces certified results instead of observations, so these shares do not apply to it.
"""


def page() -> str:
    """docs/reference/reducers.md."""
    lines = [
        NOTE + "# Reducers\n",
        INTRODUCTION,
        one_line(reducers.__doc__).partition("have more. ")[2] + "\n",
    ]
    thresholds = (f"of all stake at a threshold of {threshold / 100:g}%" for threshold in THRESHOLDS)
    lines += [TOLERANCE, *table(("reducer", "of a proposal", *thresholds), _tolerant_rows())]
    lines += ["The other reducers tolerate no Byzantine stake, and `validate` warns (`reducer_any_stake`):\n"]
    lines += [*table(("reducer", "any stake can"), _intolerant_rows()), AFTER_TOLERANCE]
    for module, title in MODULES:
        lines += [f"## {title}\n"]
        lines += table(
            ("`from hourglass import`", "name on-chain", "of", "gives", "rule, and who can move it"),
            _rows(module),
        )
    return "\n".join(lines)


def shown() -> Iterator[tuple[str, Reducer[Any]]]:
    """Every reducer of the page, by its name in Python; those with arguments with sample ones."""
    for module, _ in MODULES:
        for name, found, _ in _found(module):
            yield name, found


def _tolerant_rows() -> Iterator[tuple[str, ...]]:
    for name, rule in shown():
        assert rule.tolerance is not None, f"{name} states no tolerance"
        if rule.tolerance.share:
            shares = (rule.tolerance.of_all_stake(BasisPoints(threshold)) for threshold in THRESHOLDS)
            yield _written(name), percent(rule.tolerance.share), *map(percent, shares)


def _intolerant_rows() -> Iterator[tuple[str, ...]]:
    for name, rule in shown():
        if rule.tolerance is not None and not rule.tolerance.share:
            yield _written(name), rule.tolerance.weakness


def _written(name: str) -> str:
    arguments = ", ".join(f"{key}={value:_}" for key, value in SAMPLE_ARGUMENTS.get(name, {}).items())
    return f"`{name}({arguments})`" if arguments else f"`{name}`"


def _rows(module: ModuleType) -> Iterator[tuple[str, ...]]:
    for name, rule, documented in _found(module):
        taken, given = _types(rule.reduce)
        yield (
            _written(name),
            f"`{rule.name}`",
            f"`{taken}`",
            f"`{given}`",
            one_line(documented.__doc__),
        )


def _found(module: ModuleType) -> Iterator[tuple[str, Reducer[Any], Callable[..., Any]]]:
    """(name, reducer, whose docstring says what it does) of those that authors import, in the source's order."""
    for name, value in vars(module).items():
        if name not in hourglass.__all__:
            continue
        if isinstance(value, Reducer) and value.reduce.__module__ == module.__name__:
            yield name, value, value.reduce
        elif name in SAMPLE_ARGUMENTS:
            yield name, value(**SAMPLE_ARGUMENTS[name]), value


def _types(rule: Callable[..., Any]) -> tuple[str, str]:
    hints = typing.get_type_hints(rule)
    given = hints.pop("return")
    ((observations),) = hints.values()
    (weighed,) = typing.get_args(observations)
    assert typing.get_origin(observations) is Sequence
    assert typing.get_origin(weighed) is Weighed
    return _name(typing.get_args(weighed)[0]), _name(given)


def _name(kind: object) -> str:
    if kind is Any:
        return "any"
    if isinstance(kind, GenericAlias):
        return f"list[{_name(typing.get_args(kind)[0])}]"
    return kind.__name__ if isinstance(kind, type) else str(kind)
