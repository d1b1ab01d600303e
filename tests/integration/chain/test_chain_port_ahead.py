"""What the port promises of phases that have not started: asked of the twin and of a real chain alike."""

import pytest
from support.chain.backends import ChainUnderTest
from support.chain.shared_chain import SharedChain, evm

from agent.reading.slot_reader import SlotReader
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.calls import SubmitPhaseResult
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.endpoint_health import Endpoint
from hourglass.chain.endpoints.pool import EndpointPool
from hourglass.chain.reading.state_reader import StateReader
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, SECOND, TWO_PHASES
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import ExecutionId

SAME = "attempt", "operator_set", "inputs_hash", "reference_timestamp", "consensus_threshold", "aggregators"


def _as_told(one: SubmitPhaseResult) -> PhaseCertificate:
    return PhaseCertificate(one.phase_index, one.round, one.result, one.certificate.encode())


async def test_a_certificate_foretells_how_the_next_phase_will_start(world: ChainUnderTest) -> None:
    execution = await world.register_and_execute(TWO_PHASES)
    call = await world.build_result_submission(execution, FIRST, b"agreed")
    views = await world.chain.simulate_phases_after_results(execution, (_as_told(call),), (FIRST, SECOND))
    assert views is not None
    first, second = views
    assert (first.status, first.result, second.status) == (
        PhaseStatus.COMPLETED,
        b"agreed",
        PhaseStatus.ACTIVE,
    )
    assert (await world.view(execution, SECOND)).status is PhaseStatus.PENDING, "nothing was sent"

    await world.send(call)
    real = await world.view(execution, SECOND)
    assert [getattr(second, name) for name in SAME] == [getattr(real, name) for name in SAME]
    again = await world.chain.simulate_phases_after_results(execution, (_as_told(call),), (SECOND,))
    assert again is not None
    assert again[0].status is PhaseStatus.ACTIVE, "what is mined already is refused, and changes nothing"


async def test_invalid_certificate_starts_no_phase_in_simulation(world: ChainUnderTest) -> None:
    execution = await world.register_and_execute(TWO_PHASES)
    call = _as_told(await world.build_result_submission(execution, FIRST, b"agreed"))
    for false in (
        call._replace(result=b"other"),
        call._replace(certificate=b""),
        call._replace(certificate=call.certificate[:-32]),
        call._replace(certificate=bytes(1_000)),
    ):
        views = await world.chain.simulate_phases_after_results(execution, (false,), (SECOND,))
        assert views is not None
        assert views[0].status is PhaseStatus.PENDING


async def test_an_agent_speculates_only_on_a_phase_that_valid_certificates_would_start(
    world: ChainUnderTest,
) -> None:
    execution = await world.register_and_execute(TWO_PHASES)
    call = await world.build_result_submission(execution, FIRST, b"agreed")
    real, first = _as_told(call), await world.view(execution, FIRST)
    forged = real._replace(result=b"junk")
    reader = SlotReader(world.chain, None)
    slot = ObservationSlot(world.chain.chain_id, world.chain.state_machine, execution, FIRST, 1, 0)
    following = slot._replace(phase_index=SECOND)

    evidence = await reader.read(following, certified=(forged, real, forged))
    assert evidence.is_speculative
    assert (evidence.view.block, evidence.view.started_block) == (first.block, first.started_block)
    ((index, completed),) = evidence.builds_on
    assert (index, completed.result, completed.inputs_hash) == (FIRST, b"agreed", first.inputs_hash)

    for certified in ((), (forged,)):
        evidence = await reader.read(slot, certified=certified)
        assert (evidence.is_speculative, evidence.builds_on, evidence.view) == (False, (), first)
    await world.send(call)
    assert not (await reader.read(following, certified=(real,))).is_speculative, "the chain has started it"


async def test_endpoints_vote_on_a_simulation_of_a_real_chain(shared_chain: SharedChain) -> None:
    async with shared_chain.world() as world:
        execution = await world.register_and_execute(TWO_PHASES)
        certificate = _as_told(await world.build_result_submission(execution, FIRST, b"agreed"))
        chain, head = evm(world), await world.chain.head()
        voting = EndpointPool((Endpoint(chain.rpc), Endpoint(chain.rpc)), chain.chain_id, quorum=2)
        reader = StateReader(
            ContractCalls(voting, chain.chain_id, chain.state_machine, chain.machine), chain.logs_matching
        )
        (view,) = await reader.simulate_phases_after_results(execution, (certificate,), (SECOND,))
        assert (view.status, view.started_at) == (PhaseStatus.ACTIVE, head.timestamp + 1)


async def test_of_an_unknown_execution_nothing_is_foretold(world: ChainUnderTest) -> None:
    with pytest.raises(ChainError) as refused:
        await world.chain.simulate_phases_after_results(ExecutionId(bytes(32)), (), (FIRST,))
    assert refused.value.reason is Reason.UNKNOWN_EXECUTION


async def test_the_state_machine_has_the_same_first_round(shared_chain: SharedChain) -> None:
    async with shared_chain.world() as world:
        machine, chain = load_contract("WorkflowStateMachine"), evm(world)
        found = await chain.view(machine, chain.state_machine, "FIRST_ROUND_AHEAD")
        assert found == (FIRST_SPECULATIVE_ROUND,)
