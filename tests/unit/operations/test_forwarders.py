"""A forwarder's `calls` as people write them, the mistakes that need no network, and the names in nodes' messages."""

from pathlib import Path
from textwrap import indent

import pytest
import yaml

from hourglass import Call, contract
from hourglass.cli.workflow.review import review_workflow
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.consumer_errors import decode_delivery_revert, error_text
from hourglass.extensions.delivery.contracts.port import RefusalOutcome
from hourglass.operations.declared.feed_kinds import choose_phase
from hourglass.operations.project.call_names import CallNames
from hourglass.operations.project.constructor_arguments import convert_allowed_calls
from hourglass.operations.project.feed_settings import FeedConfig
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.templates import write_project
from hourglass.project.contract_addresses import write_addresses
from hourglass.project.workflow_files import load_workflow
from hourglass.testing.story import calldata
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import Address
from hourglass.workflow.review.definition_warnings import Severity

TARGET, POOL = Address(b"\x71" * 20), Address(b"\x72" * 20)
UPKEEP = keccak(b"performUpkeep(bytes)")[:4]
LIQUIDATE = "liquidate((address,uint256),address,bytes)"
NAMED_LIQUIDATE = "liquidate((address token, uint256 lltv) market, address borrower, bytes data)"
MARKET = keccak(LIQUIDATE.encode())[:4] + encode(["address", "uint256"], [POOL, 86 * 10**16])
RETURN = "    return target.performUpkeep(data) if needed else None\n"
WATCH = '@keeper.watch(every="1m",'
ON_EVENT = 'keeper.on_event(target, "Placed(uint256)")\n@keeper.immediate(timeout="5m",'


def convert(entries: str) -> list[tuple[Address, bytes]]:
    given = yaml.load(entries, yaml.BaseLoader)
    return convert_allowed_calls(Path(), given, {"Target": TARGET, "Pool": POOL})


@pytest.mark.parametrize(
    ("entry", "prefix"),
    [
        ("$Target.performUpkeep(bytes)", UPKEEP),
        ("$Target.performUpkeep(bytes calldata performData) external", UPKEEP),
        ("$Target.performUpkeep(bytes):", UPKEEP),
        (f"{TARGET}.performUpkeep(bytes)", UPKEEP),
        ("$Target.poke(uint)", keccak(b"poke(uint256)")[:4]),
        ("$Target.approve(address, uint256): [$Pool]", calldata("approve(address,uint256)", POOL, 0)[:36]),
        (
            "$Target.set(bool,int8,bytes4): [true, -1, selector(a())]",
            calldata("set(bool,int8,bytes4)", True, -1, keccak(b"a()")[:4]),
        ),
        (
            "$Target.pair(address[2],bytes): [[$Pool, $Target]]",
            calldata("pair(address[2],bytes)", [POOL, TARGET], b"")[:68],
        ),
        (f"$Target.{LIQUIDATE}: [[$Pool, 0.86 ether]]", MARKET),
        (f"$Target.{NAMED_LIQUIDATE}: [{{lltv: 0.86 ether, token: $Pool}}]", MARKET),
    ],
)
def test_an_entry_becomes_the_start_of_the_calldata(entry: str, prefix: bytes) -> None:
    assert convert(f"- {entry}") == [(TARGET, prefix)]


@pytest.mark.parametrize(
    ("entries", "problem"),
    [
        ("[]", "at least one call"),
        ("$Target.pause()", "at least one call"),
        ("- performUpkeep(bytes)", "write a contract and a function"),
        ("- Target.performUpkeep(bytes)", r"such as \$Target"),
        ("- $Target.performUpkeep", "add the types"),
        ("- $Typo.pause()", r"\$Typo is unknown"),
        ("- 0x1234.pause()", "address of 40 digits"),
        ("[$Target.approve(address,uint256)]", "quote the entry"),
        ("- $Target.liquidate(MarketParams,address)", "MarketParams"),
        ("- $Target.approve(address,uint256): $Pool", r"write \[\$Pool\]"),
        ("- $Target.transfer($owner, uint256)", r"not the value \$owner: fix the leading arguments"),
        (f"- $Target.transfer(address {POOL}, uint256)", f"not the value {POOL}"),
        ("- $Target.transfer(address to = $Pool, uint256)", r"not the value \$Pool"),
        ("- $Target.setFee(uint256 500)", "not the value 500"),
        ("- $Target.setPaused(true)", "not the value true"),
        ("- $Target.grant(bytes32): [keccak256(ADMIN)]", r"write keccak\(TEXT\)"),
        ("- $Target.pause(): [1]", "fixes 1 arguments, but pause"),
        ("- $Target.performUpkeep(bytes): [0x01]", "only types of a fixed size"),
        ("- $Target.run((string,uint256)): [[a, 1]]", "only types of a fixed size"),
        (f"- $Target.{LIQUIDATE}: [$Pool, 5]", "2 members, in brackets of their own"),
        (f"- $Target.{NAMED_LIQUIDATE}: [{{token: $Pool}}]", "or the names token, lltv"),
        ("- $Target.poke(uint256): [[1]]", "write one value"),
        ("- $Target.poke(uint256): [1.5]", "needs its unit"),
        ("- $Target.poke(uint8): [256]", "256"),
    ],
)
def test_a_malformed_list_is_rejected_with_its_remedy(entries: str, problem: str) -> None:
    with pytest.raises(ValueError, match=problem):
        convert(entries)


@pytest.fixture
def keeper(tmp_path: Path) -> Path:
    write_project(folder := tmp_path / "k", "keeper")
    edit(
        folder / "workflow.py",
        "keeper = ",
        'other = contract("Target", abi="function poke(uint256) returns (bool)")\nkeeper = ',
    )
    return folder


def edit(file: Path, old: str, new: str) -> None:
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


async def errors_of(folder: Path) -> list[str]:
    review = await review_workflow(str(folder / "workflow.py"), (), None, None)
    return [finding.text for finding in review.findings if finding.severity is Severity.ERROR]


@pytest.mark.parametrize(
    "body",
    [
        "return other.poke(1) if needed else None",
        "call = other.poke(1)\nreturn call",
        "return [other.poke(n) for n in range(9)][:3]",
        "calls = [target.performUpkeep(data)]\ncalls.append(other.poke(1))\nreturn calls",
        "return await choose()\nDEDENT async def choose():\nreturn other.poke(1)",
        "return POKE\nDEDENT POKE = other.poke(1)",
    ],
)
async def test_a_returned_function_that_the_list_lacks_is_an_error(keeper: Path, body: str) -> None:
    edit(keeper / "workflow.py", RETURN, indent(body + "\n", "    ").replace("    DEDENT ", ""))
    (error,) = await errors_of(keeper)
    assert "Add `$Target.poke(uint256)` to its `calls`" in error
    edit(keeper / "hourglass.yaml", "(bytes)\n", "(bytes)\n      - $Target.poke(uint256)\n")
    assert await errors_of(keeper) == []


@pytest.mark.parametrize(
    "body",
    [
        "return target.performUpkeep(data) if await ctx.chain.read(other.poke(1)) else None",
        "return target.performUpkeep(other.poke(1).data)",
        "call = other.poke(1)\nawait ctx.chain.read(call)\ncall = target.performUpkeep(data)\nreturn call",
        "return Call(target, data)",
    ],
)
async def test_a_call_that_is_only_read_or_unknown_is_no_error(keeper: Path, body: str) -> None:
    edit(keeper / "workflow.py", RETURN, indent(body + "\n", "    "))
    assert await errors_of(keeper) == []


@pytest.mark.parametrize(
    ("file", "old", "new", "problem"),
    [
        ("hourglass.yaml", "$Target.", "$Policy.", "Add `$Target.performUpkeep(bytes)`"),
        ("hourglass.yaml", "Upkeep(bytes)", "Upkeep(bytes32)", "Add `$Target.performUpkeep(bytes)`"),
        ("hourglass.yaml", "Upkeep(bytes)", "Upkeep", "add the types"),
        (
            "hourglass.yaml",
            "    calls:",
            "    contract: GuardedStreamFeed\n    calls:",
            "only a forwarder takes",
        ),
    ],
)
async def test_a_project_file_that_does_not_fit_the_watch_is_an_error(
    keeper: Path, file: str, old: str, new: str, problem: str
) -> None:
    edit(keeper / file, old, new)
    error, *others = await errors_of(keeper)
    assert problem in error
    # That contract's constructor does not take the forwarder's arguments either.
    assert [each.startswith("`Forwarder`") for each in others] == [True] * new.count("GuardedStreamFeed")


@pytest.mark.parametrize(("file", "name"), [("hourglass.yaml", "$Target"), ("workflow.py", '"Target"')])
async def test_a_name_matches_its_address_on_any_chain(keeper: Path, file: str, name: str) -> None:
    write_addresses(keeper, 1, {"Target": TARGET})
    edit(keeper / file, name, f'"{TARGET}"' if file == "workflow.py" else str(TARGET))
    assert await errors_of(keeper) == []


async def test_the_templates_project_file_serves_events_if_the_phase_returns_calls(keeper: Path) -> None:
    edit(keeper / "workflow.py", WATCH, ON_EVENT)
    resolved = ResolvedProject.offline(keeper)
    name, (subscription, _) = resolved.contract("Forwarder", resolved.config.contracts["Forwarder"])
    assert (name, subscription[5], await errors_of(keeper)) == ("ResultForwarder", "$any_payload", [])
    edit(keeper / "workflow.py", "-> Call | None", "-> bytes")
    (error,) = await errors_of(keeper)
    assert "returns bytes, but the forwarder Forwarder takes only calls" in error


@pytest.mark.parametrize(
    ("phase", "problem"), [("upkeep", "only a forwarder takes"), (None, "there is none")]
)
def test_a_feed_on_a_watch_is_rejected(keeper: Path, phase: str | None, problem: str) -> None:
    feed = FeedConfig(policy="Policy", phase=phase, max_change="10%/1h")
    with pytest.raises(ConfigError, match=problem):
        choose_phase(feed, (), load_workflow(str(keeper / "workflow.py")).compile())


def reverted_call(reason: bytes) -> bytes:
    return calldata("CallReverted(address,bytes4,bytes)", TARGET, UPKEEP, reason)


def test_a_nodes_message_gets_the_function_and_error_that_a_contract_object_declares() -> None:
    text = error_text(reverted_call(calldata("TooSoonToAct(uint256)", 7)))
    assert CallNames().explain(text) == text
    contract(TARGET, abi=["function performUpkeep(bytes data)", "error TooSoonToAct(uint256 until)"])
    expected = f"the call performUpkeep(bytes) to {TARGET} reverts with TooSoonToAct(until=7)"
    assert CallNames.of_loaded().explain(text) == expected


@pytest.mark.parametrize(
    ("reason", "shown"),
    [
        (calldata("Error(string)", "position is healthy"), "reverts with position is healthy"),
        (calldata("Crowded(uint256[9])", [1] * 9), "reverts with Crowded(…)"),
    ],
)
def test_a_reverting_call_of_a_result_is_named_although_the_delivery_cuts_the_error_off(
    reason: bytes, shown: str
) -> None:
    contract(TARGET, abi="error Crowded(uint256[9] queue)")
    refusal = decode_delivery_revert(
        calldata("ConsumerFailed(address,bytes)", POOL, reverted_call(reason)[:256])
    )
    assert CallNames.of_loaded().explain(refusal.error).endswith(f"to {TARGET} {shown}")


def test_a_token_that_returned_false_is_reported_as_such_and_retried() -> None:
    selector = calldata("transfer(address,uint256)", POOL, 1)[:4]
    failure = calldata("CallReverted(address,bytes4,bytes)", TARGET, selector, bytes(32))
    refusal = decode_delivery_revert(calldata("ConsumerFailed(address,bytes)", POOL, failure))
    assert (f"to {TARGET} returns false" in refusal.error, refusal.outcome) == (
        True,
        RefusalOutcome.TRY_AGAIN,
    )
    assert "returns false" not in error_text(reverted_call(bytes(32)))


def test_calls_and_entries_are_shown_with_their_arguments_or_else_their_bytes() -> None:
    market = contract(TARGET, abi=f"function {NAMED_LIQUIDATE}")
    names, call = CallNames.of_loaded(), market.liquidate((POOL, 5), TARGET, b"\x01")
    assert (
        names.describe_call(call)
        == f"{TARGET}.liquidate(market=(token={POOL}, lltv=5), borrower={TARGET}, data=0x01)"
    )
    assert names.describe_call(market.liquidate((POOL, 5), TARGET, b"\x01" * 2_000)).endswith(
        "data=0x…01010101 (2,000 bytes))"
    )
    assert names.describe_call(Call(TARGET, "0x0102030405")) == f"{TARGET}.0x01020304(0x05)"
    assert names.describe_allowed(TARGET, MARKET).endswith(
        f"(market=(token={POOL}, lltv=860000000000000000))"
    )
    assert CallNames().describe_allowed(TARGET, MARKET).endswith(MARKET[4:].hex())
