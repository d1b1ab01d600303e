"""What the functions of the contracts do and require, as their sources say it."""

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
LEFT_OUT = re.compile(r"MAX_\w+|\w+_(?:TYPEHASH|GAS|ROLE|VERSION)|proxiableUUID|supportsInterface")
"""Constants, and what nobody calls by hand."""
UNDESCRIBED = {
    "grantRole": "Gives a role.",
    "revokeRole": "Takes a role.",
    "renounceRole": "Gives up a role of the caller's own.",
    "setLimits": "Sets what the schedule may spend, and how often it still runs.",
    "veto": "Keeps a proposal from being executed. For the owner.",
    "upgradeToAndCall": "Replaces the code behind the proxy, and calls the new one with `data`, if there is any.",
}
"""What functions do whose source does not say: most are OpenZeppelin's."""

INTRODUCTION = """\
What each function does, and what it requires, with the [error](errors.md) that answers otherwise. Which contract is for
what, and who has which role: [contracts.md](../contracts.md). Limits: [phases.md](phases.md#limits).
"""


@dataclass(frozen=True, slots=True)
class Section:
    """A contract, with the sources that describe its functions."""

    contract: str
    sources: tuple[str, ...]
    other_than: str = ""
    """A contract of the page whose functions it also has: they are not listed again."""


RESULTS = ("CertifiedResults.sol", "ConsumerCalls.sol")
CONSUMER = ("consumers/ResultConsumer.sol", "interfaces/IResultConsumer.sol")
SECTIONS = (
    Section("WorkflowStateMachine", ("interfaces/IWorkflowStateMachine.sol",), "WorkflowRegistry"),
    Section("WorkflowRegistry", ("interfaces/IWorkflowStateMachine.sol",)),
    Section("TriggerConditions", ("interfaces/ITriggerConditions.sol",)),
    Section("FeeVault", ("interfaces/IFeeVault.sol", "interfaces/IFeeCredits.sol")),
    Section("Deliveries", ("Deliveries.sol", *RESULTS)),
    Section("Reports", ("Reports.sol", *RESULTS)),
    Section("RemoteDeliveries", ("RemoteDeliveries.sol", *RESULTS)),
    Section(
        "RemoteDeliveriesWithLimits",
        ("RemoteDeliveriesWithLimits.sol", "RemoteDeliveries.sol", *RESULTS),
        "RemoteDeliveries",
    ),
    Section("Schedules", ("Schedules.sol",)),
    Section("TimedSchedule", ("schedules/TimedSchedule.sol", "schedules/ScheduleAccount.sol")),
    Section("EventSchedule", ("schedules/EventSchedule.sol", "schedules/ScheduleAccount.sol")),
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
    Section("FixedCall", ("consumers/FixedCall.sol", *CONSUMER)),
    Section("RemotePriceFeed", ("consumers/RemotePriceFeed.sol", *CONSUMER), "PriceFeed"),
    Section("RemoteFixedCall", ("consumers/RemoteFixedCall.sol", *CONSUMER), "FixedCall"),
    Section("WorkflowStarter", ("consumers/WorkflowStarter.sol", *CONSUMER)),
    Section("RemoteWorkflowStarter", ("consumers/RemoteWorkflowStarter.sol", *CONSUMER), "WorkflowStarter"),
    Section("Freezer", ("services/Freezer.sol", *CONSUMER)),
    Section("Governor", ("services/Governor.sol", *CONSUMER)),
    Section("Treasury", ("services/Treasury.sol", *CONSUMER)),
    Section("LoadPricer", ("adapters/LoadPricer.sol", "interfaces/IFeePricer.sol")),
    Section("EquivocationJudge", ("adapters/EquivocationJudge.sol",)),
)


@dataclass(frozen=True, slots=True)
class Words:
    """What a source says of a function or a contract."""

    does: str
    requires: str = ""
    title: str = ""


def page() -> str:
    """docs/reference/contracts.md."""
    lines = [NOTE + "# Functions of the contracts\n", INTRODUCTION]
    for section in SECTIONS:
        lines += [f"## {section.contract}\n", *_about(section.contract), *_functions(section)]
    return "\n".join(lines)


def _about(contract: str) -> Iterator[str]:
    """What it is for, and what it is deployed with."""
    (path,) = SOURCES.rglob(f"{contract}.sol")
    words = dict(_described(path, CONTRACT))[contract]
    yield words.title + ".\n"
    yield words.does + "\n"
    made = [one for one in _entries(contract) if one["type"] == "constructor"]
    if made and made[0]["inputs"]:
        yield f"Constructor: `{contract}{_arguments(made[0])}`\n"


def _functions(section: Section) -> Iterator[str]:
    """Raises LookupError for a function that changes something and that nobody describes."""
    known = {name: words for source in section.sources for name, words in _described(SOURCES / source)}
    others = {one["name"] for one in _abi(section.other_than)} if section.other_than else set()
    rows, plain = [], []
    for function in _abi(section.contract):
        name = function["name"]
        if name in others:
            continue
        words = known.get(name) or Words(UNDESCRIBED.get(name, ""))
        if words.does:
            rows.append((f"`{_signature(function)}`", words.does, words.requires))
        elif _only_reads(function):
            plain.append(f"`{_signature(function)}`")
        else:
            raise LookupError(f"{section.contract}.{name} has no @notice in {', '.join(section.sources)}.")
    yield from table(("function", "does", "requires"), rows)
    if plain:
        yield f"Also: {', '.join(plain)}.\n"


def _abi(contract: str) -> list[dict[str, Any]]:
    """Its functions but for constants, those that change something first."""
    functions = [
        one for one in _entries(contract) if one["type"] == "function" and not LEFT_OUT.fullmatch(one["name"])
    ]
    return sorted(functions, key=_only_reads)


def _entries(contract: str) -> list[dict[str, Any]]:
    entries: list[dict[str, Any]] = json.loads((ABIS / f"{contract}.json").read_text("utf-8"))["abi"]
    return entries


def _only_reads(function: dict[str, Any]) -> bool:
    return function["stateMutability"] in ("view", "pure")


def _signature(function: dict[str, Any]) -> str:
    paid = " payable" if function["stateMutability"] == "payable" else ""
    return f"{function['name']}{_arguments(function)}{paid}"


def _arguments(function: dict[str, Any]) -> str:
    shown = (f"{_type(one)} {one['name'].rstrip('_')}".strip() for one in function["inputs"])
    return f"({', '.join(shown)})"


def _type(argument: dict[str, Any]) -> str:
    """A structure's own name, where the ABI has it."""
    named = argument.get("internalType", argument["type"])
    return re.split(r"[ .]", named)[-1] if named.startswith(("struct", "enum")) else str(argument["type"])


def _described(path: Path, declared_by: re.Pattern[str] = FUNCTION) -> Iterator[tuple[str, Words]]:
    comment: list[str] = []
    for line in map(str.strip, path.read_text("utf-8").splitlines()):
        if line.startswith("///"):
            comment.append(line.removeprefix("///").strip())
            continue
        declared = declared_by.match(line)
        if declared is not None and comment:
            yield next(filter(None, declared.groups())), _words(comment)
        comment = []


def _words(comment: list[str]) -> Words:
    """From a comment's tags: notice, parameters and what it returns; requirements may stand below any tag."""
    does, requires, title, other = list[str](), list[str](), list[str](), list[str]()
    sections = {"@notice": does, "@title": title}
    current = does
    for line in comment:
        tag, _, rest = line.partition(" ")
        if tag in ("@param", "@return"):
            name, _, rest = rest.partition(" ")
            returns = "Returns " if tag == "@return" else ""
            current, line = does, f"{returns}`{name}`: {rest}"
        elif tag.startswith("@"):
            current, line = sections.get(tag, other), rest
        elif line.startswith("Requirements:"):
            current, line = requires, line.removeprefix("Requirements:")
        current.append(line.strip())
    return Words(" ".join(does).strip(), " ".join(requires).strip(), " ".join(title).strip())
