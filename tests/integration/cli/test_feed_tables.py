"""Late, missed and drained operator tables on a launched AVS: the table rule, the contracts and the checks agree."""

from collections.abc import Awaitable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from integration.cli.test_avs_slashing import DAY_S, ETHER, OPERATORS, QUORUM, Drill, start_drill, workflow
from support.guides.saved_launches import SavedLaunches

from hourglass.avs.deployment import MANAGER
from hourglass.certificate.digests import definition_hash
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.certificate.table_rule import Remedy, TableFacts, TableFault, judge_table
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.tables.acceptance import LATEST, TableChecker, TableId
from hourglass.checks.contracts import check_contracts
from hourglass.cli.common.network import load_network
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call, read_table_limits
from hourglass.localnet.rehearsal import STRATEGY
from hourglass.operations.feeds import stream_feeds
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, WorkflowId
from hourglass.workflow.streams.latest import StreamFormat, StreamValue

pytestmark = pytest.mark.processes

HOUR_S, REQUIRED = 3_600, 50 * ETHER
STALENESS_S = 12 * DAY_S + 13 * HOUR_S
DEALLOCATION_BLOCKS = 51
STREAM = workflow(
    "continuous", interval="1s", keep="latest", tolerance="1%", sign_definition=True, required_stake=REQUIRED
)
FAULTS = {
    "CertificateStale": TableFault.STALE,
    "TableStale": TableFault.STALE,
    "OldTable": TableFault.REPLACED,
    "TableExpired": TableFault.EXPIRED,
    "RequiredStakeNotMet": TableFault.TOO_LITTLE_STAKE,
    "TableBeforeResume": TableFault.BEFORE_RESUME,
}


async def fault_of(simulation: Awaitable[object]) -> TableFault | None:
    try:
        await simulation
    except RevertedError as error:
        return FAULTS[error.error_name]
    return None


@dataclass
class Service:
    """A stream on a set with 200 ether, with a default feed and one that has the defaults of 0.7.0."""

    drill: Drill
    workflow_id: WorkflowId
    feeds: list[Address] = field(default_factory=list)

    async def deploy_feeds(self, folder: Path) -> None:
        command, owner = self.drill.launch.command, str(self.drill.contracts["timelock"])
        options = "--key", str(folder / "owner.key"), "--network", str(folder / "network.yaml")
        policy = await command("deploy", "policy", "price", "--delay=2d", "--owner", owner, *options)
        deploy = "deploy", "stream-feed", "price", "--policy", policy["policy"], "--connect", *options
        # The CREATE2 factory ignores the sender, so a deployment without --connect is the same as a stranger's.
        unconnected = [word for word in deploy if word != "--connect"]
        with patch.object(stream_feeds, "choose_limits", stream_feeds.earlier_limits):
            planted = await command(*unconnected, "--decimals=2")
        default = await command(*deploy, "--decimals=2")
        assert planted["feed"] != default["feed"] == (await command(*deploy, "--decimals=2"))["feed"]
        await command(*unconnected)  # the new variant of the earlier feed below
        assert await self.grades() == {"passes"}
        with patch.object(stream_feeds, "choose_limits", stream_feeds.earlier_limits):
            earlier = await command(*deploy)
        assert (await command(*deploy))["feed"] == earlier["feed"], "an existing feed keeps its address"
        self.feeds = [Address.parse(deployed["feed"]) for deployed in (default, earlier)]

    async def read(self, timestamp: int = LATEST) -> TableFacts:
        return await TableChecker().read(self.drill.chain, TableId(self.drill.key, timestamp))

    async def publish_table(self) -> Any:
        await self.drill.launch.rehearsal.transport_tables()
        await self.drill.pass_time(5)
        return await self.drill.chain.operator_table(self.drill.key, (await self.read()).timestamp)

    async def age(self, table: Any, age_s: int) -> None:
        """Mine a block in which the table has exactly this age."""
        await self.drill.launch.source.request("evm_mine", table.reference_timestamp + age_s)

    async def remedies(self, table: Any) -> list[Remedy | None]:
        """Compare each feed's response to an honest value with the rule's verdict, and return the rule's remedies."""
        drill, chain, owner = self.drill, self.drill.chain, self.drill.launch.account("owner").address
        facts, latest, found = await self.read(table.reference_timestamp), await self.read(), []
        signed = (5_000).to_bytes(32), definition_hash(STREAM.compile()), StreamFormat.WITH_DEFINITION
        proof = StreamProof(1, 1, owner, 1, 1, 0, StreamValue(facts.as_of, 1, *signed), b"")
        source = StreamSource(chain.chain_id, chain.state_machine, owner, "price", 0, b"", drill.key)
        proof = replace(proof, certificate=drill.certify(table, proof.message_hash(source), OPERATORS))
        for feed in self.feeds:
            verdict = judge_table(facts, await read_table_limits(chain, feed), latest)
            assert verdict.fault is await fault_of(chain.estimate_gas(build_update_call(feed, proof), owner))
            found.append(verdict.remedy)
        return found

    async def can_start(self) -> bool:
        """Compare the state machine's response to a start with the rule's verdict, and return the verdict."""
        latest, owner = await self.read(), self.drill.launch.account("owner").address
        verdict = judge_table(latest, replace(latest.receiver, min_stake=REQUIRED, needed_s=HOUR_S))
        start = self.drill.chain.estimate_gas(ExecuteWorkflow(self.workflow_id, b""), owner)
        assert verdict.fault is await fault_of(start)
        return verdict.is_accepted

    async def grades(self) -> set[str]:
        return {verdict for verdict, _ in await self.drill.check("tables")}

    async def allocate(self, names: tuple[str, ...], ether: int) -> None:
        launch, shares = self.drill.launch, [(self.drill.key, [STRATEGY], [ether * 10**16])]
        manager = launch.rehearsal.addresses.allocation_manager
        for name in names:
            await launch.send(
                launch.account(name), MANAGER, manager, "modifyAllocations", launch.address(name), shares
            )
        await launch.source.request("anvil_mine", hex(DEALLOCATION_BLOCKS))


async def check_late_table(service: Service, table: Any) -> None:
    await service.age(table, 8 * DAY_S + HOUR_S)
    assert await service.remedies(table) == [None, None]
    await service.publish_table()
    assert await service.remedies(table) == [None, Remedy.RENEW]


async def check_missed_table(service: Service, table: Any) -> None:
    await service.age(table, 10 * DAY_S)
    assert await service.remedies(table) == [None, None]
    await service.age(table, 10 * DAY_S + 1)
    assert await service.remedies(table) == [None, Remedy.AWAIT_TABLE]
    assert "fails" in await service.grades()
    for late_s in (0, 1):
        await service.age(table, STALENESS_S - HOUR_S + late_s)
        assert await service.can_start() == (not late_s)
    for late_s, remedy in enumerate((None, Remedy.AWAIT_TABLE)):
        await service.age(table, STALENESS_S + late_s)
        assert await service.remedies(table) == [remedy, Remedy.AWAIT_TABLE]


async def check_resume(service: Service, table: Any) -> None:
    drill, guard = service.drill, service.drill.contracts["guard"]
    await drill.launch.send(drill.launch.account("guardian"), "Guard", guard, "stop")
    await drill.call_as_timelock("Guard", guard, "resume")
    await service.age(table, 7 * DAY_S + HOUR_S)
    assert await service.remedies(table) == [None, None]
    await service.publish_table()
    assert await service.remedies(table) == [Remedy.RENEW] * 2


async def check_lost_stake(service: Service, folder: Path) -> None:
    await service.allocate(QUORUM, 15)
    assert await service.remedies(await service.publish_table()) == [None, Remedy.ADD_STAKE]
    assert await service.can_start()
    assert "fails" in await service.grades()
    doctor = check_contracts(service.drill.chain, load_network(folder / "network.yaml").chain, ())
    assert Reason.REQUIRED_STAKE_NOT_MET in [result.reason async for result in doctor]
    await service.allocate(OPERATORS[3:], 4)
    assert await service.remedies(await service.publish_table()) == [Remedy.ADD_STAKE] * 2
    assert not await service.can_start()


async def test_a_default_feed_lasts_as_long_as_its_stream_and_an_earlier_feed_is_reported(
    launches: SavedLaunches, tmp_path: Path
) -> None:
    async with launches.restore(tmp_path) as launch, start_drill(launch, {"min_stake": "50 ether"}) as drill:
        _, view, table = await drill.start(STREAM)
        service = Service(drill, view.workflow_id)
        await service.deploy_feeds(tmp_path)
        assert await service.grades() == {"passes", "warns"}
        await check_late_table(service, table)
        await check_missed_table(service, await service.publish_table())
        await check_resume(service, await service.publish_table())
        await check_lost_stake(service, tmp_path)
