"""`validate` compares the events and functions that a workflow uses with the project's artifacts."""

from pathlib import Path

import pytest
from support.compiled_projects import find_warnings, write_artifact, write_project

from hourglass.common.keccak import keccak
from hourglass.operations.project import templates

RULE = "abi_mismatch"
MOVED = "event Moved(address from, address indexed to, uint256 id)"
STANDARD = "event Moved(address indexed from, address indexed to, uint256 id)"
QUOTE = "function quote(uint256 id) view returns (uint128 price, int256 change)"
COMPILED = f"{MOVED}; {QUOTE}; function pay(); event Hidden(uint256 id) anonymous;"
TRIGGER, READ = "flow.on_event(desk, desk.Moved)", "await ctx.chain.read(desk.quote(1))"
WAIT = '@flow.conditional(after=[act], timeout="1m", when=%s)\nasync def wait(ctx: Context) -> int:\n    return 1'
GONE = "event Gone(); function gone();"


@pytest.mark.parametrize(
    "code",
    [
        "flow.on_event(desk, desk.Moved(to=BOB))",
        f'flow.on_event(contract_address("Desk"), "{STANDARD}")',
        'flow.on_event(desk.address, "Moved(address,address,uint256)", BOB)',
        "[flow.on_event(each, each.Moved) for each in [desk]]",
        WAIT % "chain_event(desk, desk.Moved)",
        WAIT % "[chain_event(each, each.Moved) for each in [desk]][0]",
        WAIT % f'lambda ctx: chain_event(desk, "{STANDARD}", BOB)',
        "async def history(ctx):\n    return await ctx.chain.events(desk, desk.Moved)",
    ],
)
def test_an_event_with_other_indexed_arguments_gets_one_warning(tmp_path: Path, code: str) -> None:
    write_project(tmp_path, STANDARD, COMPILED, code)
    (warning,) = find_warnings(tmp_path, RULE)
    assert f"the mock of Desk has `{MOVED}`" in warning


@pytest.mark.parametrize(
    ("declared", "code", "cause"),
    [
        (MOVED.replace("uint256", "uint64"), TRIGGER, f"has only `{MOVED}`"),
        (MOVED.replace("Moved", "Move"), TRIGGER.replace("Moved", "Move"), "Did you mean Moved("),
        ("event Moved(address to, address indexed from, uint256 id)", TRIGGER, "`to` names another value"),
        ("event Hidden(uint256 id)", "flow.on_event(desk, desk.Hidden)", "no topic identifies"),
        (GONE, "flow.on_event(desk, desk.Gone)", "has no such event"),
        (GONE, "call = desk.gone()", "has no such function"),
        (GONE, WAIT % 'lambda ctx: call_returns_true(desk, "isDone()")', "has no such function"),
        (QUOTE.replace("uint256", "uint8"), "desk.quote", "every call reverts"),
        (QUOTE.replace("int256 change", "uint256 change"), "desk.quote", "is misread"),
        (QUOTE.replace("change", "change, bool isOpen"), 'desk["quote"]', "is misread"),
    ],
)
def test_a_difference_is_named_with_its_line(tmp_path: Path, declared: str, code: str, cause: str) -> None:
    write_project(tmp_path, declared, COMPILED, code)
    (warning,) = find_warnings(tmp_path, RULE)
    assert (warning.startswith("workflow.py, line 13: "), cause in warning) == (True, True), warning


@pytest.mark.parametrize(
    ("declared", "code", "body"),
    [
        (f"{COMPILED} {GONE}", TRIGGER, READ),
        ("event Moved(address, address indexed recipient, uint256)", TRIGGER, "pass"),
        (GONE, 'flow.on_event(desk, "Moved(address,address,uint256)", None)', "pass"),
        ("function quote(uint256) view returns (uint256)", "", READ),
        ("function quote(uint256) view returns ((uint256 price, int256 change) quote)", "", READ),
        (f"{QUOTE}; function quote(uint256, bool) view returns (uint256)", "", READ),
        ("function pay() returns (bool)", "", "return desk.pay()"),
        (GONE, "flow.on_event(BOB, desk.Gone)", "ctx.event.args(desk.Gone)"),
        (GONE, "", "desk = contract(BOB, 'function gone()')\nreturn desk.gone()"),
    ],
)
def test_a_compatible_or_unused_declaration_gets_no_warning(
    tmp_path: Path, declared: str, code: str, body: str
) -> None:
    write_project(tmp_path, declared, COMPILED, code, body)
    assert find_warnings(tmp_path, RULE) == []


def test_a_proxy_and_a_librarys_event_may_be_missing_from_the_abi(tmp_path: Path) -> None:
    write_project(tmp_path, GONE, COMPILED, "flow.on_event(desk, desk.Gone)", "return desk.gone()")
    write_artifact(tmp_path, "Desk", COMPILED, {"type": "fallback"})
    assert find_warnings(tmp_path, RULE) == []
    write_artifact(tmp_path, "Desk", COMPILED, code=b"\x7f" + keccak(b"Gone()"))
    assert ["no such function" in text for text in find_warnings(tmp_path, RULE)] == [True]


@pytest.mark.parametrize("entry", ["", "stand_ins: {Desk: [Auctions]}"])
@pytest.mark.parametrize(("declared", "name", "count"), [(STANDARD, "Moved", 1), (GONE, "Gone", 0)])
def test_a_namesake_or_a_templates_mock_counts_only_if_it_has_a_used_name(
    tmp_path: Path, entry: str, declared: str, name: str, count: int
) -> None:
    write_project(tmp_path, declared, COMPILED, f"flow.on_event(desk, desk.{name})", entry=entry)
    write_artifact(tmp_path, "Auctions", COMPILED)
    assert len(find_warnings(tmp_path, RULE)) == count


def test_a_use_in_an_imported_file_is_found(tmp_path: Path) -> None:
    write_project(tmp_path, GONE, COMPILED, "from prices import read")
    source = (
        f"from hourglass import contract\ndesk = contract('Desk', {GONE!r})\ndef read(): return desk.gone()"
    )
    (tmp_path / "prices.py").write_text(source)
    assert [text.partition(":")[0] for text in find_warnings(tmp_path, RULE)] == ["prices.py, line 3"]


@pytest.mark.parametrize("template", templates.templates())
def test_no_template_has_a_mismatch_or_an_unchecked_result(tmp_path: Path, template: str) -> None:
    templates.write_project(tmp_path, template)
    assert find_warnings(tmp_path, RULE, "unchecked_result") == []
