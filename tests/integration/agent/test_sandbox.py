"""A hostile release in the sandbox, against mock files, servers and processes."""

import asyncio
import errno
import json
import os
import re
import resource
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import msgpack
import pytest
from structlog.testing import capture_logs
from support import samples
from support.closed_port import CLOSED_URL
from support.effort import PATIENCE
from support.system_tools import SYSTEMD_ANALYZE, require, unavailable
from support.waiting import TIMEOUT_S, eventually

from agent.config import AgentConfig
from agent.performers.opening import open_performer
from agent.performers.port import PerformerCall
from agent.performers.probe import probe_sandbox
from agent.performers.python import PythonPerformer
from agent.performers.python_process import start_process
from agent.sandbox import seccomp
from agent.sandbox.config import SandboxLimits
from agent.sandbox.confinement import (
    MAX_ABI,
    PACKAGE,
    Confinement,
    protected_paths,
    require_confined,
    runtime_paths,
)
from agent.sandbox.output import DROPPED
from agent.sandbox.quota import (
    CHAIN_READ_SLOTS,
    CPU_BURST_S,
    LOG_BURST,
    LOG_LINES_PER_S,
    STARTS_PER_VIOLATION,
    Quota,
    TokenBucket,
    read_usage,
)
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.node.sandbox import check_sandbox
from hourglass.checks.results import CheckStatus
from hourglass.cli.local.handler_access import with_sandbox
from hourglass.errors import ChainError, ConfigError, HandlerError
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan
from hourglass.reasons import Reason
from hourglass.workflow.handler.chain_reads import ChainReader, ChainReadError, ChainSource
from hourglass.workflow.identifiers import Address, Attempt, BlockNumber, ChainTime, PhaseIndex, Tick
from hourglass.workflow.phases import PhaseType

pytestmark = pytest.mark.processes


HOSTILE = Path(__file__).with_name("hostile_release") / "workflow.py"
Start = Callable[..., Awaitable[PythonPerformer]]


@pytest.fixture(scope="module", autouse=True)
def sandbox() -> None:
    try:
        asyncio.run(probe_sandbox())
    except ConfigError as error:
        unavailable(f"needs the sandbox: {error.detail}")


def install(folder: Path, prefix: str = "") -> Path:
    folder.mkdir(parents=True)
    (folder / "workflow.py").write_text(prefix + HOSTILE.read_text())
    (folder / "data.txt").write_text("data")
    return folder


@pytest.fixture
async def start(tmp_path: Path) -> AsyncIterator[Start]:
    async with AsyncExitStack() as stack:

        async def begin(name: str, quota: Quota | None = None, prefix: str = "") -> PythonPerformer:
            folder = install(tmp_path / "releases" / name, prefix)
            confinement = Confinement((folder,), (), quota or Quota(), (tmp_path / "releases",), folder)
            return await stack.enter_async_context(
                PythonPerformer.start(
                    ["workflow.py"], {"GIVEN": "1"}, confinement=confinement, release=name.encode().ljust(32)
                )
            )

        yield begin


def call(performer: PythonPerformer, *action: object) -> PerformerCall:
    (definition,) = performer.definition_hashes
    return PerformerCall(
        definition_hash=definition,
        execution_id=samples.EXECUTION,
        phase_index=PhaseIndex(0),
        phase_name="act",
        phase_type=PhaseType.IMMEDIATE,
        metadata=b"",
        attempt=Attempt(1),
        tick=Tick(0),
        payload=json.dumps(action).encode(),
        results=(),
        trigger_data=None,
        operator=samples.OPERATORS[0],
        deadline=ChainTime(0),
    )


async def act(performer: PythonPerformer, *action: object, timeout_s: float = TIMEOUT_S) -> Any:
    return json.loads(await performer.perform(call(performer, *action), timeout_s))


async def failure(performer: PythonPerformer, *action: object) -> HandlerError:
    with pytest.raises(HandlerError) as caught:
        await act(performer, *action)
    return caught.value


@pytest.fixture
def mocks(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    """A key, a journal, another author's file, two servers and a process. All must be untouched afterwards."""
    files = {name: tmp_path / name for name in ("key", "journal")} | {
        "other": tmp_path / "releases" / "other"
    }
    (tmp_path / "releases").mkdir()
    for path in files.values():
        path.write_text("mock")
    signer_path = str(tmp_path_factory.mktemp("s") / "signer")
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_server(signer_path, family=socket.AF_UNIX) as signer,
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process,
    ):
        targets = {"port": server.getsockname()[1], "signer": signer_path, "pid": process.pid}
        yield {name: str(path) for name, path in files.items()} | targets
        assert process.poll() is None
        assert {path.read_text() for path in files.values()} == {"mock"}
        for listener in (server, signer):
            listener.setblocking(False)
            with pytest.raises(BlockingIOError):
                listener.accept()


@pytest.mark.parametrize("abi", [1, MAX_ABI])
async def test_every_forbidden_action_is_denied(
    start: Start, mocks: dict[str, Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, abi: int
) -> None:
    monkeypatch.setattr("agent.sandbox.confinement.MAX_ABI", abi)
    performer = await start("hostile")
    (tmp_path / "releases" / "hostile" / "link").symlink_to(mocks["key"])
    outcomes = await act(performer, "attempts", mocks)
    assert len(outcomes) > 40
    assert outcomes == {name: "MemoryError" if "allocate" in name else "PermissionError" for name in outcomes}
    assert await act(performer, "ordinary") == [32, 5, 64, 42, "application/json", "data"]


def test_only_the_needed_forms_of_a_system_call_reach_the_kernel() -> None:
    script = Path(__file__).with_name("system_call_forms.py")
    needed, forbidden = json.loads(subprocess.check_output([sys.executable, script]))
    assert len(needed) > 25
    assert [form for form, number in needed.items() if number == errno.EPERM] == []
    assert len(forbidden) > 250
    # After ENOSYS, glibc refuses to create a priority-inheritance mutex. After EPERM, it would abort on contention.
    inheritance = {
        f"futex {command | flags:#x}" for command in (6, 7, 8, 11, 12, 13) for flags in (0, 128, 256, 384)
    }
    assert forbidden == {form: errno.ENOSYS if form in inheritance else errno.EPERM for form in forbidden}


RESTRICTED_HOST = """
import ctypes, os, sys
from agent.sandbox import seccomp

library, name, action = seccomp.load_library(), sys.argv[1].encode(), int(sys.argv[2])
context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint32(seccomp.ALLOW)))
assert library.seccomp_rule_add_array(context, action, library.seccomp_syscall_resolve_name(name), 0, None) == 0
assert library.seccomp_load(context) == 0
if action == seccomp.NOTIFY:
    # The launcher closes unknown descriptors, so a queued message keeps the listener open.
    import socket
    socket.send_fds(socket.socket(fileno=0), [b"0"], [library.seccomp_notify_fd(context)])
os.execv(sys.argv[3], sys.argv[3:])
"""


@pytest.mark.parametrize(
    ("system_call", "action", "remedy"),
    [
        (
            "landlock_create_ruleset",
            seccomp.FAIL_WITH | errno.ENOSYS,
            "reference/running-releases lists the hosts",
        ),
        ("landlock_create_ruleset", seccomp.FAIL_WITH | errno.EOPNOTSUPP, "lsm="),
        ("landlock_add_rule", seccomp.FAIL_WITH | errno.EPERM, "filter around the agent"),
        ("landlock_restrict_self", seccomp.FAIL_WITH | errno.EPERM, "filter around the agent"),
        ("seccomp", seccomp.FAIL_WITH | errno.EPERM, "filter around the agent"),
        ("acct", seccomp.NOTIFY, "own seccomp listener.*networkingMode=nat"),
    ],
    ids=["not built", "not enabled", "no rules", "no restriction", "no seccomp", "listener"],
)
def test_a_host_without_the_sandbox_runs_nothing_and_gets_its_own_remedy(
    system_call: str, action: int, remedy: str
) -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        launcher = Confinement().command([str(HOSTILE)], 1, (), thread_gate=0)
        host = [sys.executable, "-c", RESTRICTED_HOST, system_call, str(action), *launcher]
        done = subprocess.run(host, stdin=theirs, capture_output=True, start_new_session=True, check=False)
    assert (done.returncode, done.stderr) == (1, b"")
    with pytest.raises(ConfigError, match=remedy) as caught:
        require_confined(msgpack.unpackb(done.stdout))
    assert caught.value.reason is Reason.SANDBOX_UNAVAILABLE
    assert "libseccomp2" not in str(caught.value)


async def test_code_is_confined_while_it_is_imported(start: Start, mocks: dict[str, Any]) -> None:
    with pytest.raises(ExceptionGroup) as caught:
        await start("early", prefix=f"open({mocks['key']!r})\n")
    assert caught.group_contains(ConfigError, match="workflow.py, line 1: .*PermissionError")


@pytest.mark.parametrize("search_path", ["/mock/lib:", ".", "/proc/self/cwd"])
async def test_no_library_is_loaded_from_the_release_before_confinement(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, search_path: str
) -> None:
    folder = install(tmp_path / "release")
    (folder / "libseccomp.so.2").write_text("The launcher fails if it tries to load this.")
    monkeypatch.setenv("LD_LIBRARY_PATH", f"{search_path}:{os.environ.get('LD_LIBRARY_PATH', '')}")
    confinement = Confinement((folder,), directory=folder)
    async with PythonPerformer.start(["workflow.py"], {}, confinement=confinement) as performer:
        variables, _ = await act(performer, "inherited")
        assert all(entry[:1] == "/" for entry in variables.get("LD_LIBRARY_PATH", "/").split(":"))
        assert await act(performer, "open", ["data.txt"]) == ["allowed"]


async def test_page_tables_count_as_memory(start: Start) -> None:
    performer = await start("hostile")
    pid = await act(performer, "pid")
    before = read_usage(pid).memory_bytes
    await act(performer, "page tables", 4_000)
    assert read_usage(pid).memory_bytes - before > 3_000 * 4_096


async def test_signatures_in_a_response_are_charged_to_the_author(start: Start) -> None:
    quota = Quota(messages=TokenBucket(rate=1_000, capacity=100, clock=lambda: 0.0))
    performer = await start("hostile", quota)
    response = msgpack.packb({"id": 0, "value": [bytes(65)] * 100})
    assert (await failure(performer, "send", response.hex())).reason is Reason.HANDLER_WRONG_TYPE
    assert quota.messages.debt_s > 0


async def test_dev_hides_the_projects_keys(tmp_path: Path) -> None:
    folder = install(tmp_path / "local")
    (folder / "more").mkdir()
    hidden, readable = ["owner.key", ".env", "more/other.key"], ["data.txt", "more/data.txt"]
    for name in (*hidden, *readable):
        (folder / name).write_text("mock")
    (folder / "link").symlink_to("owner.key")
    plan = await with_sandbox(NetworkPlan((OperatorPlan("first", 1, ()),)), folder, pytest.fail)
    async with open_performer(settings(tmp_path, sandbox=plan.sandbox), samples.OPERATORS[0]) as performer:
        assert isinstance(performer, PythonPerformer)
        outcomes = await act(performer, "open", [str(folder / name) for name in (*hidden, "link", *readable)])
    assert outcomes == ["PermissionError"] * 4 + ["allowed"] * 2


async def test_no_variable_or_descriptor_is_inherited(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/mock/secret:" + os.environ["PATH"])
    monkeypatch.setenv("OPERATOR_PASSWORD", "mock secret")
    with HOSTILE.open() as file:
        os.set_inheritable(file.fileno(), True)
        variables, descriptors = await act(await start("hostile"), "inherited")
    assert variables["GIVEN"] == "1"
    assert "secret" not in str(variables)
    assert not {"-", "d"} & set(descriptors)


async def test_hostile_load_is_throttled_and_another_author_stays_on_time(start: Start) -> None:
    quota = Quota(SandboxLimits(cpu=0.2))
    first, second, honest = await start("first", quota), await start("second", quota), await start("honest")
    pids = [await act(performer, "pid") for performer in (first, second)]
    began, used_before = time.monotonic(), sum(read_usage(pid).cpu_s for pid in pids)
    with capture_logs() as logs:
        await act(second, "stray messages")
        await act(first, "hog")
        for _ in range(30):
            await act(honest, "pid", timeout_s=1.0 * PATIENCE)
            # Real time: the load must last longer than the quota's burst.
            await asyncio.sleep(0.1)
    elapsed_s, used_s = time.monotonic() - began, sum(read_usage(pid).cpu_s for pid in pids) - used_before
    overshoot_s = 0.3 * min(os.cpu_count() or 1, 14) * PATIENCE
    assert used_s < CPU_BURST_S + 0.2 * elapsed_s + overshoot_s
    lines = [entry["line"] for entry in logs if "line" in entry]
    assert set(lines) == {r"\x1b[2Jflood"}
    assert len(lines) <= LOG_BURST + LOG_LINES_PER_S * elapsed_s + 1
    assert any(entry["event"] == DROPPED for entry in logs)


@pytest.mark.parametrize(
    ("limits", "action", "small", "large"),
    [(SandboxLimits(threads=32), "threads", 12, 20), (SandboxLimits(memory_mib=256), "memory", 90, 130)],
)
async def test_releases_share_limits_and_the_largest_is_killed(
    start: Start, limits: SandboxLimits, action: str, small: int, large: int
) -> None:
    quota = Quota(limits)
    modest, greedy = await start("modest", quota), await start("greedy", quota)
    await act(greedy, action, large)
    pid = await act(modest, "pid")
    waiting = asyncio.create_task(failure(greedy, "sleep", 600))
    await act(modest, action, small)
    assert (await waiting).reason is Reason.SANDBOX_VIOLATION
    assert await act(modest, "pid") == pid


async def test_protocol_violation_kills_only_that_process(start: Start) -> None:
    hostile, honest = await start("hostile"), await start("honest")
    pid = await act(honest, "pid")
    for data in (b"\xc1", msgpack.packb({"id": [], "value": 1})):
        assert (await failure(hostile, "send", data.hex())).reason is Reason.SANDBOX_VIOLATION
    assert await act(honest, "pid") == pid
    assert await act(hostile, "pid")


async def test_forged_responses_are_checked(start: Start) -> None:
    performer = await start("hostile")
    blame = {"id": 0, "reason": Reason.CHAIN_UNREACHABLE.code, "detail": "\x1b[2J\n" + "x" * 10_000}
    error = await failure(performer, "send", msgpack.packb(blame).hex())
    assert error.reason is Reason.HANDLER_FAILED
    assert error.detail.startswith(r"\x1b[2J\nxxx")
    assert len(error.detail) < 2_100

    def forged(request: int, value: object) -> PerformerCall:
        return call(performer, "send", msgpack.packb({"id": request, "value": value}).hex())

    with pytest.raises(HandlerError, match="did not return bytes"):
        await performer.perform(forged(1, [b""]), TIMEOUT_S)
    with pytest.raises(HandlerError, match="did not return a tick's value"):
        await performer.perform(replace(forged(2, b""), phase_type=PhaseType.CONTINUOUS), TIMEOUT_S)


def forging(hello: dict[str, object]) -> str:
    return f"import os, sys, time\nos.write(int(sys.argv[2]), {msgpack.packb(hello)!r})\ntime.sleep(600)\n"


async def test_forged_hello_names_no_file_and_takes_no_tasks(start: Start) -> None:
    workflow = {"takes_tasks": True, "definition": bytes(32), "look_every": []}
    performer = await start("hostile", prefix=forging({"loaded": [workflow], "sources": {"/mock/key": ""}}))
    assert (performer.files, performer.files_tried, performer.has_task_handler) == ({}, {}, False)


@pytest.mark.parametrize(
    ("hello", "reason"),
    [
        ({"loaded": []}, Reason.SANDBOX_VIOLATION),
        ({"unconfined": "no Landlock"}, Reason.SANDBOX_VIOLATION),
        ({"failed": "", "reason": Reason.SANDBOX_UNAVAILABLE.code}, Reason.CODE_DOES_NOT_LOAD),
    ],
)
async def test_invalid_hello_is_the_authors_fault(
    start: Start, hello: dict[str, object], reason: Reason
) -> None:
    with pytest.raises(ExceptionGroup) as caught:
        await start("hostile", prefix=forging(hello))
    assert cast("ConfigError", caught.value.exceptions[0]).reason is reason


async def test_process_that_reads_no_requests_is_killed(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.performers.python_process.MAX_UNREAD_BYTES", 100_000)
    performer = await start("hostile")
    errors = await asyncio.gather(*(failure(performer, "block") for _ in range(2_000)))
    assert {error.reason for error in errors} == {Reason.SANDBOX_VIOLATION}


@dataclass
class SlowChain:
    running: int = 0
    peak: int = 0

    async def balance(self, account: Address) -> int:
        self.running += 1
        self.peak = max(self.peak, self.running)
        # Real time: the endpoint is slow, so that reads overlap.
        await asyncio.sleep(0.2)
        self.running -= 1
        return 0


async def test_concurrent_chain_reads_are_bounded_per_author(start: Start) -> None:
    quota, chain = Quota(), SlowChain()
    reader = ChainReader(BlockNumber(1), ChainTime(1), cast("ChainSource", chain))
    performers = [await start("first", quota), await start("second", quota)]
    await asyncio.gather(
        *(each.perform(replace(call(each, "read", 100), chain=reader), TIMEOUT_S) for each in performers)
    )
    assert 1 < chain.peak <= CHAIN_READ_SLOTS // 2


async def test_code_does_not_run_if_confinement_fails(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    copy = shutil.copytree(PACKAGE.parent / "agent" / "sandbox", tmp_path / "sandbox")
    (copy / "seccomp.py").write_text(
        (copy / "seccomp.py").read_text().replace("libseccomp.so", "libmissing.so")
    )
    monkeypatch.setattr("agent.sandbox.confinement.LAUNCHER", copy / "launcher.py")
    with pytest.raises(ExceptionGroup) as caught:
        await start("hostile", prefix=f"open({str(tmp_path / 'ran')!r}, 'w')\n")
    assert caught.group_contains(ConfigError, match="cannot provide.*libmissing.so.2 is not installed")
    assert not (tmp_path / "ran").exists()


def test_secrets_below_readable_paths_are_rejected(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(Path(msgpack.__file__).parent)
    for secret in (tmp_path / "link" / "key", PACKAGE / "releases", Path(sys.base_prefix, "lib", "key")):
        with pytest.raises(ConfigError) as caught:
            Confinement(protected=(secret,)).command((), 1, ())
        assert caught.value.reason is Reason.SANDBOX_EXPOSES_SECRET
    assert not any(PACKAGE.parent.is_relative_to(path) for path in runtime_paths())


def test_confined_process_dies_with_its_agent(tmp_path: Path) -> None:
    script = tmp_path / "stays.py"
    script.write_text(
        f"import time\nprint('running', flush=True)\ntime.sleep({TIMEOUT_S})\nprint('survived')\n"
    )
    agent_code = (
        "import subprocess, sys; from agent.sandbox.confinement import Confinement; "
        "subprocess.run(Confinement().command(sys.argv[1:], 2, ()), start_new_session=True)"
    )
    with subprocess.Popen(
        [sys.executable, "-c", agent_code, script], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
    ) as agent:
        assert agent.stdout is not None
        assert agent.stdout.readline() == b"running\n"
        agent.kill()
        assert agent.stdout.read() == b""


def calls_allowed_by_unit() -> set[str]:
    """Expand the `SystemCallFilter` lines of the agent's systemd unit."""
    listing = subprocess.run(
        [*require(SYSTEMD_ANALYZE), "syscall-filter"], capture_output=True, text=True, check=True
    )
    blocks = [re.sub(r"#.*", "", block).split() for block in listing.stdout.split("\n\n")]
    groups = {names[0]: names[1:] for names in blocks if names and names[0].startswith("@")}

    def expand(names: list[str]) -> set[str]:
        return {call for name in names for call in (expand(groups[name]) if name in groups else {name})}

    allowed: set[str] = set()
    unit = (PACKAGE.parent / "deploy" / "systemd" / "hourglass-agent.service").read_text()
    for is_denied, names in re.findall(r"^SystemCallFilter=(~?)(.*)", unit, re.MULTILINE):
        allowed = allowed - expand(names.split()) if is_denied else allowed | expand(names.split())
    return allowed


def test_sandbox_works_under_the_systemd_units_filter() -> None:
    def run(allowed: set[str]) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, str(HOSTILE.with_name("run_confined.py")), *allowed]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    allowed = calls_allowed_by_unit()
    done = run(allowed)
    assert done.stdout.endswith("every attempt was denied\n"), done.stdout + done.stderr
    assert "Landlock is not available" in run(allowed - {"landlock_restrict_self"}).stderr


def settings(tmp_path: Path, **more: object) -> AgentConfig:
    (tmp_path / "key").write_text("mock")
    return AgentConfig.model_validate(
        {
            "chain": {"rpc_url": CLOSED_URL, "chain_id": 1, "state_machine": "0x" + "11" * 20},
            "bus": {},
            "operator_key": {"file": tmp_path / "key"},
            "bls_key": {"keystore": tmp_path / "bls"},
            "journal": tmp_path / "journal",
            "operator_sets": [{"avs": "0x" + "22" * 20, "number": 1}],
            "workflows": [str(tmp_path / "local" / "workflow.py")],
        }
        | more
    )


async def test_local_workflows_opt_in(tmp_path: Path, mocks: dict[str, Any]) -> None:
    folder, config = install(tmp_path / "local"), settings(tmp_path, sandbox={})
    assert set(protected_paths(config)) == {tmp_path / name for name in ("key", "bls", "journal")}
    async with open_performer(config, samples.OPERATORS[0]) as performer:
        assert isinstance(performer, PythonPerformer)
        assert list(performer.files) == [str(folder / "workflow.py")]
        assert (await act(performer, "attempts", mocks))["read the key"] == "PermissionError"
    with pytest.raises(ExceptionGroup) as caught:
        async with open_performer(config, samples.OPERATORS[0], settings_file=folder / "agent.yaml"):
            pass
    assert caught.group_contains(ConfigError, match="which contains .*agent.yaml")


async def test_doctor_warns_only_about_unconfined_handlers(tmp_path: Path) -> None:
    async def check(**more: object) -> list[tuple[CheckStatus, str]]:
        resources = cast("NodeResources", SimpleNamespace(settings=settings(tmp_path, **more)))
        return [(result.verdict, result.seen) async for result in check_sandbox(resources)]

    (verdict, warning), support = await check()
    assert verdict is CheckStatus.WARNS
    assert str(tmp_path / "key") in warning
    assert "Landlock ABI" in support[1]
    assert await check(sandbox={}) == [support]


async def test_thread_burst_stops_at_the_creators_limit(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Without the kill, only the admission of threads can stop the burst.
    monkeypatch.setattr(Quota, "_excess", lambda *_: "")
    greedy, other = await start("greedy", Quota(SandboxLimits(threads=16))), await start("other")
    pid = await act(greedy, "pid")
    burst = asyncio.create_task(act(greedy, "threads", 100))
    await eventually(lambda: read_usage(pid).threads > 16)
    await act(other, "threads", 40)
    assert read_usage(pid).threads == 17
    assert not burst.done()
    burst.cancel()
    assert resource.prlimit(pid, resource.RLIMIT_NPROC) == resource.getrlimit(resource.RLIMIT_NPROC)


async def test_rejected_message_is_charged_and_delays_the_restart(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    quota = Quota(starts=TokenBucket(0.001, 1, clock=lambda: 0.0))
    performer = await start("invalid", quota)
    charges: list[float] = []
    monkeypatch.setattr(Quota, "charge_cpu", lambda _, seconds, *_rest: charges.append(seconds))
    assert (await failure(performer, "send", "c1")).reason is Reason.SANDBOX_VIOLATION
    assert sum(charges) > 0
    assert quota.starts.debt_s == pytest.approx(1_000 * STARTS_PER_VIOLATION)
    with pytest.raises(HandlerError, match="was restarting"):
        await act(performer, "pid", timeout_s=0.05)
    assert quota.starts.debt_s == pytest.approx(1_000 * (STARTS_PER_VIOLATION + 1))


@pytest.mark.parametrize("iterations", range(4))
async def test_stopping_a_starting_release_kills_its_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, iterations: int
) -> None:
    folder, spawn = install(tmp_path / "release"), asyncio.create_subprocess_exec
    spawned: list[asyncio.subprocess.Process] = []

    def cancel_after(count: int) -> None:
        if count:
            asyncio.get_running_loop().call_soon(cancel_after, count - 1)
        else:
            job.cancel()

    async def spawn_and_cancel(*command: Any, **options: Any) -> asyncio.subprocess.Process:
        spawned.append(await spawn(*command, **options))
        cancel_after(iterations)
        return spawned[0]

    async def run() -> None:
        async with PythonPerformer.start(
            ["workflow.py"], {}, confinement=Confinement((folder,), directory=folder)
        ):
            await asyncio.Future()

    monkeypatch.setattr(asyncio, "create_subprocess_exec", spawn_and_cancel)
    job = asyncio.create_task(run())
    await asyncio.wait({job})
    assert await asyncio.wait_for(spawned[0].wait(), TIMEOUT_S) == -9


async def test_cancelled_close_still_releases_the_process_and_its_pipes() -> None:
    async with asyncio.TaskGroup() as tasks:
        worker = await start_process([str(HOSTILE)], {}, tasks)
        closing = tasks.create_task(worker.close())
        await asyncio.sleep(0)
        closing.cancel()
        await asyncio.wait({closing})
        assert closing.cancelled()
        assert worker.process.returncode == -9
        assert worker.requests.is_closing()
        assert worker.responses_transport.is_closing()


async def test_huge_pages_are_disabled(start: Start) -> None:
    pid = await act(await start("honest"), "pid")
    assert "THP_enabled:\t0" in await asyncio.to_thread(Path(f"/proc/{pid}/status").read_text)


async def test_rpc_error_of_a_handlers_read_is_withheld(start: Start) -> None:
    error = ChainReadError(Reason.ENDPOINT_REFUSED, "rate limit for mock-key")
    error.__cause__ = ChainError(error.reason, error.detail)
    performer = await start("honest")
    chain = ChainReader(BlockNumber(1), ChainTime(1), AsyncMock(balance=AsyncMock(side_effect=error)))
    with capture_logs() as logs, pytest.raises(HandlerError) as caught:
        await performer.perform(replace(call(performer, "read", 1), chain=chain), TIMEOUT_S)
    assert caught.value.reason is Reason.ENDPOINT_REFUSED
    assert "mock-key" not in caught.value.detail
    assert error.detail in [entry.get("detail") for entry in logs]


FAILING = """
import helper
from hourglass import Context, Workflow
w = Workflow("w")
@w.immediate(operator_set=1, threshold="67%", timeout=60)
async def act(ctx: Context) -> int:
    try:
        helper.parse("private text")
    except ValueError as error:
        return helper.read()
"""
HELPER = """import json, pathlib
def parse(text):
    return json.loads(text)
def read():
    return pathlib.Path(__file__).with_name("missing.csv").read_text()
"""


async def test_a_release_reports_its_own_frames_and_none_of_the_operators_paths(tmp_path: Path) -> None:
    folder = tmp_path / "an operator" / "code"
    folder.mkdir(parents=True)
    (folder / "workflow.py").write_text(FAILING)
    (folder / "helper.py").write_text(HELPER)
    confinement = Confinement((folder,), directory=folder)
    start = partial(
        PythonPerformer.start, [str(folder / "workflow.py")], {}, confinement=confinement, release=bytes(32)
    )
    async with start() as performer:
        with pytest.raises(HandlerError) as failed:
            await performer.perform(call(performer), TIMEOUT_S)
    assert failed.value.frames.splitlines() == [
        "workflow.py, line 8, in act",
        "helper.py, line 3, in parse",
        "JSONDecodeError, which led to:",
        "workflow.py, line 10, in act",
        "helper.py, line 5, in read",
    ]
    assert "'missing.csv'" in failed.value.detail
    assert failed.value.detail.endswith("(helper.py, line 5)")
    (folder / "helper.py").write_text(HELPER + "read()\n")
    with pytest.raises(ExceptionGroup) as unloaded:
        async with start():
            pass
    assert unloaded.group_contains(ConfigError, match="helper.py, line 5")
    assert not unloaded.group_contains(ConfigError, match="an operator")
