"""Reads nodes' JSON logs: what they wrote about executions, and whether they were cut off."""

import json
import re
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from hourglass.errors import ConfigError
from hourglass.reasons import Reason, reason_by_code, says_more
from hourglass.records.answers import OF_THE_BUS, Answers, Problem, Source, with_problems
from hourglass.records.attempt import PhaseAttempt
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex

NODE_LOGS = ("*/log.jsonl", "run/*/*/log.jsonl")
"""Where `hourglass dev` and DevKit keep nodes' logs, from the network's file."""
CUT_OFF = OF_THE_BUS | {Reason.CHAIN_UNREACHABLE.code, Reason.ENDPOINT_REFUSED.code, Reason.RATE_LIMITED.code}
"""What keeps a node from receiving requests, or from answering."""
EXECUTION = re.compile(rb'"execution": *"(?:0x)?([0-9a-fA-F]{64})"')
CUT_OFF_LINE = re.compile(rb'"reason": *"(?:%s)"' % "|".join(sorted(CUT_OFF)).encode())


@dataclass(frozen=True, slots=True)
class LogLine:
    """One line of a node's log."""

    node: str
    at: float
    """The time of the line, in seconds since 1970."""
    event: str
    reason: str
    """A reason's code; empty if the line has none."""
    detail: str
    error: str = ""
    execution_id: ExecutionId | None = None
    """None: the line is about no execution."""
    phase: PhaseIndex | None = None
    attempt: int | None = None


def log_files(network_file: Path, named: Sequence[Path]) -> list[Path]:
    """The logs that were named, else those beside the network's file. Raises ConfigError for one that is not there."""
    for path in named:
        if not path.is_file():
            raise ConfigError(Reason.INVALID_CONFIG, f"--log {path}: there is no such file.")
    folder = network_file.resolve().parent
    return list(named) or sorted(
        path for pattern in NODE_LOGS for path in folder.glob(pattern) if path.is_file()
    )


def read_logs(files: Iterable[Path], about: Iterable[ExecutionId] | None = None) -> list[LogLine]:
    """Every line that can be read, file by file. `about`: as for `LogReader`."""
    which = None if about is None else frozenset(about)
    return [line for path in files for line in LogReader(path, which).lines()]


@dataclass(slots=True)
class LogReader:
    """Reads one file, and later only what has come since."""

    path: Path
    about: Set[ExecutionId] | None = None
    """Leaves out what tells nothing of these executions: a log may have millions of lines."""
    _position: int = 0
    _lines: list[LogLine] = field(default_factory=list)
    _is_connected: bool = False
    """Does the last line that was kept show that the node was not cut off? Then another one says nothing new."""

    def lines(self) -> Sequence[LogLine]:
        """All complete lines so far. A file that has become shorter is read anew."""
        if self.path.stat().st_size < self._position:
            self._position, self._is_connected = 0, False
            self._lines.clear()
        node = self.path.parent.name if self.path.name == "log.jsonl" else self.path.stem
        with self.path.open("rb") as file:
            file.seek(self._position)
            for text in file:
                tells = self._tells(text)
                is_left_out = self._is_connected and not tells
                line = None if is_left_out else parse_line(text.decode("utf-8", errors="replace"), node)
                if line is None and not text.endswith(b"\n"):
                    break  # The node is writing it.
                self._position += len(text)
                if line is not None:
                    self._lines.append(line)
                    self._is_connected = not tells
        return self._lines

    def _tells(self, text: bytes) -> bool:
        if self.about is None:
            return True
        named = EXECUTION.search(text)
        if named is not None and bytes.fromhex(named[1].decode()) in self.about:
            return True
        return CUT_OFF_LINE.search(text) is not None


def parse_line(text: str, node: str) -> LogLine | None:
    """None for anything else than a line of a node's JSON log."""
    try:
        said = json.loads(text)
        at = datetime.fromisoformat(said["timestamp"]).timestamp()
    except (ValueError, KeyError, TypeError, AttributeError):
        return None
    try:
        execution_id = ExecutionId(bytes.fromhex(said["execution"].removeprefix("0x")))
    except (ValueError, KeyError, TypeError, AttributeError):
        execution_id = None
    phase = said.get("phase")
    return LogLine(
        node,
        at,
        str(said.get("event", "")),
        str(said.get("reason") or ""),
        str(said.get("detail") or ""),
        str(said.get("error") or ""),
        execution_id,
        PhaseIndex(phase) if isinstance(phase, int) else None,
        said.get("attempt"),
    )


def answers_in_logs(lines: Sequence[LogLine], attempt: PhaseAttempt, names: Mapping[str, str]) -> Answers:
    """Why each operator has not answered since the attempt began, by its own log.

    Logs do not always name the attempt, so this is right for a phase's latest attempt only. They never name a tick, so
    of a CONTINUOUS phase they only tell which operators were cut off.
    """
    operators = {name: Address.parse(address) for address, name in names.items()}
    until = float("inf") if attempt.is_open else float(attempt.deadline)
    mine = [one for one in lines if one.node in operators]
    problems: dict[Address, Problem] = {}
    # A node that is connected again writes something else after that.
    for line in {one.node: one for one in mine if one.at <= until}.values():
        if line.reason in CUT_OFF and line.at >= attempt.started_at:
            problems[operators[line.node]] = Problem(
                line.reason, Source.LOG, line.detail or line.error, line.at
            )
    if attempt.schedule is not None:
        return with_problems(problems)
    about = (attempt.slot.execution_id, attempt.slot.phase_index)
    for line in mine:
        if (line.execution_id, line.phase) != about or not line.reason or line.at < attempt.started_at:
            continue
        who = operators[line.node]
        if who not in problems or says_more(reason_by_code(line.reason), problems[who].reason):
            problems[who] = Problem(line.reason, Source.LOG, at=line.at)
    return with_problems(problems)
