"""Fixtures and hooks for all tests: isolation of process-wide state, and timeouts that scale with PATIENCE."""

import gc
import signal
import sys
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import structlog
from hypothesis import HealthCheck, settings
from support.chain.shared_chain import SharedChain
from support.effort import PATIENCE

from hourglass.chain.endpoints.recursion_limit import preserve_recursion_limit
from hourglass.common.logger import _setup_callbacks
from hourglass.project.contract_addresses import CHAIN, _returned_addresses
from hourglass.secrets.known import KNOWN
from hourglass.testing.chain_under_test import ChainUnderTest

with preserve_recursion_limit():
    import py_ecc as py_ecc

pytest_plugins = ("tiers.resources", "tiers.costs")

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # A shell's background job ignores SIGINT, and so would the processes that tests start and interrupt.
    signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    # Under `nohup`, child processes would inherit the ignored signal. They do not inherit a handler.
    signal.signal(signal.SIGHUP, lambda *_: None)

# The duration of a case depends more on the machine than on the code.
settings.register_profile("any machine", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("any machine")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Keep the collected tests and their imports from the garbage collector, which would scan them again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(10_000)  # With the default of 700, collections take 4 % of a simulation's time.
        gc.enable()


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    usual = float(config.getini("timeout"))
    longest = defaultdict[Path, float](float)
    for item in items:
        marked = item.get_closest_marker("timeout")
        limit = float(marked.args[0]) if marked else usual
        item.add_marker(pytest.mark.timeout(limit * PATIENCE), append=False)
        longest[item.path] = max(longest[item.path], limit)
    if not config.getoption("loadscopereorder"):
        # A long file that starts last leaves the other workers idle. Timeouts estimate which files are long.
        items.sort(key=lambda item: -longest[item.path])


@pytest.fixture(scope="session")
def shared_chain() -> Iterator[SharedChain]:
    """The session's anvil. `async with shared_chain.world() as world` yields the contracts as deployed."""
    with SharedChain.open() as shared:
        yield shared


@pytest.fixture
async def world(shared_chain: SharedChain) -> AsyncIterator[ChainUnderTest]:
    """The deployed contracts on a real chain."""
    async with shared_chain.world() as opened:
        yield opened


@pytest.fixture(autouse=True)
def _reset_logging(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Undo a command's logging setup, whose cached loggers would keep later tests from capturing logs."""
    monkeypatch.setattr("hourglass.common.logger._setup_callbacks", [])
    configure = structlog.configure
    monkeypatch.setattr(
        structlog, "configure", lambda **given: configure(**given | {"cache_logger_on_first_use": False})
    )
    yield
    structlog.reset_defaults()
    # A command that logged nothing has not run its set-up, which would replace a later test's `capture_logs`.
    _setup_callbacks.clear()


@pytest.fixture(scope="session", autouse=True)
def _isolate_trust_settings(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Keep tests from reading or changing the user's own `hourglass trust` settings."""
    with pytest.MonkeyPatch.context() as patched:
        patched.setenv("XDG_CONFIG_HOME", str(tmp_path_factory.mktemp("settings")))
        yield


@pytest.fixture(scope="module", autouse=True)
def _unload_test_projects(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Forget the projects that a file's tests have loaded, whose module names a later file may use too."""
    path, earlier, temporary = [*sys.path], {*sys.modules}, str(tmp_path_factory.getbasetemp())
    yield
    sys.path[:] = [entry for entry in sys.path if entry in path or not entry.startswith(temporary)]
    for name in sys.modules.keys() - earlier:
        if str(getattr(sys.modules[name], "__file__", "")).startswith(temporary):
            del sys.modules[name]
    # A review loads every project whose contracts have been looked up.
    for address, (folder, *_) in [*_returned_addresses.items()]:
        if str(folder).startswith(temporary):
            del _returned_addresses[address]


@pytest.fixture(autouse=True)
def _clear_known_secrets() -> None:
    """Clear the known secrets, which are global to the process."""
    KNOWN.clear()


@pytest.fixture(autouse=True)
def _unset_chain_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    """Unset the variable in which commands record their chain, and restore it after the test."""
    monkeypatch.setenv(CHAIN, "")
    monkeypatch.delenv(CHAIN)
