"""Chooses the phase, the contract and the immutable terms of a declared feed, and compares the terms with those of
a deployed contract.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.common.amounts import ETHER_DECIMALS, format_units
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.trust_policy import PolicyRules
from hourglass.operations.arguments import resolve_phase
from hourglass.operations.feeds.bounds import Bounds, parse_bound_options, parse_period, recovery_time_s
from hourglass.operations.feeds.consumers import DELIVERY_TIME_S
from hourglass.operations.feeds.decimals import choose_decimals
from hourglass.operations.feeds.limits import choose_min_stake, low_stake_warning, parse_table_age
from hourglass.operations.feeds.stream_feeds import (
    DEFAULT_MAX_AGE_S,
    FeedOptions,
    check_format,
    choose_table_age,
)
from hourglass.operations.feeds.verifiers import find_verifier
from hourglass.operations.project.feed_settings import FeedConfig, decode_payload
from hourglass.project.contract_addresses import PROJECT
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.durations import exact_duration
from hourglass.workflow.identifiers import WORD_BYTES, Address, PhaseIndex
from hourglass.workflow.streams.series import is_price_stream, keyed_plan_of, sends_calls


@dataclass(frozen=True, slots=True)
class Term:
    """An immutable value of a feed, and the view that returns it."""

    setting: str
    view: str
    value: Any
    shown: str = ""
    """The value for a plan, or "" if the plan does not list it."""


def bound_terms(bounds: Bounds) -> list[Term]:
    """Return the terms of a feed's bounds."""
    max_age_s, stale_s, change, period_s, allows_non_positive = bounds
    drift = f"{change / 100:g}%/{exact_duration(period_s)}" if change else "unlimited"
    return [
        Term("max_change", "maxChange", change, drift),
        Term("max_change", "changePeriod", period_s),
        Term("stale_after", "staleAfter", stale_s, exact_duration(stale_s) if stale_s else "never"),
        Term("max_age", "maxAge", max_age_s, exact_duration(max_age_s) if max_age_s else ""),
        Term("allow_non_positive", "allowNonPositive", allows_non_positive, str(allows_non_positive).lower()),
    ]


def describe_halts(terms: Sequence[Term]) -> str:
    """Return a sentence on what a feed's bound on change costs its readers, or "" if it has none."""
    values = {term.view: term.value for term in terms}
    if not values.get("maxChange"):
        return ""
    recovery = exact_duration(recovery_time_s(values["maxChange"], values["changePeriod"]))
    return f"A move beyond max_change halts the feed and blocks liquidations for up to {recovery} after a fall by half."


def describe_terms(terms: Sequence[Term]) -> str:
    """Return the terms for a plan."""
    return ", ".join(f"{term.setting} {term.shown}" for term in terms if term.shown)


def describe_rules(rules: PolicyRules) -> dict[str, str]:
    """Return a policy's rules by the names of their settings."""
    return {
        "operator_sets": " and ".join(sorted(map(str, rules.operator_sets))),
        "threshold": f"{rules.min_threshold / 100:g}%",
        "min_stake": format_stake(rules.min_stake),
        "delay": exact_duration(rules.delay_s) if rules.delay_s else "none (pinned)",
        "allow_trigger_sources": str(rules.allows_trigger_sources).lower(),
    }


def format_stake(stake: int) -> str:
    """Format a stake exactly, and also in units of 10^18, so that a missing factor stands out."""
    return f"{stake:,} ({format_units(stake, ETHER_DECIMALS, 4)} ether of shares)"


def require_stake(stake: int | None, policy: str, needed: int) -> None:
    """Raise ConfigError if a feed's `min_stake` is below its policy's."""
    if stake is not None and stake < needed:
        raise invalid_config_error(
            f"`min_stake` is {format_stake(stake)}, and the policy {policy} needs at least {format_stake(needed)}. "
            "Raise the feed's `min_stake`."
        )


async def find_differences(chain: EvmChain, contract: str, feed: Address, terms: Sequence[Term]) -> list[str]:
    """Return a phrase for each term that a deployed feed does not have. Raises ChainError."""
    values = [(term, await chain.view_or_none(load_contract(contract), feed, term.view)) for term in terms]
    return [
        f"{term.setting} needs {term.view}() to be {_show(term.value)}, and it is {_show(value)}"
        for term, value in values
        if _show(value) != _show(term.value)
    ]


def _show(value: object) -> str:
    if value is None:
        return "missing"
    if isinstance(value, bytes):
        return "0x" + value.hex()
    # A string comes from a contract, and may contain control characters.
    return str(value).lower() if isinstance(value, str) and value.startswith("0x") else repr(value)


@contextmanager
def naming_settings(entry: str) -> Iterator[None]:
    """Make the errors of the `deploy` commands' operations name an entry's settings instead of options."""
    try:
        yield
    except ConfigError as error:
        detail = error.detail.replace("--operator-set", "--operator-sets").replace(
            "the option", "the setting"
        )
        detail = re.sub(r"--([a-z-]+)", lambda match: f"`{match[1].replace('-', '_')}`", detail)
        error.detail = f"`{entry}` in {PROJECT}: {detail}"
        raise


@dataclass(frozen=True, slots=True)
class FeedDesign:
    """The contract that a declaration asks for."""

    contract: str
    terms: list[Term]
    options: FeedOptions
    """They lack the policy, which may not exist yet."""
    warning: str = ""


def integer_phases(workflow: Workflow) -> set[str]:
    """Return the names of the phases that return int."""
    return {phase.name for phase in workflow.phases if phase.result_type.python_type is int}


def require_prices(workflow: Workflow, name: str) -> None:
    """Raise ConfigError unless a phase's values are prices. A feed reads any value of 32 bytes as a price."""
    phase = next(candidate for candidate in workflow.phases if candidate.name == name)
    if phase.result_type.python_type is not int and phase.value_type.python_type not in (int, dict[str, int]):
        raise invalid_config_error(
            f"A feed takes prices, so {name!r} must return int or dict[str, int], not {phase.value_type.name}."
        )


def choose_phase(config: FeedConfig, integers: Collection[str], definition: WorkflowDefinition) -> PhaseIndex:
    """Return the phase whose values a feed gets, given the phases that return int. Raises ConfigError."""
    streams = [phase.name for phase in definition.phases if is_price_stream(phase)]
    results = [phase.name for phase in definition.phases if not phase.is_stream and phase.name in integers]
    if config.phase is not None:
        index = resolve_phase(definition, config.phase)
        if sends_calls(phase := definition.phases[index]):
            raise invalid_config_error(
                f"{phase.name!r} is a `watch`, whose calls only a forwarder takes. Remove the feed, or set its `phase`."
            )
        if definition.phases[index].name in (*streams, *results):
            return index
    elif len(fitting := streams or results) == 1:
        return resolve_phase(definition, fitting[0])
    raise invalid_config_error(
        f"A feed needs one phase of {definition.name!r} that is a stream without `until`, or that returns int. "
        f"Set `phase` to one of these: {', '.join([*streams, *results]) or 'there is none'}."
    )


async def design_feed(
    chain: EvmChain, config: FeedConfig, version: RegisteredWorkflow, index: PhaseIndex, *, is_new: bool
) -> FeedDesign:
    """Return the feed for a phase. Raises ConfigError or ChainError.

    The defaults that depend on today's stake or timeouts are terms only of a feed that `is_new`.
    """
    phase = version.definition.phases[index]
    options = FeedOptions(
        payload=decode_payload(config.payload),
        decimals=choose_decimals(config.decimals, phase),
        policy=None,
        bounds=parse_bounds(config, phase),
        connects=False,
        description=config.description or version.definition.name,
        price_id=bytes.fromhex(config.price_id[2:]) if config.price_id else bytes(WORD_BYTES),
        min_stake=config.min_stake,
        max_table_age=None if config.max_table_age is None else f"{config.max_table_age}s",
        keeps_earlier=False,  # The plan has found any existing feed, and shown the new one's limits.
    )
    terms = [
        Term("the creator", "workflowCreator", version.creator),
        Term("the workflow", "workflowNameHash", keccak(version.definition.name.encode())),
        Term("phase", "phaseIndex", index, f"{phase.name} (number {index})"),
        Term("payload", "payloadHash", keccak(options.payload), repr(config.payload)),
        Term("decimals", "decimals", options.decimals, str(options.decimals)),
        *bound_terms(options.bounds),
    ]
    description = Term("description", "description", options.description, repr(options.description))
    if not phase.is_stream:
        terms.append(description)
        if is_new and config.max_age is None:
            default_s = phase.timeout_s + DELIVERY_TIME_S
            terms.append(Term("max_age", "maxResultAge", default_s, exact_duration(default_s)))
        return FeedDesign("GuardedPriceFeed", terms, options)

    operator_set = version.operator_set(index)
    keyed = keyed_plan_of(phase)
    terms += [
        Term("the AVS", "avs", operator_set.avs),
        Term("the phase's operator set", "operatorSetId", operator_set.number, str(operator_set.number)),
    ]
    if keyed is None:
        terms += [description, Term("price_id", "priceId", options.price_id, config.price_id or "zero")]
    else:
        interval_s = keyed.interval_s
        terms.append(Term("the stream's interval", "interval", interval_s, exact_duration(interval_s)))
    state = await operator_set_state(chain, operator_set, with_members=False)
    if is_new:
        await find_verifier(chain, operator_set.avs, operator_set.number)
        options = replace(options, min_stake=choose_min_stake(config.min_stake, state, phase.required_stake))
        threshold = phase.consensus_threshold
        terms.append(Term("the phase's threshold", "threshold", threshold, f"{threshold / 100:g}%"))
    if options.min_stake is not None:
        terms.append(Term("min_stake", "minStake", options.min_stake, format_stake(options.min_stake)))
    if is_new or config.max_table_age is not None:
        age_s = choose_table_age(options.max_table_age, phase, state)
        terms.append(Term("max_table_age", "maxTableAge", age_s, exact_duration(age_s)))
    warning = low_stake_warning(config.min_stake, sum(state.total_weights[:1]), phase.required_stake)
    return FeedDesign("GuardedStreamFeed" if keyed is None else "KeyedFeed", terms, options, warning)


def parse_bounds(config: FeedConfig, phase: PhaseDefinition) -> Bounds:
    """Return a feed's bounds. Raises ConfigError if any of the feed's settings does not fit the phase."""
    if not phase.is_stream:
        _reject_settings(config, "GuardedPriceFeed", "price_id", "min_stake", "max_table_age")
    elif keyed_plan_of(phase) is None:
        check_format(phase, has_policy=True)
    else:
        _reject_settings(config, "KeyedFeed", "description", "price_id")
    if config.max_table_age is not None:
        parse_table_age(f"{config.max_table_age}s")
    default_s = DEFAULT_MAX_AGE_S if phase.is_stream else 0
    max_age_s = default_s if config.max_age is None else parse_period(config.max_age, "--max-age")
    return parse_bound_options(config.max_change, config.stale_after, config.allow_non_positive, max_age_s)


def _reject_settings(config: FeedConfig, contract: str, *names: str) -> None:
    if given := [name for name in names if getattr(config, name) is not None]:
        raise invalid_config_error(f"The phase gets a {contract}, which has no `{given[0]}`: remove it.")
