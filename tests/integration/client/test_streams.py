"""A client follows a stream, whatever aggregators tell it: only what operators have signed counts."""

import asyncio
import json
import math
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, nullcontext
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from aiohttp import ClientSession, web
from support import samples
from support.chain.stream_feeds import FeedChain
from support.closed_port import CLOSED_URL
from support.servers.web_server import listening
from support.waiting import TIMEOUT_S
from typer.testing import CliRunner

from aggregator.api.stream_readers import StreamReaders
from aggregator.api.stream_routes import StreamRoutes
from aggregator.attempt.events import Decision
from aggregator.attempt.terms import AttemptContext
from aggregator.streams.latest import Streams
from hourglass.bls.signatures import sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest, workflow_id
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.port import ExecutionView, PhaseView
from hourglass.chain.transactions.measured_gas import NON_SIGNER_LIMIT
from hourglass.cli.app import app
from hourglass.cli.common.context import Context
from hourglass.errors import ConfigError, RefusedError
from hourglass.operations.connection import Connection
from hourglass.operations.streaming import (
    Streamed,
    StreamVerifier,
    chosen_keys,
    decode_streamed,
    verified_proofs,
)
from hourglass.records.sources import Sources
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    ChainTime,
    Digest,
    ExecutionId,
    PhaseIndex,
    Round,
    Tick,
)
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.keyed.keys import key_id
from hourglass.workflow.streams.keyed.observations import KEYED
from hourglass.workflow.streams.keyed.tree import KeyedTree, values_to_json
from hourglass.workflow.streams.latest import StreamFormat, StreamValue
from hourglass.workflow.streams.series import encode_continuous_metadata

CREATOR, ANYBODY = Address(b"\xcc" * 20), Address(b"\x11" * 20)
PHASE, PAYLOAD, NUMBER = PhaseIndex(0), b"ETH", 7
WORKFLOW = RegisteredWorkflow(
    workflow_id(samples.CHAIN_ID, samples.MACHINE, CREATOR, "ticker", 1),
    *(CREATOR, 1, b"\x0d" * 32, samples.SET.avs, ()),
    WorkflowDefinition("ticker", (samples.streaming(),)),
)
SOURCE = StreamSource(samples.CHAIN_ID, samples.MACHINE, CREATOR, "ticker", PHASE, PAYLOAD, samples.SET)


def proof_at(
    after_s: int, value: int = 5, signers: Any = range(4), signed: StreamValue | None = None, **changes: Any
) -> StreamProof:
    """What these operators have signed after so many seconds."""
    signed = signed or StreamValue(
        ChainTime(samples.STARTED_AT + after_s), after_s, value.to_bytes(32, "big")
    )
    made = StreamProof(
        1, NUMBER, ANYBODY, Attempt(1), Tick(after_s + 1), Round(0), replace(signed, **changes), b""
    )
    about = made.message_hash(SOURCE)
    digest = certificate_digest(samples.TIMESTAMP, about)
    by = {
        samples.OPERATORS[signer_index]: sign(samples.KEYS[signer_index], digest, samples.BACKEND)
        for signer_index in signers
    }
    return replace(made, certificate=certify(samples.TABLE, about, by, samples.BACKEND).encode())


EXECUTION = proof_at(1).compute_execution_id(SOURCE)


@dataclass
class OneExecution:
    """A chain that has this workflow, and one execution of it."""

    chain_id: int = samples.CHAIN_ID
    state_machine: Address = samples.MACHINE
    asked: list[str] = field(default_factory=list)

    async def execution(self, execution_id: ExecutionId) -> ExecutionView | None:
        about = ChainTime(0), EXECUTION, WORKFLOW.workflow_id, ANYBODY
        rest = ExecutionStatus.RUNNING, ChainTime(0), None, PAYLOAD, 1, frozenset[PhaseIndex]()
        return ExecutionView(*about, *rest) if execution_id == EXECUTION else None

    async def workflow(self, _: object) -> RegisteredWorkflow:
        return WORKFLOW

    async def phase(self, execution_id: ExecutionId, _: object) -> PhaseView | None:
        return samples.view(PhaseType.CONTINUOUS) if execution_id == EXECUTION else None

    async def operator_table(self, *_: object) -> Any:
        return samples.TABLE

    async def head(self) -> Any:
        return SimpleNamespace(timestamp=samples.STARTED_AT)


@pytest.fixture(autouse=True)
def accepted_tables(monkeypatch: pytest.MonkeyPatch) -> None:
    """`OneExecution` has no verifier contract. test_renewals.py disables a table on a real chain."""
    monkeypatch.setattr("hourglass.operations.streaming.TableChecker.accepts", AsyncMock(return_value=True))


async def number_of(_: ExecutionId) -> int:
    return NUMBER


def decided(proof: StreamProof) -> tuple[AttemptContext, Decision]:
    """The same value as an aggregator's session has it."""
    from hourglass.certificate.certificates import Certificate

    slot = samples.OBSERVATION_SLOT._replace(execution_id=EXECUTION, phase_index=PHASE)
    terms = AttemptContext(
        ANYBODY,
        slot,
        samples.STARTED,
        samples.STARTED_AT,
        samples.streaming(),
        PAYLOAD,
        *((), None, samples.TABLE, ()),
    )
    place, certificate = slot.at_tick(proof.tick).in_round(Round(0)), Certificate.decode(proof.certificate)
    return terms, Decision(place, Digest(bytes(32)), proof.signed.encode(), certificate, ())


@asynccontextmanager
async def telling(*told: StreamProof) -> AsyncIterator[tuple[Streams, str]]:
    """An aggregator that has certified these values, and its URL."""
    streams = Streams(OneExecution(), number_of)  # type: ignore[arg-type]
    readers = StreamReaders(streams)
    for proof in told:
        await streams.publish(*decided(proof), proof.tree)
    routes = [web.get(path, answer, allow_head=False) for path, answer in StreamRoutes(readers).handlers()]
    async with listening(*routes) as url:
        yield streams, url
        readers.close()


def liar(said: bytes) -> web.RouteDef:
    async def answer(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"data: " + said + b"\n\n")
        return response

    return web.get("/streams/{workflow}/events", answer)


def forged() -> bytes:
    """A later value than any, with the signatures of another."""
    later = replace(proof_at(300), certificate=proof_at(1).certificate)
    return json.dumps({"proof": "0x" + later.encode().hex()}).encode()


async def followed(
    *urls: str, count: int = 1, phase: Any = None, payload: bytes = PAYLOAD, chain: Any = None
) -> list[StreamProof]:
    connection = Connection(OneExecution(), None, 0.1, sources=Sources(urls))  # type: ignore[arg-type]
    workflow = WORKFLOW if phase is None else replace(WORKFLOW, definition=WorkflowDefinition("t", (phase,)))
    seen = []
    async with aclosing(verified_proofs(connection, workflow, PHASE, payload, chain=chain)) as proven:
        async for update in proven:
            seen.append(update)
            if len(seen) == count:
                break
    return seen


async def test_a_value_arrives_with_its_proof() -> None:
    async with telling(proof_at(1), proof_at(3), proof_at(2)) as (_, url):
        assert await followed(url) == [proof_at(3)]


@pytest.mark.parametrize(
    "said",
    [
        forged(),
        json.dumps({"proof": "0x" + proof_at(300, signers=[4]).encode().hex()}).encode(),
        b"[" * 100_000,
        b'{"proof": 7}',
        b'{"proof": "0xzz"}',
        b"no json",
    ],
)
async def test_client_skips_a_byzantine_aggregator(said: bytes) -> None:
    async with AsyncExitStack() as stack:
        lies = await stack.enter_async_context(listening(liar(said)))
        _, tells = await stack.enter_async_context(telling(proof_at(1)))
        assert await followed(lies, tells) == [proof_at(1)]


async def test_client_names_the_chain_that_its_proofs_are_for() -> None:
    async def answer(request: web.Request) -> web.Response:
        proof = {None: proof_at(1), "8453": proof_at(2)}[request.query.get("chain")]
        return web.Response(body=b"data: " + keyed_event(proof) + b"\n\n")

    async with listening(web.get("/streams/{workflow}/events", answer)) as url:
        assert await followed(url) == [proof_at(1)]
        assert await followed(url, chain=8453) == [proof_at(2)]
        for invalid in ("base", 0, True):
            with pytest.raises(ConfigError, match="must be a chain ID"):
                await followed(url, chain=invalid)


async def test_an_aggregator_that_does_not_follow_the_chain_serves_its_default_values() -> None:
    async with telling(proof_at(1)) as (_, url):
        assert await followed(url, chain=8453) == [proof_at(1)]


async def run_stream(monkeypatch: pytest.MonkeyPatch, url: str, options: str) -> Any:
    """Run `hourglass stream` against `OneExecution` and one aggregator."""
    monkeypatch.setattr(
        Context, "network", SimpleNamespace(chain=OneExecution(), aggregators=(url,), names={})
    )
    monkeypatch.setattr(Context, "chain", AsyncMock(return_value=OneExecution()))
    monkeypatch.setattr(Context, "workflow", AsyncMock(return_value=WORKFLOW))
    monkeypatch.setattr("hourglass.cli.executions.stream.read_access_token", lambda _: None)
    # Only the main thread can handle signals.
    monkeypatch.setattr(
        "hourglass.cli.executions.stream.run_until_signal", lambda work: asyncio.wait_for(work, TIMEOUT_S)
    )
    line = f"stream 0x{WORKFLOW.workflow_id.hex()} --input 0x{PAYLOAD.hex()} --once -o json {options}"
    return await asyncio.to_thread(CliRunner().invoke, app, line.split(), catch_exceptions=False)


@pytest.mark.parametrize(("options", "second"), [("", 270), ("--max-age 5m", 1), ("--max-age 10s", 300)])
async def test_stream_command_skips_values_older_than_max_age(
    monkeypatch: pytest.MonkeyPatch, options: str, second: int
) -> None:
    proofs = [proof_at(1), proof_at(270), proof_at(300)]

    async def answer(_: web.Request) -> web.Response:
        return web.Response(body=b"data: " + keyed_event(proofs.pop(0)) + b"\n\n")

    set_clocks(monkeypatch, 300, 300)
    async with listening(web.get("/streams/{workflow}/events", answer)) as url:
        ran = await run_stream(monkeypatch, url, options)
        assert json.loads(ran.stdout)["time"] == samples.STARTED_AT + second
        with pytest.raises(ConfigError, match="--max-age 'soon'"):
            await run_stream(monkeypatch, url, "--max-age soon")


async def test_stream_command_names_the_feeds_chain(monkeypatch: pytest.MonkeyPatch) -> None:
    async def answer(request: web.Request) -> web.Response:
        proof = proof_at(2 if request.query.get("chain") == "8453" else 1)
        return web.Response(body=b"data: " + keyed_event(proof) + b"\n\n")

    chain = FeedChain(chain_id=8_453, payload=PAYLOAD)
    monkeypatch.setattr(
        Context, "payer", AsyncMock(return_value=SimpleNamespace(chain=chain, send=chain.send))
    )
    async with listening(web.get("/streams/{workflow}/events", answer)) as url:
        ran = await run_stream(monkeypatch, url, f"--feed {ANYBODY} --chain 8453")
    assert (json.loads(ran.stdout)["time"], len(chain.sent)) == (samples.STARTED_AT + 2, 1)


def checks_of(workflow: RegisteredWorkflow = WORKFLOW) -> StreamVerifier:
    return StreamVerifier(OneExecution(), workflow, PHASE, PAYLOAD)  # type: ignore[arg-type]


async def test_operators_of_a_past_execution_cannot_sign_a_later_value() -> None:
    await checks_of().check(proof_at(samples.TIMEOUT_S))
    with pytest.raises(RefusedError, match="after its execution's deadline"):
        await checks_of().check(proof_at(samples.TIMEOUT_S + 1))


async def test_a_signed_future_time_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "hourglass.operations.streaming.time", SimpleNamespace(time=lambda: samples.STARTED_AT)
    )
    await checks_of().check(proof_at(60))
    with pytest.raises(RefusedError, match="in the future"):
        await checks_of().check(proof_at(61))


async def test_a_table_below_the_required_stake_is_rejected() -> None:
    stream = samples.streaming(required_stake=samples.TABLE.total_weights[0] + 1)
    workflow = replace(WORKFLOW, definition=WorkflowDefinition("ticker", (stream,)))
    with pytest.raises(RefusedError, match="the phase requires"):
        await checks_of(workflow).check(proof_at(1))


async def test_without_an_aggregator_or_a_stream_the_cause_is_named() -> None:
    with pytest.raises(ConfigError, match="aggregators"):
        await followed()
    with pytest.raises(ConfigError, match="keep="):
        await followed(CLOSED_URL, phase=samples.continuous())
    with pytest.raises(ConfigError, match="up to 4,000 bytes"):
        await followed(CLOSED_URL, payload=bytes(4_001))


async def test_api_returns_the_requested_streams_latest_value() -> None:
    path = f"/streams/0x{WORKFLOW.workflow_id.hex()}/latest"
    async with telling(proof_at(1)) as (_, url), ClientSession() as session:
        for query, status in (
            (f"payload=0x{PAYLOAD.hex()}", 200),
            (f"payload=0x{PAYLOAD.hex()}&phase=other", 404),
            ("", 404),
            (f"payload=0x{bytes(4_000).hex()}&phase={'x' * 64}", 404),
            ("payload=ETH", 400),
        ):
            async with session.get(f"{url}{path}?{query}") as answer:
                assert answer.status == status, query
                if status == 200:
                    told = await answer.json()
                    assert told["proof"] == "0x" + proof_at(1).encode().hex()
                    assert told["time"] == samples.STARTED_AT + 1


@pytest.mark.parametrize("absent", [0, 1])
async def test_value_carries_the_gas_allowance_for_its_absent_operators(absent: int) -> None:
    async with telling(proof_at(1, signers=range(len(samples.OPERATORS) - absent))) as (streams, _):
        (value,) = streams.latest.values()
    assert value.certificate_gas == absent * NON_SIGNER_LIMIT


async def test_a_value_of_another_version_is_rejected() -> None:
    with pytest.raises(RefusedError, match="from version 1 of the workflow, not 2"):
        await checks_of(replace(WORKFLOW, version=2)).check(proof_at(1))


async def test_signed_definition_must_be_the_registered_one() -> None:
    format = StreamFormat.WITH_DEFINITION
    stream = samples.streaming(metadata=encode_continuous_metadata(1, 0, "median", True, format=format))
    workflow = replace(WORKFLOW, definition=WorkflowDefinition("ticker", (stream,)))
    proof = proof_at(1, format=format, definition_hash=WORKFLOW.definition_hash)
    await checks_of(workflow).check(StreamProof.decode(proof.encode()))
    for other in (proof_at(1), proof_at(1, format=format, definition_hash=bytes(32))):
        with pytest.raises(RefusedError, match="not signed for the workflow's definition"):
            await checks_of(workflow).check(other)
    with pytest.raises(RefusedError, match="not signed for the workflow's definition"):
        await checks_of().check(proof)


# ── Keyed streams ─────────────────────────────────────────────────────────────────────────────────────

PRICES = {"BTC/USD": (100, 2), "ETH/USD": (-10, 0), "€ & ¥+": (1, 1), "0x" + "ab" * 32: (2**63 - 1, 7)}
TREE = KeyedTree.from_mapping(PRICES)
ROOT = StreamValue(ChainTime(samples.STARTED_AT), 1, TREE.root, WORKFLOW.definition_hash, StreamFormat.KEYED)
KEYED_PROOF = replace(proof_at(0, signed=ROOT), tree=TREE)
KEYED_WORKFLOW = replace(WORKFLOW, definition=WorkflowDefinition("ticker", (samples.keyed_streaming(),)))


async def first_keyed(*urls: str, keys: list[str] | None) -> Streamed[dict[str, int]]:
    connection = Connection(OneExecution(), None, 0.1, sources=Sources(urls))  # type: ignore[arg-type]
    chosen = chosen_keys(samples.keyed_streaming(), keys)
    async with aclosing(verified_proofs(connection, KEYED_WORKFLOW, PHASE, PAYLOAD, keys=chosen)) as proven:
        return decode_streamed(await anext(proven), KEYED, chosen)


def keyed_event(proof: StreamProof, values: object = None) -> bytes:
    return json.dumps({"proof": "0x" + proof.encode().hex(), "values": values}).encode()


@pytest.mark.parametrize("keys", [None, [*PRICES][1:], ["BTC/USD", "absent"]])
async def test_client_reads_all_keys_or_the_chosen_ones(keys: list[str] | None) -> None:
    async with telling(KEYED_PROOF) as (_, url):
        update = await first_keyed(url, keys=keys)
    found = [key for key in keys or PRICES if key in PRICES]
    assert {key: (value, update.confidence[key]) for key, value in update.value.items()} == {
        key: PRICES[key] for key in found
    }
    assert [leaf.id for leaf in StreamProof.decode(update.proof).keyed] == [
        *map(key_id, found if keys else ())
    ]


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        (None, keyed_event(KEYED_PROOF, values_to_json(PRICES | {"BTC/USD": (99, 2)}))),
        (None, keyed_event(KEYED_PROOF, values_to_json({"BTC/USD": (2**70, 2)}))),
        (None, keyed_event(KEYED_PROOF, {})),
        (None, keyed_event(KEYED_PROOF, [1])),
        (["BTC/USD"], keyed_event(KEYED_PROOF.with_keys([key_id("ETH/USD")]))),
        (
            ["BTC/USD"],
            keyed_event(replace(KEYED_PROOF, keyed=(TREE.prove(key_id("BTC/USD"))._replace(value=9),))),
        ),
    ],
    ids=range(6),
)
async def test_an_aggregator_cannot_change_or_hide_a_key(keys: list[str] | None, said: bytes) -> None:
    async with listening(liar(said)) as lies, telling(KEYED_PROOF) as (_, tells):
        assert (await first_keyed(lies, tells, keys=keys)).value["BTC/USD"] == 100


@pytest.mark.parametrize(
    ("proof", "keys"),
    [(KEYED_PROOF, ""), (KEYED_PROOF, ",".join(map(str, range(101)))), (proof_at(1), "a")],
    ids=range(3),
)
async def test_the_api_rejects_keys_that_it_cannot_prove(proof: StreamProof, keys: str) -> None:
    query = {"payload": PAYLOAD.hex(), "keys": keys}
    async with telling(proof) as (_, url), ClientSession() as session:
        for route in ("latest", "events"):
            async with session.get(
                f"{url}/streams/0x{WORKFLOW.workflow_id.hex()}/{route}", params=query
            ) as answer:
                assert answer.status == 400


@pytest.mark.parametrize(
    "change",
    [lambda data: (64).to_bytes(32, "big") + bytes(32) + data[32:], lambda data: data + bytes(32)],
    ids=["moved", "padded"],
)
async def test_reader_passes_on_only_the_canonical_encoding(change: Any) -> None:
    honest = proof_at(1)
    changed = replace(honest, certificate=change(honest.certificate))
    with pytest.raises(RefusedError, match="not a canonical"):
        await checks_of().check(changed)
    # With a moved offset, the whole proof reads as one of another format.
    with pytest.raises((ValueError, RefusedError), match=r"canonical|workflow's definition"):
        await checks_of().check(StreamProof.decode(change(honest.encode())))
    async with listening(liar(keyed_event(changed))) as lies, telling(honest) as (_, tells):
        assert await followed(lies, tells) == [honest]


def set_clocks(monkeypatch: pytest.MonkeyPatch, local_s: int, chain_s: int) -> None:
    async def head(_: object) -> Any:
        return SimpleNamespace(timestamp=samples.STARTED_AT + chain_s)

    clock = SimpleNamespace(time=lambda: samples.STARTED_AT + local_s, thread_time=lambda: 0.0)
    monkeypatch.setattr("hourglass.operations.streaming.time", clock)
    monkeypatch.setattr(OneExecution, "head", head)


async def test_a_faster_aggregator_cannot_choose_an_old_first_value(monkeypatch: pytest.MonkeyPatch) -> None:
    set_clocks(monkeypatch, 300, 300)
    async with listening(liar(keyed_event(proof_at(1)))) as lies, telling(proof_at(300)) as (_, tells):
        assert await followed(lies, tells) == [proof_at(300)]


@pytest.mark.parametrize(
    ("interval", "local", "chain", "max_age", "is_accepted"),
    [
        (1, 61, 61, None, True),
        (1, 62, 62, None, False),
        (3_600, 3_660, 3_660, None, True),
        (3_600, 3_661, 3_661, None, False),
        (1, 86_400, 0, None, True),
        (1, 0, 86_400, None, True),
        (1, 6, 6, 5, False),
        (1, 86_400, 86_400, math.inf, True),
    ],
)
async def test_a_value_is_too_old_only_by_both_clocks(
    monkeypatch: pytest.MonkeyPatch, interval: int, local: int, chain: int, max_age: Any, is_accepted: bool
) -> None:
    set_clocks(monkeypatch, 1 + local, 1 + chain)
    phase = samples.streaming()
    phase = replace(phase, metadata=interval.to_bytes(32, "big") + phase.metadata[32:])
    checks = checks_of(replace(WORKFLOW, definition=WorkflowDefinition("ticker", (phase,))))
    checks.max_age_s = max_age
    with nullcontext() if is_accepted else pytest.raises(RefusedError, match="s old"):
        await checks.check(proof_at(1))
