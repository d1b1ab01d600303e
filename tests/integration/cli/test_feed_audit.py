"""A quorum forges values for real feeds: the aggregator's audit alerts, and the printed command names the signers."""

import re
import shlex
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest
from integration.cli.test_avs_slashing import OPERATORS, PHASE, QUORUM, Drill, restore_drill
from support.guides.saved_launches import SavedLaunches
from support.waiting import TIMEOUT_S

from aggregator.extensions.delivery.audit.feed_logs import READS_PER_BLOCK, FeedLogs
from aggregator.extensions.delivery.audit.findings import Findings
from aggregator.extensions.delivery.audit.job import FeedAuditWork
from aggregator.extensions.delivery.audit.tick_record import Run
from aggregator.extensions.delivery.audit.witness import Witness
from aggregator.extensions.delivery.metrics import audit_metric_families
from aggregator.leader_rotation import LeaderRotation
from aggregator.streams.latest import Streams
from hourglass import Context, Workflow
from hourglass.bls.signatures import default_backend
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import declare_functions
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.delivery.contracts.feed_events import EVENTS, read_identity
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.monitoring.alerts.alert_group import Alert, AlertGroup
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import RULES
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import StreamFormat, StreamValue

pytestmark = pytest.mark.processes

UNIT, PRICE, INTERVAL_S = 10**8, 5_000, 2
FORGERS = OPERATORS[1:]
RELAY, IMPOSTOR = Address(b"\x21" * 20), Address(b"\x22" * 20)
RELAY_CODE = "0x5f5b80351981526020018036116001575f5f6020360360205f5f515af1602157fe5b00"
"""Inverts its calldata, and calls the address in the first word with the rest. Fails if that call does."""
IMPOSTOR_CODE = "0x366004146013576040356020355f355f5fa3005b365f5f3760205f365f73{feed}5afa60205ff3"
"""Answers views as the feed does. Any other call emits its first three words as topics."""
UPDATES = declare_functions("updatePriceFeeds(bytes[])")


async def single(ctx: Context) -> Decimal:
    return Decimal(PRICE)


async def keyed(ctx: Context) -> dict[str, Decimal]:
    return {}


def build_workflow(handler: Any, **options: Any) -> Workflow:
    built, signing = Workflow("price"), {"sign_definition": True} if handler is single else {}
    built.continuous(**PHASE | signing | options, interval=INTERVAL_S, keep="latest", decimals=8)(handler)
    return built


@dataclass
class Oracle:
    """A stream, its feed and the audit of that feed's chain. The test signs in place of the operators."""

    drill: Drill
    chain: EvmChain
    feed: Address
    run: Run
    definition_hash: bytes
    table: Any
    audit: FeedAuditWork
    is_keyed: bool

    @classmethod
    async def launch(cls, drill: Drill, chain: EvmChain, handler: Any) -> Oracle:
        launch, folder = drill.launch, drill.launch.file.parent
        slot, view, table = await drill.start(build_workflow(handler, tolerance="1%"))
        options = ["price", "--key", str(folder / "owner.key"), "--network", str(folder / "network.yaml")]
        options += ["--chain", str(chain.chain_id)] * (chain is not drill.chain)
        rules = "--delay", "60", "--owner", launch.address("arbiter")
        policy = (await launch.command("deploy", "policy", *options, *rules))["policy"]
        kind, bounds = (
            "keyed-feed" if handler is keyed else "stream-feed",
            ("--max-change", "10%/1h", "--max-age", "600"),
        )
        feed = Address.parse(
            (await launch.command("deploy", kind, *options, "--policy", policy, *bounds))["feed"]
        )
        identity = await read_identity(chain, feed)
        assert identity is not None
        run = Run(identity.source, slot.execution_id, 1, view.started_at, view.deadline, INTERVAL_S, 6_667)
        audit = FeedAuditWork(
            turns=LeaderRotation(RELAY),
            source_chain=drill.chain,
            backend=default_backend(),
            logs=FeedLogs(chain, drill.chain.state_machine),
            witness=Witness(Streams(drill.chain, None), tuple),
            named_feeds=tuple,
        )
        await launch.pass_time(120)
        for anvil in launch.rehearsal.chains:
            await anvil.request("anvil_setCode", str(RELAY), RELAY_CODE)
            await anvil.request("anvil_setCode", str(IMPOSTOR), IMPOSTOR_CODE.format(feed=feed.hex()))
            await anvil.mine()
        oracle = cls(drill, chain, feed, run, view.definition_hash, table, audit, handler is keyed)
        for tick in range(1, 41):
            audit.witness.record.add_certified(run, tick, *oracle.value_of(PRICE))
        return oracle

    def value_of(self, price: int) -> tuple[bytes, KeyedTree | None]:
        if not self.is_keyed:
            return (price * UNIT).to_bytes(32, signed=True), None
        tree = KeyedTree.from_mapping({"BTC": (7 * UNIT, 0), "ETH": (price * UNIT, 0)})
        return tree.root, tree

    def prove(self, tick: int, price: int, late_s: int = 0, signed_hash: bytes = b"", **fields: Any) -> bytes:
        drill, (value, tree), owner = self.drill, self.value_of(price), self.run.source.creator
        format = StreamFormat.KEYED if tree else StreamFormat.WITH_DEFINITION
        signed = StreamValue(
            self.run.due_time(tick) + late_s, 1, value, signed_hash or self.definition_hash, format
        )
        proof = replace(StreamProof(1, 1, owner, 1, tick, 0, signed, b"", tree=tree), **fields)
        message = proof.message_hash(StreamSource(*self.run.source[:3], "price", 0, b"", drill.key))
        certificate = drill.certify(self.table, message, QUORUM if price == PRICE else FORGERS)
        # The encoder rejects excess bits, which a feed accepts in these two fields.
        header = proof.version.to_bytes(32) + proof.execution_number.to_bytes(32)
        proof = replace(proof, certificate=certificate, version=0, execution_number=0)
        encoded = (proof.with_keys(tree.keys.ids) if tree else proof).encode()
        start = int.from_bytes(encoded[:32])
        return encoded[:start] + header + encoded[start + 64 :]

    async def send(self, to: Address, data: bytes) -> str:
        sender = TransactionSender(self.chain, self.drill.launch.account("deployer"), timeout_s=TIMEOUT_S)
        return "0x" + (await sender.send(CallContract(to, data))).tx_hash.hex()

    async def update(self, *proofs: bytes, is_hidden: bool = False) -> str:
        data = UPDATES.encode_call("updatePriceFeeds", proofs)
        if is_hidden:
            return await self.send(RELAY, bytes(byte ^ 255 for byte in self.feed.rjust(32, b"\0") + data))
        return await self.send(self.feed, data)

    async def new_alerts(self) -> list[Alert]:
        self.audit.findings = Findings()
        for _ in range(READS_PER_BLOCK + 1):
            await self.audit.poll()
        metrics, groups = (
            MetricHistory(),
            [AlertGroup(rule, {}) for rule in RULES if "FeedValue" in rule.name],
        )
        metrics.update(list(audit_metric_families([self.audit])), 0)
        for group in groups:
            group.evaluate(metrics, lambda *_: None)
        return [alert for group in groups for alert in group.alerts.values()]

    async def expose(self, transaction: str, price: int, *options: str, key: str | None = None) -> Any:
        """Require a critical alert for this transaction, and run the command in it."""
        (alert,) = await self.new_alerts()
        assert alert.is_firing
        shown = [alert.labels[name] for name in ("severity", "chain", "feed", "transaction", "price")]
        assert shown == ["critical", str(self.chain.chain_id), str(self.feed), transaction, str(price)]
        (command,) = re.findall(r"`hourglass evidence (.+?)`", alert.annotations["description"])
        answer = await self.drill.evidence(*shlex.split(command), *options, key=key)
        assert [row["operator"] for row in answer["signers"]] == self.drill.addresses(FORGERS)
        assert answer["decoded value"] == f"{alert.labels['key']}: " * self.is_keyed + str(price)
        return answer

    async def judge(self, proof: bytes) -> tuple[str, bool]:
        named = "--workflow", "price", "--creator", str(self.run.source.creator)
        answer = await self.drill.evidence("signers", self.drill.write("proof", proof.hex().encode()), *named)
        assert answer.get("decimals") == (None if answer["kind"] == "unregistered tick" else 8)
        return answer["kind"], answer["slashable if false"]


@pytest.fixture
async def drill(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Drill]:
    async with restore_drill(launches, tmp_path, has_destination=True) as started:
        yield started


async def test_price_forgers_are_detected_and_stay_slashable_whatever_tick_they_choose(drill: Drill) -> None:
    oracle = await Oracle.launch(drill, drill.chain, single)
    prove, update = oracle.prove, oracle.update
    await update(prove(10, PRICE))
    fake = next(iter(EVENTS)) + (1).to_bytes(32) + oracle.run.due_time(10).to_bytes(32)
    await oracle.send(IMPOSTOR, fake + prove(10, PRICE))
    assert (await oracle.new_alerts(), oracle.audit.unchecked) == ([], 1)

    # Version 2 has no tolerance. No policy trusts it, and it is registered only after the offence.
    overwritten = await update(prove(11, 5_400, version=2), prove(12, PRICE))
    _, lax, _ = await drill.start(build_workflow(single))
    ruled = await oracle.expose(overwritten, 5_400, "--accuse", "-y", key="arbiter")
    assert [row["ruling"] for row in ruled["signers"]] == ["pending"] * 3
    assert await oracle.judge(prove(11, 5_400, version=2)) == ("stream tick", True)
    assert await oracle.judge(prove(11, 5_400, version=2, signed_hash=lax.definition_hash)) == (
        "stream tick",
        False,
    )
    assert await oracle.judge(prove(11, 5_400, version=2, signed_hash=b"\x01" * 32)) == (
        "unregistered tick",
        True,
    )

    invented = {
        "version": 2**200,
        "execution_number": 2**255,
        "attempt": 0,
        "round": 2**32 - 1,
        "initiator": RELAY,
    }
    for price, proof, is_hidden in (
        (5_401, prove(13, 5_401, **invented), False),
        (5_402, prove(14, 5_402, late_s=1), True),
        (-1, prove(15, -1), False),  # halts the feed
    ):
        assert (await oracle.expose(await update(proof, is_hidden=is_hidden), price))["slashable if false"]

    # The second proof is only a head, whose offset points back into the padding of the first.
    body = prove(16, 5_403)[64:]
    backwards = (-len(body) - 32).to_bytes(32, signed=True) + oracle.definition_hash
    await oracle.expose(await update(prove(10, PRICE) + body, backwards), 5_403)

    # A reorg replaces a block that the audit has read.
    snapshot = await drill.launch.source.request("evm_snapshot")
    await update(prove(17, PRICE))
    await oracle.audit.poll()
    await drill.launch.source.request("evm_revert", snapshot)
    await oracle.expose(await update(prove(17, 5_404)), 5_404)

    # Without a trace, the event of a feed that a workflow names still counts.
    oracle.audit.named_feeds = lambda: [oracle.feed]
    hidden = await update(prove(18, 5_405), is_hidden=True)
    with patch.object(oracle.chain, "calls_of", AsyncMock(return_value=[])):
        await oracle.expose(hidden, 5_405)

    # Prices that look true must not take the false price's place in the alert.
    await oracle.expose(await update(prove(19, PRICE + 1), prove(20, 5_407), prove(21, PRICE - 1)), 5_407)

    await update(prove(45, PRICE))  # a tick that the node missed
    assert [alert.labels["severity"] for alert in await oracle.new_alerts()] == ["warning"]

    # A value from the future is judged once its tick has been certified.
    tick = ((await oracle.chain.head()).timestamp + 58 - oracle.run.started_at) // INTERVAL_S
    early = await update(prove(tick, 5_406))
    await oracle.audit.poll()
    await oracle.audit.poll()
    oracle.audit.witness.record.add_certified(oracle.run, tick, *oracle.value_of(PRICE))
    await oracle.expose(early, 5_406)
    with pytest.raises(ConfigError, match="is no stream feed"):
        await drill.evidence("signers", early, "--feed", str(drill.chain.state_machine))


async def test_forged_key_in_a_destination_chain_pull_feed_is_detected(drill: Drill) -> None:
    (config,) = load_network(drill.launch.file.with_name("network.yaml")).chains
    async with open_remote_deliveries(config.to_chain_config()) as remote:
        oracle = await Oracle.launch(drill, remote.chain, keyed)
        await oracle.update(oracle.prove(10, PRICE))
        assert await oracle.new_alerts() == []
        forged = await oracle.update(
            oracle.prove(11, 5_400, version=9), oracle.prove(12, PRICE), is_hidden=True
        )
        assert (await oracle.expose(forged, 5_400))["kind"] == "keyed tick"
        assert await oracle.judge(oracle.prove(11, 1, signed_hash=b"\x01" * 32)) == (
            "unregistered tick",
            True,
        )

        # A made-up value beside an honest certificate must not appear as signed.
        framing = oracle.prove(12, PRICE).replace((PRICE * UNIT).to_bytes(32), (666 * UNIT).to_bytes(32))
        place = "--chain", str(config.chain_id), "--feed", str(oracle.feed)
        answer = await drill.evidence("signers", drill.write("proof", framing.hex().encode()), *place)
        assert answer["decoded value"].split(": ")[1:] == ["7"]

        async def refuse_wide_queries(query: Any, convert: Any, read: Any = remote.chain.logs) -> Any:
            if "address" not in query:
                raise ChainError(Reason.ENDPOINT_REFUSED, "Specify an address.")
            return await read(query, convert)

        # An endpoint refuses a block with too many events, which any contract can emit.
        await oracle.send(IMPOSTOR, next(iter(EVENTS)) + bytes(64))
        assert await oracle.new_alerts() == []
        flooded = (await remote.chain.head()).number + 1

        async def refuse_flood(query: Any, convert: Any, read: Any = remote.chain.logs) -> Any:
            has_block = int(query["fromBlock"], 16) <= flooded <= int(query["toBlock"], 16)
            if has_block and str(IMPOSTOR) in query.get("address", [str(IMPOSTOR)]):
                raise ChainError(Reason.ENDPOINT_REFUSED, "The query returned more than 10000 results.")
            return await read(query, convert)

        with patch.object(remote.chain, "logs", refuse_flood):
            await oracle.expose(await oracle.update(oracle.prove(13, 5_401)), 5_401)
        with (
            patch.object(remote.chain, "logs", AsyncMock(side_effect=ChainError(Reason.ENDPOINT_REFUSED))),
            pytest.raises(ChainError),
        ):
            await oracle.audit.poll()

        halting = await oracle.update(oracle.prove(14, 1))
        with (
            patch.object(remote.chain, "logs", AsyncMock(side_effect=ChainError(Reason.CHAIN_UNREACHABLE))),
            pytest.raises(ChainError),
        ):
            await oracle.audit.poll()
        assert oracle.audit.gaps()["endpoint"]
        with patch.object(remote.chain, "logs", refuse_wide_queries):
            await oracle.expose(halting, 1)
        assert oracle.audit.gaps() == {"endpoint": False, "discovery": True, "overload": False}
