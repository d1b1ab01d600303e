"""Generates the contract function reference from the ABIs and the NatSpec comments in the Solidity sources."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from generators.prose import NOTE, table

ROOT = Path(__file__).parents[2]
SOURCES = ROOT / "contracts" / "src"
ABIS = ROOT / "hourglass" / "chain" / "abi"
CONTRACT = re.compile(r"contract (\w+)")
FUNCTION = re.compile(
    r"(?:function (\w+)\(|[\w\[\]() =>.]+ public (?:constant |immutable |override )*(\w+)\b)"
)
OMITTED_FUNCTIONS = re.compile(r"MAX_\w+|\w+_(?:TYPEHASH|GAS|ROLE|VERSION)|proxiableUUID|supportsInterface")
"""Matches constant getters and introspection functions, which the page omits."""
FALLBACK_DESCRIPTIONS = {
    "grantRole": "Grants a role to an account.",
    "revokeRole": "Revokes a role from an account.",
    "renounceRole": "Removes a role from the caller.",
    "setLimits": "Sets the schedule's spending limits and its remaining number of runs.",
    "veto": "Prevents a proposal from being executed. Only the owner may call it.",
    "transferOwnership": "Offers the ownership to an account. Only the owner may call it.",
    "acceptOwnership": "Makes the caller the owner, if the ownership was offered to it.",
    "upgradeToAndCall": "Upgrades the proxy's implementation, then calls it with `data` unless `data` is empty.",
}
"""Descriptions of functions without NatSpec in a section's sources. Most are inherited from OpenZeppelin."""

INTRODUCTION = """\
This page lists the functions of each contract and their requirements. A call that violates a requirement reverts with
the listed [error](errors.md). For each contract's purpose and roles, see [Contracts](../contracts.md). For numeric
limits, see [Limits](phases.md#limits).
"""


@dataclass(frozen=True, slots=True)
class Section:
    """A section of the page: a contract and the source files whose NatSpec documents its functions."""

    contract: str
    sources: tuple[str, ...]
    base_contract: str = ""
    """Another contract on the page whose functions this contract shares. Shared functions are not repeated."""


RESULTS = ("CertifiedResults.sol", "ConsumerCalls.sol")
OWN_TABLES = ("tables/AvsVerifier.sol", "tables/TableFund.sol")
CONSUMER = ("consumers/ResultConsumer.sol", "interfaces/IResultConsumer.sol")
CHAINLINK = ("interfaces/IAggregatorV3.sol", "interfaces/IAggregator.sol")
GUARDED_STREAM = ("consumers/GuardedStream.sol", "interfaces/IPythPrices.sol")
SECTIONS = (
    Section("WorkflowStateMachine", ("interfaces/IWorkflowStateMachine.sol",), "WorkflowRegistry"),
    Section("WorkflowRegistry", ("interfaces/IWorkflowStateMachine.sol",)),
    Section("TriggerConditions", ("interfaces/ITriggerConditions.sol",)),
    Section("Bn254AvsVerifier", (*OWN_TABLES, "tables/Bn254AvsVerifier.sol")),
    Section("EcdsaAvsVerifier", (*OWN_TABLES, "tables/EcdsaAvsVerifier.sol")),
    Section(
        "AtCostVault",
        (
            *(
                f"fees/Vault{part}.sol"
                for part in ("Ledger", "Balances", "Terms", "Starts", "Recounts", "Payouts")
            ),
            "fees/AtCostVault.sol",
            "interfaces/IAtCostVault.sol",
            "interfaces/IFeeCredits.sol",
        ),
    ),
    Section("FeeVault", ("interfaces/IFeeVault.sol", "interfaces/IFeeCredits.sol")),
    Section("StreamFeeVault", ("interfaces/IStreamMeter.sol", "interfaces/IFeeVault.sol"), "FeeVault"),
    Section("StreamMeter", ("interfaces/IStreamMeter.sol",)),
    Section("FeeClaims", ("earlier/FeeClaims.sol",)),
    Section("Deliveries", ("Deliveries.sol", *RESULTS)),
    Section("Reports", ("Reports.sol", *RESULTS)),
    Section("RemoteDeliveries", ("RemoteDeliveries.sol", *RESULTS)),
    Section(
        "RemoteDeliveriesWithLimits",
        ("RemoteDeliveriesWithLimits.sol", "RemoteDeliveries.sol", *RESULTS),
        "RemoteDeliveries",
    ),
    Section("GuardedDeliveries", ("GuardedDeliveries.sol", "GuardChecks.sol"), "Deliveries"),
    Section(
        "GuardedRemoteDeliveries",
        ("GuardedRemoteDeliveries.sol", "GuardChecks.sol"),
        "RemoteDeliveriesWithLimits",
    ),
    Section("Schedules", ("Schedules.sol",)),
    Section("TimedSchedule", ("schedules/TimedSchedule.sol", "schedules/ScheduleAccount.sol")),
    Section("EventSchedule", ("schedules/EventSchedule.sol", "schedules/ScheduleAccount.sol")),
    Section("Renewals", ("Renewals.sol",)),
    Section("RenewalAccount", ("schedules/RenewalAccount.sol", "schedules/ScheduleAccount.sol")),
    Section("Releases", ("Releases.sol",)),
    Section("GasDeposits", ("GasDeposits.sol",)),
    Section("ExecutionCover", ("adapters/ExecutionCover.sol",)),
    Section("CoverAccount", ("adapters/CoverAccount.sol",)),
    Section("WorkflowAVSRegistrar", ("interfaces/IAVSRegistrar.sol",)),
    Section("PriceFeed", ("interfaces/IAggregatorV3.sol", "interfaces/IAggregator.sol", *CONSUMER)),
    Section(
        "StreamFeed",
        (
            "consumers/StreamFeed.sol",
            "interfaces/IAggregatorV3.sol",
            "interfaces/IAggregator.sol",
            "interfaces/IPriceById.sol",
        ),
    ),
    Section("Guard", ("interfaces/IGuard.sol", "Owned.sol")),
    Section("TrustPolicy", ("TrustPolicy.sol", "interfaces/ITrustPolicy.sol", "Owned.sol")),
    Section("GuardedPriceFeed", (*CHAINLINK, *CONSUMER), "PriceFeed"),
    Section("GuardedFixedCall", CONSUMER, "FixedCall"),
    Section("GuardedStreamFeed", (*CHAINLINK, *GUARDED_STREAM, "consumers/GuardedStreamFeed.sol")),
    Section("KeyedFeed", ("consumers/KeyedFeed.sol", *GUARDED_STREAM, "interfaces/IPythFeeds.sol")),
    Section("KeyedFeedAdapter", CHAINLINK),
    Section("StreamForwarder", ("consumers/StreamForwarder.sol", "consumers/AllowedCalls.sol")),
    Section("ResultForwarder", ("consumers/ResultForwarder.sol", "consumers/AllowedCalls.sol", *CONSUMER)),
    Section("FixedCall", ("consumers/FixedCall.sol", *CONSUMER)),
    Section("RemotePriceFeed", ("consumers/RemotePriceFeed.sol", *CONSUMER), "PriceFeed"),
    Section("RemoteFixedCall", ("consumers/RemoteFixedCall.sol", *CONSUMER), "FixedCall"),
    Section("WorkflowStarter", ("consumers/WorkflowStarter.sol", *CONSUMER)),
    Section("RemoteWorkflowStarter", ("consumers/RemoteWorkflowStarter.sol", *CONSUMER), "WorkflowStarter"),
    Section("Freezer", ("services/GuardedFreezer.sol", *CONSUMER)),
    Section("Governor", ("services/GuardedGovernor.sol", *CONSUMER)),
    Section("Treasury", ("services/GuardedTreasury.sol", *CONSUMER)),
    Section("LoadPricer", ("adapters/LoadPricer.sol", "interfaces/IFeePricer.sol")),
    Section("EquivocationJudge", ("adapters/EquivocationJudge.sol",)),
)


@dataclass(frozen=True, slots=True)
class NatSpec:
    """The parsed NatSpec comment of a function or contract."""

    description: str
    requires: str = ""
    title: str = ""


def page() -> str:
    """Render docs/reference/contracts.md."""
    lines = [NOTE + "# Contract functions\n", INTRODUCTION]
    for section in SECTIONS:
        lines += [
            f"## {section.contract}\n",
            *_render_overview(section.contract),
            *_render_functions(section),
        ]
    return "\n".join(lines)


def _render_overview(contract: str) -> Iterator[str]:
    """Yield a contract's title, description and constructor signature."""
    (path,) = SOURCES.rglob(f"{contract}.sol")
    natspec = dict(_read_natspec(path, CONTRACT))[contract]
    yield natspec.title + ".\n"
    yield natspec.description + "\n"
    constructors = [entry for entry in _load_abi(contract) if entry["type"] == "constructor"]
    if constructors and constructors[0]["inputs"]:
        yield f"Constructor: `{contract}{_arguments(constructors[0])}`\n"


def _render_functions(section: Section) -> Iterator[str]:
    """Yield a contract's function table. Raises LookupError if a state-changing function is undocumented."""
    known = {name: natspec for source in section.sources for name, natspec in _read_natspec(SOURCES / source)}
    shared = (
        {entry["name"] for entry in _listed_functions(section.base_contract)}
        if section.base_contract
        else set()
    )
    rows, undocumented_views = [], []
    for function in _listed_functions(section.contract):
        name = function["name"]
        if name in shared:
            continue
        natspec = known.get(name) or NatSpec(FALLBACK_DESCRIPTIONS.get(name, ""))
        if natspec.description:
            rows.append((f"`{_signature(function)}`", natspec.description, natspec.requires))
        elif _is_read_only(function):
            undocumented_views.append(f"`{_signature(function)}`")
        else:
            raise LookupError(f"{section.contract}.{name} has no @notice in {', '.join(section.sources)}.")
    yield from table(("Function", "Description", "Requirements"), rows)
    if undocumented_views:
        yield f"Other read-only functions: {', '.join(undocumented_views)}.\n"


def _listed_functions(contract: str) -> list[dict[str, Any]]:
    """Return the ABI entries of a contract's listed functions, with state-changing functions first."""
    functions = [
        entry
        for entry in _load_abi(contract)
        if entry["type"] == "function" and not OMITTED_FUNCTIONS.fullmatch(entry["name"])
    ]
    return sorted(functions, key=_is_read_only)


def _load_abi(contract: str) -> list[dict[str, Any]]:
    entries: list[dict[str, Any]] = json.loads((ABIS / f"{contract}.json").read_text("utf-8"))["abi"]
    return entries


def _is_read_only(function: dict[str, Any]) -> bool:
    return function["stateMutability"] in ("view", "pure")


def _signature(function: dict[str, Any]) -> str:
    paid = " payable" if function["stateMutability"] == "payable" else ""
    return f"{function['name']}{_arguments(function)}{paid}"


def _arguments(function: dict[str, Any]) -> str:
    parameters = (
        f"{_type(parameter)} {parameter['name'].rstrip('_')}".strip() for parameter in function["inputs"]
    )
    return f"({', '.join(parameters)})"


def _type(argument: dict[str, Any]) -> str:
    """Return a parameter's type, using the struct or enum name if the ABI has one."""
    internal_type = argument.get("internalType", argument["type"])
    return (
        re.split(r"[ .]", internal_type)[-1]
        if internal_type.startswith(("struct", "enum"))
        else str(argument["type"])
    )


def _read_natspec(path: Path, declared_by: re.Pattern[str] = FUNCTION) -> Iterator[tuple[str, NatSpec]]:
    comment: list[str] = []
    for line in map(str.strip, path.read_text("utf-8").splitlines()):
        if line.startswith("///"):
            comment.append(line.removeprefix("///").strip())
            continue
        declared = declared_by.match(line)
        if declared is not None and comment:
            yield next(filter(None, declared.groups())), _parse_natspec(comment)
        comment = []


def _parse_natspec(comment: list[str]) -> NatSpec:
    """Parse the lines of a NatSpec comment. A "Requirements:" paragraph may follow any tag."""
    description, requires, title, other = list[str](), list[str](), list[str](), list[str]()
    sections = {"@notice": description, "@title": title}
    current = description
    for line in comment:
        tag, _, rest = line.partition(" ")
        if tag in ("@param", "@return"):
            name, _, rest = rest.partition(" ")
            returns = "Returns " if tag == "@return" else ""
            current, line = description, f"{returns}`{name}`: {rest}"
        elif tag.startswith("@"):
            current, line = sections.get(tag, other), rest
        elif line.startswith("Requirements:"):
            current, line = requires, line.removeprefix("Requirements:")
        current.append(line.strip())
    return NatSpec(" ".join(description).strip(), " ".join(requires).strip(), " ".join(title).strip())
