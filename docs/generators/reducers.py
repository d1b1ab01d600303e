"""Generates the reference page for the built-in reducers from their docstrings and tolerances."""

import typing
from collections.abc import Callable, Iterator, Sequence
from types import GenericAlias, ModuleType
from typing import Any

import hourglass
from generators.docstrings import parse_docstring, render_function
from generators.prose import NOTE, table
from hourglass.workflow.authoring.stake_tolerance import format_percent
from hourglass.workflow.identifiers import BasisPoints
from hourglass.workflow.reducers import basic as reducers
from hourglass.workflow.reducers import merkle, votes
from hourglass.workflow.reducers.basic import Reducer, Weighed

MODULES: tuple[tuple[ModuleType, str], ...] = (
    (reducers, "Values, numbers and lists"),
    (votes, "Votes"),
    (merkle, "Merkle trees"),
)
SAMPLE_ARGUMENTS: dict[str, dict[str, int]] = {
    "weighted_vote_with": {"quorum_bps": 2_000, "majority_bps": 6_667},
    "vote_counts": {"choices": 3},
}
"""Example arguments for the reducer factories. The arguments become part of the on-chain name."""

INTRODUCTION = """\
A reducer combines the operators' observations into the single value that they sign. Its name is stored in the phase's
on-chain metadata. Import the built-in reducers from `hourglass` and pass one as the `reduce` option of a phase. To
write your own, see [Custom reducers](python.md#custom-reducers). To reduce a dataclass by field or a list by
element, see [Structured values](python.md#structured-values).

```python compile-only
@workflow.coordination(operator_set=1, threshold="67%", timeout="1m", reduce=stake_weighted_median)
async def price(ctx: Context) -> int:
    return await fetch_price("ETH/USD")
```
"""

THRESHOLDS = (5_100, 6_667, 9_000)
TOLERANCE = """\
## Stake that can move the result

A proposal needs observations from only the phase's threshold of stake. A Byzantine aggregator can include every
Byzantine observation and just enough honest ones. The share of **total** stake that can move a result is therefore the
reducer's tolerance within a proposal, multiplied by the threshold. `hourglass workflow validate` prints this share for
each phase.

If the Byzantine stake is below the share in the table, the result stays within the range of the honest observations.
For unordered values, the result is a value that an honest operator observed. An aggregator can still bias the result
within that range, and less stake may be enough to prevent a result. Stake means the operator set's first stake weight
type.
"""
AFTER_TOLERANCE = """\
The shares for votes assume the worst case, in which honest operators abstain: `quorum_bps` times `majority_bps` of a
proposal. If no operator abstains, the share is `majority_bps` of a proposal, which is half for `weighted_vote`.

`workflow.combine` reduces certified results instead of observations, so these shares do not apply to it.
"""


def page() -> str:
    """Render docs/reference/reducers.md."""
    lines = [
        NOTE + "# Reducers\n",
        INTRODUCTION,
        parse_docstring(reducers).description.partition("\n\n")[2] + "\n",
    ]
    thresholds = (f"Share of total stake at threshold {threshold / 100:g}%" for threshold in THRESHOLDS)
    lines += [TOLERANCE, *table(("Reducer", "Share of a proposal", *thresholds), _tolerant_rows())]
    lines += ["The other reducers tolerate no Byzantine stake, and `validate` warns (`reducer_any_stake`):\n"]
    lines += [*table(("Reducer", "Any stake can"), _intolerant_rows()), AFTER_TOLERANCE]
    for module, title in MODULES:
        lines += [f"## {title}\n"]
        lines += table(("Reducer", "On-chain name", "Observation type", "Result type"), _rows(module))
        for name, _, documented in _find_reducers(module):
            lines += [f"### `{name}`\n"]
            lines += (
                render_function(documented)
                if name in SAMPLE_ARGUMENTS
                else parse_docstring(documented).render()
            )
    return "\n".join(lines)


def all_reducers() -> Iterator[tuple[str, Reducer[Any]]]:
    """Yield every built-in reducer with its Python name. Factories are called with sample arguments."""
    for module, _ in MODULES:
        for name, rule, _ in _find_reducers(module):
            yield name, rule


def _tolerant_rows() -> Iterator[tuple[str, ...]]:
    for name, rule in all_reducers():
        assert rule.tolerance is not None, f"{name} states no tolerance"
        if rule.tolerance.share:
            shares = (rule.tolerance.share_of_total_stake(BasisPoints(threshold)) for threshold in THRESHOLDS)
            yield _format_usage(name), format_percent(rule.tolerance.share), *map(format_percent, shares)


def _intolerant_rows() -> Iterator[tuple[str, ...]]:
    for name, rule in all_reducers():
        if rule.tolerance is not None and not rule.tolerance.share:
            yield _format_usage(name), rule.tolerance.weakness


def _format_usage(name: str) -> str:
    arguments = ", ".join(f"{key}={value:_}" for key, value in SAMPLE_ARGUMENTS.get(name, {}).items())
    return f"`{name}({arguments})`" if arguments else f"`{name}`"


def _rows(module: ModuleType) -> Iterator[tuple[str, ...]]:
    for name, rule, _ in _find_reducers(module):
        observation_type, result_type = _value_types(rule.reduce)
        yield (
            f"[{_format_usage(name)}](#{name})",
            f"`{rule.name}`",
            f"`{observation_type}`",
            f"`{result_type}`",
        )


def _find_reducers(module: ModuleType) -> Iterator[tuple[str, Reducer[Any], Callable[..., Any]]]:
    """Yield the name, reducer and documented function of each public reducer in a module, in source order."""
    for name, value in vars(module).items():
        if name not in hourglass.__all__:
            continue
        if isinstance(value, Reducer) and value.reduce.__module__ == module.__name__:
            yield name, value, value.reduce
        elif name in SAMPLE_ARGUMENTS:
            yield name, value(**SAMPLE_ARGUMENTS[name]), value


def _value_types(rule: Callable[..., Any]) -> tuple[str, str]:
    hints = typing.get_type_hints(rule)
    result_type = hints.pop("return")
    ((observations),) = hints.values()
    (weighed,) = typing.get_args(observations)
    assert typing.get_origin(observations) is Sequence
    assert typing.get_origin(weighed) is Weighed
    return _type_name(typing.get_args(weighed)[0]), _type_name(result_type)


def _type_name(kind: object) -> str:
    if kind is Any:
        return "any"
    if isinstance(kind, GenericAlias):
        return f"list[{_type_name(typing.get_args(kind)[0])}]"
    return kind.__name__ if isinstance(kind, type) else str(kind)
