"""Only an execution that watches the present can be restarted without losing or repeating anything."""

from typing import Any

import pytest

from hourglass import Context, Workflow, all_of, at_time, chain_event, price_above
from hourglass.workflow.conditions.trigger_conditions import MultiSig
from hourglass.workflow.execution.watching import is_watcher, starts_by_watching
from hourglass.workflow.identifiers import Address

TERMS: dict[str, Any] = {"operator_set": 1, "threshold": "66.67%", "timeout": "1d"}
ACCOUNT = Address(b"\x51" * 20)


async def level(ctx: Context) -> int:
    return 0


@pytest.mark.parametrize(
    ("options", "has_sibling", "expected"),
    [
        ({"when": price_above(1), "watch": level}, False, (True, True)),
        ({"when": all_of(price_above(1), at_time(2_000_000_000)), "watch": level}, False, (True, True)),
        ({"when": price_above(1), "watch": level}, True, (True, False)),
        (
            {"when": all_of(price_above(1), chain_event(ACCOUNT, "Paused()")), "watch": level},
            False,
            (True, False),
        ),
        ({"when": all_of(price_above(1), MultiSig((ACCOUNT,), 1)), "watch": level}, False, (True, False)),
        ({"when": lambda ctx: price_above(1), "watch": level}, False, (True, False)),
        ({"when": price_above(1), "triggered_by": "source"}, False, (False, False)),
        ({"when": at_time(2_000_000_000)}, False, (False, False)),
    ],
    ids=["value", "value and time", "sibling", "event", "approvals", "computed", "source", "time"],
)
def test_a_definition_shows_whether_it_watches_and_whether_a_restart_is_harmless(
    options: dict[str, Any], has_sibling: bool, expected: tuple[bool, bool]
) -> None:
    workflow = Workflow("guard")

    @workflow.conditional(**TERMS, **options)
    async def alarm(ctx: Context) -> bool:
        return True

    if has_sibling:
        workflow.immediate(**TERMS)(level)
    definition = workflow.compile()
    assert (is_watcher(definition), starts_by_watching(definition)) == expected
