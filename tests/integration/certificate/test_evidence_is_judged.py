"""An operator that signs twice loses its stake: two signatures, a file and the command, on a real chain."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from support import commands
from support.chain.shared_chain import SharedChain
from support.chain.transactions import transact
from support.waiting import TIMEOUT_S

from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.digests import message_hash
from hourglass.certificate.evidence import Equivocation, Statement, build_statement, member_signing_key
from hourglass.certificate.evidence_file import encode_evidence
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.slots import Slot
from hourglass.chain.calls import ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.equivocation_judge import Judge
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import RevertedError
from hourglass.localnet.deployment import SETUP_GAS, Deployment, DeploymentScript, republish_operator_table
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.testing.chain_under_test import KEYS, MAIN_SET_ID, ONE_PHASE, OPERATORS
from hourglass.workflow.execution.events import WorkflowExecutionStarted, WorkflowRegistered
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, ReferenceTimestamp, Round, Tick

LIAR = 3
"""By index in the operator set."""
ONLY = PhaseIndex(0)
RELEASED_JUDGE = Build("EquivocationJudge", "babd88a9")


@asynccontextmanager
async def network(shared_chain: SharedChain) -> AsyncIterator[tuple[DevelopmentChain, Deployment, EvmChain]]:
    async with shared_chain.as_deployed() as (anvil, deployed):
        config = ChainConfig(
            rpc_url=anvil.rpc_url, chain_id=anvil.chain_id, state_machine=str(deployed.state_machine)
        )
        async with EvmChain.connect(config) as chain:
            yield anvil, deployed, chain


async def started(chain: EvmChain, deployed: Deployment) -> ExecutionId:
    sender = TransactionSender(chain, deployed.admin, timeout_s=TIMEOUT_S)
    (registered,) = (await sender.send(RegisterWorkflow(ONE_PHASE))).events
    assert isinstance(registered.event, WorkflowRegistered)
    receipt = await sender.send(ExecuteWorkflow(registered.event.workflow_id, b"payload"))
    event = receipt.events[0].event
    assert isinstance(event, WorkflowExecutionStarted)
    return event.execution_id


async def equivocation(
    chain: EvmChain, execution: ExecutionId, rounds: tuple[int, int] = (0, 0), tick: int = 0
) -> Equivocation:
    """What whoever has the operator's key twice would do: sign one result with each copy."""
    view = await chain.phase(execution, ONLY)
    assert view is not None
    table = await chain.operator_table(view.operator_set, view.reference_timestamp)
    assert isinstance(table, OperatorTable)
    slot = Slot(
        chain.chain_id, chain.state_machine, execution, ONLY, view.attempt, Tick(tick), Round(rounds[0])
    )
    other = slot._replace(round=Round(rounds[1]))

    def stated(slot: Slot, result: bytes) -> Statement:
        digest = table.digest(message_hash(slot, MAIN_SET_ID, view.inputs_hash, result))
        signature = sign(KEYS[LIAR], digest, default_backend()).to_bytes()
        return build_statement(table, OPERATORS[LIAR], view.inputs_hash, result, signature)

    key = member_signing_key(table, OPERATORS[LIAR])
    statements = stated(slot, b"one"), stated(other, b"other")
    return Equivocation(
        OPERATORS[LIAR], slot, MAIN_SET_ID, key, *statements, None if other == slot else other.round
    )


def write_network(folder: Path, anvil: DevelopmentChain, deployed: Deployment) -> None:
    (folder / "key").write_text(deployed.admin.secret.hex(), "utf-8")
    (folder / "key").chmod(0o600)
    (folder / "network.yaml").write_text(
        f"chain:\n  rpc_url: {anvil.rpc_url}\n  chain_id: {anvil.chain_id}\n"
        f'  state_machine: "{deployed.state_machine}"\nkey:\n  file: key\njudge: "{deployed.judge}"\n',
        "utf-8",
    )


async def test_evidence_file_from_two_signatures_slashes_the_operator(
    tmp_path: Path, shared_chain: SharedChain
) -> None:
    async with network(shared_chain) as (anvil, deployed, chain):
        evidence = await equivocation(chain, await started(chain, deployed))
        (tmp_path / "evidence.json").write_bytes(encode_evidence(evidence))
        write_network(tmp_path, anvil, deployed)

        checked = commands.run("evidence", "verify", "evidence.json", cwd=tmp_path)
        assert checked.returncode == 0, checked.stderr
        assert str(OPERATORS[LIAR]) in checked.stdout

        framed = replace(evidence, operator=OPERATORS[0])
        (tmp_path / "framed.json").write_bytes(encode_evidence(framed))
        judged = commands.run("evidence", "submit", "framed.json", "-n", "network.yaml", cwd=tmp_path)
        assert f"does not belong to {OPERATORS[0]}" in commands.error_message(judged)

        judged = commands.run("evidence", "submit", "evidence.json", "-n", "network.yaml", cwd=tmp_path)
        assert judged.returncode == 0, judged.stderr
        assert "guilty" in judged.stdout
        again = commands.run("evidence", "submit", "evidence.json", "-n", "network.yaml", cwd=tmp_path)
        assert again.returncode == 1, "nobody is judged twice for one slot"

        await republish_operator_table(anvil, deployed, MAIN_SET_ID, {})
        table = await chain.operator_table(MAIN_SET_ID, await chain_timestamp(chain, deployed))
        assert table.index_of(OPERATORS[LIAR]) is None
        assert len(table.operators) == len(OPERATORS) - 1


async def test_two_values_of_a_tick_are_slashed_once_and_only_after_a_commitment(
    shared_chain: SharedChain,
) -> None:
    async with network(shared_chain) as (anvil, deployed, chain):
        judge, sender = (
            Judge(chain, deployed.judge),
            TransactionSender(chain, deployed.admin, timeout_s=TIMEOUT_S),
        )
        earlier = await equivocation(chain, await started(chain, deployed), (1, 2), tick=3)
        await anvil.fund(OPERATORS[LIAR], 10**18)
        await anvil.request("anvil_impersonateAccount", str(OPERATORS[LIAR]))
        commit = {
            "from": str(OPERATORS[LIAR]),
            "to": str(judge.address),
            "data": "0x" + judge.build_commit_call().data.hex(),
        }
        await transact(anvil.rpc, commit)
        await republish_operator_table(anvil, deployed, MAIN_SET_ID, {})
        assert await judge.committed_at(OPERATORS[LIAR]) is not None
        with pytest.raises(RevertedError) as refused:
            await judge.check_key_owner(earlier)
        assert refused.value.error_name == "NotCommitted"

        execution = await started(chain, deployed)
        evidence = await equivocation(chain, execution, (1, 2), tick=3)
        await judge.check_key_owner(evidence)
        assert not await judge.has_judged(evidence)
        await sender.send(judge.build_judge_call(evidence))
        for rounds in ((1, 2), (5, 0), (4, 4)):
            assert await judge.has_judged(await equivocation(chain, execution, rounds, tick=3))
        assert not await judge.has_judged(await equivocation(chain, execution, (1, 2), tick=4))


async def test_released_judge_still_takes_evidence_of_one_slot(
    tmp_path: Path, shared_chain: SharedChain
) -> None:
    async with network(shared_chain) as (anvil, deployed, chain):
        (registrar,) = await chain.view(load_contract("EquivocationJudge"), deployed.judge, "keyRegistrar")
        code = RELEASED_JUDGE.contract.encode_creation_code(
            str(deployed.state_machine), str(registrar), str(deployed.operator_table)
        )
        script = await DeploymentScript.for_account(anvil, deployed.admin)
        released = Judge(chain, script.create("the released judge", code, 12_000_000))
        script.call("OperatorTable", deployed.operator_table, SETUP_GAS, "setJudge", str(released.address))
        await script.run()
        assert await Judge(chain, deployed.judge).supports_cross_round_evidence()
        assert not await released.supports_cross_round_evidence()

        execution = await started(chain, deployed)
        write_network(tmp_path, anvil, replace(deployed, judge=released.address))
        submit = ("evidence", "submit", "evidence.json", "-n", "network.yaml")
        across = await equivocation(chain, execution, (1, 2), tick=3)
        (tmp_path / "evidence.json").write_bytes(encode_evidence(across))
        assert "from an earlier release" in commands.error_message(commands.run(*submit, cwd=tmp_path))
        in_one_slot = await equivocation(chain, execution, (2, 2), tick=3)
        (tmp_path / "evidence.json").write_bytes(encode_evidence(in_one_slot))
        assert "guilty" in commands.run(*submit, cwd=tmp_path).stdout
        assert await released.has_judged(in_one_slot)


async def chain_timestamp(chain: EvmChain, deployed: Deployment) -> ReferenceTimestamp:
    contract = load_contract("OperatorTable")
    where = (str(MAIN_SET_ID.avs), MAIN_SET_ID.number)
    (latest,) = await chain.view(
        contract, Address(deployed.operator_table), "latestReferenceTimestamp", where
    )
    return ReferenceTimestamp(latest)


@pytest.mark.processes
def test_invalid_evidence_is_rejected_without_a_network_request(tmp_path: Path) -> None:
    (tmp_path / "evidence.json").write_text("{}", "utf-8")
    assert "operator" in commands.error_message(
        commands.run("evidence", "verify", "evidence.json", cwd=tmp_path)
    )
    assert "No such file" in commands.error_message(
        commands.run("evidence", "verify", "none.json", cwd=tmp_path)
    )
