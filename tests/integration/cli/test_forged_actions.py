"""An arbiter rules on a forged action from its transaction. The test signs in place of the operators."""

from dataclasses import replace
from pathlib import Path

import pytest
from integration.cli.test_avs_slashing import start_drill
from integration.cli.test_feed_audit import FORGERS
from support.guides.avs_launch import start_launch

from hourglass import Call, Context, Workflow
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import MAX_TABLE_AGE_S
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.actions import Action, encode_action
from hourglass.workflow.streams.latest import StreamFormat, StreamValue

pytestmark = pytest.mark.processes

TARGET = Address(b"\x71" * 20)
keeper = Workflow("keeper", operator_set=1, threshold="66.67%")


@keeper.watch(every="1m", deliver_to=Address(b"\x72" * 20))
async def upkeep(ctx: Context) -> Call | None:
    return None


async def test_the_signers_of_a_forged_action_are_accused_with_its_calls_and_block(tmp_path: Path) -> None:
    async with start_launch(tmp_path) as launch, start_drill(launch, {}) as drill:
        chain, sender, folder = drill.chain, drill.sender("deployer"), launch.file.parent
        _, view, table = await drill.start(keeper)
        options = "--key", str(folder / "owner.key"), "--network", str(folder / "network.yaml")
        rules = "--delay", "60", "--owner", launch.address("arbiter")
        policy = (await launch.command("deploy", "policy", "keeper", *options, *rules))["policy"]
        creator, (verifier,) = (
            launch.account("owner").address,
            await chain.view(chain.machine, chain.state_machine, "verifier"),
        )
        stream = chain.chain_id, chain.state_machine, creator, keccak(b"keeper"), 0, keccak(b"")
        source = *stream, (drill.key.avs, 1), verifier, False, 6_667, MAX_TABLE_AGE_S
        call = Call(TARGET, b"\x01\x02\x03\x04" + b"\x05" * 2_000)
        code = load_contract("StreamForwarder").encode_creation_code(
            source, (1, MAX_TABLE_AGE_S), policy, 120, [(TARGET, call.data[:4])]
        )
        await deploy_if_missing(chain, sender, code)
        await launch.source.request("anvil_setCode", str(TARGET), "0x00")
        forwarder = compute_create2_address(code)
        naming = "setConsumer", view.workflow_id, 0, forwarder, 100_000
        await launch.send(launch.account("owner"), "Deliveries", drill.contracts["deliveries"], *naming)
        # `avs check` counts the signers' stake as slashable only if no forged action would be excused.
        ((_, seen),) = await drill.check("value at risk")
        assert "quorum 66.67 " in seen
        assert [status for status, _ in await drill.check("consumers")] == ["passes"]
        observed = await chain.head()
        await drill.pass_time(120)

        value = encode_action(Action((call,), forwarder, observed.number, observed.hash, 100_000))
        signed = StreamValue(
            view.started_at + 120, 1, value, view.definition_hash, StreamFormat.WITH_DEFINITION
        )
        proof = StreamProof(1, 1, creator, 1, 3, 0, signed, b"")
        message = proof.message_hash(StreamSource(*stream[:3], "keeper", 0, b"", drill.key))
        proof = replace(proof, certificate=drill.certify(table, message, FORGERS))
        transaction = "0x" + (await sender.send(build_update_call(forwarder, proof))).tx_hash.hex()

        named = await drill.evidence(
            "signers", transaction, "--workflow", "keeper", "--creator", str(creator)
        )
        ruled = await drill.evidence(
            "signers", transaction, "--feed", str(forwarder), "--accuse", "-y", key="arbiter"
        )
        for answer in (named, ruled):
            assert (answer["calls"], answer["forwarder"]) == (f"{TARGET} 0x{call.data.hex()}", str(forwarder))
            assert answer["claimed block hash"] == answer["block hash"] == "0x" + observed.hash.hex()
            assert "decoded value" not in answer
        assert [(row["operator"], row["ruling"]) for row in ruled["signers"]] == [
            (operator, "pending") for operator in drill.addresses(FORGERS)
        ]
