"""The lint rules for handler code: sources of nondeterminism, and calls that block the event loop."""

import ast
from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class CodeRule:
    """A lint rule, with its explanation and suggested fix."""

    name: str
    """The rule's name, as shown in findings and used in `# hourglass: ignore[name]` comments."""
    explanation: str
    """The text that explains a violation. It is printed after the offending code, as in "`time.time()` differs between
    operators".
    """
    remedy: str
    always_fails: bool = False


CLOCK = CodeRule(
    "clock",
    "differs between operators",
    "use `ctx.deadline`, or a time that a coordination phase has agreed on",
)
TIME_ZONE = CodeRule("time_zone", "depends on the machine's time zone", "pass `UTC`")
RANDOMNESS = CodeRule(
    "chance",
    "differs between operators",
    "derive it from `ctx.execution_id`, as `Random(ctx.execution_id)` does",
)
NETWORK = CodeRule(
    "network",
    "may return different data to each operator",
    "read it in an earlier coordination phase, or the chain through `ctx.chain`",
)
SOCKETS = CodeRule(
    "sockets",
    "opens its own connection, which fails in a release or any other confined handler",
    "use `ctx.http`, and declare the host in `Workflow(..., hosts=[...])`",
)
TEMPORARY_FILES = CodeRule(
    "sandbox",
    "needs a writable folder, which a release or any other confined handler lacks",
    "use memory, such as `io.BytesIO`",
)
POLARS = CodeRule(
    "sandbox",
    "uses Polars, whose queries fail in a release or any other confined handler",
    "use pandas or DuckDB",
)
FAILS_IN_SANDBOX = (SOCKETS, TEMPORARY_FILES, POLARS)
FILES = CodeRule(
    "files",
    "may find different files on each operator's machine",
    "read it in an earlier coordination phase, or put the value into the code",
)
ENVIRONMENT = CodeRule(
    "environment",
    "may differ on each operator's machine",
    "read it in an earlier coordination phase, or put the value into the code",
)
HASH = CodeRule("hash", "differs between processes", "use `hashlib`")
SET_ORDER = CodeRule("set_order", "has a different order in each process", "use `sorted(…)`")
OPERATOR = CodeRule("operator", "differs between machines", "keep it out of the result")
UNDEFINED = CodeRule(
    "undefined", "is not defined, so the handler fails there", "correct its spelling, or import it"
)
NOT_AWAITED = CodeRule("not_awaited", "is never awaited, so it does nothing", "write `await` before it")
BLOCKING = CodeRule(
    "blocking",
    "blocks all other handlers while it waits",
    "use `ctx.http` for requests, and otherwise `await asyncio.to_thread(…)` or an async library",
)
SLEEPING = CodeRule("blocking", "blocks all other handlers while it waits", "use `await asyncio.sleep(…)`")
INDEXED = CodeRule(
    "indexed",
    "assumes that the event's first parameters are indexed, because none is marked",
    'write `indexed` after their types, as in "Paid(uint256,address indexed)"; if none is indexed, ignore this rule',
)
INVALID_CALL = CodeRule("abi", "always fails", "correct the call, or the contract's ABI", always_fails=True)
UNDECLARED_HOST = CodeRule(
    "host",
    "always fails, because its host is not declared",
    'add "{}" to `Workflow(..., hosts=[...])`',
    always_fails=True,
)
LOOP_VARIABLE = CodeRule(
    "loop_variable",
    "is read after its loop has ended, so the phases {phases} all get its last value, {value}",
    "add the parameter `{0}={0}` to the function that reads it, or create each phase in a factory function",
)
LOOP_RETURN_TYPE = CodeRule(
    "loop_variable",
    "is read only when a phase is registered, and the phases {phases} all got the result type {abi}",
    "register each handler inside the loop that defines it, or write the type out",
)
DROPPED_CONDITION = CodeRule(
    "dropped_condition",
    "is evaluated by Python when the file loads, so only one side becomes the condition",
    "write `all_of(…)` for `and`, and `any_of(…)` for `or`",
)
PHASE_AS_VALUE = CodeRule(
    "phase_as_value",
    "is a phase or a condition, not a result, so this test has the same outcome in every execution",
    "test `ctx.result(…)`, or join conditions with `all_of` and `any_of`",
)
MIXED_UNITS = CodeRule(
    "units",
    "mixes a result that is scaled by its `decimals` with a number in another unit or of another type",
    "convert the result, as in `price.to_decimal(ctx.result(price))`",
)
NEVER_MATCHES = CodeRule(
    "filter",
    "can never match",
    "give one filter per indexed argument, or filter by name: `token.Transfer(to=vault)`",
)
NOT_READ = CodeRule(
    "truth_value",
    "only describes a call",
    "write `await ctx.chain.read(…)` around the call for its result, or return the call to have it sent",
)
ALWAYS_TRUE = CodeRule(
    "truth_value",
    "gives a tuple or undecoded bytes, which are always true and equal no number",
    'test one of its values, or add the return type, as in "paused()(bool)"',
)
DISCARDED_CALL = CodeRule(
    "discarded_call",
    "only describes a call, and nothing uses it",
    "return the call from the handler to have it sent",
)
DISCARDED_READ = CodeRule(
    "discarded_call", "only simulates the call", "return the call from the handler to have it sent"
)
HEX_KEY = CodeRule(
    "address_key",
    "never finds bytes from the chain, because bytes and hexadecimal text have different hashes",
    "use a list, or `bytes.fromhex(…)` for the keys",
)
ADDRESS_CASE = CodeRule(
    "address_key",
    "compares plain strings whose letter case differs",
    "compare the address itself, which ignores letter case",
)
ADDRESS_KEY = CodeRule(
    "address_key",
    "can miss an equal address, because bytes and strings in each letter case have different hashes",
    "use a list, or `str(Address.parse(address))` for both the keys and the lookup",
)
NOT_IN_AFTER = CodeRule(
    "not_in_after",
    "raises KeyError if this phase reaches it, because that result is not in its `after`",
    "add the result's phase there, or read another result",
)

_RULES = {rule for rule in list(globals().values()) if isinstance(rule, CodeRule)}
RULE_NAMES = frozenset(rule.name for rule in _RULES - {DROPPED_CONDITION})
"""The names of the rules for handlers. A dropped condition is a fault of the definition, which is registered."""

CONTEXT_TYPES = ("hourglass.Context", "hourglass.TaskContext")
HTTP_VERBS = ("get", "post", "put", "patch", "delete", "head", "options", "request")
_SYNC_HTTP = {
    *(f"{module}.{verb}" for module in ("requests", "httpx", "httpx2") for verb in HTTP_VERBS),
    *(f"requests.Session.{verb}" for verb in HTTP_VERBS),
    *(f"httpx.Client.{verb}" for verb in HTTP_VERBS),
    "httpx.stream",
    "urllib.request.urlopen",
    "urllib.request.urlretrieve",
    "socket.create_connection",
    "socket.getaddrinfo",
    "socket.gethostbyname",
}
_PROCESSES = {f"subprocess.{name}" for name in ("run", "call", "check_call", "check_output", "getoutput")} | {
    "os.system"
}
_BLOCKING = _SYNC_HTTP | _PROCESSES | {"builtins.input", "web3.Web3.eth."}
_NETWORK = _SYNC_HTTP | {
    *(f"httpx.AsyncClient.{verb}" for verb in HTTP_VERBS),
    *(f"aiohttp.ClientSession.{verb}" for verb in HTTP_VERBS),
    "aiohttp.ClientSession",
    "aiohttp.request",
    "asyncio.open_connection",
    "http.client.HTTPConnection",
    "http.client.HTTPSConnection",
    "httpx.AsyncClient",
    "httpx.Client",
    "httpx2.AsyncClient",
    "httpx2.Client",
    "requests.Session",
    "requests.session",
    "socket.gethostname",
    "socket.socket",
    *(
        f"{owner}.{provider}Provider"
        for owner in ("web3", "web3.Web3", "web3.AsyncWeb3", "web3.providers")
        for provider in ("HTTP", "AsyncHTTP", "WebSocket", "IPC", "AsyncIPC")
    ),
    "web3.AsyncWeb3.eth.",
    "web3.Web3.eth.",
    "websockets.connect",
}
_SOCKETS = _NETWORK - {
    "socket.gethostname",
    "web3.AsyncWeb3.eth.",
    *(f"httpx.AsyncClient.{verb}" for verb in HTTP_VERBS),
}
"""The names of functions that need a network socket.

The request methods of `httpx.AsyncClient` and `AsyncWeb3` are left out, because they may send through `ctx.http`.
"""
_TEMPORARY_FILES = {
    f"tempfile.{name}"
    for name in (
        "NamedTemporaryFile",
        "TemporaryDirectory",
        "TemporaryFile",
        "gettempdir",
        "mkdtemp",
        "mkstemp",
    )
}
_PATH_READS = ("exists", "glob", "is_dir", "is_file", "iterdir", "open", "read_bytes", "read_text", "stat")
_FILES = {
    *(f"pathlib.{kind}.{verb}" for kind in ("Path", "PosixPath") for verb in _PATH_READS),
    *(f"os.{name}" for name in ("getcwd", "listdir", "open", "scandir", "stat", "walk")),
    *(f"os.path.{name}" for name in ("exists", "getmtime", "getsize", "isdir", "isfile")),
    *_PROCESSES,
    "asyncio.create_subprocess_exec",
    "asyncio.create_subprocess_shell",
    "builtins.open",
    "glob.glob",
    "glob.iglob",
    "os.popen",
    "sqlite3.connect",
    "subprocess.Popen",
}
_CLOCK = {
    *(
        f"time.{name}{unit}"
        for name in ("time", "monotonic", "perf_counter", "process_time")
        for unit in ("", "_ns")
    ),
    "datetime.date.today",
    "datetime.datetime.now",
    "datetime.datetime.today",
    "datetime.datetime.utcnow",
}
_NOW_WITHOUT_ARGUMENT = {"time.ctime", "time.gmtime", "time.localtime"}
_SEEDED = {"random.Random", "random.seed", "numpy.random.RandomState", "numpy.random.default_rng"}
_RANDOMNESS = {"numpy.random.", "os.urandom", "random.", "secrets.", "uuid.uuid1", "uuid.uuid4"}
_CONSTANT_TIME = {"secrets.compare_digest"}
_ENVIRONMENT = {"os.getenv", "os.getpid", "platform.node", "os.environ.get", "os._Environ.get"}
_HASH = {"builtins.hash", "builtins.id"}


def find_nondeterminism_rule(names: Iterable[str], call: ast.Call) -> CodeRule | None:
    """Return the determinism rule that this call violates, or None. `names` are the callee's qualified names."""
    has_arguments = bool(call.args or call.keywords)
    if (_matches_any(names, _SEEDED | _CONSTANT_TIME) and has_arguments) or _matches_any(
        names, {"random.Random."}
    ):
        return None  # an unseeded `Random` is reported where it is constructed
    if _matches_any(names, _NOW_WITHOUT_ARGUMENT) and not has_arguments:
        return CLOCK
    if _matches_any(names, {"datetime.datetime.fromtimestamp"}) and len(call.args) + len(call.keywords) == 1:
        return TIME_ZONE
    table = (
        (CLOCK, _CLOCK),
        (RANDOMNESS, _RANDOMNESS),
        (NETWORK, _NETWORK),
        (FILES, _FILES),
        (ENVIRONMENT, _ENVIRONMENT),
        (HASH, _HASH),
    )
    return next((rule for rule, members in table if _matches_any(names, members)), None)


def find_sandbox_rule(names: Iterable[str], call: ast.Call) -> CodeRule | None:
    """Return the rule violated by a call that fails in the sandbox, or None."""
    if _matches_any(names, _TEMPORARY_FILES):
        return TEMPORARY_FILES
    if _matches_any(names, {"polars."}):
        return POLARS
    has_transport = any(keyword.arg == "transport" for keyword in call.keywords)
    return SOCKETS if _matches_any(names, _SOCKETS) and not has_transport else None


def find_blocking_rule(names: Iterable[str]) -> CodeRule | None:
    """Return the rule violated by calling this function on the event loop, or None if the call does not block."""
    if _matches_any(names, {"time.sleep"}):
        return SLEEPING
    return BLOCKING if _matches_any(names, _BLOCKING) else None


def _matches_any(names: Iterable[str], members: set[str]) -> bool:
    """Return True if any name is in `members`. A member that ends with a dot matches as a prefix."""
    return any(
        name in members or any(member.endswith(".") and name.startswith(member) for member in members)
        for name in names
    )
