"""Bugs that the live tests of guides, templates and commands used to catch."""

from mutants.mutant import Mutant

DEMO = "tests/unit/cli/local/test_demo.py"

MUTANTS: tuple[Mutant, ...] = (
    Mutant(
        "guides: the demo's last operator is honest",
        "No demo shows a faulty operator.",
        "hourglass/cli/local/demo.py",
        "operators=(*plan.operators[:-1], broken)",
        "operators=plan.operators",
        test=f"{DEMO}::test_only_the_last_operator_has_faulty_handlers_for_the_same_definition",
    ),
    Mutant(
        "guides: a faulty handler returns the true boolean",
        "The demo of a template whose phases return booleans names no operator.",
        "hourglass/testing/faulty_handlers.py",
        "return not value",
        "return value",
        test=f"{DEMO}::test_a_faulty_value_differs_and_keeps_its_type",
    ),
    Mutant(
        "guides: a template delivers to no contract",
        "The security monitor never pauses its vault, with any block time.",
        "hourglass/templates/security-monitor/workflow.py",
        "deliver_to=GUARD, ",
        "",
        test="tests/unit/test_templates.py::test_its_consumer_pins_the_phase_that_delivers_to_it",
    ),
    Mutant(
        "guides: a single key as the owner only warns",
        "`avs check` passes the roles of an AVS that one key controls.",
        "hourglass/checks/avs/roles.py",
        "(warns if is_limited else fails)",
        "warns",
        test="tests/unit/checks/test_role_grades.py::test_only_a_single_key_with_an_unlimited_role_fails",
    ),
)
