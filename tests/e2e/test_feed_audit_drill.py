"""A drill on real nodes: a stolen operator key writes to feeds on two chains, and the aggregator alerts."""

from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from e2e.test_alerts import until_told
from e2e.test_stolen_creator_key import Drill, start_drill
from support.chain.anvil_restarts import save_and_stop
from support.servers.webhook_receiver import TOKEN, Pager, open_pager

from aggregator.extensions.delivery.audit.tick_record import AFTER_START_S
from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import Certificate, certify
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call
from hourglass.keystores.bn254 import read_keystore
from hourglass.localnet.nats_server import free_port
from hourglass.workflow.identifiers import Address

pytestmark = [pytest.mark.network, pytest.mark.timeout(600)]

SOURCE = """
from decimal import Decimal

from hourglass import Context, Workflow, moved_by

oracle = Workflow("oracle")


@oracle.continuous(
    operator_set=1, threshold="66.67%", timeout="1h", interval="1s", keep="latest", sign_definition=True,
    decimals=8, tolerance="1%", deliver_when=moved_by("0.5%", or_older_than="30m"),
)
async def price(ctx: Context) -> Decimal:
    return Decimal(5_001)
"""
UNIT = 10**8
UNCERTIFIED, UNVERIFIED = "HourglassFeedValueUncertified", "HourglassFeedValueUnverified"
INCOMPLETE = "HourglassFeedAuditIncomplete"


async def connect_webhook(drill: Drill, pager: Pager) -> None:
    (aggregator,), token = drill.play.network.aggregators, drill.folder / "token"
    token.touch(mode=0o600)
    token.write_text(TOKEN)
    alerts = {"url": pager.url, "token_file": str(token), "after_s": {UNVERIFIED: 0, INCOMPLETE: 0}}
    file = aggregator.process.log.with_name("config.yaml")
    file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"alerts": alerts}))
    await aggregator.process.kill()
    await aggregator.process.start()


async def wait_for_tick(drill: Drill, tick: int) -> StreamProof:
    """Return the proof of this tick or a later one."""
    proofs: list[StreamProof] = []

    async def is_certified() -> bool:
        shown = await drill.in_project("stream", "oracle", "--once")
        proofs.append(StreamProof.decode(bytes.fromhex(shown["proof"][2:])))
        return proofs[-1].tick >= tick

    await drill.play.until(f"tick {tick}", is_certified)
    return proofs[-1]


async def forge(drill: Drill, index: int, honest: StreamProof, tick: int, price: int) -> str:
    """Sign a price with the only operator's key, send it to a chain's feed, and return the transaction's hash."""
    play, backend = drill.play, default_backend()
    (agent,), key = play.network.agents, play.network.deployment.operator_set_id(1)
    keystore, password = map(agent.process.log.with_name, ("bls-1.json", "password"))
    secret = read_keystore(keystore.read_bytes(), password.read_text().strip(), backend)
    table = await play.chain.operator_table(key, Certificate.decode(honest.certificate).reference_timestamp)
    time, value = honest.signed.time + tick - honest.tick, (price * UNIT).to_bytes(32)
    proof = replace(honest, tick=tick, signed=replace(honest.signed, time=time, value=value))
    origin = play.chain.chain_id, play.chain.state_machine, play.admin.address
    message = proof.message_hash(StreamSource(*origin, "oracle", 0, b"", key))
    signatures = {agent.account.address: sign(secret, table.digest(message), backend)}
    proof = replace(proof, certificate=certify(table, message, signatures, backend).encode())
    call = build_update_call(Address.parse(drill.feeds[index]), proof)
    return "0x" + (await TransactionSender(drill.chains[index], drill.owner).send(call)).tx_hash.hex()


async def test_forged_prices_and_a_lost_endpoint_reach_the_aggregators_webhook(tmp_path: Path) -> None:
    async with open_pager() as pager, start_drill(tmp_path, api_port=await free_port()) as drill:
        play, destination = drill.play, str(drill.chains[1].chain_id)
        await connect_webhook(drill, pager)
        (tmp_path / "project" / "workflow.py").write_text(SOURCE)
        await drill.in_project("release", "publish")
        await drill.deploy_policies()
        # The source chain's feed is pull-only, and the aggregator updates the destination chain's.
        for policy, options in zip(drill.policies, [(), ("--connect", "--chain", destination)], strict=True):
            bounds = "--policy", policy, "--max-change", "10%/1h", "--max-age", "600"
            drill.feeds.append(
                (await drill.run_json("deploy", "stream-feed", "oracle", *bounds, *options))["feed"]
            )
        await drill.execute()

        async def is_updated_after(time: int) -> bool:
            contract, feed = load_contract("GuardedStreamFeed"), Address.parse(drill.feeds[1])
            price, stored_time = await drill.chains[1].view(contract, feed, "stored")
            return price == 5_001 * UNIT and stored_time > time

        await play.until("the first update", lambda: is_updated_after(0))
        first = await wait_for_tick(drill, 1)
        honest = await wait_for_tick(drill, first.tick + AFTER_START_S + 1)
        forged = await forge(drill, 1, honest, honest.tick, 5_400)
        # A reorg may have moved an execution's start, so the node cannot rule out a value for its first tick.
        doubtful = await forge(drill, 0, honest, 1, 5_300)

        for name, severity, transaction, index, price in (
            (UNCERTIFIED, "critical", forged, 1, "5400"),
            (UNVERIFIED, "warning", doubtful, 0, "5300"),
        ):
            alert = await until_told(play, pager, "firing", name, transaction=transaction)
            shown = [alert["labels"][label] for label in ("severity", "chain", "feed", "price")]
            assert shown == [severity, str(drill.chains[index].chain_id), drill.feeds[index], price]
            assert transaction in alert["annotations"]["summary"]
            assert transaction in play.network.aggregators[0].process.log.read_text()
            command = (
                f"evidence signers {transaction} --chain {shown[1]} --feed {shown[2]} --value={price}00000000"
            )
            assert f"`hourglass {command}`" in alert["annotations"]["description"]
        await play.until("the forged price to be overwritten", lambda: is_updated_after(honest.signed.time))

        assert play.network.second is not None
        assert not pager.alerts_named(INCOMPLETE)
        await save_and_stop(play.network.second.anvil, tmp_path / "state.json")
        await until_told(play, pager, "firing", INCOMPLETE, chain=destination, cause="endpoint")
        reported = {
            each["labels"]["transaction"]
            for name in (UNCERTIFIED, UNVERIFIED)
            for _, each in pager.alerts_named(name)
        }
        assert reported == {forged, doubtful}
