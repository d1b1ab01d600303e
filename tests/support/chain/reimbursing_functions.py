"""Finds the contracts' entry points that price gas, by following the calls in their sources."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from support.folders import ROOT

CONTRACTS = ROOT / "contracts"
PRICING = re.compile(r"GasPrices\.refunded\(|IFeeCredits\.payGas|vault\.settle(Signers)?\(")
"""Code that prices a reimbursement, or has the fee vault do so."""


@dataclass(frozen=True)
class Function:
    """A function or modifier. `text` is everything after its name."""

    contract: str
    name: str
    text: str

    @property
    def is_entry_point(self) -> bool:
        return re.search(r"\b(external|public)\b", self.text.partition("{")[0]) is not None


def read_contracts() -> Iterator[tuple[str, set[str], list[Function]]]:
    """Yield each contract or library with the contracts that it may use and its functions, relying on `forge fmt`."""
    for path in (CONTRACTS / "src").rglob("*.sol"):
        source = re.sub(r"//.*", "", path.read_text("utf-8"))
        for name, body in re.findall(
            r"^(?:abstract )?(?:contract|library) (\w+)(.*?)^}", source, re.MULTILINE | re.DOTALL
        ):
            parts = re.split(r"^    (?:function|modifier) (\w+)", body, flags=re.MULTILINE)
            functions = [Function(name, *pair) for pair in zip(parts[1::2], parts[2::2], strict=True)]
            bases, libraries = re.findall(r"\w+", body.partition("{")[0]), re.findall(r"(\w+)\.", body)
            yield name, {*bases, *libraries}, functions


def find_reimbursing_functions() -> set[str]:
    """Return the entry points that reach `PRICING` through their own contract, its bases and its libraries."""
    contracts = list(read_contracts())
    uses = {name: {name} | used for name, used, _ in contracts}
    for _ in contracts:
        uses = {name: used.union(*(uses.get(other, ()) for other in used)) for name, used in uses.items()}
    functions = [function for _, _, defined in contracts for function in defined]
    found = {function for function in functions if PRICING.search(function.text)}
    pending = list(found)
    while pending:
        callee = pending.pop()
        if callee.is_entry_point:
            continue
        for caller in functions:
            is_candidate = caller not in found and callee.contract in uses[caller.contract]
            if is_candidate and re.search(rf"\b{callee.name}\(", caller.text):
                found.add(caller)
                pending.append(caller)
    return {f"{function.contract}.{function.name}" for function in found if function.is_entry_point}
