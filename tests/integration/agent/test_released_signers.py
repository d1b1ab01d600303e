"""Signers of earlier releases, run from their own code: they sign conflicting results across rounds when asked.

That is why the judge convicts across rounds only after a commitment, and why a committed agent must not use them.
"""

import asyncio
import json
import os
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

import pytest
from support import samples
from support.released_code import released_python, unpack_release
from support.waiting import TIMEOUT_S

from agent.signer.client import RemoteSigner
from agent.signer.config import RemoteSignerConfig
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.runtime.process_group import child_process_group
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import ChainTime, Round, Tick

pytestmark = pytest.mark.processes


ROOT = Path(__file__).parents[3]
TICK_CONFLICT, PHASE_CONFLICT = (3, (0, 1)), (0, (FIRST_SPECULATIVE_ROUND, 0))
SIGNED_BY_RELEASE = {
    "570094b8": {TICK_CONFLICT, PHASE_CONFLICT},
    "babd88a9": {TICK_CONFLICT, PHASE_CONFLICT},
    "f1ac5e8d": {PHASE_CONFLICT},
}
REJECTED_SETTINGS = """
from pydantic import ValidationError
from agent.config import AgentConfig
try:
    AgentConfig.model_validate({"committed_to_judge": True})
except ValidationError as error:
    print([problem["loc"][0] for problem in error.errors() if problem["type"] == "extra_forbidden"])
"""
# This program runs in the released tree, so it must keep the names of that release and of its test helpers.
SPECULATING_AGENT = """
import sys
sys.path[:0] = ["tests", "tests/unit/agent"]
import samples
from duty_driver import Operator
from test_duty_ahead import AHEAD, BEGAN, LATER, foretold, started
from agent.journal.memory import MemoryJournal
from agent.signer.signer import Signer

def signer(vouched_at):
    made = Signer(MemoryJournal(), samples.operator_keys(0))
    made.vouch(vouched_at, 0)
    return made

def agent(signer, view, result):
    return Operator(view, work=result, attest=signer.attest, recall=signer.recall)

def show(*agents):
    print([(signed.slot.round, signed.result) for agent in agents for signed in agent.published])

# The journal is lost between the speculative request and the phase's start.
first, second = agent(signer(BEGAN - 1), foretold(), b"a"), agent(signer(BEGAN + 10), started(), b"b")
first.hears(AHEAD)
second.hears(LATER)
show(first, second)

# A second duty for the slot (after an eviction, or in a standby agent) read the journal before the first one signed.
shared = signer(BEGAN - 1)
first, second = agent(shared, foretold(), b"a"), agent(shared, started(), b"b")
second.outcomes["recall"] = shared.recall(samples.OBSERVATION_SLOT)
first.hears(AHEAD)
second.hears(LATER)
show(first, second)
"""


def unpack(commit: str, folder: Path) -> Path:
    return unpack_release(commit, folder, also=("tests",))


@asynccontextmanager
async def signer_process(code: Path, folder: Path) -> AsyncIterator[RemoteSignerConfig]:
    """Run `hourglass signer serve` from the sources in `code`."""
    for name, secret in (("operator.key", samples.SECRETS[0]), ("set.key", samples.SECRETS[1])):
        (folder / name).write_text(secret.hex(), "utf-8")
        (folder / name).chmod(0o600)
    operator_set = {"avs": str(samples.SET.avs), "number": samples.SET.number}
    settings = {
        "listen": {"socket": str(folder / "signer.sock")},
        "chain_id": samples.CHAIN_ID,
        "state_machine": str(samples.MACHINE),
        "operator_key": {"file": str(folder / "operator.key")},
        "journal": str(folder / "journal"),
        "key_locks": str(folder),
        "operator_sets": [operator_set | {"ecdsa_key": {"file": str(folder / "set.key")}}],
    }
    (folder / "signer.yaml").write_text(json.dumps(settings), "utf-8")
    process = await asyncio.create_subprocess_exec(
        sys.executable if code == ROOT else released_python(),
        *("-m", "hourglass.cli", "signer", "serve", "--config", str(folder / "signer.yaml")),
        cwd=code,
        env={**os.environ, "PYTHONPATH": str(code)},
        stdout=subprocess.PIPE,
        process_group=child_process_group(),
    )
    try:
        assert process.stdout is not None
        async with asyncio.timeout(TIMEOUT_S):
            assert (await process.stdout.readline()).startswith(b"ready")
        yield RemoteSignerConfig(operator=str(samples.OPERATORS[0]), socket=folder / "signer.sock")
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


def conflicts_signed(signer: RemoteSigner) -> set[tuple[int, tuple[int, int]]]:
    def sign(result: bytes, tick: int, round: int) -> None:
        slot = samples.SLOT._replace(tick=Tick(tick), round=Round(round))
        signer.attest(samples.unsigned(result, slot=slot, ecdsa_domain=bytes(32)))

    signer.check_freshness(ChainTime(samples.STARTED_AT - 1), 0)
    signed = set()
    for tick, rounds in (TICK_CONFLICT, PHASE_CONFLICT):
        sign(b"one", tick, rounds[0])
        try:
            sign(b"other", tick, rounds[1])
        except SignerError:
            continue
        signed.add((tick, rounds))
    return signed


@pytest.mark.parametrize("release", SIGNED_BY_RELEASE)
async def test_released_signer_signs_conflicts_and_cannot_serve_a_committed_operator(
    release: str, tmp_path: Path
) -> None:
    code = unpack(release, tmp_path)
    async with signer_process(code, tmp_path) as config:
        with RemoteSigner.open(config) as signer:
            assert conflicts_signed(signer) == SIGNED_BY_RELEASE[release]
        with pytest.raises(SignerError, match="earlier release") as refused, RemoteSigner.open(config, True):
            pass
        assert refused.value.reason is Reason.SIGNER_REFUSED
    rejected = await asyncio.to_thread(
        subprocess.check_output, [released_python(), "-c", REJECTED_SETTINGS], cwd=code, text=True
    )
    assert rejected.strip() == "['committed_to_judge']"


@pytest.mark.parametrize("release", ["babd88a9", "f1ac5e8d"])
async def test_current_signer_keeps_the_settings_and_the_signatures_of_a_release(
    release: str, tmp_path: Path
) -> None:
    """For the other releases, e2e/test_update.py shows this on a network."""
    first, other = (samples.unsigned(result, ecdsa_domain=bytes(32)) for result in (b"one", b"other"))
    async with signer_process(unpack(release, tmp_path), tmp_path) as config:
        with RemoteSigner.open(config) as signer:
            signer.check_freshness(ChainTime(samples.STARTED_AT - 1), 0)
            signed = signer.attest(first)
    async with signer_process(ROOT, tmp_path) as config:
        with RemoteSigner.open(config) as signer:
            signer.check_freshness(ChainTime(samples.STARTED_AT), 0)
            with pytest.raises(SignerError) as rejected:
                signer.attest(other)
            assert rejected.value.reason is Reason.WOULD_EQUIVOCATE
            assert signer.attest(first) == signed


def test_released_agent_signs_two_results_of_a_handler_that_is_not_deterministic(tmp_path: Path) -> None:
    code = unpack("f1ac5e8d", tmp_path)
    signed = subprocess.check_output([released_python(), "-c", SPECULATING_AGENT], cwd=code, text=True)
    assert signed.splitlines() == [str([(FIRST_SPECULATIVE_ROUND, b"a"), (0, b"b")])] * 2


async def test_current_signer_signs_no_conflict_and_a_downgrade_stops_signing(tmp_path: Path) -> None:
    released = unpack("f1ac5e8d", tmp_path)
    with ExitStack() as stack:
        async with signer_process(ROOT, tmp_path) as config:
            signer = stack.enter_context(RemoteSigner.open(config, is_committed=True))
            assert conflicts_signed(signer) == set()
        async with signer_process(released, tmp_path):
            with pytest.raises(SignerError, match="earlier release"):
                signer.attest(samples.unsigned(b"other", ecdsa_domain=bytes(32)))
