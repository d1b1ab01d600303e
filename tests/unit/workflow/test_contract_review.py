"""Signatures and filters in every place that takes them, and what `validate` reports about their literal uses."""

from types import ModuleType
from typing import Any

import pytest

from hourglass import Context, Workflow, call_returns_true, chain_event, contract
from hourglass.errors import DefinitionError
from hourglass.settings.abi_values import build_calldata
from hourglass.testing.handlers import context_for
from hourglass.workflow.encoding.abi_signatures import parse_event_signature
from hourglass.workflow.encoding.log_filters import matches_topics
from hourglass.workflow.encoding.topics import from_stored_filter
from hourglass.workflow.review.code_review.review import review_code
from hourglass.workflow.review.definition_warnings import find_definition_warnings

VAULT, USER, ZERO = "0x" + "70" * 20, "0x" + "a1" * 20, "0x" + "00" * 20
PAID = "event Paid(uint256 amount, address indexed to, string indexed memo)"
ABI = [
    PAID,
    "function paused() view returns (bool)",
    "function check(uint8 level) view returns (bool due, bytes data)",
    "function act(bytes data)",
]
vault = contract(VAULT, ABI)
FILE = "/author/workflow.py"
HEAD = f"""
from hourglass import Address, Context, Workflow, chain_event, contract, contract_address
import asyncio
V, USER = {VAULT!r}, {USER!r}
vault, WETH = contract(V, {ABI!r}), Address.parse(USER)
AS_BYTES, LOWER, TEXT, OBJECTS = {{WETH: 18}}, {{USER}}, {{str(WETH)}}, {{vault: 1}}
wf = Workflow("reviewed")

@wf.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def handler(ctx: Context) -> int:
    """


def rules(body: str) -> list[str]:
    source, module = HEAD + body.replace("\n", "\n    "), ModuleType("workflow_of_author")
    exec(compile(source, FILE, "exec"), vars(module))
    return [finding.rule.name for finding in review_code(module.wf, {FILE: source}.get)]


@pytest.mark.parametrize(
    ("body", "rule"),
    [
        ("await ctx.chain.call(V, 'paused(uint7)(bool)')", "abi"),
        ("await ctx.chain.call(V, 'owed(address)(uint256)')", "abi"),
        ("base = await ctx.chain.on(1)\nawait base.call(V, 'owed(address)(uint256)', 5)", "abi"),
        ("ctx.event.args('Paid(uint256')", "abi"),
        ("await ctx.chain.read(vault.pasued())", "abi"),
        ("vault.check()", "abi"),
        ("vault.check(height=1)", "abi"),
        ("vault['check'](256)", "abi"),
        ("if await ctx.chain.call(V, 'paused()'): pass", "truth_value"),
        ("paused = await ctx.chain.call(V, 'paused()')\nreturn not paused", "truth_value"),
        ("return bool(bytes(await ctx.chain.call(V, 'function paused() view')))", "truth_value"),
        ("return ctx.tick and 1 if await ctx.chain.call(V, 'count()') == 0 else 2", "truth_value"),
        ("if ctx.tick and await ctx.chain.read(vault.check(1)): pass", "truth_value"),
        ("if vault.paused(): pass", "truth_value"),
        ("await vault.paused()", "truth_value"),
        ("await ctx.chain.events(V, 'Paid(uint256,address indexed)', None, USER, since=1)", "filter"),
        ("await ctx.chain.events(V, vault.Paid(amount=5), since=1)", "filter"),
        ("chain_event(V, 'Set(uint8 indexed)', USER)", "filter"),
        ("return AS_BYTES[await ctx.chain.call(V, 'token0()(address)')]", "address_key"),
        ("_, to, _ = ctx.event.args(vault.Paid)\nreturn to in LOWER", "address_key"),
        ("return ctx.event.args(vault.Paid).to in {WETH}", "address_key"),
        ("return OBJECTS.get(ctx.event.emitter)", "address_key"),
        ("return vault.address in AS_BYTES", "address_key"),
        ("return ctx.event.args(vault.Paid).to in {contract_address('W')}", "address_key"),
        ("return ctx.event.args(vault.Paid).to.lower() in TEXT", "address_key"),
        (
            (
                "to, _ = await asyncio.gather(ctx.chain.call(V, 'a()(address)'), other := ctx.chain.code(V))\n"
                "return to in AS_BYTES"
            ),
            "address_key",
        ),
        ("return ctx.payload.decode() in TEXT", "address_key"),
        ("def decimals(table):\n    return table[ctx.event.emitter]", "address_key"),
        ("pools = {vault: ctx.event.emitter}\nreturn pools[vault] in OBJECTS", "address_key"),
        ("return ctx.event.emitter in set(await ctx.chain.call(V, 'all()(address[])'))", "address_key"),
        ("seen: set = set()\nseen.add(ctx.event.emitter)\nreturn vault in seen", "address_key"),
        ("return len({ctx.event.args(vault.Paid).to} & AS_BYTES.keys())", "address_key"),
        ("return (await ctx.chain.transaction(ctx.payload)).sender in AS_BYTES", "address_key"),
    ],
)
def test_a_wrong_literal_use_is_reported_once(body: str, rule: str) -> None:
    assert rules(body) == [rule]


@pytest.mark.parametrize(
    "body",
    [
        "return bytes(await ctx.chain.call(V, 'checkUpkeep(bytes)', b''))",
        "data = await ctx.chain.call(V, 'paused()')\nreturn len(data) == 32",
        "if await ctx.chain.call(V, 'function paused() external view returns (bool);'): pass",
        "due, data = await ctx.chain.read(vault.check(level=ctx.tick))\nreturn vault.act(data) if due else None",
        "return ctx.tick and vault.act(b'')",
        "vault.check(*ctx.payload), vault.check(**{}), vault.address",
        "await ctx.chain.events(vault, vault.Paid(to=bytes(20), memo='rent'), since=1)",
        "to = ctx.event.args(vault.Paid).to\nreturn to in TEXT, OBJECTS[to], to in [WETH], to.lower() in LOWER",
        "return ctx.event.emitter in AS_BYTES",
        "return vault.address in OBJECTS, ctx.event.args(vault.Paid).to in {vault.address}",
        "return ctx.event.emitter in {contract_address('W')}, str(ctx.event.emitter) in OBJECTS",
        "return str(Address.parse(ctx.payload.decode())) in TEXT, ctx.payload.decode().lower() in LOWER",
        "return [AS_BYTES[token] for token in AS_BYTES], [AS_BYTES[key] for key, _ in AS_BYTES.items()]",
        (
            "sums = {}\nfor log in await ctx.chain.events(V, vault.Paid, since=1):\n"
            "    sums[log.args().to] = sums.get(log.args().to, 0) + 1\nreturn sums[vault.address]"
        ),
        "return {'a': 1}[ctx.payload.decode()]",
        "def debt(user):\n    text = str(user)\n    return TEXT & {text}",
        "x = bytes(y)\ny = bytes(x)\nif x: pass",
        "x = str(x)\nreturn x in TEXT",
    ],
)
def test_a_right_use_is_not_reported(body: str) -> None:
    assert rules(body) == []


@pytest.mark.parametrize(
    "event",
    [
        PAID,
        "Paid(uint256,address indexed,string indexed)",
        vault.Paid,
        {
            "type": "event",
            "name": "Paid",
            "inputs": [
                {"type": "uint"},
                {"type": "address", "indexed": True},
                {"type": "string", "indexed": True},
            ],
        },
    ],
    ids=["solidity", "foundry", "member", "json"],
)
@pytest.mark.parametrize("to", [USER, ZERO])
def test_reads_schedules_and_conditions_encode_a_filter_alike(event: Any, to: str) -> None:
    topics, _ = vault.Paid.encode_log([5, to, "rent"])
    assert parse_event_signature(event).build_topic_filter([to, "rent"]) == topics
    assert vault.Paid(memo=topics[2], to=to).build_topic_filter([]) == topics
    assert from_stored_filter(Workflow("w").on_event(vault, event, to, "rent").topics) == topics
    condition: Any = chain_event(vault, event, to, "rent")
    assert (condition.topics, getattr(condition, "zero_topics", ())) == (topics, (1,) * (to == ZERO))


def test_every_form_of_a_function_gives_the_same_condition_and_command_line_call() -> None:
    expected = call_returns_true(VAULT, "paused()")
    assert call_returns_true(vault.paused()) == call_returns_true(vault, vault.paused) == expected
    assert call_returns_true(VAULT, ABI[1]) == expected
    assert build_calldata("function check(uint8 level) external;", "5") == vault.check(5).data
    with pytest.raises(DefinitionError, match="must return one bool"):
        call_returns_true(vault.act(b""))
    with pytest.raises(DefinitionError, match="must be on the source chain"):
        Workflow("w").on_event(contract(VAULT, ABI, chain_id=8453), vault.Paid)


def test_alternatives_combine_with_named_filters_but_only_in_reads() -> None:
    (topic, user, memo), _ = vault.Paid.encode_log([5, USER, "rent"])
    expected = (topic, (bytes(32), user), memo)
    assert vault.Paid(memo="rent").build_log_filter([[USER, ZERO]]) == expected
    assert vault.Paid(to=[USER, ZERO], memo="rent").build_log_filter([]) == expected
    with pytest.raises(DefinitionError, match="lists several values"):
        Workflow("w").on_event(vault, vault.Paid(to=[USER, ZERO]))


async def test_a_contract_of_another_chain_is_never_read_on_the_source_chain() -> None:
    remote = contract(VAULT, ABI, chain_id=8453)

    @Workflow("w", chains=[8453]).immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def check(ctx: Context) -> bool:
        with pytest.raises(ValueError, match=r"ctx\.chain\.on\(8453\)"):
            await ctx.chain.events(remote, remote.Paid, since=1)
        return bool(await ctx.chain.read(remote.paused()) and await ctx.chain.call(remote, "paused()(bool)"))

    mocks: dict[str, Any] = {
        "chain": {vault: {"paused": False}},
        "chains": {8453: {remote: {"paused": True}}},
    }
    assert await check.handler(context_for(check, **mocks))


async def test_a_pasted_declaration_is_read() -> None:
    @Workflow("w").immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def check(ctx: Context) -> bool:
        owed = "function owed(address payable to) external view returns (uint256)"
        return bool(await ctx.chain.call(VAULT, owed, USER) == 5)

    assert await check.handler(context_for(check, chain={VAULT: {"owed(address)(uint256)": 5}}))


def test_an_unmatchable_filter_of_an_earlier_workflow_still_loads_but_warns() -> None:
    workflow, paid = Workflow("w"), "Paid(uint256 amount,address indexed to)"

    @workflow.conditional(
        when=chain_event(VAULT, paid, None, USER), operator_set=1, threshold="67%", timeout=600
    )
    async def act(ctx: Context) -> bool:
        return True

    workflow.on_event(VAULT, paid, None, USER)
    workflow.on_event(VAULT, paid, USER)
    found = find_definition_warnings(workflow, workflow.compile())
    assert [each.phase for each in found if each.rule == "filter"] == [None, 0]
    with pytest.raises(DefinitionError, match="too many filters"):
        workflow.on_event(VAULT, f"event {paid}", None, USER)


@pytest.mark.parametrize(
    ("parameter", "value"),
    [("address", 1000), ("uint256", USER), ("int24", bytes(20)), ("uint8", vault)],
)
def test_a_filter_of_another_type_is_rejected_and_in_an_earlier_trigger_warns(
    parameter: str, value: Any
) -> None:
    event = f"Paid(uint256,{parameter} indexed)"
    with pytest.raises(ValueError, match="Paid"):
        parse_event_signature(event).build_log_filter([value])
    with pytest.raises(DefinitionError, match="Paid"):
        Workflow("w").on_event(VAULT, f"event {event}", value)
    assert Workflow("w").on_event(VAULT, event, value).doubt


@pytest.mark.parametrize(
    ("parameter", "value"), [("address", USER), ("uint256", 7), ("int24", -7), ("bool", True)]
)
def test_a_filter_may_be_the_32_bytes_of_its_topic(parameter: str, value: Any) -> None:
    written = f"Paid({parameter} indexed)"
    topics, _ = parse_event_signature(written).encode_log([value])
    for given in (value, topics[1], "0x" + topics[1].hex()):
        assert parse_event_signature(written).build_log_filter([given]) == topics
        assert not Workflow("w").on_event(VAULT, written, given).doubt


@pytest.mark.parametrize(
    ("parameter", "value"),
    [("string", "ETH"), ("string", "0x" + "ab" * 32), ("bytes", b"ETH"), ("bytes", b"\xab" * 32)],
)
def test_a_hashed_argument_is_found_by_its_hash_and_in_reads_by_any_value(parameter: str, value: Any) -> None:
    event = contract(VAULT, f"event Named({parameter} indexed name)").Named
    topics, _ = event.encode_log([value])
    for digest in (topics[1], "0x" + topics[1].hex()):
        assert Workflow("w").on_event(VAULT, event(name=digest)).topics == topics
        assert matches_topics(topics, event.build_log_filter([digest]))
    assert matches_topics(topics, event.build_log_filter([value]))
    assert matches_topics(topics, event.build_log_filter([["other", value]]))
    assert not matches_topics(topics, event.build_log_filter([b"\xcd" * 32]))


@pytest.mark.parametrize(
    ("expression", "rule"),
    [
        ("time.time()", "clock"),
        ("random.random()", "chance"),
        ("ctx.operator", "operator"),
        ("await ctx.http.get('https://example.com')", "network"),
        ("list({'a', 'b'})", "set_order"),
    ],
)
def test_the_handler_of_a_watch_must_be_deterministic(expression: str, rule: str) -> None:
    keeper = (
        "\nimport random, time\nfrom hourglass import Call\n@wf.watch(every='1m', deliver_to=V, operator_set=1, "
        f"threshold='67%')\nasync def keep(ctx: Context) -> Call | None:\n    return vault.act(bytes({expression}))"
    )
    source, module = HEAD + "return 1" + keeper, ModuleType("workflow_of_author")
    exec(compile(source, FILE, "exec"), vars(module))
    assert [finding.rule.name for finding in review_code(module.wf, {FILE: source}.get)] == [rule]
