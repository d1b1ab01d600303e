"""Lints a workflow's handlers for mistakes that prevent operators from reaching a quorum.

The linter follows calls into the author's own functions. The rules depend on the phase type: handlers that make
observations may read external data, but no handler may block the event loop. The comment `# hourglass: ignore`
suppresses all findings on a line, and `# hourglass: ignore[clock]` suppresses one rule.
"""

import ast
import inspect
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from types import FunctionType
from typing import Any

from hourglass.workflow.authoring.authored_phase import Phase, event_filters_of
from hourglass.workflow.authoring.reachable_code import Reach
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.encoding.abi_declarations import Declaration
from hourglass.workflow.encoding.abi_signatures import parse_event_signature
from hourglass.workflow.handler.permissions import covers
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.phases import PLANS
from hourglass.workflow.reducers.fields import leaf_reducers
from hourglass.workflow.review.code_review.address_keys import find_mixed_address_lookups
from hourglass.workflow.review.code_review.call_sources import CallSources, KnownFunctions, find_unused_calls
from hourglass.workflow.review.code_review.contract_uses import Violation, find_contract_misuse
from hourglass.workflow.review.code_review.dispatch import find_dispatched_functions
from hourglass.workflow.review.code_review.expressions import find_order_dependent_sets, find_unawaited_calls
from hourglass.workflow.review.code_review.names import FUNCTIONS, NameResolver, ResolvedName
from hourglass.workflow.review.code_review.rules import (
    CONTEXT_TYPES,
    ENVIRONMENT,
    FAILS_IN_SANDBOX,
    HTTP_VERBS,
    INDEXED,
    NETWORK,
    NOT_AWAITED,
    NOT_IN_AFTER,
    OPERATOR,
    POLARS,
    SET_ORDER,
    UNDECLARED_HOST,
    UNDEFINED,
    CodeRule,
    find_blocking_rule,
    find_nondeterminism_rule,
    find_sandbox_rule,
)
from hourglass.workflow.streams.actions import ACTION

IGNORE_COMMENT_PATTERN = re.compile(r"#\s*hourglass:\s*ignore(?:\[([\w, ]+)\])?")
MAX_EXCERPT_LENGTH = 60
"""The longest code excerpt in a finding, in characters."""
LOGGING_METHODS = ("debug", "info", "warning", "error", "exception", "critical", "log")
"""Names of logging methods. Their arguments are not checked, because they cannot affect the result."""

OPERATOR_ATTRIBUTES = ("hourglass.Context.operator", "hourglass.TaskContext.operator")
"""The qualified names of `ctx.operator`. This attribute is the only part of the context that differs between operators.
"""

RESULT_ACCESSORS = frozenset({"hourglass.Context.result", "hourglass.Context.has_result"})

_EntryPoint = tuple[object, bool, bool]
"""An entry point to check: the function, whether it must be deterministic, and whether it runs on the event loop."""
ReadSource = Callable[[str], str | None]
"""Returns the text of a source file, or None if the file does not exist."""
COLLECTS_ERRORS = frozenset({"return_exceptions", "as_completed", "wait"})
"""The keyword and the functions with which asyncio runs coroutines without raising their errors."""
URL_START = re.compile(r"(?P<scheme>https?)://(?P<host>[a-z0-9_.-]*[a-z0-9])(:(?P<port>\d+))?($|[/?#])")
DEFAULT_PORTS = {"http": 80, "https": 443}
UNKNOWN_TEXT = "\0"
"""Stands for a computed part of a URL. `URL_START` does not match a host that contains it."""


@dataclass(frozen=True, slots=True, order=True)
class CodeFinding:
    """A rule violation at one line of source code."""

    file: str
    line: int
    code: str
    rule: CodeRule = field(compare=False)
    phase: PhaseIndex | None = field(default=None, compare=False)
    """The phase whose code contains the finding, or None for several phases or the task handler."""
    is_error: bool = field(default=False, compare=False)
    """True if the code always fails, and nothing may catch the failure or switch the code off."""

    def __str__(self) -> str:
        name = self.file.rpartition("/")[2]
        return f"{name}, line {self.line}: `{self.code}` {self.rule.explanation}: {self.rule.remedy}."


@dataclass(frozen=True, slots=True)
class _FunctionVisit:
    """A function to check, together with the context in which it is called."""

    function: FunctionType
    is_deterministic: bool
    """True if the function must return the same value on every operator."""
    is_on_loop: bool
    """True if the function runs on the event loop rather than in a thread."""
    is_guess: bool = False
    """True if the phase may never call the function. Only what fails in every phase is then reported."""
    is_guarded: bool = False
    """True if a caller may catch the function's errors."""


def review_code(
    workflow: Workflow,
    read: ReadSource,
    hosts: Sequence[str] | None = None,
    declarations: Iterable[Declaration] = (),
) -> tuple[CodeFinding, ...]:
    """Lint all handlers of a workflow. Return the findings by phase, each phase's sorted by file and line.

    If `hosts` is given, a request to any other host is a finding. `declarations` are those of the workflow's ABIs.
    """
    known: dict[str, list[Declaration]] = {}
    for declaration in declarations:
        if declaration.kind in ("function", None):
            known.setdefault(declaration.name, []).append(declaration)
    sources = SourceCache(read)
    findings = list[CodeFinding]()
    in_decorator = list[CodeFinding]()
    for phase in workflow.phases:
        unreadable = _unreadable_phases(workflow, phase)
        own = _review_function(entry_points_of(phase), sources, hosts, known, phase.index, unreadable)
        findings += [finding for finding in own if finding not in in_decorator]
        # A branch's function has a phase of its own, but its source stands in the decorator of the next phase.
        in_decorator = own if phase._stated.test is not None else []
    if workflow.task_handler is not None:
        findings += _review_function([(workflow.task_handler, True, True)], sources, hosts, known, None)
    return tuple(findings)


def entry_points_of(phase: Phase[Any]) -> list[_EntryPoint]:
    """Return the functions that operators call for a phase."""
    # The stream of `Workflow.watch` has no tolerance: an operator signs only the calls that it computed itself.
    observes = PLANS[phase.phase_type].observes and phase.value_type is not ACTION
    return [
        (phase.handler, not observes, True),
        (phase.watch, False, True),
        (phase.when, True, True),
        *((event_filter, True, True) for event_filter in event_filters_of(phase.when)),
        *((part.reduce, True, False) for part in (leaf_reducers(phase.reducer) if phase.reducer else ())),
    ]


def _unreadable_phases(workflow: Workflow, phase: Phase[Any]) -> frozenset[Phase[Any]]:
    """Return the phases whose results this phase cannot read. A phase can read only the phases listed in its `after`
    option.
    """
    after = {
        dependency if isinstance(dependency, str) else dependency.name for dependency in phase.settings.after
    }
    return frozenset(candidate for candidate in workflow.phases if candidate.name not in after)


def _review_function(
    starts: list[_EntryPoint],
    sources: SourceCache,
    hosts: Sequence[str] | None,
    known: KnownFunctions,
    phase: PhaseIndex | None,
    unreadable_phases: frozenset[Phase[Any]] = frozenset(),
) -> list[CodeFinding]:
    entries = [
        _FunctionVisit(function, is_deterministic, is_on_loop)
        for start, is_deterministic, is_on_loop in starts
        if (function := ResolvedName("", start).python_function()) is not None
    ]
    pending = list(entries)
    seen = set[_FunctionVisit]()
    findings: dict[CodeFinding, CodeFinding] = {}
    while pending:
        visit = pending.pop()
        if visit in seen or (node := sources.find_user_function(visit.function, entries[0].function)) is None:
            continue
        seen.add(visit)
        names = NameResolver(visit.function, node)
        guarded = set(ast.walk(node)) if visit.is_guarded else _find_guarded_nodes(names)
        reader = _FunctionChecker(visit, names, unreadable_phases, guarded)
        reader.check()
        pending += reader.callees
        file = visit.function.__code__.co_filename
        reported = {violation for violation, _ in reader.violations}
        unused = find_unused_calls(CallSources(names, known, sources.find_function_node))
        reader.violations += [unused_call for unused_call in unused if unused_call[0] not in reported]
        if hosts is not None:
            reader.violations += _find_undeclared_hosts(names, hosts)
        for violation, rule in reader.violations:
            if (rule in FAILS_IN_SANDBOX or not visit.is_guess) and not sources.is_suppressed(
                file, violation, rule
            ):
                code = ast.unparse(violation)
                excerpt = code if len(code) <= MAX_EXCERPT_LENGTH else code[:MAX_EXCERPT_LENGTH] + "…"
                is_error = rule.always_fails and violation not in guarded
                finding = CodeFinding(file, violation.lineno, excerpt, rule, phase, is_error)
                if is_error or finding not in findings:
                    findings[finding] = finding
    ordered = sorted(findings.values())
    # Code that uses Polars calls it on most lines.
    repeated = [finding for finding in ordered if finding.rule is POLARS][1:]
    return [finding for finding in ordered if finding not in repeated]


@dataclass(slots=True)
class SourceCache:
    """A cache of parsed source files."""

    read: ReadSource
    trees: dict[str, ast.AST] = field(default_factory=dict)
    """The syntax tree of each file in which a function was looked up."""
    _lines: dict[str, list[str]] = field(default_factory=dict)
    _functions: dict[str, dict[tuple[int, str], ast.AST]] = field(default_factory=dict)
    """Functions by file, line and name."""

    def find_function_node(self, function: FunctionType) -> ast.AST | None:
        """Return the function's AST node, or None if its source is missing or has changed."""
        code = function.__code__
        if code.co_filename not in self._functions:
            text = self.read(code.co_filename) or ""
            self._lines[code.co_filename] = text.splitlines()
            try:
                tree = self.trees[code.co_filename] = ast.parse(text)
                # If functions on one line share a key, keep the outer function, which contains the inner one.
                nodes = reversed(list(_iter_function_nodes(tree)))
                self._functions[code.co_filename] = dict(nodes)
            except SyntaxError, ValueError:
                self._functions[code.co_filename] = {}
        return self._functions[code.co_filename].get((code.co_firstlineno, code.co_name))

    def list_workflow_functions(self, workflow: Workflow) -> Iterator[tuple[FunctionType, ast.AST]]:
        """Yield each function that the phases' handlers, watches and conditions reach, with its AST node."""
        codes = (code for phase in workflow.phases for code in (phase.handler, phase.watch, phase.when))
        roots = map(inspect.unwrap, filter(None, codes))
        for function in dict.fromkeys(helper for root in roots for helper in Reach.of(root).functions):
            if (tree := self.find_function_node(function)) is not None:
                yield function, tree

    def find_user_function(self, function: FunctionType, entry_point: FunctionType) -> ast.AST | None:
        """Return the function's AST node if it is defined under the entry point's directory and is not library code."""
        file = function.__code__.co_filename
        folder = entry_point.__code__.co_filename.rpartition("/")[0]
        is_library = "site-packages" in file or function.__module__.startswith("hourglass.")
        return self.find_function_node(function) if file.startswith(folder) and not is_library else None

    def is_suppressed(self, file: str, node: ast.expr, rule: CodeRule) -> bool:
        """Return True if a `# hourglass: ignore` comment on one of the node's lines suppresses the rule."""
        for line in self._lines[file][node.lineno - 1 : node.end_lineno]:
            comment = IGNORE_COMMENT_PATTERN.search(line)
            if comment and (comment[1] is None or rule.name in re.split(r"[, ]+", comment[1])):
                return True
        return False


def body_of(function: Any) -> list[ast.AST]:
    """Return the statements of a function's node, or the expression of a lambda's."""
    return function.body if isinstance(function.body, list) else [function.body]


def _iter_function_nodes(tree: ast.AST) -> Iterator[tuple[tuple[int, str], ast.AST]]:
    for node in ast.walk(tree):
        if isinstance(node, FUNCTIONS):
            first_line = min(part.lineno for part in (node, *getattr(node, "decorator_list", ())))
            yield (first_line, getattr(node, "name", "<lambda>")), node


@dataclass(slots=True)
class _FunctionChecker:
    """Checks the body of one function against the rules."""

    visit: _FunctionVisit
    names: NameResolver
    unreadable_phases: frozenset[Phase[Any]]
    """Phases whose results this function is not allowed to read."""
    guarded: set[ast.AST]
    """The nodes whose failure need not fail the phase."""
    violations: list[tuple[ast.expr, CodeRule]] = field(default_factory=list)
    callees: list[_FunctionVisit] = field(default_factory=list)

    def check(self) -> None:
        """Collect the function's findings, and the other functions that it calls or references."""
        for child in body_of(self.names.node):
            self._check_node(child, self.visit.is_on_loop)
        for candidate, is_guess in find_dispatched_functions(self.names):
            self._queue_callee(ResolvedName("", candidate), False, is_guess)
        if self.visit.is_deterministic:
            self.violations += [(child, SET_ORDER) for child in find_order_dependent_sets(self.names)]
        self.violations += [(child, NOT_AWAITED) for child in find_unawaited_calls(self.names)]
        self.violations += find_contract_misuse(self.names)
        self.violations += find_mixed_address_lookups(self.names)

    def _check_node(self, node: ast.AST, is_on_loop: bool) -> None:
        match node:
            case ast.Call():
                self._check_call(node, is_on_loop)
                return
            case ast.FunctionDef() | ast.Lambda():
                # A nested function may run in a thread, so the event-loop rules do not apply to it.
                is_on_loop = False
            case ast.AsyncFunctionDef():
                is_on_loop = True
            case ast.Subscript(value=value) if self.visit.is_deterministic:
                if self.names.resolve(value).qualified_names & {"os.environ", "os._Environ"}:
                    self.violations.append((node, ENVIRONMENT))
            case ast.Name(id=name, ctx=ast.Load()) if not self.names.is_defined(name):
                self.violations.append((node, UNDEFINED))
            case ast.Name(ctx=ast.Load()) | ast.Attribute(ctx=ast.Load()):
                self._queue_callee(self.names.resolve(node), False)
                self._check_context_access(node)
        for child in _runtime_children(node):
            self._check_node(child, is_on_loop)

    def _check_call(self, node: ast.Call, is_on_loop: bool) -> None:
        meaning = self.names.resolve(node.func)
        if _is_logging_call(node, meaning):
            return
        rule = (
            find_nondeterminism_rule(meaning.qualified_names, node) if self.visit.is_deterministic else None
        )
        if rule is None and is_on_loop:
            rule = find_blocking_rule(meaning.qualified_names)
        if rule is None:
            rule = find_sandbox_rule(meaning.qualified_names, node) or self._check_threaded_call(node)
        if rule is None and _has_ambiguous_indexing(node, self.names):
            rule = INDEXED
        if meaning.qualified_names & RESULT_ACCESSORS and node.args:
            read = self.names.resolve_constant(node.args[0])
            rule = NOT_IN_AFTER if any(read is phase for phase in self.unreadable_phases) else rule
        if rule is not None:
            self.violations.append((node, rule))
        # A decorator may catch the errors of the function that it wraps.
        self._queue_callee(
            meaning, is_on_loop, is_guarded=node in self.guarded or hasattr(meaning.value, "__wrapped__")
        )
        match node.func:
            case ast.Name(id=name):
                if not self.names.is_defined(name):
                    self.violations.append((node.func, UNDEFINED))
                called = []
            case ast.Attribute(value=owner):
                called = [owner]
            case other:
                called = [other]
        for child in (*called, *node.args, *(keyword.value for keyword in node.keywords)):
            self._check_node(child, is_on_loop)

    def _check_threaded_call(self, node: ast.Call) -> CodeRule | None:
        """Check a function that is passed to a thread, as in `asyncio.to_thread(urlopen, url)`. Return the lint rule
        that it violates, if any.
        """
        match node:
            case (
                ast.Call(func=ast.Attribute(attr="to_thread"), args=[function, *arguments])
                | ast.Call(func=ast.Name(id="to_thread"), args=[function, *arguments])
                | ast.Call(func=ast.Attribute(attr="run_in_executor"), args=[_, function, *arguments])
            ):
                call = ast.Call(function, arguments, node.keywords)
                find_rule = find_nondeterminism_rule if self.visit.is_deterministic else find_sandbox_rule
                return find_rule(self.names.resolve(function).qualified_names, call)
        return None

    def _queue_callee(
        self, meaning: ResolvedName, is_on_loop: bool, is_guess: bool = False, is_guarded: bool = True
    ) -> None:
        function = meaning.python_function()
        if function is not None:
            runs_there = is_on_loop or bool(function.__code__.co_flags & inspect.CO_COROUTINE)
            if is_guess or self.visit.is_guess:
                self.callees.append(_FunctionVisit(function, False, False, is_guess=True))
            else:
                self.callees.append(
                    _FunctionVisit(function, self.visit.is_deterministic, runs_there, is_guarded=is_guarded)
                )

    def _check_context_access(self, node: ast.AST) -> None:
        if not self.visit.is_deterministic or not isinstance(node, ast.Attribute):
            return
        if self.names.resolve(node).qualified_name in OPERATOR_ATTRIBUTES:
            self.violations.append((node, OPERATOR))
        elif (
            node.attr in ("http", "httpx2") and self.names.resolve(node.value).qualified_name in CONTEXT_TYPES
        ):
            self.violations.append((node, NETWORK))


def _runtime_children(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the children of an AST node, skipping type annotations. An annotation may use names that do not exist at
    runtime.
    """
    annotations = getattr(node, "annotation", None), getattr(node, "returns", None)
    return (child for child in ast.iter_child_nodes(node) if child not in annotations)


def _has_ambiguous_indexing(call: ast.Call, names: NameResolver) -> bool:
    """Return True if the call uses an event signature that does not show which parameters are indexed."""
    match call:
        case (
            ast.Call(func=ast.Attribute(attr="args"), args=[signature])
            | ast.Call(func=ast.Attribute(attr="events"), args=[_, signature, *_])
            | ast.Call(func=ast.Name(id="chain_event"), args=[_, signature, *_])
        ):
            signature_text = names.resolve_constant(signature)
        case _:
            return False
    try:
        return (
            isinstance(signature_text, str) and not parse_event_signature(signature_text).has_known_indexing
        )
    except ValueError:
        return False


def _is_logging_call(call: ast.Call, meaning: ResolvedName) -> bool:
    is_log = (
        isinstance(call.func, ast.Attribute)
        and call.func.attr in LOGGING_METHODS
        and "log" in ast.unparse(call.func.value)
    )
    return meaning.qualified_name == "builtins.print" or is_log


def _find_guarded_nodes(names: NameResolver) -> set[ast.AST]:
    """Return the nodes whose errors may be caught, and those that a constant may switch off."""
    guarded = list(_guarded_parts(names))
    if guarded:  # a nested function may be called there
        guarded += [node for node in names.parents if isinstance(node, FUNCTIONS)]
    return {node for part in guarded for node in ast.walk(part)}


def _guarded_parts(names: NameResolver) -> Iterator[ast.AST]:
    for node in ast.walk(names.node):
        match node:
            case ast.Try(body=body, handlers=[_, *_]) | ast.TryStar(body=body):
                yield from body
            case ast.With(items=items) if any("suppress" in ast.unparse(item) for item in items):
                yield node
            case ast.If(test=test) | ast.IfExp(test=test):
                if not any(isinstance(part, ast.Name) and names.is_local(part.id) for part in ast.walk(test)):
                    yield from (child for child in ast.iter_child_nodes(node) if child is not test)
            case ast.keyword(arg=name) | ast.Attribute(attr=name) if name in COLLECTS_ERRORS:
                yield names.node


def _find_undeclared_hosts(names: NameResolver, hosts: Sequence[str]) -> Iterator[Violation]:
    """Yield the requests that the agent would refuse in every run."""
    for node in ast.walk(names.node):
        if not isinstance(node, ast.Call) or not _is_request(node.func, names):
            continue
        for url in (*node.args, *(keyword.value for keyword in node.keywords if keyword.arg == "url")):
            url_start = URL_START.match(_known_text(url, names).lower())
            if url_start and not covers(
                hosts, url_start["host"], url_start["port"] or DEFAULT_PORTS[url_start["scheme"]]
            ):
                yield node, replace(UNDECLARED_HOST, remedy=UNDECLARED_HOST.remedy.format(url_start["host"]))


def _is_request(method: ast.expr, names: NameResolver) -> bool:
    if isinstance(method, ast.Attribute) and method.attr in (*HTTP_VERBS, "stream"):
        match names.follow_assignments(method.value):
            case ast.Attribute(value=owner, attr="http" | "httpx2"):
                return ast.unparse(owner) == "ctx" or names.resolve(owner).qualified_name in CONTEXT_TYPES
    return False


def _known_text(node: ast.expr, names: NameResolver) -> str:
    match names.follow_assignments(node):
        case ast.JoinedStr(values=parts):
            return "".join(_known_text(part, names) for part in parts)
        case ast.BinOp(left=left, op=ast.Add(), right=right):
            return _known_text(left, names) + _known_text(right, names)
        case ast.FormattedValue(value=value):
            return _known_text(value, names)
    return text if isinstance(text := names.resolve_constant(node), str) else UNKNOWN_TEXT
