"""An operator signs a handover only to a table that its own endpoint shows in a finalized block."""

import asyncio
from dataclasses import dataclass, field, replace

import pytest
from support import samples
from support.cases import report_samples

from agent.reading.handover_reader import HandoverReader
from agent.reports import ReportSigner
from agent.rules.checks import Rejection
from agent.signer.port import SigningHistory
from hourglass.certificate.digests import handover_id
from hourglass.certificate.slots import ContractKind, report_slot
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Block
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.own import BN254_VERIFIER, encode_snapshot
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId
from messages.types import HandoverRequest

ME = report_samples.ME
SET = samples.TABLE.operator_set
VERIFIER = Address(b"\x7e" * 20)
OTHER = Address(b"\x7f" * 20)
SUCCESSOR = samples.TIMESTAMP + 1_000
SNAPSHOT = encode_snapshot(replace(samples.TABLE, reference_timestamp=SUCCESSOR))
STORED_IN = 100
ABI = load_contract(BN254_VERIFIER)


def build_request(
    successor=SUCCESSOR, *, named=None, verifier=VERIFIER, operator_set=SET, reports=ME.reports
):
    identifier = handover_id(verifier, operator_set, named or successor)
    slot = report_slot(ME.chain_id, reports, identifier, samples.TIMESTAMP)
    return HandoverRequest(slot, SET, successor, (), OTHER)


@dataclass
class Scene:
    """An operator's chain, signer and bus."""

    final: int = STORED_IN
    final_later: int | None = None
    head_number: int = STORED_IN + 64
    now: int = SUCCESSOR + 1_000
    is_own: bool = True
    lags: bool = False
    revert_data: bytes = keccak(b"ReferenceTimestampDoesNotExist()")[:4]
    """The verifier's answer about any other table than `SUCCESSOR`."""
    state_machine: Address = ME.state_machine
    signed: list = field(default_factory=list)
    rejections: list = field(default_factory=list)

    @property
    def signing(self):
        return self

    async def operator_table(self, operator_set, timestamp):
        assert (operator_set, timestamp) == (SET, samples.TIMESTAMP)
        return replace(samples.TABLE, max_staleness_s=OWN_TABLE_LIFETIME_S)

    async def call_latest(self, to, data):
        machine = load_contract("WorkflowStateMachine")
        assert (to, data) == (ME.state_machine, machine.encode_call("verifier"))
        return machine.encode_result("verifier", VERIFIER)

    async def is_own_verifier(self, _):
        return self.is_own

    async def finalized_block_number(self):
        final = self.final
        self.final = self.final_later or final
        return final

    async def agreed_head(self):
        return Block(self.head_number, b"head", b"", self.now)

    def clock(self):
        return self.now

    async def check_lag(self, *_):
        if self.lags:
            raise ChainError(Reason.ENDPOINT_LAGS)

    async def call_at_block(self, to, data, block):
        assert (to, block.number) == (VERIFIER, self.head_number)
        if data != ABI.encode_call("snapshotOf", SET, SUCCESSOR):
            raise RevertedError(Reason.CALL_REFUSED, "unknown", "", self.revert_data)
        return ABI.encode_result("snapshotOf", SNAPSHOT, samples.TIMESTAMP, STORED_IN)

    async def read_snapshot(self, _slot, request):
        try:
            return await HandoverReader(self).read(request)
        except ChainError as error:
            return Rejection(error.reason, error.detail)

    async def read_signed_history(self, _):
        return SigningHistory(None, ())

    async def attest(self, unsigned):
        self.signed.append(unsigned)
        return unsigned.with_signature(ME.operator, b"signature")

    async def publish(self, _):
        pass

    def log_rejection(self, _, rejection):
        self.rejections.append(rejection.reason)

    async def hears(self, request, me=ME):
        async with asyncio.TaskGroup() as group:
            ReportSigner(me, self).handle(request, group)


@pytest.mark.parametrize("now", [SUCCESSOR, samples.TIMESTAMP + OWN_TABLE_LIFETIME_S])
async def test_the_verifiers_snapshot_is_signed_under_the_earlier_table(now):
    scene = Scene(now=now)
    request = build_request()
    await scene.hears(request)
    (unsigned,) = scene.signed
    assert (unsigned.result, unsigned.reference_timestamp) == (SNAPSHOT, samples.TIMESTAMP)
    assert unsigned.slot.observation_slot == request.slot


CHAINS = {
    "the block is not finalized": ({"final": STORED_IN - 1}, Reason.TABLE_NOT_FINAL),
    "the head is behind the finalized block": ({"final": STORED_IN + 65}, Reason.ENDPOINT_LAGS),
    "the endpoint fails over to a fork": ({"final_later": STORED_IN - 1}, Reason.TABLE_NOT_FINAL),
    "the endpoint is stuck": ({"lags": True}, Reason.ENDPOINT_LAGS),
    "the signers' table has expired": (
        {"now": samples.TIMESTAMP + OWN_TABLE_LIFETIME_S + 1},
        Reason.TABLE_STALE,
    ),
    "the tables are EigenLayer's": ({"is_own": False}, Reason.WRONG_CONTRACT),
}


@pytest.mark.parametrize("case", CHAINS)
async def test_nothing_is_signed_unless_the_chain_shows_two_valid_final_tables(case):
    state, reason = CHAINS[case]
    scene = Scene(**state)
    await scene.hears(build_request())
    assert (scene.signed, scene.rejections) == ([], [reason])


SLOT = build_request().slot
REQUESTS = {
    "an invented table": (build_request(SUCCESSOR + 1), Reason.TABLE_NOT_FINAL),
    "the same table": (build_request(samples.TIMESTAMP), Reason.HANDOVER_INVALID),
    "an earlier table": (build_request(samples.TIMESTAMP - 1), Reason.HANDOVER_INVALID),
    "another table's slot": (build_request(named=SUCCESSOR + 1), Reason.HANDOVER_INVALID),
    "another verifier's slot": (build_request(verifier=OTHER), Reason.HANDOVER_INVALID),
    "another set's slot": (build_request(operator_set=OperatorSetId(SET.avs, 99)), Reason.HANDOVER_INVALID),
    "another Reports contract": (build_request(reports=OTHER), Reason.WRONG_CONTRACT),
    "another stake chain": (
        replace(build_request(), slot=report_slot(999, ME.reports, SLOT.execution_id, samples.TIMESTAMP)),
        Reason.WRONG_CHAIN,
    ),
    "a phase's slot": (
        replace(build_request(), slot=SLOT._replace(state_machine=ME.state_machine, kind=ContractKind.PHASE)),
        Reason.WRONG_CONTRACT,
    ),
}


@pytest.mark.parametrize("case", REQUESTS)
async def test_a_forged_request_gets_no_signature(case):
    request, reason = REQUESTS[case]
    scene = Scene()
    await scene.hears(request)
    assert (scene.signed, scene.rejections) == ([], [reason])


async def test_an_operator_that_is_only_in_the_later_table_does_not_sign():
    scene = Scene()
    await scene.hears(build_request(), replace(ME, operator=OTHER))
    assert (scene.signed, scene.rejections) == ([], [Reason.NOT_A_MEMBER])


async def test_another_revert_is_not_taken_for_a_missing_table():
    scene = Scene(revert_data=b"")
    await scene.hears(build_request(SUCCESSOR + 1))
    assert (scene.signed, scene.rejections) == ([], [Reason.CALL_REFUSED])
