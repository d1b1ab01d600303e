"""Every kind of message takes every stage of the verification pipeline."""

import ast
from dataclasses import replace
from pathlib import Path

import pytest
from support import samples
from support.cases import report_samples, task_samples
from support.nodes.duty_driver import ME, Operator

from agent.rules.checks import ChainSnapshot, Rejection, ReportSnapshot
from agent.verification.pipeline import SigningPermit, verify
from hourglass.reasons import Reason
from hourglass.workflow.execution.aggregator_order import round_leader
from hourglass.workflow.phases import PhaseType

ROOT = Path(__file__).parents[3]
IDENTITY = replace(ME, reports=report_samples.REPORTS, mailbox=task_samples.MAILBOX)
ADDRESSES = [account.address for account in samples.AGGREGATORS]
FIRST = round_leader(ADDRESSES, samples.EXECUTION, samples.OBSERVATION_SLOT.phase_index, 0)
PROPOSER = samples.AGGREGATORS[ADDRESSES.index(FIRST)]


def state(phase_type=PhaseType.IMMEDIATE, **changes):
    phase = samples.continuous() if phase_type is PhaseType.CONTINUOUS else samples.phase(phase_type)
    return ChainSnapshot(samples.view(phase_type, **changes), samples.TABLE, phase)


REPORT = report_samples.request()
HEAD = 20, samples.STARTED_AT
OVER = samples.STARTED_AT + 11 * samples.INTERVAL_S + 25
CASES = {
    "request": (samples.request(), state()),
    "speculative": (samples.request(certified=()), replace(state(), execution_start=samples.STARTED_AT)),
    "tick": (samples.request(slot=samples.OBSERVATION_SLOT.at_tick(1)), state(PhaseType.CONTINUOUS)),
    "proposal": (samples.proposal(PROPOSER, {0: 7, 1: 8, 2: 9}), state(PhaseType.COORDINATION)),
    "tick certificate": (samples.tick_certificate(1, 0), state(PhaseType.CONTINUOUS)),
    "series": (
        samples.series_proposal(PROPOSER, (samples.certified_tick(12, 12),), 12, 0),
        state(PhaseType.CONTINUOUS, as_of=OVER),
    ),
    "task": (samples.request(slot=task_samples.OBSERVATION_SLOT), state(attempt=0)),
    "report": (
        REPORT,
        ReportSnapshot(samples.TABLE, {REPORT.slot.execution_id: b"report"}, samples.EXECUTION, b"", HEAD),
    ),
}


@pytest.mark.parametrize("kind", CASES)
async def test_message_fails_verification_if_its_starting_event_is_rejected(kind):
    message, evidence = CASES[kind]
    io = Operator(evidence)
    assert isinstance(await verify(message, IDENTITY, io), SigningPermit)
    io.cause = Rejection(Reason.EVENT_UNSEEN)
    assert await verify(message, IDENTITY, io) is io.cause


@pytest.mark.parametrize("kind", ["request", "speculative", "tick", "proposal", "series"])
async def test_confirmations_apply_however_the_state_was_read(kind):
    message, evidence = CASES[kind]
    careful = replace(IDENTITY, confirmations=evidence.view.block - evidence.view.started_block + 1)
    assert (await verify(message, careful, Operator(evidence))).reason is Reason.PHASE_NOT_OPEN


@pytest.mark.parametrize("kind", [kind for kind in CASES if kind != "tick certificate"])
async def test_only_members_of_the_table_get_the_right_to_sign(kind):
    message, evidence = CASES[kind]
    outsider = replace(IDENTITY, operator=b"\x99" * 20)
    assert (await verify(message, outsider, Operator(evidence))).reason is Reason.NOT_A_MEMBER


@pytest.mark.parametrize(
    "message", [samples.request(slot=REPORT.slot), report_samples.request(slot=samples.OBSERVATION_SLOT)]
)
async def test_a_message_cannot_name_a_slot_of_another_kind(message):
    io = Operator()
    assert (await verify(message, IDENTITY, io)).reason is Reason.WRONG_CONTRACT
    assert not io.steps


def test_only_the_pipeline_creates_unsigned_values():
    """The import rule allows whole packages; this names the one file in them."""
    creating = {
        str(path.relative_to(ROOT))
        for package in ("agent", "aggregator", "hourglass")
        for path in (ROOT / package).rglob("*.py")
        if "Unsigned" in (text := path.read_text("utf-8"))
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Call)
        and ast.unparse(node.func).endswith(("UnsignedAttestation", "UnsignedObservation"))
    }
    assert creating == {"agent/verification/pipeline.py"}


async def test_no_tick_is_signed_speculatively():
    proposal, _ = CASES["proposal"]
    of_a_tick = replace(proposal, slot=proposal.slot._replace(tick=1, round=2**31))
    speculative = replace(state(PhaseType.CONTINUOUS), execution_start=samples.STARTED_AT)
    assert (await verify(of_a_tick, IDENTITY, Operator(speculative))).reason is Reason.NOT_AHEAD
