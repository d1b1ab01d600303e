"""Describes a transaction for the person who signs it."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any

from hourglass.chain.calldata import call_target, call_value_wei, encode_calldata
from hourglass.chain.calls import Call, CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.create2 import FACTORY, compute_create2_address
from hourglass.chain.fees.tokens import ERC20, ETHER
from hourglass.chain.roles import role_name
from hourglass.workflow.identifiers import WORD_BYTES, Address

KNOWN_CONTRACTS = (
    "Deliveries",
    "Reports",
    "Releases",
    "Schedules",
    "TimedSchedule",
    "Renewals",
    "FeeVault",
    "StreamMeter",
    "ExecutionCover",
    "CoverAccount",
    "PriceFeed",
    "StreamFeed",
    "GasDeposits",
    "LocalCore",
    "LocalAllocationManager",
    "LocalPermissionController",
    "EquivocationJudge",
    "Guard",
    "TrustPolicy",
    "TimelockController",
)
"""Contracts that commands call besides the state machine. Their ABIs are used to describe calls."""
MAX_DISPLAYED_NUMBER = 2**128
"""Numbers at or above this limit mean "unlimited" and are omitted from call descriptions."""


def describe_call(call: Call, chain: EvmChain) -> tuple[str, str]:
    """Return the called function's name, and a description of the call with its recipient and value."""
    to, wei, data = (
        call_target(call, chain.state_machine),
        call_value_wei(call),
        encode_calldata(chain.machine, call),
    )
    ether = f", with {ETHER.format_amount(wei)}" if wei else ""
    if to == FACTORY:
        return (
            "deploy",
            f"deploy a contract to {compute_create2_address(data[WORD_BYTES:], data[:WORD_BYTES])}",
        )
    if not data:
        return "", f"{ETHER.format_amount(wei)} to {to}"
    for contract in (chain.machine, ERC20, *map(load_contract, KNOWN_CONTRACTS)):
        with suppress(ValueError):
            function, arguments = contract.decode_call(data)
            shown = ", ".join(_format_arguments(arguments))
            if function in ("scheduleBatch", "executeBatch"):
                # Signers must see what the timelock will do.
                inner = zip(arguments[0], arguments[2], arguments[1], strict=True)
                shown = "; ".join(describe_call(CallContract(*parts), chain)[1] for parts in inner)
            elif function in ("grantRole", "revokeRole"):
                shown = f"{role_name(arguments[0])}, {shown}"
            return function, f"{function}{f'({shown})' if shown else ''} of {to}{ether}"
    return "", f"a call of {to}{ether}"


def _format_arguments(arguments: Iterable[Any]) -> Iterator[str]:
    """Yield the call arguments that are worth showing to the user.

    These are strings, addresses and numbers. Inside structs and lists, only strings and addresses are included.
    """
    for argument in arguments:
        match argument:
            case Address() | str() | bool():
                yield str(argument)
            case int() if argument < MAX_DISPLAYED_NUMBER:
                yield str(argument)
            case tuple() | list():
                yield from (str(part) for part in argument if isinstance(part, Address | str))
            case _:
                pass
