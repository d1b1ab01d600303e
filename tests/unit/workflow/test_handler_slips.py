"""The habits of Ape, web3.py and ethers in a handler: each works as meant, raises, or is a finding of `validate`."""

import pickle
from types import ModuleType

import pytest

from agent.performers.python_worker import _as_handler_error
from hourglass import Address, Transaction
from hourglass.errors import DefinitionError, HandlerError
from hourglass.testing.handlers import context_for, logged
from hourglass.workflow.encoding.value_codecs import encode_by_runtime_type
from hourglass.workflow.review.code_review.review import review_code
from hourglass.workflow.rules import LATEST_RULES, Rules, pin_rules

ADMIN, ROOT, ZERO = str(Address.parse("0x" + "a1" * 20)), "0x" + "ab" * 32, "0x" + "00" * 20
FILE = "/author/workflow.py"
HEAD = f'''
import asyncio, hashlib, json
from dataclasses import dataclass
from decimal import Decimal
from hourglass import *

ABI = """
    struct Order {{ address to; uint128[] amounts; }}
    struct Status {{ uint256 since; bool paused; }}
    function owner() view returns (address);
    function pending() view returns (address);
    function stage() view returns (uint8);
    function paused() view returns (bool);
    function root() view returns (bytes32);
    function selector() view returns (bytes4);
    function reserves() view returns (uint112, uint112);
    function position() view returns (uint256 debt, uint256 collateral);
    function side() view returns (bool isLong, uint256 size);
    function ilk() view returns (bytes32);
    function cancel();
    function status() view returns (Status);
    function isDue() returns (bool);
    function tidy();
    function checkUpkeep(bytes) returns (bool upkeepNeeded, bytes performData);
    function pause();
    function update();
    function transfer(address to, uint256 amount) returns (bool);
    function set(bytes32 key, bool flag, string note, int8 step);
    function fill(Order[] orders);
    event Granted(bytes32 indexed role, address indexed account, string indexed name, bool flag);
"""
V, ADMIN, ROOT = "0x" + "70" * 20, "{ADMIN}", "{ROOT}"
vault = contract(V, ABI)
VAULTS, ROOTS, STAGES = [vault], {{ROOT}}, {{1, 2}}
VALUES, LIMIT, DUE = [], 5, vault.isDue()
wf = Workflow("slips", operator_set=1, threshold="66.67%")

def pause_of(target) -> Call | None:
    return target.pause()

def halt(target):
    return target.pause()

def stop(target):
    target.pause()

async def is_paused(ctx):
    return bool(ctx.chain.read(vault.paused()))

@dataclass(frozen=True)
class Root:
    value: Bytes32

    def tidy(self):
        pass

@wf.immediate(timeout=60)
async def root(ctx: Context) -> bytes:
    return b""

@wf.immediate(timeout=60, after=[root])
async def handler(ctx: Context) -> int:
    VALUES.append(await body(ctx))
    return 0

async def body(ctx: Context):
    read = ctx.chain.read
    '''
STATE = {
    "owner": ADMIN,
    "pending": ZERO,
    "stage": 1,
    "paused": False,
    "root": ROOT,
    "selector": "0xa9059cbb",
    "reserves": (5, 7),
    "position": (0, 0),
    "ilk": b"ETH-A".ljust(32, b"\0"),
    "side": (False, 3),
    "status": (9, False),
    "isDue": False,
    "checkUpkeep": (False, b""),
    "Granted": [(ROOT, ADMIN, "ETH", False)],
    "storage": {0: int(ADMIN, 16)},
    "transactions": [Transaction(hash=bytes.fromhex(ROOT[2:]), data=bytes.fromhex("a9059cbb" + "00" * 64))],
}
LOG = "(await ctx.chain.events(vault, vault.Granted, since=1))[0]"


@pytest.fixture(autouse=True)
def latest_rules():
    pin_rules(LATEST_RULES)
    yield
    pin_rules(None)


def load(body):
    source, module = HEAD + body.replace("\n", "\n    "), ModuleType("workflow_of_author")
    exec(compile(source, FILE, "exec"), vars(module))
    return module, source


async def evaluate(expression):
    module, _ = load(expression if "return " in expression else f"return {expression}")
    log = logged(module.vault, module.vault.Granted, *STATE["Granted"][0])
    results = {module.root: bytes.fromhex(ROOT[2:])}
    context = context_for(
        module.handler, results=results, chain={module.vault: STATE}, event=log, awaited=log
    )
    await module.handler.handler(context)
    return module.VALUES[0]


def rules(body):
    module, source = load(body)
    declarations = [group[-1] for group in module.vault._abi.declarations.values()]
    findings = review_code(module.wf, {FILE: source}.get, None, declarations)
    return [finding.rule.name for finding in findings]


@pytest.mark.parametrize(
    "expression",
    [
        "vault.owner() != ADMIN",
        "ADMIN == vault.owner()",
        "vault.owner() == Address.parse(ADMIN)",
        "vault.owner() != vault",
        "await read(vault.owner()) != vault.pending()",
        "vault.owner() != vault.pending()",
        "vault.owner() not in [ADMIN]",
        "[each for each, check in {vault: vault.checkUpkeep(b'')}.items() if check]",
        "flags = [contract(V, 'paused()(bool)').paused()]\nreturn any(flags)",
        "(short := contract(V, ['owner()(address)', 'pending()(address)'])).owner() != short.pending()",
        "vault.owner != ADMIN",
        "vault.isDue() == True",
        "vault.checkUpkeep(b'') == (False, b'')",
        "[each.stage() for each in VAULTS] == [1]",
        "any(each.paused() for each in VAULTS)",
        "vault.stage() < 2",
        "1 >= vault.stage()",
        "vault.stage() * 2",
        "sum(each.stage() for each in VAULTS)",
        "int(vault.stage())",
        "vault.checkUpkeep(b'')[0]",
        "due, data = vault.checkUpkeep(b'')\nreturn due",
        "match vault.stage():\n    case 1: return 1",
    ],
)
async def test_an_unread_call_used_as_its_result_raises_with_the_right_spelling(expression):
    with pytest.raises(
        TypeError, match=r"has not been read yet: write `await ctx\.chain\.read\(target\.\w+\("
    ):
        await evaluate(expression)


@pytest.mark.parametrize(
    ("expression", "remedy"),
    [
        ("vault.paused().call()", "ctx.chain.read"),
        ("vault.owner().lower()", "ctx.chain.read"),
        ("vault.status().paused", "ctx.chain.read"),
        ("vault.functions.pause()", "directly after the contract"),
        (f"{LOG}.role", r"log\.args\("),
        ("ctx.event.role", r"log\.args\("),
        ("vault.pause().transact()", "return it from the handler"),
        ("vault.transfer(ADMIN, 1).wait()", "return it from the handler"),
    ],
)
async def test_a_method_of_another_library_raises_with_the_right_spelling(expression, remedy):
    with pytest.raises(AttributeError, match=remedy):
        await evaluate(expression)


@pytest.mark.parametrize(
    ("expression", "remedy"),
    [
        ("[1 for each in VAULTS if await read(each.checkUpkeep(b''))]", "result.upkeepNeeded"),
        ("any(await asyncio.gather(*(read(each.checkUpkeep(b'')) for each in VAULTS)))", "upkeepNeeded"),
        ("[1 for held in await asyncio.gather(read(vault.side())) if held]", "isLong"),
        ("not await ctx.chain.call(V, 'checkUpkeep(bytes)(bool,bytes)', b'')", r"result\[0\]"),
        ("(await read(vault.root())).lower() == ROOT.lower()", "remove it"),
        ("(await read(vault.root())).hex()[2:] == ROOT[2:]", "drops a byte"),
        ("(await ctx.chain.transaction(ROOT)).data[:10] == '0xa9059cbb'", r"data\[:4\]"),
        ("(await ctx.chain.transaction(ROOT)).data.hex()[:10] == '0xa9059cbb'", r"data\[:4\]"),
        ("result = await read(vault.checkUpkeep(b''))\nreturn result and result.performData", "checkUpkeep"),
        ("try:\n    return bool(await read(vault.side()))\nexcept Exception:\n    pass", "isLong"),
        ("await read(vault.checkUpkeep(b'')) == True", "upkeepNeeded, performData = "),
        ("await read(vault.reserves()) != 5", r"result\[0\]"),
        (f"{LOG}.args() != ADMIN", "result.role"),
        (f"{LOG}['args']", r"log\.args\("),
        ("not await ctx.chain.call(V, 'paused()')", "add the return type"),
        ("await ctx.chain.call(V, 'stage()') == 0", "add the return type"),
        ("await read(vault.root()) != 'ADMIN_ROLE'", "key_id"),
        (f"{LOG}.args().name == 'ETH'", "key_id"),
        ("await read(vault.owner()) != 'admin.eth'", "write its address"),
        ("await read(vault.root()) == False", "compare with 0 or 1"),
        ("await ctx.chain.storage(V, 1) != True", "compare with 0 or 1"),
        ("await read(vault.pending()) == False", "result is False"),
        ("await read(vault.reserves()) != False", r"result\[0\]"),
        ("await read(vault.checkUpkeep(b'')) == False", "upkeepNeeded, performData = "),
    ],
)
async def test_a_result_used_as_another_type_raises_with_the_right_spelling(expression, remedy):
    with pytest.raises(TypeError, match=remedy):
        await evaluate(expression)


@pytest.mark.parametrize(
    ("value", "same", "other"),
    [
        ("await read(vault.root())", "ROOT", "'0x' + 'cd' * 32"),
        ("await read(vault.root())", "ROOT[2:].upper()", "'0x'"),
        ("await read(vault.root())", "int(ROOT, 16)", "0"),
        ("await read(vault.root())", "bytes.fromhex(ROOT[2:])", "None"),
        ("(await read(vault.root())).hex()", "ROOT", "ADMIN"),
        ("await read(vault.selector())", "0xA9059CBB", "'0xa9059cbb00'"),
        ("(await read(vault.checkUpkeep(b''))).performData", "'0x'", "'0x00'"),
        ("await read(vault.checkUpkeep(b''))", "[False, '0x']", "[True, '0x']"),
        ("await read(vault.status())", "{'since': 9, 'paused': False}", "{'since': 9}"),
        ("await ctx.chain.call(V, 'root()')", "ROOT", "ADMIN"),
        ("await ctx.chain.storage(V, 0)", "ADMIN", "V"),
        ("await ctx.chain.storage(V, 0)", "Address.parse(ADMIN)", "vault"),
        ("await ctx.chain.storage(V, 0)", "await read(vault.owner())", "await read(vault.pending())"),
        ("await ctx.chain.storage(V, 1)", "'0x0'", "1"),
        ("await ctx.chain.code(ADMIN)", "'0x'", "'0x00'"),
        (f"{LOG}.args().role", "ROOT", "ADMIN"),
        (f"{LOG}.args().name", "key_id('ETH')", "ROOT"),
        (f"{LOG}.topics[2]", "ADMIN", "ROOT"),
        ("(await ctx.chain.transaction(ROOT)).data[:4]", "'0xa9059cbb'", "'0x095ea7b3'"),
        ("(await ctx.chain.header()).hash", "'0x' + (await ctx.chain.header()).hash.hex()", "ROOT"),
        ("decode_struct(Root, bytes.fromhex(ROOT[2:])).value", "ROOT", "ADMIN"),
        ("(await ctx.chain.transaction(ROOT)).data[58:]", "'0x' + '00' * 10", "'0x00000000'"),
        ("(await ctx.chain.code(ADMIN)).hex()", "'0x'", "'0x00'"),
        ("ctx.event.topics[2].hex()", "ADMIN", "V"),
        ("ctx.result(root)", "ROOT", "ADMIN"),
        ("ctx.event.topics[1]", "ROOT", "ADMIN"),
        ("ctx.awaited.topics[2]", "ADMIN", "V"),
        ("(await read(vault.root())).hex().lower()", "ROOT", "ADMIN"),
        ("(await read(vault.root())).hex()[:8]", "ROOT[:10]", "'0xa9059cbb'"),
        ("(await ctx.chain.storage(V, 0))[-20:].hex()", "await read(vault.owner())", "vault.address"),
        ("await read(vault.pending())", "0", "1"),
        ("await read(vault.pending())", "'0x0'", "'none'"),
    ],
)
@pytest.mark.parametrize("followed", Rules)
async def test_a_result_compares_by_value_with_every_spelling(value, same, other, followed):
    pin_rules(followed)
    found, equal, different = await evaluate(f"return {value}, {same}, {other}")
    assert [found == equal, equal == found, found in [different, equal], found != different] == [True] * 4
    assert [found != equal, equal != found, found == different, different == found] == [False] * 4


@pytest.mark.parametrize(
    "expression",
    [
        "vault.pause() not in (None, 'skip', False, [], vault.update())",
        "vault.transfer(ADMIN, 1) not in (None, [], [vault.pause()]) and bool(vault.transfer(ADMIN, 1))",
        "vault.transfer(ADMIN, 1) != vault.transfer(ADMIN, 2)",
        "vault.owner() in [vault.pending(), vault.owner()] and not vault.owner() != vault.owner()",
        "{vault.owner(): 1, vault.owner: 2}[vault.owner()] == 1",
        "not isinstance(vault.pause(), __import__('collections.abc').abc.Iterable)",
        "not hasattr(vault.pause(), 'items') and '%s' % vault.owner() == repr(vault.owner())",
        "bool(await read(vault.reserves())) and await read(vault.reserves()) == (5, 7)",
        "await read(vault.status()) is not None and await read(vault.status()) != None",
        f"bool({LOG}.args())",
        "not (await read(vault.checkUpkeep(b''))).performData",
        "bool(await ctx.chain.storage(V, 1))",
        "{bytes.fromhex(ROOT[2:]): True}[await read(vault.root())]",
        "{ROOT[2:]: True}[(await read(vault.root())).hex()]",
        "type((await read(vault.owner())).lower()) is str",
        "held = await read(vault.side())\nreturn (held.size if held else 0) == 3",
        "bool(await read(vault.status()))",
        "await read(vault.ilk()) != b'ETH-A'",
        "bool(contract(V, 'function execute() returns (bool, bytes)').execute())",
        "json.dumps(__import__('dataclasses').astuple(Root(await read(vault.side())))) == '[[false, 3]]'",
        "results = list(filter(None, [await read(vault.checkUpkeep(b'')) for _ in 'ab']))\nreturn not results[0][0]",
        "(await read(vault.root())).hex()[2:] == ROOT[4:]",
        "result = await read(vault.checkUpkeep(b''))\nreturn not (result and result.upkeepNeeded)",
        "result = await ctx.chain.call(V, 'checkUpkeep(bytes)(bool,bytes)', b'')\nreturn not (result and result[0])",
        "due, _ = await read(vault.checkUpkeep(b'')) or (True, b'')\nreturn not due",
        "status = await read(vault.status())\nreturn (status.since if status else 0) == 9",
        "bool(contract(V, 'approve(address,uint256)(bool)').approve(V, 1) and contract(V, 'f()(uint8)').f())",
        "(await read(vault.selector())).hex().startswith(('0x095e', '0xa905'))",
        "bool(await read(vault.position())) and bool(await ctx.chain.call(V, 'position()'))",
        "type(await ctx.chain.call(V, 'position()(uint256,uint256)')) is tuple",
        "(await read(vault.selector())).hex().startswith('0xA905')",
        "not (digits := (await read(vault.root())).hex()).startswith('0x') and digits[:2] != '0x'",
        "str(await read(vault.selector())) == str(bytes.fromhex('a9059cbb'))",
        "json.dumps((await read(vault.selector())).hex()) == '\"a9059cbb\"'",
        "(await read(vault.selector())).hex(' ') == 'a9 05 9c bb' and (await read(vault.selector()))[0] == 0xA9",
        "vault.set(await read(vault.root()), True, '', 1) == vault.set(ROOT, True, '', 1)",
    ],
)
async def test_a_right_use_keeps_its_result(expression):
    assert await evaluate(expression) is True


async def test_an_agent_signs_nothing_after_a_tuple_was_taken_for_its_flag():
    module, _ = load("pass")
    call = module.vault.checkUpkeep(b"")
    result = call.decode_result(call.function.encode_return_data((False, b"")))
    with pytest.raises(HandlerError, match=r"checkUpkeep.* was tested"), _as_handler_error(module.body):
        assert result


async def test_guarded_values_are_signed_as_plain_ones_and_keep_their_guards_in_another_process():
    root, upkeep = await evaluate("await read(vault.root()), await read(vault.checkUpkeep(b''))")
    for guarded, plain in ((root, bytes(root)), ([root], [bytes(root)]), (root.hex(), ROOT[2:])):
        assert encode_by_runtime_type(guarded) == encode_by_runtime_type(plain)
    root, upkeep = pickle.loads(pickle.dumps((root, upkeep)))
    assert root == ROOT
    with pytest.raises(TypeError, match="upkeepNeeded"):
        bool(upkeep)


@pytest.mark.parametrize(
    ("body", "rule"),
    [
        ("vault.pause()", "discarded_call"),
        ("for each in VAULTS:\n    each.pause()", "discarded_call"),
        ("VAULTS[0]['pause()']()", "discarded_call"),
        ("[each.pause() for each in VAULTS]", "discarded_call"),
        ("receipt = vault.transfer(ADMIN, 1)", "discarded_call"),
        ("ctx.tick and vault.pause()", "discarded_call"),
        ("vault.pause() if ctx.tick else None", "discarded_call"),
        ("for each in VAULTS:\n    each.update()", "discarded_call"),
        ("calls = []\ncalls.append(vault.pause())", "discarded_call"),
        ("return any(each.isDue() for each in VAULTS)", "truth_value"),
        ("return [each for each in VAULTS if await ctx.chain.read(each.position())]", "truth_value"),
        ("return await ctx.chain.call(V, 'reserves()(uint112,uint112)') != 5", "truth_value"),
        ("return bool(await ctx.chain.call(V, 'checkUpkeep(bytes)', b''))", "truth_value"),
        ("return (await ctx.chain.read(vault.owner())).lower() != ADMIN", "address_key"),
        (f"return str(await ctx.chain.read(vault.owner())) != '{ADMIN.lower()}'", "address_key"),
        ("calls = [vault.pause()]", "discarded_call"),
        ("if due := vault.isDue():\n    return due", "truth_value"),
        ("flags = [each.isDue() for each in VAULTS]\nreturn any(flags)", "truth_value"),
        ("return await ctx.chain.call(V, 'reserves()(uint112,uint112)') != LIMIT", "truth_value"),
        ("return ctx.event.topics[1] in ROOTS", "address_key"),
        ("return ctx.payload[:4].hex() in {'0xa9059cbb'}", "address_key"),
        ("calls = []\ncalls.extend([vault.pause()])", "discarded_call"),
        ("return not await ctx.chain.read(vault.status())", "truth_value"),
        ("return not await ctx.chain.call(vault, vault.position)", "truth_value"),
        ("vault.pause", "discarded_call"),
        ("return vault.paused is not True", "truth_value"),
        ("return 1 if DUE else 0", "truth_value"),
        (
            (
                "sides = await asyncio.gather(*(ctx.chain.read(each.side()) for each in VAULTS))\n"
                "return [side.size for each, side in zip(VAULTS, sides) if side]"
            ),
            "truth_value",
        ),
        ("for held in [await ctx.chain.read(each.status()) for each in VAULTS]: assert held", "truth_value"),
        (
            (
                "check, paused = await asyncio.gather(ctx.chain.read(vault.checkUpkeep(b'')), ctx.chain.code(V))\n"
                "if check and not paused:\n    _, data = check\n    return data"
            ),
            "truth_value",
        ),
        (
            (
                "calls = [each.side() for each in VAULTS]\n"
                "sides = await asyncio.gather(*(ctx.chain.read(call) for call in calls))\n"
                "for index, side in enumerate(sides): assert side"
            ),
            "truth_value",
        ),
        (
            "for _, side in {each: await ctx.chain.read(each.side()) for each in VAULTS}.items(): assert side",
            "truth_value",
        ),
        ("return [1 for _, due in zip(VAULTS, [each.isDue() for each in VAULTS]) if due]", "truth_value"),
        ("due, block = vault.isDue(), ctx.chain.block\nreturn block if due else 0", "truth_value"),
        ("await ctx.chain.call(vault, vault.pause)", "discarded_call"),
        ("return await ctx.chain.storage(V, 0) in {ADMIN}", "address_key"),
        ("return ctx.event.topics[2][12:] in {ADMIN}", "address_key"),
        ("halt(vault)", "discarded_call"),
        ("await ctx.chain.read(vault.pause())", "discarded_call"),
        (
            "flags = [ctx.chain.read(each.paused()) for each in VAULTS]\nreturn [1 for ok in flags if ok]",
            "not_awaited",
        ),
        (
            "flags = [ctx.chain.code(V) for _ in VAULTS]\nfor each, ok in zip(VAULTS, flags): assert ok",
            "not_awaited",
        ),
        ("stop(vault)", "discarded_call"),
        ("pause_of(vault)", "discarded_call"),
        ("Call(vault, ctx.payload)", "discarded_call"),
        ("contract(ctx.payload, 'skim()').skim()", "discarded_call"),
        (
            "pools = [contract(each, 'skim()') for each in (V,)]\nfor pool in pools:\n    pool.skim()",
            "discarded_call",
        ),
        ("await vault.pause()", "truth_value"),
        ("return await asyncio.gather(vault.paused())", "truth_value"),
        ("return [each for each in VAULTS if each.isDue()]", "truth_value"),
        ("for each in VAULTS:\n    due = each.isDue()\n    if ctx.tick and due: return 1", "truth_value"),
        ("return await asyncio.gather(*(each.paused() for each in VAULTS))", "truth_value"),
        ("try:\n    return await vault.paused().call()\nexcept Exception:\n    pass", "truth_value"),
        ("return vault.paused() is False", "truth_value"),
        ("return vault.stage() in STAGES", "truth_value"),
        ("return vault.owner() == vault.pending()", "truth_value"),
        ("return str(vault.owner()).lower() != ADMIN.lower()", "truth_value"),
        ("return await is_paused(ctx)", "not_awaited"),
        ("return await ctx.chain.read(vault.root()) in ROOTS", "address_key"),
        ("return {ROOT: 1}.get(ctx.event.args(vault.Granted).role)", "address_key"),
    ],
)
def test_a_slip_that_no_value_can_notice_is_a_finding(body, rule):
    assert set(rules(body)) == {rule}


@pytest.mark.parametrize(
    "body",
    [
        "calls = []\nfor each in VAULTS:\n    if each.pause() not in calls:\n        calls.append(each.pause())",
        "call = vault.pause() if ctx.tick else None\nif call:\n    return call",
        "return Call(vault.pause().to, vault.pause().data), await asyncio.gather(ctx.chain.read(vault.root()))",
        "task = asyncio.create_task(asyncio.sleep(1))\ntask.cancel()",
        "try:\n    held = await ctx.chain.read(vault.position())\nexcept Exception:\n    held = None\nreturn not held",
        "owner = await ctx.chain.read(vault.owner())\nreturn owner.lower() == ADMIN.lower(), str(owner) == ADMIN",
        "await ctx.chain.read(vault.pause())\nreturn vault.pause()",
        "try:\n    await ctx.chain.read(vault.pause())\nexcept ContractError:\n    return 1",
        "reads = [ctx.chain.read(vault.root()) for _ in VAULTS]\nreturn [await r for v, r in zip(VAULTS, reads) if v]",
        (
            "reads = [ctx.chain.read(each.side()) for each in VAULTS]\n"
            "return [side for side in await asyncio.gather(*reads, return_exceptions=True) if side]"
        ),
        "call = vault.pause()\nawait ctx.chain.simulate(call)\nreturn call",
        "def merge(seen):\n    seen.update()\nfor each in [Root(b'')]:\n    each.tidy()",
        "return await ctx.chain.read(vault.root()) in [ROOT], ctx.payload.decode() in ROOTS",
    ],
)
def test_a_call_that_is_used_is_no_finding(body):
    assert rules(body) == []


@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("transfer(ADMIN, 1e18)", r"`amount`: 1e\+18 .*: pass an int in the smallest unit.*//"),
        ("transfer(ADMIN, Decimal(1))", "`amount`: .*pass an int"),
        ("transfer(ADMIN, amount='1 ether')", "`amount`: .*pass an int"),
        ("transfer(ADMIN, -1)", r"`amount`: .*from 0 to 2\*\*256 - 1"),
        ("transfer(ADMIN, vault.stage())", r"`amount`: stage\(\) has not been read"),
        ("transfer(ADMIN, asyncio.Future())", "`amount`: .*write `await`"),
        ("transfer(5, 1)", "`to`: .*pass an address"),
        ("transfer('admin.eth', 1)", "`to`: .*expected 0x and 40"),
        ("set(b'ETH', True, '', 1)", "`key`: .*pass 32 bytes"),
        ("set(ROOT, 1, '', 1)", "`flag`: .*True or False"),
        ("set(ROOT, True, b'', 1)", "`note`: .*pass a str"),
        ("set(ROOT, True, '', 128)", r"`step`: .*from -2\*\*7 to 2\*\*7 - 1"),
        ("checkUpkeep('')", "argument 1: .*pass bytes"),
        ("fill([{'to': ADMIN, 'amounts': [1, 0.5]}])", "item 1 of `amounts` of item 0 of `orders`: 0.5 "),
        ("fill([(ADMIN,)])", "item 0 of `orders`: .*with all members"),
        ("fill([{'too': ADMIN, 'amounts': []}])", "item 0 of `orders`: .*the names are to, amounts"),
        ("Granted(account=5)", "`account`: .*pass an address"),
        ("pause(sender=ADMIN)", "takes no options"),
        ("transfer(ADMIN, 1, {'gasLimit': 1})", "takes no options"),
    ],
)
async def test_a_wrong_argument_is_named_with_its_remedy(call, message):
    with pytest.raises(ValueError, match=message):
        await evaluate(f"vault.{call}")


@pytest.mark.parametrize(
    "use",
    ["await ctx.chain.balance(vault.owner())", "contract(vault.owner(), ABI)", "Call(vault.owner(), ROOT)"],
)
async def test_an_unread_call_is_no_address(use):
    with pytest.raises((ValueError, DefinitionError), match=r"owner\(\) has not been read"):
        await evaluate(use)
