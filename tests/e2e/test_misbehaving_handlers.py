"""A handler that fails is that operator's miss, with its reason; the phase goes on with the others."""

from pathlib import Path

import pytest
from support.nodes.local_network_driver import Start

from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = pytest.mark.network


async def test_handlers_that_raise_die_or_return_the_wrong_type_are_named_and_done_without(
    start: Start, workflows: Path
) -> None:
    spec, bad = f"{workflows / 'single.py'}:single", f"{workflows / 'misbehaving.py'}:single"
    play = await start(
        spec,
        specs={2: bad, 3: bad, 4: bad},
        weights=(650, 150, 120, 80),
        environments=[
            {},
            {"MISBEHAVIOUR": "raises"},
            {"MISBEHAVIOUR": "wrong type"},
            {"MISBEHAVIOUR": "dies"},
        ],
    )
    # The first operator holds 65 %, which is no quorum. The second joins once its misbehaviour has been seen.
    execution = await play.execute(spec, b"x")

    async def named() -> bool:
        reasons = await play.reasons(execution, 0)
        return reasons == {
            "operator-2": "handler_failed",
            "operator-3": "handler_wrong_type",
            "operator-4": "performer_crashed",
        }

    await play.until("each misbehaviour to be named", named)
    await play.agent(2).kill()
    config = play.network.folder / "operator-2" / "config.yaml"
    config.write_text(config.read_text().replace("misbehaving.py", "single.py"))
    await play.agent(2).start()
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    assert (await play.phase(execution, 0)).result == b"X"
