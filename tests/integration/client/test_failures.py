"""What a program hears of executions that give no result."""

from collections.abc import AsyncIterator

import pytest
from support.chain.backends import ChainUnderTest
from support.projects.client_programs import TIMEOUT_S, agree, certify, client_of, oracle, update, url_of
from support.servers.faulty_endpoint import faulty_endpoint
from web3._utils.http_session_manager import HTTPSessionManager

from hourglass import Context, NoResultError, Workflow
from hourglass.chain.calls import CheckPhaseTimeout
from hourglass.client import Client, Execution
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, ConfigError, ExecutionError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import SET
from hourglass.workflow.encoding.value_codecs import INT

careful = Workflow("careful")


@careful.immediate(operator_set=SET, threshold="66.67%", timeout=TIMEOUT_S, on_failure="second")
async def first(ctx: Context) -> int:
    return 1


@careful.immediate(operator_set=SET, threshold="66.67%", timeout=TIMEOUT_S)
async def second(ctx: Context) -> int:
    return 2


@careful.immediate(operator_set=SET, threshold="66.67%", timeout=TIMEOUT_S, on_failure="continue")
async def optional(ctx: Context) -> int:
    return 3


@pytest.fixture
async def client(world: ChainUnderTest) -> AsyncIterator[Client]:
    async with client_of(world) as opened:
        yield opened


async def started(client: Client, workflow: Workflow = oracle) -> Execution:
    await client.register(workflow)
    return await client.execute(workflow)


async def test_a_failed_execution_raises_with_the_sentence_of_why(
    world: ChainUnderTest, client: Client
) -> None:
    execution = await started(client)
    await world.advance(TIMEOUT_S + 1)
    await world.send(CheckPhaseTimeout(execution.id, agree.index))
    with pytest.raises(ExecutionError) as failed:
        await execution.result(update)
    assert failed.value.reason is Reason.FORGOTTEN
    assert failed.value.detail.startswith("Phase 0 (agree) timed out; the cause is unknown")
    assert failed.value.detail == await execution.why()
    assert (await execution.ended()).name == "FAILED"


async def test_a_cancelled_execution_raises(client: Client) -> None:
    execution = await started(client)
    await execution.cancel()
    with pytest.raises(ExecutionError, match="was cancelled by its initiator"):
        await execution.result(agree)


async def test_timeout_error_names_the_stalled_cause(client: Client) -> None:
    execution = await started(client)
    with pytest.raises(TimeoutError, match=r"Phase 0 \(agree\) is open"):
        await execution.result(agree, timeout_s=0.2)


async def test_a_fallbacks_result_counts_and_a_phase_may_end_without(
    world: ChainUnderTest, client: Client
) -> None:
    execution = await started(client, careful)
    await world.advance(TIMEOUT_S + 1)
    await world.send(CheckPhaseTimeout(execution.id, first.index))
    await world.send(CheckPhaseTimeout(execution.id, optional.index))
    await world.send(await world.build_result_submission(execution.id, second.index, INT.encode(2)))
    assert await execution.result(first) == 2
    with pytest.raises(NoResultError, match="'optional'"):
        await execution.result(optional)


async def test_a_phase_of_another_workflow_or_version_is_rejected(
    client: Client, world: ChainUnderTest
) -> None:
    execution = await started(client)
    with pytest.raises(ConfigError, match="'first' is not a phase of 'oracle'"):
        await execution.result(first)
    moved = oracle.with_operator_sets({SET: 2})
    with pytest.raises(ConfigError, match="runs a different version"):
        await client.execution(moved, str(execution)).result(moved.phases[0])
    await certify(world, execution)
    assert await execution.result(agree) == 4_998


@pytest.mark.parametrize("rpc", ["ftp://127.0.0.1", "127.0.0.1:8545"])
async def test_an_endpoint_of_no_known_kind_is_rejected(world: ChainUnderTest, rpc: str) -> None:
    with pytest.raises(ConfigError, match="not a valid endpoint"):
        await client_of(world, rpc).__aenter__()


async def test_an_address_without_a_state_machine_is_rejected(world: ChainUnderTest) -> None:
    with pytest.raises(ChainError) as refused:
        await Client(url_of(world), "0x" + "12" * 20).__aenter__()
    assert refused.value.reason is Reason.CONTRACT_MISSING


async def test_without_an_account_a_client_reads_only(world: ChainUnderTest) -> None:
    async with client_of(world, account=None) as client:
        with pytest.raises(ConfigError, match="read-only"):
            await client.register(oracle)
        with pytest.raises(ConfigError) as unusable:
            await client_of(world, account="0x1234").__aenter__()
    assert unusable.value.reason is Reason.KEY_UNUSABLE


async def test_a_lock_that_web3_has_left_locked_stops_no_program(world: ChainUnderTest) -> None:
    """All its HTTP providers share it, and a request that is cancelled at the wrong moment never lets go of it."""
    with HTTPSessionManager._lock:
        async with client_of(world) as client:
            await client.register(oracle)


async def test_a_phase_as_of_an_earlier_block_than_its_execution_is_read_again(world: ChainUnderTest) -> None:
    """anvil answers so while it mines a block."""
    async with faulty_endpoint(url_of(world)) as endpoint, client_of(world, endpoint.url) as client:
        await client.register(oracle)
        execution = await client.execute(oracle)
        before = hex(await client.w3.eth.block_number)
        await certify(world, execution)
        get_phase = "0x" + keccak(b"getPhase(bytes32,uint32)")[:4].hex()
        endpoint.block_overrides = {get_phase: before}
        assert await execution.result(agree) == 4_998
        assert not endpoint.block_overrides, "it was asked twice"
