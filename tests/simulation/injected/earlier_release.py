"""Agents of a release that signs nothing ahead of a phase's start."""

from collections.abc import Collection
from dataclasses import replace

import pytest

from agent.duty import AggregatorMessage, Duty
from hourglass.workflow.identifiers import Address
from messages.types import PhaseRequest


def make_earlier(patch: pytest.MonkeyPatch, operators: Collection[Address]) -> None:
    """Let these operators' agents pass over the certificates that a request comes with."""
    answer = Duty.handle

    async def as_before(duty: Duty, message: AggregatorMessage) -> None:
        if duty.identity.operator in operators and isinstance(message, PhaseRequest):
            message = replace(message, certified=None)
        await answer(duty, message)

    patch.setattr(Duty, "handle", as_before)
