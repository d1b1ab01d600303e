"""The callbacks through which an operation reports what it is doing."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace

from hourglass.chain.calls import Call, Receipt
from hourglass.chain.client import EvmChain
from hourglass.common.terminal_text import Line, WarningLine
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.review.definition_warnings import Finding, Severity

AskConsent = Callable[[str], None]
"""Receives a question before an operation sends anything that is hard to undo. It raises an exception to decline."""


def merge_repeated_warnings(findings: Sequence[Finding], definition: WorkflowDefinition) -> list[Finding]:
    """Replace a warning that several phases have with one warning that names the phases."""
    groups: dict[Finding, list[str]] = {}
    for finding in findings:
        if finding.severity is Severity.WARNING and finding.phase is not None:
            groups.setdefault(replace(finding, phase=None), []).append(
                repr(definition.phases[finding.phase].name)
            )
    repeated = {shared: ", ".join(phases) for shared, phases in groups.items() if len(phases) > 1}
    merged = [replace(shared, text=f"phases {phases}: {shared.text}") for shared, phases in repeated.items()]
    return merged + [finding for finding in findings if replace(finding, phase=None) not in repeated]


class Progress:
    """Receives an operation's progress. This base class discards it, and the CLI's subclass prints it."""

    def note(self, line: Line) -> None:
        """Receive a message for the user."""

    def warn(self, *warnings: str) -> None:
        """Receive warnings."""
        for text in warnings:
            self.note(WarningLine(text))

    def fee(self, amount: str) -> None:
        """Receive a fee before it is paid."""
        self.note(f"Fee: {amount}")

    def findings(self, findings: Sequence[Finding], definition: WorkflowDefinition) -> None:
        """Receive the findings of a workflow's review. Its warnings become messages."""
        for finding in merge_repeated_warnings(findings, definition):
            if finding.severity is Severity.WARNING:
                phase = "" if finding.phase is None else f"phase {definition.phases[finding.phase].name!r}: "
                self.warn(f"{phase}{finding.text} ({finding.rule})")

    def step(self, label: str) -> AbstractContextManager[None]:
        """Return a context manager that encloses a step that may take a while."""
        return nullcontext()

    def advance(self, done: int, total: int) -> None:
        """Receive how much of the current step is done."""

    def sending(self, call: Call, chain: EvmChain) -> None:
        """Receive a call before it is sent."""

    def mined(self, call: Call, chain: EvmChain, receipt: Receipt) -> None:
        """Receive a call that was mined."""

    def mark_rerun_safe(self) -> None:
        """Record that a second run of the operation will not repeat the last mined call."""

    def resumable(self) -> AbstractContextManager[None]:
        """Return a context manager that encloses calls of which a second run repeats none."""
        return nullcontext()

    async def during[T](self, label: str, work: Awaitable[T]) -> T:
        """Await `work` as a step."""
        with self.step(label):
            return await work
