"""A keeper harvests the pools that work, through each real forwarder. The tests sign in place of the operators."""

from dataclasses import replace

import pytest
from integration.agent.test_batched_reads import SLOAD, SSTORE, burns
from integration.test_shipped_settings import NAME, Feed, Service, service
from support import samples
from support.waiting import TIMEOUT_S

from agent.performers.port import PerformerCall
from agent.performers.python import PythonPerformer
from agent.reading.chain_reads import ChainReads
from agent.reading.read_point import ReadBlock, ReadPoint
from hourglass import ChainReader
from hourglass.chain.encoding.evm_code import op, push, when
from hourglass.chain.loop_time import loop_time
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.project.contract_addresses import read_addresses, write_addresses
from hourglass.workflow.identifiers import Address, Attempt, ChainTime, PhaseIndex, Tick
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.actions import decode_action
from hourglass.workflow.streams.series import TickValue

__all__ = ["service"]

pytestmark = pytest.mark.usefixtures("cached_reads")

POOLS = {name: Address(bytes([0xD0 + number]) * 20) for number, name in enumerate("ABC")}
PROJECT = """
policies:
  Policy: {delay: 2d}
contracts:
  Forwarder:
    calls: [$A.harvest(), $B.harvest(), $C.harvest()]
"""
WORKFLOW = """
from hourglass import Call, Context, Workflow, contract, contract_address

POOLS = [contract(name, abi="function harvest(); error Paused();") for name in "ABC"]
keeper = Workflow("service", operator_set=1, threshold="66.67%")

{decorator}, deliver_to=contract_address("Forwarder"))
async def harvest(ctx: Context) -> list[Call]:
    return await ctx.chain.omit_failing(pool.harvest() for pool in POOLS * {rounds})
"""
WATCH, RESULT = '@keeper.watch(every="1m"', 'keeper.every("1h")\n@keeper.immediate(timeout="5m"'


class Keeper:
    """The project above, with pools that admit only its forwarder and count their harvests."""

    def __init__(self, service: Service, decorator: str) -> None:
        self.service, self.decorator, self.notes = service, decorator, list[str]()

    async def deploy(self, rounds: int = 1) -> None:
        service = self.service
        (service.folder / "hourglass.yaml").write_text(PROJECT, "utf-8")
        source = WORKFLOW.format(decorator=self.decorator, rounds=rounds)
        (service.folder / "workflow.py").write_text(source, "utf-8")
        write_addresses(service.folder, service.anvil.chain_id, POOLS)
        for pool in POOLS.values():
            await service.anvil.request("anvil_setCode", str(pool), "0x00")
        for line in ("deploy contracts", "workflow register workflow.py"):
            await service.command(line)
        self.forwarder = read_addresses(service.folder, service.anvil.chain_id)["Forwarder"]
        service.contracts[self.forwarder] = "StreamForwarder"

    async def set_pools(self, paused: str, gas: int = 0) -> None:
        admit = when(op("sub", op("caller"), int.from_bytes(self.forwarder)), op("revert", 0, 0))
        pause = op("mstore", 0, int.from_bytes(keccak(b"Paused()")[:4])) + op("revert", 28, 4)
        harvest = burns(gas) + op("add", push(0) + SLOAD, 1) + push(0) + SSTORE
        for name, pool in POOLS.items():
            code = admit + (pause if name in paused else harvest)
            await self.service.anvil.request("anvil_setCode", str(pool), "0x" + code.hex())
        await self.service.world.advance(1)

    async def act(self) -> list[int]:
        """Run the handler in a process of its own, submit its calls, and return each pool's harvests."""
        service, world, is_watch = self.service, self.service.world, self.decorator == WATCH
        execution = samples.EXECUTION if is_watch else await service.execute()
        head, kind = await world.chain.head(), PhaseType.CONTINUOUS if is_watch else PhaseType.IMMEDIATE
        point = ReadPoint(world.chain, ReadBlock(head.number, head.timestamp))
        work = PerformerCall(
            (await service.workflow()).definition_hash,
            *(execution, PhaseIndex(0), "harvest", kind, b"", Attempt(1), Tick(int(is_watch))),
            *(b"", (), None, samples.OPERATORS[0], ChainTime(0)),
            chain=ChainReader(head.number, head.timestamp, ChainReads(point, loop_time() + TIMEOUT_S)),
        )
        environment = {"HOURGLASS_PROJECT_CHAIN": str(service.anvil.chain_id)}
        async with PythonPerformer.start(["workflow.py"], environment) as performer:
            value = await performer.perform(replace(work, report_dropped=self.notes.append), TIMEOUT_S)
        if is_watch:
            await Feed(service, self.forwarder, NAME).act(decode_action(TickValue.decode(value).value))
        else:
            await world.send(await world.build_result_submission(execution, PhaseIndex(0), value))
            await service.command(f"workflow deliver 0x{execution.hex()} harvest")
        head = await world.chain.head()
        return [int.from_bytes(await world.chain.word_at(pool, 0, head)) for pool in POOLS.values()]


@pytest.mark.parametrize("decorator", [WATCH, RESULT], ids=["tick", "result"])
async def test_two_pools_are_harvested_while_the_third_is_paused(service: Service, decorator: str) -> None:
    await (keeper := Keeper(service, decorator)).deploy()
    await keeper.set_pools(paused="B")
    assert await keeper.act() == [1, 0, 1]
    assert keeper.notes == [
        f"Omitted 1 of the calls: harvest() on {POOLS['B']}: the call reverted with Paused()."
    ]


@pytest.mark.parametrize(("decorator", "least"), [(WATCH, 14), (RESULT, 8)], ids=["tick", "result"])
async def test_the_forwarder_makes_a_list_that_was_cut_to_its_gas(
    service: Service, decorator: str, least: int
) -> None:
    await (keeper := Keeper(service, decorator)).deploy(rounds=20)
    await keeper.set_pools(paused="", gas=25_000)
    assert least <= sum(await keeper.act()) < 20


async def test_a_keeper_whose_pools_are_all_paused_certifies_a_call_that_names_the_cause(
    service: Service,
) -> None:
    await (keeper := Keeper(service, WATCH)).deploy()
    await keeper.set_pools(paused="ABC")
    with pytest.raises(RevertedError) as error:
        await keeper.act()
    assert error.value.reason.code == "call_fails"
    assert POOLS["A"] in error.value.data
    assert keccak(b"Paused()")[:4] in error.value.data
