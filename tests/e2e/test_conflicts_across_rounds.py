"""From a commitment and two signatures on the bus to lost stake, with real processes and a real chain."""

import asyncio
import json
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import yaml
from support import commands, samples
from support.nodes.local_network_driver import LocalNetworkDriver, Start

from agent.config import AgentConfig
from agent.signer.keys import open_keys
from agent.signer.signer import Signer
from hourglass.bls.signatures import default_backend
from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.certificate.slots import Slot
from hourglass.localnet.deployment import republish_operator_table
from hourglass.localnet.local_network import LocalNode
from hourglass.settings.loading import load_settings
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex, Round, Tick
from messages.subjects import subject_of
from messages.wire import encode

pytestmark = pytest.mark.network


PHASE = PhaseIndex(1)


def settings_file(play: LocalNetworkDriver, agent: LocalNode) -> Path:
    return play.network.folder / agent.name / "config.yaml"


async def double_sign(play: LocalNetworkDriver, agent: LocalNode, execution: ExecutionId) -> None:
    """Publish the true result in round 0 and a lie in the speculative round, each signed with a journal of its own."""
    view, chain = await play.phase(execution, PHASE), play.chain
    slot = Slot(chain.chain_id, chain.state_machine, execution, PHASE, view.attempt, Tick(0), Round(0))
    pinned = {name: getattr(view, name) for name in ("operator_set", "inputs_hash", "reference_timestamp")}
    async with (
        open_keys(load_settings(settings_file(play, agent), AgentConfig), default_backend()) as keys,
        NatsBus.connect(BusConfig(url=play.network.nats.url)) as bus,
    ):
        for round, result in ((Round(0), view.result), (FIRST_SPECULATIVE_ROUND, b"a lie")):
            unsigned = samples.unsigned(result, slot=slot._replace(round=round), **pinned)
            attestation = Signer(MemoryJournal(), keys).attest(unsigned)
            await bus.publish(str(subject_of(attestation)), encode(attestation))


async def test_cross_round_equivocation_is_slashed_only_for_a_committed_operator(
    start: Start, workflows: Path, tmp_path: Path
) -> None:
    spec = f"{workflows / 'in_a_row.py'}:row"
    play = await start(spec, weights=(800, 120, 80))
    network, operator_set = play.network, play.network.deployment.operator_set_id(1)
    cheater, uncommitted = network.agents[1:]

    async def run(*words: str) -> Any:
        return await asyncio.to_thread(
            commands.Shell(tmp_path, network.network_file).run, *words, "-n", str(network.network_file)
        )

    settings, key = settings_file(play, cheater), tmp_path / "operator.key"
    key.write_text(cheater.account.secret.hex(), "utf-8")
    key.chmod(0o600)
    commit = ("evidence", "commit", "--config", str(settings), "--yes")
    assert "lack `committed_to_judge: true`" in commands.error_message(await run(*commit, "--key", str(key)))
    changed = yaml.safe_load(settings.read_text("utf-8")) | {"committed_to_judge": True}
    settings.write_text(yaml.safe_dump(changed), "utf-8")
    await cheater.process.stop()
    await cheater.process.start()
    assert f"the agent's operator is {cheater.account.address}" in commands.error_message(await run(*commit))
    await network.anvil.fund(cheater.account.address, 10**18)
    committed = await run(*commit, "--key", str(key))
    assert committed.returncode == 0, committed.stderr
    await republish_operator_table(network.anvil, network.deployment, operator_set, {})

    async def slashable() -> dict[str, bool]:
        listed = await run(
            "evidence", "commitments", f"{operator_set.avs}/{operator_set.number}", "-o", "json"
        )
        assert listed.returncode == 1, "some have not committed"
        return {network.operator_name(row["operator"]): row["slashable"] for row in json.loads(listed.stdout)}

    assert await slashable() == {agent.name: agent is cheater for agent in network.agents}

    execution = await play.execute(spec, b"four")
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    for agent in (uncommitted, cheater):
        await double_sign(play, agent, execution)

    async def is_named() -> bool:
        return (await play.reasons(execution, PHASE)).get(cheater.name) == "conflicting"

    await play.until("the conflict in the phase's status", is_named)
    why = await run("why", "0x" + execution.hex(), str(PHASE))
    assert f"{cheater.name} (12.0 %) signed two different values" in " ".join(why.stdout.split()), why.stdout
    async with aiohttp.request("GET", f"{network.api_url}/evidence") as response:
        (evidence,) = await response.json()
    assert evidence["operator"] == str(cheater.account.address)

    (tmp_path / "evidence.json").write_text(json.dumps(evidence), "utf-8")
    judged = await run("evidence", "submit", "evidence.json")
    assert "guilty" in judged.stdout, judged.stderr
    await republish_operator_table(network.anvil, network.deployment, operator_set, {})
    assert set(await slashable()) == {agent.name for agent in network.agents} - {cheater.name}
