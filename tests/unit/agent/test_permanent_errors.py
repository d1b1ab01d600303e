"""An agent remembers a handler's `PermanentError` only for the inputs that caused it."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest
from support import samples

from agent.handlers import Handlers, Invocation
from agent.rules.checks import ChainSnapshot
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import ConfinedText
from hourglass.workflow.identifiers import InputsHash


async def test_error_is_repeated_as_publishable_text_until_a_reorg_changes_the_inputs() -> None:
    performer = AsyncMock()
    performer.perform.side_effect = HandlerError(Reason.PERMANENT_ERROR, ConfinedText("unknown account"))
    handlers, first = Handlers(performer, 600), ChainSnapshot(samples.view(), samples.TABLE, samples.phase())
    reorged = replace(first, view=replace(first.view, inputs_hash=InputsHash(b"\x09" * 32)))
    for snapshot, calls in ((first, 1), (first, 1), (reorged, 2)):
        with pytest.raises(HandlerError) as raised:
            await handlers.run(Invocation(samples.request(), snapshot, samples.OPERATORS[0]))
        assert (raised.value.reason, performer.perform.await_count) == (Reason.PERMANENT_ERROR, calls)
        # A release's refusal withholds any other kind of text.
        assert isinstance(raised.value.detail, ConfinedText)
