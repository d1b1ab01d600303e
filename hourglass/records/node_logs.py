"""Reads nodes' JSON logs for entries about executions and about connectivity failures."""

import re
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from hourglass.common.bounded_json import parse_json
from hourglass.reasons import Reason, is_more_informative, reason_by_code
from hourglass.records.answers import (
    BUS_FAILURE_CODES,
    OperatorResponses,
    Problem,
    Source,
    responses_from_problems,
)
from hourglass.records.attempt import PhaseAttempt
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex

NODE_LOG_GLOBS = ("*/log.jsonl", "run/*/*/log.jsonl")
"""Glob patterns for the node logs of `hourglass dev` and DevKit, relative to the network file's directory."""
CONNECTIVITY_CODES = BUS_FAILURE_CODES | {
    Reason.CHAIN_UNREACHABLE.code,
    Reason.ENDPOINT_REFUSED.code,
    Reason.PLAN_EXHAUSTED.code,
    Reason.RATE_LIMITED.code,
}
"""Reason codes of connectivity failures, which prevent a node from receiving requests or responding."""
EXECUTION_FIELD_PATTERN = re.compile(rb'"execution": *"(?:0x)?([0-9a-fA-F]{64})"')
CONNECTIVITY_LINE_PATTERN = re.compile(
    rb'"reason": *"(?:%s)"' % "|".join(sorted(CONNECTIVITY_CODES)).encode()
)


@dataclass(frozen=True, slots=True)
class LogLine:
    """One line of a node's log."""

    node: str
    at: float
    """The line's Unix timestamp, by the clock of the node that wrote it."""
    event: str
    reason: str
    """The reason code, or an empty string if the line has none."""
    detail: str
    error: str = ""
    execution_id: ExecutionId | None = None
    """The execution that the line refers to, if any."""
    phase: PhaseIndex | None = None
    attempt: int | None = None


def log_files(network_file: Path, named: Sequence[Path]) -> list[Path]:
    """Return the given log files, or else those next to the network file. Raises ConfigError if a given file is
    missing.
    """
    for path in named:
        if not path.is_file():
            raise invalid_config_error(f"--log {path}: there is no such file.")
    folder = network_file.resolve().parent
    return list(named) or sorted(
        path for pattern in NODE_LOG_GLOBS for path in folder.glob(pattern) if path.is_file()
    )


def read_logs(files: Iterable[Path], about: Iterable[ExecutionId] | None = None) -> list[LogLine]:
    """Read the log files, and return the lines that can be parsed, in order.

    If `about` lists executions, lines that are irrelevant to those executions are skipped.
    """
    execution_ids = None if about is None else frozenset(about)
    return [line for path in files for line in LogReader(path, execution_ids).lines()]


@dataclass(slots=True)
class LogReader:
    """Reads a log file incrementally: each call parses only the newly appended lines."""

    path: Path
    about: Set[ExecutionId] | None = None
    """The executions of interest, or None for all. Lines irrelevant to these executions are skipped, because logs can
    be huge.
    """
    _position: int = 0
    _lines: list[LogLine] = field(default_factory=list)
    _is_connected: bool = False
    """True if the most recently kept line shows that the node was connected.

    While this is True, the reader can skip lines about other executions.
    """

    def lines(self) -> Sequence[LogLine]:
        """Return all complete lines so far. A file that has been truncated is read again from the start."""
        if self.path.stat().st_size < self._position:
            self._position = 0
            self._is_connected = False
            self._lines.clear()
        node = self.path.parent.name if self.path.name == "log.jsonl" else self.path.stem
        with self.path.open("rb") as file:
            file.seek(self._position)
            for text in file:
                is_relevant = self._is_relevant(text)
                is_left_out = self._is_connected and not is_relevant
                line = None if is_left_out else parse_line(text.decode("utf-8", errors="replace"), node)
                if line is None and not text.endswith(b"\n"):
                    break  # The node is still writing this line.
                self._position += len(text)
                if line is not None:
                    self._lines.append(line)
                    self._is_connected = not is_relevant
        return self._lines

    def _is_relevant(self, text: bytes) -> bool:
        if self.about is None:
            return True
        match = EXECUTION_FIELD_PATTERN.search(text)
        if match is not None and bytes.fromhex(match[1].decode()) in self.about:
            return True
        return CONNECTIVITY_LINE_PATTERN.search(text) is not None


def parse_line(text: str, node: str) -> LogLine | None:
    """Parse a line of a node's JSON log. Return None if the text is not such a line."""
    try:
        record = parse_json(text)
        at = datetime.fromisoformat(record["timestamp"]).timestamp()
    except ValueError, KeyError, TypeError, AttributeError:
        return None
    try:
        execution_id = ExecutionId(bytes.fromhex(record["execution"].removeprefix("0x")))
    except ValueError, KeyError, TypeError, AttributeError:
        execution_id = None
    phase = record.get("phase")
    return LogLine(
        node,
        at,
        str(record.get("event", "")),
        str(record.get("reason") or ""),
        str(record.get("detail") or record.get("line") or ""),
        str(record.get("error") or ""),
        execution_id,
        PhaseIndex(phase) if isinstance(phase, int) else None,
        record.get("attempt"),
    )


def find_responses_in_logs(
    lines: Sequence[LogLine], attempt: PhaseAttempt, names: Mapping[str, str]
) -> OperatorResponses:
    """Search each operator's log for the reason why the operator has not responded to this attempt.

    Use this only for a phase's latest attempt, because some log lines lack the attempt number. For a CONTINUOUS phase,
    only connectivity failures are reported, because log lines do not say which tick they concern.
    """
    operators = {name: Address.parse(address) for address, name in names.items()}
    until = float("inf") if attempt.is_open else float(attempt.deadline)
    operator_lines = [entry for entry in lines if entry.node in operators]
    problems: dict[Address, Problem] = {}
    # Check only each node's last line: a node that has reconnected logs something else after the failure.
    for line in {entry.node: entry for entry in operator_lines if entry.at <= until}.values():
        if line.reason in CONNECTIVITY_CODES and line.at >= attempt.started_at:
            problems[operators[line.node]] = Problem(
                line.reason, Source.LOG, line.detail or line.error, line.at
            )
    if attempt.schedule is not None:
        return responses_from_problems(problems)
    phase_key = (attempt.slot.execution_id, attempt.slot.phase_index)
    for line in operator_lines:
        if (line.execution_id, line.phase) != phase_key or not line.reason or line.at < attempt.started_at:
            continue
        operator = operators[line.node]
        if operator not in problems or is_more_informative(
            reason_by_code(line.reason), problems[operator].reason
        ):
            problems[operator] = Problem(line.reason, Source.LOG, at=line.at)
    return responses_from_problems(problems)
