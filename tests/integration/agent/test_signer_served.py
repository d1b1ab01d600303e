"""A signer behind a socket or TLS: signs what its operator's agent would, once, and nothing else for anybody."""

import asyncio
import socket
import struct
import threading
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support import samples
from support.nodes.counting_key import CountingKey
from support.pacing import skip_time
from support.servers.forgetful_nat import forgetful_nat
from support.waiting import TIMEOUT_S, eventually

import agent.signer.server
from agent.journal.heartbeat import HEARTBEAT_INTERVAL_S
from agent.journal.interchange import decode_journal, encode_journal, journal_contents, merge
from agent.journal.sqlite import Journal
from agent.signer.client import RemoteSigner
from agent.signer.config import RemoteSignerConfig, SignerConfig
from agent.signer.port import MAX_CLOCK_SKEW_S
from agent.signer.queue import SigningQueue
from agent.signer.server import MAX_CONNECTIONS, SigningService, serve_signer
from agent.signer.signer import OperatorKeys, Signer
from agent.signer.unsigned import Deferral, UnsignedAttestation, UnsignedObservation
from agent.signer.wire import (
    ErrorResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    SignerRequest,
    encode_response,
)
from agent.verification.signing import NodeSigning
from hourglass.bls.curve import G1Point
from hourglass.bls.signatures import LocalBlsSigner, verify
from hourglass.certificate.digests import certificate_digest, message_hash
from hourglass.certificate.slots import ContractKind, Slot, task_slot
from hourglass.chain.transactions.account import Account
from hourglass.errors import ConfigError, SignerError
from hourglass.reasons import Reason
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    ChainId,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    Round,
    Tick,
)
from messages.fields import BLS_SIGNATURE_BYTES
from messages.types import Attestation

TLS = Path(__file__).parents[2] / "tls"
MAILBOX = Address(b"\x0a" * 20)
OTHER = Address(b"\x0b" * 20)
NOW = ChainTime(samples.STARTED_AT - 1)
BEGAN = samples.STARTED_AT
ME = samples.OPERATORS[0]


def settings_of(folder: Path, **listen: Any) -> SignerConfig:
    """Keys are handed over, so those named here are never opened."""
    return SignerConfig.model_validate(
        {
            "listen": listen or {"socket": folder / "signer.sock"},
            "chain_id": samples.CHAIN_ID,
            "state_machine": str(samples.MACHINE),
            "task_mailbox": str(MAILBOX),
            "operator_key": {"file": "none"},
            "bls_key": {"keystore": "none"},
            "journal": folder / "journal",
            "operator_sets": [{"avs": str(samples.SET.avs), "number": samples.SET.number}],
        }
    )


def asked_by(folder: Path) -> RemoteSignerConfig:
    return RemoteSignerConfig(operator=str(ME), socket=folder / "signer.sock")


@asynccontextmanager
async def server(folder: Path) -> AsyncIterator[None]:
    """A signer on this folder's journal and socket, for as long as it is open."""
    with Journal.open(folder / "journal") as journal:
        async with serve_signer(
            settings_of(folder), Signer(journal, samples.operator_keys(0)), lambda: float(NOW)
        ):
            yield


@asynccontextmanager
async def client(config: RemoteSignerConfig) -> AsyncIterator[RemoteSigner]:
    opening = RemoteSigner.open(config)
    remote = await asyncio.to_thread(opening.__enter__)
    try:
        yield remote
    finally:
        opening.__exit__(None, None, None)


async def attest(remote: RemoteSigner, result: bytes, slot: Slot = samples.SLOT) -> Attestation:
    return await asyncio.to_thread(remote.attest, samples.unsigned(result, slot=slot, began=BEGAN))


async def test_served_signer_signs_like_a_local_signer_and_journals(tmp_path: Path) -> None:
    async with server(tmp_path), client(asked_by(tmp_path)) as remote:
        assert await asyncio.to_thread(remote.check_freshness, NOW, 0), "its journal is new"
        assert await attest(remote, b"a") == samples.attestation(0, b"a")
        seen = await asyncio.to_thread(remote.observe, samples.unsigned_observation(b"\x01"))
        again = await asyncio.to_thread(remote.observe, samples.unsigned_observation(b"\x02"))
        assert seen == again
        with pytest.raises(SignerError) as refused:
            await attest(remote, b"b")
        assert refused.value.reason is Reason.WOULD_EQUIVOCATE
        recalled = await asyncio.to_thread(remote.read_signed_history, samples.OBSERVATION_SLOT)
        assert recalled == (seen, (samples.attestation(0, b"a"),))


@pytest.mark.parametrize(
    ("away_s", "has_restarted", "is_trusted"), [(30, True, True), (600, True, False), (600, False, True)]
)
async def test_a_signer_that_outlives_its_agent_distrusts_its_journal_after_a_long_downtime(
    tmp_path: Path, away_s: int, has_restarted: bool, is_trusted: bool
) -> None:
    """While the agent was stopped, a standby with another journal may have signed."""
    async with server(tmp_path), client(asked_by(tmp_path)) as remote:
        await asyncio.to_thread(remote.check_freshness, NOW, 60)
        if has_restarted:
            await asyncio.to_thread(remote.check_freshness, ChainTime(NOW + away_s), 60)
        else:
            await asyncio.to_thread(remote.record_heartbeat, ChainTime(NOW + away_s))
        if is_trusted:
            assert await attest(remote, b"a") == samples.attestation(0, b"a")
        else:
            with pytest.raises(SignerError) as refused:
                await attest(remote, b"a")
            assert refused.value.reason is Reason.BELOW_WATERMARK


async def test_an_agent_learns_which_keys_it_has_and_can_warn_of_those_that_do_not_count(
    tmp_path: Path,
) -> None:
    async with server(tmp_path), client(asked_by(tmp_path)) as remote:
        with Journal.open(tmp_path / "another") as journal:
            own = Signer(journal, samples.operator_keys(0)).public_keys
        assert await asyncio.to_thread(remote.fetch_keys) == own != {}
        assert remote.public_keys == {}, "it may be given others: nothing is refused for their sake"


async def test_two_agents_that_ask_one_signer_get_one_digest(tmp_path: Path) -> None:
    async with server(tmp_path), client(asked_by(tmp_path)) as first, client(asked_by(tmp_path)) as second:
        await asyncio.to_thread(first.check_freshness, NOW, 0)
        for round in range(8):
            slot = samples.SLOT._replace(round=Round(round))
            answers = await asyncio.gather(
                attest(first, b"a", slot), attest(second, b"b", slot), return_exceptions=True
            )
            signed = [outcome for outcome in answers if isinstance(outcome, Attestation)]
            refused = [outcome.reason for outcome in answers if isinstance(outcome, SignerError)]
            assert len(signed) == 1
            assert refused == [Reason.WOULD_EQUIVOCATE]


@dataclass(slots=True)
class HangingKey(CountingKey):
    """Answers nobody before it is let."""

    let: threading.Event = field(default_factory=threading.Event)

    def sign(self, digest: bytes) -> G1Point:
        signature = CountingKey.sign(self, digest)
        self.let.wait(TIMEOUT_S)
        return signature


async def test_a_key_that_hangs_holds_up_nobody_who_asks_for_something_else(tmp_path: Path) -> None:
    key = HangingKey(LocalBlsSigner(samples.KEYS[0], samples.BACKEND))
    signer = Signer(MemoryJournal(), OperatorKeys(Account(ME, samples.SECRETS[0]), {samples.SET: key}))
    asking = asyncio.get_running_loop().run_in_executor
    with ThreadPoolExecutor(MAX_CONNECTIONS) as agent:
        async with (
            serve_signer(settings_of(tmp_path), signer, lambda: float(NOW)),
            client(asked_by(tmp_path)) as remote,
        ):
            await asking(agent, remote.check_freshness, NOW, 0)
            signing = [
                asking(agent, remote.attest, samples.unsigned(b"a", slot=slot, began=BEGAN))
                for slot in (samples.SLOT._replace(round=Round(round)) for round in range(20))
            ]
            await eventually(lambda: key.sign_count >= 5)
            await asking(agent, remote.read_signed_history, samples.OBSERVATION_SLOT)
            assert not any(task.done() for task in signing)
            key.let.set()
            await asyncio.gather(*signing)


async def test_after_a_restart_it_signs_nothing_before_it_knows_the_chains_time(tmp_path: Path) -> None:
    async with AsyncExitStack() as stack:
        async with server(tmp_path):
            remote = await stack.enter_async_context(client(asked_by(tmp_path)))
            await asyncio.to_thread(remote.check_freshness, NOW, 0)
            signed = await attest(remote, b"a")
        with pytest.raises(SignerError) as gone:
            await attest(remote, b"a")
        assert gone.value.reason is Reason.SIGNER_UNREACHABLE
        assert "signer.sock: No such file" in gone.value.detail
        async with server(tmp_path):
            with pytest.raises(SignerError) as early:
                await attest(remote, b"a")
            assert early.value.reason is Reason.BELOW_WATERMARK
            await asyncio.to_thread(remote.record_heartbeat, NOW)
            assert await attest(remote, b"a") == signed, "on a new connection, without anybody's help"
            with pytest.raises(SignerError) as refused:
                await attest(remote, b"b")
            assert refused.value.reason is Reason.WOULD_EQUIVOCATE


async def test_a_signer_that_was_long_away_signs_nothing_that_began_meanwhile(tmp_path: Path) -> None:
    async with server(tmp_path), client(asked_by(tmp_path)) as remote:
        await asyncio.to_thread(remote.check_freshness, NOW, 0)
    async with server(tmp_path), client(asked_by(tmp_path)) as remote:
        await asyncio.to_thread(remote.record_heartbeat, ChainTime(NOW + 3_600))
        with pytest.raises(SignerError) as refused:
            await attest(remote, b"a")
        assert refused.value.reason is Reason.BELOW_WATERMARK


async def test_only_its_owner_may_connect(tmp_path: Path) -> None:
    async with server(tmp_path):
        assert (tmp_path / "signer.sock").stat().st_mode & 0o077 == 0


async def test_stale_socket_of_a_killed_signer_does_not_block_startup(tmp_path: Path) -> None:
    left = socket.socket(socket.AF_UNIX)
    left.bind(str(tmp_path / "signer.sock"))
    left.close()
    async with server(tmp_path), client(asked_by(tmp_path)) as remote:
        assert remote.operator == ME


async def test_a_signer_takes_no_others_socket(tmp_path: Path) -> None:
    """Two operators on one host, one's settings copied from the other's."""
    second = Signer(MemoryJournal(), samples.operator_keys(1))
    async with server(tmp_path):
        with pytest.raises(ExceptionGroup) as refused:
            async with serve_signer(settings_of(tmp_path), second):
                pass
        assert refused.group_contains(ConfigError, match="Another process listens")
        async with client(asked_by(tmp_path)) as remote:
            assert remote.operator == ME


async def test_a_signer_of_another_operator_is_noticed_at_once(tmp_path: Path) -> None:
    other = RemoteSignerConfig(operator=str(samples.OPERATORS[1]), socket=tmp_path / "signer.sock")
    async with server(tmp_path):
        with pytest.raises(SignerError) as refused:
            async with client(other):
                pass
        assert refused.value.reason is Reason.SIGNER_FALSE


async def test_over_tls_both_sides_show_who_they_are(tmp_path: Path) -> None:
    ours = {"certificate_file": TLS / "localhost.pem", "key_file": TLS / "localhost.key"}
    shown: dict[str, Any] = {
        "client_certificate_file": TLS / "localhost.pem",
        "client_key_file": TLS / "localhost.key",
    }
    signer = Signer(MemoryJournal(), samples.operator_keys(0))

    async def outcome(server_trusts: str, client_trusts: str) -> Reason | None:
        listen = settings_of(tmp_path, address="127.0.0.1:0", client_ca_file=TLS / server_trusts, **ours)
        async with serve_signer(listen, signer, lambda: float(NOW)) as port:
            config = RemoteSignerConfig(
                operator=str(ME), address=f"127.0.0.1:{port}", ca_file=TLS / client_trusts, **shown
            )
            try:
                async with client(config) as remote:
                    await asyncio.to_thread(remote.check_freshness, NOW, 0)
                    assert await attest(remote, b"a") == samples.attestation(0, b"a")
            except SignerError as error:
                return error.reason
            return None

    assert await outcome("localhost.pem", "localhost.pem") is None
    assert await outcome("stranger.pem", "localhost.pem") is Reason.SIGNER_UNREACHABLE
    assert await outcome("localhost.pem", "stranger.pem") is Reason.SIGNER_UNREACHABLE


async def test_an_agent_signs_although_its_connections_to_the_signer_have_died(tmp_path: Path) -> None:
    certificate, key = TLS / "localhost.pem", TLS / "localhost.key"
    listen = settings_of(
        tmp_path,
        address="127.0.0.1:0",
        client_ca_file=certificate,
        certificate_file=certificate,
        key_file=key,
    )
    signer = Signer(MemoryJournal(), samples.operator_keys(0))
    async with serve_signer(listen, signer, lambda: float(NOW)) as port, forgetful_nat(port) as nat:
        config = RemoteSignerConfig(
            operator=str(ME),
            address=f"127.0.0.1:{nat.port}",
            ca_file=certificate,
            client_certificate_file=certificate,
            client_key_file=key,
        )
        async with client(config) as remote:
            await asyncio.to_thread(remote.check_freshness, NOW, 0)
            remote._idle.append(await asyncio.to_thread(remote._connect, TIMEOUT_S))
            nat.forget()
            assert await attest(remote, b"a") == samples.attestation(0, b"a")
            assert len(remote._idle) == 1, "The other dead connection would delay a later request."


def test_connecting_again_gets_only_the_rest_of_the_timeout(monkeypatch) -> None:
    monkeypatch.setattr("agent.signer.client.time", Mock(monotonic=Mock(side_effect=[100.0, 103.5])))
    connect = Mock(side_effect=TimeoutError)
    remote = RemoteSigner(ME, "signer:1", connect, 5.0)
    remote._idle.append(Mock(recv=Mock(side_effect=TimeoutError)))
    with pytest.raises(SignerError) as failure:
        remote.check_freshness(NOW, 0)
    assert failure.value.reason is Reason.SIGNER_UNREACHABLE
    connect.assert_called_once_with(1.5)


async def test_client_with_another_protocol_gets_an_error_and_affects_no_other(tmp_path: Path) -> None:
    async with server(tmp_path), client(asked_by(tmp_path)) as remote:
        await asyncio.to_thread(remote.check_freshness, NOW, 0)
        for said in (
            b"GET / HTTP/1.1\r\n\r\n",
            struct.pack(">I", 2**31) + b"\x00",
            struct.pack(">I", 5) + b"\xc1\xc1\xc1\xc1\xc1",
        ):
            reader, writer = await asyncio.open_unix_connection(tmp_path / "signer.sock")
            writer.write(said)
            answer = await asyncio.wait_for(reader.read(), TIMEOUT_S)
            assert msgpack.unpackb(answer[4:])["t"] == "failed"
            writer.close()
        assert await attest(remote, b"a") == samples.attestation(0, b"a")


async def test_connections_have_a_bound_and_silent_ones_an_end(tmp_path: Path) -> None:
    async with server(tmp_path):
        opened = [
            await asyncio.open_unix_connection(tmp_path / "signer.sock") for _ in range(MAX_CONNECTIONS + 1)
        ]
        ends = [asyncio.create_task(reader.read()) for reader, _ in opened]
        await asyncio.wait_for(ends[-1], TIMEOUT_S)
        assert not any(task.done() for task in ends[:-1]), "the one too many only"
        skip_time(agent.signer.server.IDLE_TIMEOUT_S)
        assert await asyncio.wait_for(asyncio.gather(*ends), TIMEOUT_S) == [b""] * len(ends)
        for _, writer in opened:
            writer.close()
        async with client(asked_by(tmp_path)) as remote:
            assert remote.operator == ME, "there is room again"


async def test_a_false_signer_is_not_believed(tmp_path: Path) -> None:
    """It answers every question with an attestation of another result, or with an observation of another slot."""
    lies = [encode_response(samples.attestation(0, b"another"))] * 4

    async def lie(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        writer.write(lies.pop())
        await writer.drain()
        writer.close()

    config = asked_by(tmp_path)
    async with await asyncio.start_unix_server(lie, config.socket):
        remote = RemoteSigner(ME, "signer.sock", lambda _: _connected(tmp_path / "signer.sock"), 5.0)
        asking: tuple[Callable[[], Any], ...] = (
            lambda: remote.attest(ATTEST),
            lambda: remote.observe(samples.unsigned_observation(b"\x01")),
            lambda: remote.read_signed_history(samples.OBSERVATION_SLOT),
            lambda: remote.check_freshness(NOW, 0),
        )
        for ask in asking:
            with pytest.raises(SignerError) as refused:
                await asyncio.to_thread(ask)
            assert refused.value.reason is Reason.SIGNER_FALSE
        lies.append(encode_response(samples.observation_message(0, 1)))
        with pytest.raises(SignerError) as refused:
            await asyncio.to_thread(
                remote.observe,
                samples.unsigned_observation(
                    (1).to_bytes(32, "big"), samples.OBSERVATION_SLOT.at_tick(Tick(1))
                ),
            )
        assert "for the requested slot" in refused.value.detail
        remote.close()


def _connected(path: Path) -> socket.socket:
    made = socket.socket(socket.AF_UNIX)
    made.connect(str(path))
    return made


# ── Whatever is asked ─────────────────────────────────────────────────────────────────────────────────

SLOTS = st.builds(
    Slot,
    st.sampled_from([samples.CHAIN_ID, ChainId(1)]),
    st.sampled_from([samples.MACHINE, MAILBOX, OTHER]),
    st.sampled_from([ExecutionId(b"\x01" * 32), ExecutionId(b"\x02" * 32)]),
    st.sampled_from([PhaseIndex(0), PhaseIndex(1)]),
    st.sampled_from([Attempt(1), Attempt(2)]),
    st.sampled_from([Tick(0), Tick(1)]),
    st.sampled_from([Round(0), Round(1)]),
    kind=st.just(ContractKind.PHASE),
)
TASKS = st.builds(
    lambda chain, at, execution, round: task_slot(chain, at, execution).in_round(round),
    st.sampled_from([samples.CHAIN_ID, ChainId(1)]),
    st.sampled_from([samples.MACHINE, MAILBOX, OTHER]),
    st.sampled_from([ExecutionId(b"\x01" * 32), ExecutionId(b"\x02" * 32)]),
    st.sampled_from([Round(0), Round(1)]),
)
SETS = st.sampled_from([samples.SET, OperatorSetId(OTHER, 1), OperatorSetId(samples.SET.avs, 2)])
ASKED = st.one_of(
    st.builds(
        UnsignedAttestation,
        SLOTS | TASKS,
        SETS,
        st.just(samples.INPUTS),
        st.sampled_from([samples.TIMESTAMP, samples.TIMESTAMP + 1]),
        st.sampled_from([b"a", b"b"]),
        st.sampled_from([ChainTime(0), BEGAN, ChainTime(BEGAN + 9)]),
        st.sampled_from([None, b"\x0d" * 32]),
    ),
    st.builds(
        UnsignedObservation,
        SLOTS.map(lambda slot: slot.observation_slot),
        SETS,
        st.just(samples.INPUTS),
        st.binary(max_size=2),
    ),
    st.builds(HeartbeatRequest, st.integers(0, NOW + 2 * MAX_CLOCK_SKEW_S).map(ChainTime)),
)


TASK = task_slot(samples.CHAIN_ID, MAILBOX, ExecutionId(b"\x01" * 32)).in_round(Round(0))
ATTEST = samples.unsigned(b"a", began=BEGAN)


@pytest.mark.parametrize(
    ("question", "why"),
    [
        (replace(ATTEST, slot=TASK._replace(round=Round(1))), "one round"),
        (replace(ATTEST, slot=TASK._replace(state_machine=samples.MACHINE)), "the contract"),
        (replace(ATTEST, slot=samples.SLOT._replace(state_machine=MAILBOX)), "the contract"),
        (replace(ATTEST, slot=samples.SLOT._replace(chain_id=ChainId(1))), "the contract"),
        (replace(ATTEST, operator_set=OperatorSetId(OTHER, 1)), "operator set"),
        (
            replace(samples.unsigned_observation(b"\x01"), operator_set=OperatorSetId(OTHER, 1)),
            "operator set",
        ),
    ],
)
def test_request_for_another_operator_is_rejected(question: SignerRequest, why: str) -> None:
    service = SigningService(
        settings_of(Path("none")), Signer(MemoryJournal(), samples.operator_keys(0)), lambda: float(NOW)
    )
    service.handle(HeartbeatRequest(NOW))
    assert isinstance(service.handle(ATTEST), Attestation)
    assert isinstance(service.handle(replace(ATTEST, slot=TASK)), Attestation)
    refused = service.handle(question)
    assert isinstance(refused, ErrorResponse)
    assert refused.reason_code == Reason.SIGNER_REFUSED.code
    assert why in refused.detail


@settings(max_examples=60)
@given(st.lists(ASKED, max_size=60))
def test_whatever_a_hostile_agent_asks_no_two_digests_of_one_phase_or_task_are_signed(
    asked: list[SignerRequest],
) -> None:
    service = SigningService(
        settings_of(Path("none")), Signer(MemoryJournal(), samples.operator_keys(0)), lambda: float(NOW)
    )
    assert isinstance(service.handle(HeartbeatRequest(NOW)), HeartbeatResponse)
    signed: dict[object, bytes] = {}
    public = samples.KEYS[0].public_key(samples.BACKEND).g2
    for question in asked:
        answer = service.handle(question)
        if not isinstance(answer, Attestation):
            continue
        slot = answer.slot
        about = message_hash(slot, answer.operator_set, answer.inputs_hash, answer.result)
        digest = certificate_digest(answer.reference_timestamp, about)
        # What a contract can tell apart, and no more: a task is its hash, wherever it is said to be.
        place = slot.execution_id if slot.kind is ContractKind.TASK else slot
        if place not in signed and len(answer.signature) == BLS_SIGNATURE_BYTES:
            assert verify(public, digest, G1Point.from_bytes(answer.signature), samples.BACKEND)
        assert signed.setdefault(place, digest) == digest
        assert slot.chain_id == samples.CHAIN_ID
        assert answer.operator_set == samples.SET


def test_no_agent_keeps_its_signers_journal_from_being_moved(tmp_path: Path) -> None:
    """A phase's attempts count from 1. Two phases' attempts 0 would pass for one task that was signed twice."""
    with Journal.open(tmp_path / "old") as old, Journal.open(tmp_path / "new") as new:
        service = SigningService(
            settings_of(Path("none")), Signer(old, samples.operator_keys(0)), lambda: float(NOW)
        )
        service.handle(HeartbeatRequest(NOW))
        for phase in range(2):
            slot = samples.SLOT._replace(phase_index=PhaseIndex(phase), attempt=Attempt(0))
            service.handle(samples.unsigned(slot=slot, began=BEGAN))
        file = b"".join(encode_journal(journal_contents(ME, old, *old.iter_contents())))
        for _ in range(2):
            merge(decode_journal(file), new)


def test_a_time_far_ahead_is_not_noted_so_that_no_agent_can_stop_a_signer_for_good() -> None:
    service = SigningService(
        settings_of(Path("none")), Signer(MemoryJournal(), samples.operator_keys(0)), lambda: float(NOW)
    )
    refused = service.handle(HeartbeatRequest(ChainTime(NOW + MAX_CLOCK_SKEW_S + 1)))
    assert isinstance(refused, ErrorResponse)
    assert refused.reason_code == Reason.SIGNER_REFUSED.code
    assert service.handle(HeartbeatRequest(ChainTime(NOW + MAX_CLOCK_SKEW_S))) == HeartbeatResponse(True)


@pytest.mark.parametrize(
    ("is_speculation", "permits"), [(False, {"head_time": BEGAN + 900}), (True, {"slot_began": BEGAN + 700})]
)
async def test_a_deferral_lets_a_restarted_signer_sign(
    tmp_path: Path, is_speculation: bool, permits: dict[str, int]
) -> None:
    async with server(tmp_path), client(asked_by(tmp_path)) as remote:
        await asyncio.to_thread(remote.check_freshness, NOW, 0)
        deferral = Deferral(samples.OBSERVATION_SLOT, samples.SET, BEGAN, BEGAN + 900, is_speculation)
        await asyncio.to_thread(remote.defer, deferral)
    async with server(tmp_path), client(asked_by(tmp_path)) as remote:
        assert await asyncio.to_thread(remote.check_freshness, NOW + 600, 0)
        with pytest.raises(SignerError) as refused:
            await asyncio.to_thread(
                remote.attest, samples.unsigned(slot_began=BEGAN + 700, follows_alarm=True)
            )
        assert refused.value.reason is (Reason.BELOW_WATERMARK if is_speculation else Reason.CONDITION_UNMET)
        signed = await asyncio.to_thread(remote.attest, samples.unsigned(b"a", **permits))
        assert signed == samples.attestation(0, b"a")


def test_a_deferral_before_the_first_heartbeat_is_retried_without_a_warning() -> None:
    journal = MemoryJournal(last_heartbeat=NOW)
    service = SigningService(
        settings_of(Path("none")), Signer(journal, samples.operator_keys(0)), lambda: NOW
    )
    deferral = Deferral(samples.OBSERVATION_SLOT, samples.SET, BEGAN, BEGAN + 900, False)

    async def main() -> None:
        signing = NodeSigning(Mock(is_remote=True, defer=service._dispatch), SigningQueue(), Mock(), Mock())
        assert await signing.defer(deferral) is None
        assert not signing.warnings(lambda _: True)
        await asyncio.sleep(HEARTBEAT_INTERVAL_S + 1)
        service.handle(HeartbeatRequest(NOW))
        assert await signing.defer(deferral) is None
        assert journal.read_deferrals()

    run_simulated(main, 0)
