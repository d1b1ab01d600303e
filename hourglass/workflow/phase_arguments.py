"""Parses and validates the arguments of phase decorators, such as thresholds, durations and addresses."""

import typing
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from datetime import timedelta
from difflib import get_close_matches
from typing import Any

from hourglass.common.amounts import parse_with_unit
from hourglass.errors import DefinitionError
from hourglass.workflow.definition import DEFAULT_CONSUMER_GAS, MAX_CONFIRMATIONS, MAX_CONSUMER_GAS, Consumer
from hourglass.workflow.durations import parse_duration
from hourglass.workflow.function_signatures import read_signature
from hourglass.workflow.identifiers import Address, to_address

Duration = str | int | timedelta
"""A duration: a string such as "1h30m", a number of seconds, or a timedelta."""


def parse_seconds(time: Duration, where: str, label: str) -> int:
    """Convert a duration to whole seconds. Raises DefinitionError if it is malformed or fractional."""
    try:
        length = parse_duration(time)
    except ValueError:
        raise DefinitionError(
            f'{where}: write {label} as "5m", "1h30m", a timedelta or whole seconds, not {time!r}.'
        ) from None
    if length.denominator != 1:
        raise DefinitionError(f"{where}: {label} must be a whole number of seconds, not {float(length):g}.")
    return int(length)


def check_option_names(given: Iterable[str], known: Collection[str], where: str) -> None:
    """Raise DefinitionError for an unknown keyword option. Python does not check `Unpack` keys at runtime."""
    for name in given:
        if name not in known:
            close = get_close_matches(name, known, 1)
            hint = f"did you mean `{close[0]}`?" if close else f"it takes {', '.join(sorted(known))}."
            raise DefinitionError(f"{where} takes no `{name}`; {hint}")


def parse_operator_set_number(number: int, where: str) -> int:
    """Return the operator set number. Raises DefinitionError if it is not an integer."""
    if isinstance(number, bool) or not isinstance(number, int):
        raise DefinitionError(f"{where}: write its operator set as its number, such as 1.")
    return number


def parse_avs_address(avs: object, where: str) -> Address | None:
    """Parse an optional AVS address, where None means the state machine's AVS. Raises DefinitionError if invalid."""
    return None if avs is None else parse_address(avs, where, "its AVS")


def parse_address(value: object, where: str, label: str) -> Address:
    """Parse an address on the source chain. Raises DefinitionError if it is invalid or belongs to another chain."""
    address, chain_id = _parse_account(value, None, where, label)
    if chain_id is not None:
        raise DefinitionError(
            f"{where}: {label} must be on the source chain, but {address} has `chain_id={chain_id}`: remove that "
            "argument."
        )
    return address


def _parse_account(value: object, chain_id: int | None, where: str, label: str) -> tuple[Address, int | None]:
    # Reading a settings file needs this module's thresholds, but no contract calls.
    from hourglass.workflow.encoding.calls import chain_of

    try:
        return to_address(value), chain_of(value, chain_id)
    except ValueError as error:
        raise DefinitionError(f"{where}: {label}: {error}.") from error


def require_int(number: object, where: str, label: str) -> int:
    """Return `number` if it is an int. Raises DefinitionError otherwise, including for floats such as 1e18."""
    if isinstance(number, bool) or not isinstance(number, int):
        raise DefinitionError(f"{where}: write its {label} as a whole number, not {number!r}.")
    return number


def parse_required_stake(stake: object, where: str) -> int:
    """Convert a stake such as "100 ether" or an integer to its smallest unit. Raises DefinitionError otherwise."""
    amount = parse_with_unit(stake) if isinstance(stake, str) else stake
    if isinstance(amount, bool) or not isinstance(amount, int):
        raise DefinitionError(
            f"{where}: write its required stake as a whole number, not {stake!r}, or with a unit, such as "
            '"100 ether". A number counts wei.'
        )
    return amount


def require_metadata_bytes(metadata: object, where: str) -> bytes:
    """Check a phase's metadata. Raises DefinitionError unless it is bytes."""
    if not isinstance(metadata, bytes):
        raise DefinitionError(f"{where}: write its metadata as bytes, not {metadata!r}.")
    return metadata


def parse_stored_option(stored: object, where: str) -> bool:
    """Return True if the `stored` option is "hash", and False if it is "bytes". Raises DefinitionError otherwise."""
    if stored not in ("bytes", "hash"):
        raise DefinitionError(f'{where}: `stored` must be "bytes" or "hash", not {stored!r}.')
    return stored == "hash"


def parse_consumers(
    deliver_to: object, where: str, gas_limit: int = DEFAULT_CONSUMER_GAS
) -> tuple[Consumer | None, tuple[Consumer, ...]]:
    """Parse `deliver_to` into the consumer on the source chain and the consumers on destination chains.

    A bare address gets `gas_limit`. Raises DefinitionError for an invalid address or chain ID, or for two consumers on
    the same chain.
    """
    if deliver_to is None:
        return None, ()
    given = deliver_to if isinstance(deliver_to, list | tuple) else (deliver_to,)
    by_chain = {
        consumer.chain_id: consumer
        for consumer in (_parse_consumer(consumer, where, gas_limit) for consumer in given)
    }
    if len(by_chain) < len(given):
        raise DefinitionError(
            f"{where}: `deliver_to` lists several contracts on the same chain; only one per chain is allowed."
        )
    return by_chain.pop(None, None), tuple(by_chain.values())


def _parse_consumer(given: object, where: str, gas_limit: int) -> Consumer:
    if not isinstance(given, Consumer):
        account, chain_id = _parse_account(given, None, where, "`deliver_to`")
        return Consumer(account, gas_limit, chain_id=chain_id)
    if given.chain_id is not None and require_int(given.chain_id, where, "consumer's chain id") < 1:
        raise DefinitionError(f"{where}: a chain ID must be at least 1, not {given.chain_id}.")
    # `Consumer.account` may have been given as a string or as a contract object.
    account, chain_id = _parse_account(given.account, given.chain_id, where, "`deliver_to`")
    if not 1 <= require_int(given.gas_limit, where, "consumer's gas limit") <= MAX_CONSUMER_GAS:
        raise DefinitionError(
            f"{where}: `gas_limit` must be from 1 to {MAX_CONSUMER_GAS:,}, not {given.gas_limit:,}."
        )
    if given.confirmations is not None:
        if chain_id is None:
            raise DefinitionError(
                f"{where}: `confirmations` can only be set for a consumer on another chain."
            )
        if not 0 <= require_int(given.confirmations, where, "consumer's confirmations") <= MAX_CONFIRMATIONS:
            raise DefinitionError(f"{where}: `confirmations` must be from 0 to {MAX_CONFIRMATIONS:,}.")
    return replace(given, account=account, chain_id=chain_id)


def require_phase_list(phases: object, where: str, label: str) -> tuple[Any, ...]:
    """Convert a list of phases to a tuple. Raises DefinitionError for a string or a non-iterable value."""
    if isinstance(phases, str) or not isinstance(phases, Iterable):
        raise DefinitionError(f"{where}: write `{label}` as a list, such as `{label}=[observe]`.")
    return tuple(phases)


def check_handler_signature(function: Callable[..., Any], where: str) -> None:
    """Raise DefinitionError unless the function can be called with a context as its only argument."""
    try:
        read_signature(function).bind(None)
    except TypeError as error:
        name = getattr(function, "__name__", "handler")
        raise DefinitionError(
            f"{where}: `{name}` must accept the context as its only argument: write `async def {name}(ctx: "
            "Context)`."
        ) from error


def return_annotation(handler: Callable[..., Any], where: str) -> object:
    """Return a handler's return annotation. Raises DefinitionError if an annotation cannot be resolved."""
    try:
        return typing.get_type_hints(handler, include_extras=True).get("return")
    except NameError as error:
        raise DefinitionError(f"the handler of {where} has an invalid annotation: {error}.") from error
