"""Commands leave transactions to operations. This checks what the rule in `.importlinter` cannot see."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

import hourglass.cli

EXEMPT = {"common/sending.py", "nodes/aggregator.py"}
"""The module that builds payers, and the one that assembles the aggregator node."""
SENDING_METHODS = {"send", "deploy", "send_owner_call"}
SENDER_ATTRIBUTES = {"sender", "required_sender"}
SENDING_NAMES = {"ReportingSender", "send_to_deposits"}
ACCOUNT_TYPES = {"Account", "SigningAccount"}
"""The only names of `hourglass.chain.calls` that commands need."""


def find_sending(source: str) -> Iterator[str]:
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Attribute(value=ast.Name("change"), attr="sender"):
                pass  # the address that must make a planned change of an AVS
            case ast.Attribute(attr=name) if name in SENDING_METHODS | SENDER_ATTRIBUTES:
                yield ast.unparse(node)
            case ast.Call(func=ast.Name("Payer")):
                yield ast.unparse(node)
            case ast.ImportFrom(module="hourglass.chain.calls", names=names):
                yield from (alias.name for alias in names if alias.name not in ACCOUNT_TYPES)
            case ast.ImportFrom(names=names):
                yield from (alias.name for alias in names if alias.name in SENDING_NAMES)


def test_no_command_sends_a_transaction_itself() -> None:
    root = Path(hourglass.cli.__file__).parent
    sources = {path.relative_to(root).as_posix(): path.read_text("utf-8") for path in root.rglob("*.py")}
    assert sources.keys() > EXEMPT
    found = [(name, use) for name in sorted(sources.keys() - EXEMPT) for use in find_sending(sources[name])]
    assert found == [], "Move these to hourglass/operations/."


@pytest.mark.parametrize(
    "source",
    [
        "payer_on(site).send(call)",
        "payer.deploy(name, code)",
        "start(payer.chain, payer.sender)",
        "partial(account.send_owner_call, schedule)",
        "Payer(network, chain, other)",
        "from hourglass.chain.calls import CallContract, SigningAccount",
        "from hourglass.operations.payer import Payer, ReportingSender",
    ],
)
def test_each_way_to_send_is_found(source: str) -> None:
    assert len(list(find_sending(source))) == 1
