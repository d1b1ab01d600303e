"""The demo's last operator serves the project's workflow, and computes other values than the quorum."""

from decimal import Decimal
from pathlib import Path

import pytest
from support.closed_port import CLOSED_URL

from hourglass import Call, Workflow
from hourglass.certificate.digests import definition_hash
from hourglass.cli.local.demo import _plan_with_faulty_operator
from hourglass.operations.project.settings import load_project
from hourglass.operations.project.templates import templates, write_project
from hourglass.project.workflow_files import load_workflow
from hourglass.testing.faulty_handlers import _corrupt, make_faulty


def handler_modules(workflow: Workflow) -> set[str]:
    return {phase.handler.__module__ for phase in workflow.phases}


@pytest.mark.parametrize("template", templates())
def test_only_the_last_operator_has_faulty_handlers_for_the_same_definition(
    template: str, tmp_path: Path
) -> None:
    write_project(folder := tmp_path / template, template)
    specs = load_project(folder).specs(folder)
    expected = definition_hash(load_workflow(specs[0]).compile())
    *honest, faulty = _plan_with_faulty_operator(CLOSED_URL, folder, specs).operators
    assert [operator.workflows for operator in honest] == [specs] * 4
    (workflow,) = map(load_workflow, faulty.workflows)
    assert definition_hash(workflow.compile()) == expected
    assert handler_modules(workflow) == {make_faulty.__module__}


@pytest.mark.parametrize("value", [True, False, 0, Decimal("1.5"), "", b"", [1], Call(b"\x01" * 20, b"")])
def test_a_faulty_value_differs_and_keeps_its_type(value: object) -> None:
    assert _corrupt(value) != value
    assert type(_corrupt(value)) is type(value)
