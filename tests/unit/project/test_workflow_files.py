"""How commands find a workflow, and what they say of code that does not load."""

import json
import os
import py_compile
import subprocess
import sys
from pathlib import Path

import pytest
from support.process_state import REPOSITORY

from hourglass.errors import ConfigError, DefinitionError
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason

FOR_HANDLERS = """
import sys
from hourglass.project.workflow_files import load_for_handlers
print(load_for_handlers(sys.argv[1]).name)
"""
HEAD = "from hourglass import Context, Workflow\n"
PHASE = """
@{name}.immediate(operator_set=1, threshold="67%", timeout=60)
async def only(ctx: Context) -> int:
    return 1
"""


def module(folder: Path, text: str) -> str:
    (folder / "workflow.py").write_text(HEAD + text, "utf-8")
    return str(folder / "workflow.py")


def test_a_file_with_one_workflow_needs_no_name(tmp_path: Path) -> None:
    path = module(tmp_path, 'w = Workflow("only one")' + PHASE.format(name="w"))
    assert load_workflow(path).name == "only one"


def test_of_several_workflows_one_is_to_be_named(tmp_path: Path) -> None:
    path = module(tmp_path, 'a = Workflow("a")\nb = Workflow("b")\n')
    with pytest.raises(
        ConfigError,
        match=r"has several workflows: write .*workflow\.py:a or .*workflow\.py:b.* hourglass\.yaml",
    ):
        load_workflow(path)
    with pytest.raises(ConfigError, match="it has a, b"):
        load_workflow(f"{path}:c")


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("x = 1\ny = nobody\n", "line 3: NameError: name 'nobody' is not defined"),
        ("import nobody_has_this\n", "line 2: ModuleNotFoundError: No module named 'nobody_has_this'"),
        ("def\n", "line 2: SyntaxError: invalid syntax"),
        ('w = Workflow("w")\n\n@w.continuously()\n', "line 4: SyntaxError"),
        (
            'w = Workflow("w")\nw.continuously()\n',
            "line 3: AttributeError: 'Workflow' object has no attribute",
        ),
        (
            'w = Workflow("w")\nw.immediate(operator_set=1, threshold="67%", timeout_s=60)\n',
            "line 3: TypeError: Workflow.immediate() missing 1 required keyword-only argument: 'timeout'",
        ),
        ("import os\nkey = os.environ['NOT_SET_ANYWHERE']\n", "line 3: KeyError: 'NOT_SET_ANYWHERE'"),
    ],
)
def test_the_authors_mistake_is_named_with_its_line(tmp_path: Path, text: str, complaint: str) -> None:
    path = module(tmp_path, text)
    with pytest.raises(ConfigError) as refused:
        load_workflow(f"{path}:w")
    assert refused.value.reason is Reason.CODE_DOES_NOT_LOAD
    assert f"{path}, {complaint}" in refused.value.detail


def test_an_impossible_phase_stays_a_definition_error(tmp_path: Path) -> None:
    path = module(tmp_path, 'w = Workflow("w")' + PHASE.format(name="w").replace("67%", "no"))
    with pytest.raises(DefinitionError, match="not a percentage"):
        load_workflow(f"{path}:w")


def test_a_dataclass_whose_annotations_are_texts_loads_as_it_does_in_an_agent(tmp_path: Path) -> None:
    path = tmp_path / "later.py"
    path.write_text(
        "from __future__ import annotations\nfrom dataclasses import dataclass\n"
        + HEAD
        + '@dataclass\nclass Pair:\n    name: str\n\nw = Workflow("w")'
        + PHASE.format(name="w")
    )
    assert load_workflow(str(path)).name == "w"


def test_the_authors_modules_may_be_named_like_this_projects(tmp_path: Path) -> None:
    # An installed Hourglass precedes the project on the import path, but an editable one does not.
    sys.path.append(str(REPOSITORY))
    (tmp_path / "agent").mkdir()
    (tmp_path / "agent" / "__init__.py").write_text("from agent.words import WHO")
    (tmp_path / "agent" / "words.py").write_text("WHO = 'the author'")
    (tmp_path / "messages.py").write_text("WHOSE = 'his own'")
    text = "from agent import WHO\nfrom messages import WHOSE\nw = Workflow(f'{WHO}, {WHOSE}')"
    assert load_workflow(module(tmp_path, text + PHASE.format(name="w"))).name == "the author, his own"
    import agent.config
    import messages

    assert agent.config.AgentConfig.__doc__ is not None
    assert not hasattr(messages, "WHOSE")


def test_a_file_named_like_a_library_does_not_take_its_place(tmp_path: Path) -> None:
    path = tmp_path / "colorsys.py"
    path.write_text(HEAD + 'w = Workflow("w")' + PHASE.format(name="w"))
    assert load_workflow(str(path)).name == "w"
    import colorsys

    assert colorsys.rgb_to_hls(0, 0, 0) == (0, 0, 0)


@pytest.mark.processes
@pytest.mark.parametrize(
    ("spec", "line", "marked"),
    [
        ("desk/flow.py:w", "from .names import NAME", ["desk"]),
        ("desk/flow.py:w", "from desk.names import NAME", ["desk"]),
        ("desk/flow.py:w", "from names import NAME", ["desk"]),
        ("desk/flow.py:w", "from .names import NAME", []),
        ("json/flow.py:w", "from .names import NAME", ["json"]),
        ("src/desk/flow.py:w", "from desk.names import NAME", ["src/desk"]),
        ("desk/rules/flow.py:w", "from ..names import NAME", ["desk", "desk/rules"]),
        ("desk.rules.flow:w", "from ..names import NAME", []),
        ("desk.flow:w", "from desk.names import NAME", []),
    ],
)
def test_a_workflow_may_be_in_a_package(
    spec: str, line: str, marked: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    where = spec.partition(":")[0]
    path = tmp_path / (where if where.endswith(".py") else f"{where.replace('.', '/')}.py")
    path.parent.mkdir(parents=True)
    path.write_text(f"{HEAD}{line}\nw = Workflow(NAME)" + PHASE.format(name="w"))
    package = path.parent.parent if ".." in line else path.parent
    (package / "names.py").write_text("NAME = 'packed'")
    for folder in marked:
        (tmp_path / folder / "__init__.py").touch()

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    for module in [name for name in sys.modules if name.partition(".")[0] in ("desk", "names")]:
        monkeypatch.delitem(sys.modules, module)
    assert load_workflow(spec).name == "packed"
    assert hasattr(sys.modules.get("json", json), "loads")
    served = subprocess.run([sys.executable, "-c", FOR_HANDLERS, spec], capture_output=True, text=True)
    assert served.stdout == "packed\n", served.stderr


LOAD_ALL = """
import pickle, sys
from hourglass.project import workflow_files
workflows = [getattr(workflow_files, sys.argv[1])(spec) for spec in sys.argv[2:]]
for workflow in workflows:
    if sys.argv[1] == "load_for_handlers":
        pickle.dumps(workflow.task_handler)
    print(workflow.name)
"""
COUNTED = """
with open("runs", "a") as runs:
    runs.write("{name} ")

async def double(number):
    return 2 * number

a, b = Workflow("{name}.a"), Workflow("{name}.b")
a.task(double), b.task(double)
"""


@pytest.mark.processes
@pytest.mark.parametrize("loader", ["load_workflow", "load_for_handlers"])
@pytest.mark.parametrize(
    ("files", "specs"),
    [
        ({"desk": ""}, "desk.py:a desk.py:b ./desk.py:a"),
        ({"desk": ""}, "desk.py:a desk:b"),
        ({"desk": ""}, "desk:a desk.py:b"),
        ({"desk": "", "main": "import desk"}, "desk.py:a main.py:a"),
        ({"desk": "", "main": "import desk"}, "main.py:a desk.py:a"),
        ({"shop/desk": "", "main": "import shop.desk"}, "shop/desk.py:a main.py:a"),
        ({"shop/desk": "", "main": "import shop.desk"}, "main.py:a shop/desk.py:a"),
        (
            {"shop/desk": "", "shop/main": "from . import desk"},
            "shop/main.py:a shop/desk.py:a shop/main.py:b",
        ),
        ({"shop/desk": "", "shop/main": "from . import desk"}, "shop/desk.py:a shop/main.py:a"),
        ({"east/desk": "", "west/desk": ""}, "east/desk.py:a west/desk.py:a east/desk.py:b west/desk.py:b"),
    ],
)
def test_each_file_is_executed_once(loader: str, files: dict[str, str], specs: str, tmp_path: Path) -> None:
    for name, imports in files.items():
        path = tmp_path / f"{name}.py"
        path.parent.mkdir(exist_ok=True)
        path.write_text(HEAD + imports + COUNTED.format(name=name))
    command = [sys.executable, "-P", "-c", LOAD_ALL, loader, *specs.split()]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    expected = [spec.removeprefix("./").replace(".py", "").replace(":", ".") for spec in specs.split()]
    assert done.stdout.split() == expected, done.stderr
    assert sorted((tmp_path / "runs").read_text().split()) == sorted(files)


def test_command_reloads_a_file_after_its_source_or_addresses_change(tmp_path: Path) -> None:
    text = "from hourglass import contract_address\nw = Workflow(str(contract_address('Till')))\n"
    path = module(tmp_path, text)
    assert load_workflow(path) is load_workflow(path)
    address = "0x" + "11" * 20
    (tmp_path / "addresses.json").write_text(json.dumps({"31337": {"Till": address}}))
    assert load_workflow(path).name == address
    assert load_workflow(module(tmp_path, "w = Workflow('edited')")).name == "edited"


@pytest.mark.parametrize("name", ["'w'", "str(contract_address('Till'))"])
def test_connecting_to_a_local_network_does_not_execute_a_file_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.delenv("HOURGLASS_PROJECT_CHAIN", raising=False)
    path = module(tmp_path, f"from hourglass import contract_address\nw = Workflow({name})\n")
    first = load_workflow(path)
    monkeypatch.setenv("HOURGLASS_PROJECT_CHAIN", "31337")
    assert load_workflow(path) is first


@pytest.mark.parametrize("edited", ["workflow.py", "names_beside_it.py"])
def test_an_edit_of_the_same_size_within_a_second_is_loaded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, edited: str
) -> None:
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    path = module(tmp_path, 'from names_beside_it import NAME\nw = Workflow(NAME + "-old")\n')
    (tmp_path / "names_beside_it.py").write_text('NAME = "old"\n')
    edit_behind_the_bytecode(tmp_path / edited)
    with fresh_imports(tmp_path, 31_337):
        assert "new" in load_workflow(path).name


@pytest.mark.parametrize(
    ("edited", "imported"),
    [
        ("desk/__init__.py", ".."),
        ("desk/names.py", "..names"),
        ("messages.py", "messages"),
        ("beside_desk.py", "beside_desk"),
    ],
)
def test_such_an_edit_is_loaded_in_packages_and_in_modules_named_like_ours(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, edited: str, imported: str
) -> None:
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    folder = tmp_path / "desk/sub" if imported != "messages" else tmp_path
    folder.mkdir(parents=True, exist_ok=True)
    if folder != tmp_path:
        (folder / "__init__.py").touch()
        (folder.parent / "__init__.py").touch()
    path = module(folder, f"from {imported} import NAME\nw = Workflow(NAME)\n")
    (tmp_path / edited).write_text('NAME = "old"\n')
    edit_behind_the_bytecode(tmp_path / edited)
    assert load_workflow(path).name == "new"


def edit_behind_the_bytecode(file: Path) -> None:
    py_compile.compile(str(file), invalidation_mode=py_compile.PycInvalidationMode.TIMESTAMP)
    before = file.stat()
    file.write_text(file.read_text().replace("old", "new"))
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
