"""Slashing from the AVS file: who loses stake, who gets it, and who cannot take it."""

import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import astuple, dataclass, replace
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest
import yaml
from support.chain.cached_reads import cache_reads
from support.chain.consumer_contracts import deploy_receiver
from support.chain.real_safe import RealSafe
from support.guides.avs_launch import Launch, changes, join, waits
from support.guides.avs_operators import make_keystores_cheap
from support.guides.saved_launches import SavedLaunches
from support.released_code import run_released, run_released_command, unpack_release
from support.waiting import TIMEOUT_S
from typer.testing import CliRunner

from hourglass import Context, Workflow, found
from hourglass.avs.deployment import MANAGER, TIMELOCK
from hourglass.avs.planning.discovery import open_deployment
from hourglass.avs.record import Record
from hourglass.avs.slashing.offences import describe_liability
from hourglass.avs.slashing.slashed_set import read_payouts
from hourglass.avs.slashing.slasher import ACCUSER_ROLE, ADMIN_ROLE, JUDGE, SLASHER, WAD, read_exposures
from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate import digests
from hourglass.certificate.certificates import certify
from hourglass.certificate.certification import decode_certificate
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable, certify_ecdsa
from hourglass.certificate.evidence import Equivocation, build_statement, member_signing_key
from hourglass.certificate.evidence_file import encode_evidence
from hourglass.certificate.phase_certificates import CertifiedTick, encode_bitmap
from hourglass.certificate.slots import Slot, report_slot
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.calls import CallContract, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import declare_functions, load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.cli.avs.files import load_avs
from hourglass.cli.common.network import load_network
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, ConfigError, RefusedError, RevertedError
from hourglass.localnet.rehearsal import STRATEGY
from hourglass.testing.fakes.chain.report_rules import REPORT_ABI
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, OperatorSetId
from hourglass.workflow.limits import ALARM_ABI
from hourglass.workflow.reducers.basic import stake_weighted_median
from hourglass.workflow.streams.latest import Latest, StreamValue, encode_stream_result

pytestmark = pytest.mark.processes


ETHER, DAY_S, WINDOW_S = 10**18, 86_400, 300
OPERATORS = ("operator-1", "operator-2", "operator-3", "operator-4")
QUORUM = OPERATORS[:3]
UNTOUCHED = [100 * ETHER] * 4
"""Each operator allocates half of its 100 ether, and an offence costs half of that."""
RECIPIENT = Address(b"\x11" * 20)
RELEASE = "dbc3f360313452fc4ca47799a1bc6b71d21f2429"
"""Version 0.6.0, the last release without slashing."""
PHASE = {"operator_set": 1, "threshold": "66.67%", "timeout": "1h"}


async def observe(ctx: Context) -> int:
    return 5_000


def workflow(kind: str, **options: Any) -> Workflow:
    built = Workflow("price")
    getattr(built, kind)(**PHASE, **options)(observe)
    return built


def monitor() -> Workflow:
    async def act(ctx: Context) -> int:
        return 1

    built = Workflow("price")
    stream = built.continuous(**PHASE, interval="1s", until=True, tolerance="exact", depth=3)(observe)
    built.conditional(**PHASE, when=found(stream))(act)
    return built


@dataclass
class Drill:
    """A launched AVS whose four operators sign whatever a test asks for."""

    launch: Launch
    key: OperatorSetId
    chain: EvmChain
    contracts: dict[str, Address]

    def sender(self, name: str) -> TransactionSender:
        return TransactionSender(self.chain, self.launch.account(name), timeout_s=TIMEOUT_S)

    def addresses(self, names: Sequence[str]) -> list[str]:
        return sorted((self.launch.address(name) for name in names), key=str.lower)

    async def evidence(self, *words: str, key: str | None = None, code: int = 0) -> Any:
        folder = self.launch.file.parent
        account = ["--key", str(folder / f"{key}.key")] if key else []
        line = ["evidence", *words, *account, "--network", str(folder / "network.yaml"), "-o", "json"]
        ran = await asyncio.to_thread(CliRunner().invoke, app, line, catch_exceptions=False)
        assert ran.exit_code == code, ran.output
        return json.loads(ran.stdout)

    async def execute_slashes(self) -> list[str]:
        answer = await self.evidence("slashes", str(self.key), "--execute", key="deployer")
        return [slash["state"] for slash in answer["slashes"]]

    async def pass_time(self, seconds: int) -> None:
        await self.launch.pass_time(seconds)
        await self.launch.source.mine()

    async def stakes(self) -> list[int]:
        asked = MANAGER, self.launch.rehearsal.addresses.delegation_manager, "getOperatorShares"
        return [
            (await self.launch.view(*asked, self.launch.address(name), [STRATEGY]))[0] for name in OPERATORS
        ]

    async def tokens_of(self, account: Address) -> int:
        manager = self.launch.rehearsal.addresses.allocation_manager
        return int(await self.launch.view(MANAGER, manager, "tokensOf", account, STRATEGY))

    async def start(self, built: Workflow) -> tuple[Slot, Any, Any]:
        """Register and execute a workflow. Return its first phase's slot, view and operator table."""
        owner = self.sender("owner")
        registered: Any = (await owner.send(RegisterWorkflow(built.compile()))).events[0].event
        started: Any = (await owner.send(ExecuteWorkflow(registered.workflow_id, b""))).events[0].event
        slot = Slot(self.chain.chain_id, self.chain.state_machine, started.execution_id, 0, 1, 0, 0)
        view = await self.chain.phase(slot.execution_id, slot.phase_index)
        assert view is not None
        return slot, view, await self.chain.operator_table(self.key, view.reference_timestamp)

    def sign(self, table: Any, name: str, message_hash: Any) -> Any:
        account, digest = self.launch.account(name), table.digest(message_hash)
        if isinstance(table, EcdsaOperatorTable):
            return account.sign(digest)
        return sign(SecretKey(int.from_bytes(account.address)), digest, default_backend())

    def certify(self, table: Any, message_hash: Any, names: Sequence[str] = QUORUM) -> bytes:
        signatures = {
            self.launch.account(name).address: self.sign(table, name, message_hash) for name in names
        }
        if isinstance(table, EcdsaOperatorTable):
            return certify_ecdsa(table, message_hash, signatures).encode()
        return certify(table, message_hash, signatures, default_backend()).encode()

    def certify_tick(
        self, slot: Slot, view: Any, table: Any, tick: int, names: Sequence[str]
    ) -> CertifiedTick:
        """Certify a tick whose value is an alarm."""
        value = StreamValue(view.started_at, 1, encode(["int256"], [1])).encode()
        signed = digests.message_hash(slot._replace(tick=tick), self.key, view.inputs_hash, value)
        signature = decode_certificate(table, self.certify(table, signed, names)).signature_bytes
        indices = [table.index_of(self.launch.account(name).address) for name in names]
        return CertifiedTick(tick, 0, value, encode_bitmap(indices, len(table.operators)), signature)

    def encode_submission(self, slot: Slot, view: Any, table: Any, result: bytes) -> bytes:
        certificate = self.certify(table, digests.message_hash(slot, self.key, view.inputs_hash, result))
        return self.chain.machine.encode_call(
            "submitPhaseResult", slot.execution_id, 0, slot.round, result, certificate
        )

    async def submit_result(self, slot: Slot, view: Any, table: Any, result: bytes = (1).to_bytes(32)) -> str:
        """Complete a phase, and return the transaction's hash."""
        data = self.encode_submission(slot, view, table, result)
        receipt = await self.sender("aggregator").send(CallContract(self.chain.state_machine, data))
        return "0x" + receipt.tx_hash.hex()

    async def is_report_an_offence(self, *report: Any) -> Any:
        return (await self.examine_report(*report))["slashable if false"]

    async def examine_report(
        self,
        slot: Slot,
        view: Any,
        table: Any,
        result: bytes,
        times: tuple[int, int],
        definition_hash: bytes,
        names: Sequence[str] = QUORUM,
    ) -> Any:
        """Certify a report of the first execution, with the given start times of the execution and the phase."""
        owner = self.launch.account("owner").address
        facts = slot.execution_id, 1, view.workflow_id, owner, "price", 1, owner, times[0], 0, times[1], b""
        report = 31_338, (RECIPIENT, 1, 0, 0), True, (*facts, result)
        encoded = encode([REPORT_ABI], [report]) + definition_hash + (1_800).to_bytes(32)
        identifier = digests.expiring_report_id(digests.report_id(self.key, report), 1_800)
        identifier = digests.report_id_with_definition(identifier, definition_hash)
        place = report_slot(
            self.chain.chain_id, self.contracts["reports"], identifier, table.reference_timestamp
        )
        certificate = self.certify(table, digests.report_message_hash(place.in_round(0), encoded), names)
        call = load_contract("RemoteDeliveries").encode_call("deliver", encoded, certificate)
        answer = await self.evidence("signers", self.write("report", call.hex().encode()))
        assert answer["kind"] == "report"
        return answer

    async def submit_double_signature(self, name: str) -> None:
        slot, view, table = await self.start(workflow("immediate"))
        operator, statements = self.launch.account(name).address, []
        for result in (b"one", b"other"):
            signature = self.sign(table, name, digests.message_hash(slot, self.key, view.inputs_hash, result))
            encoded = signature if isinstance(signature, bytes) else signature.to_bytes()
            statements.append(build_statement(table, operator, view.inputs_hash, result, encoded))
        evidence = Equivocation(operator, slot, self.key, member_signing_key(table, operator), *statements)
        await self.evidence("submit", self.write("evidence.json", encode_evidence(evidence)), key="deployer")

    async def call_as_timelock(
        self, contract: str, to: Address | str | None, *call: Any, salt: int = 0
    ) -> None:
        """Let the owner schedule a call, wait for the delay, and execute it. Raises ChainError if it reverts."""
        operation = str(to), 0, load_contract(contract).encode_call(*call), bytes(32), salt.to_bytes(32)
        owner, timelock = self.launch.account("owner"), self.contracts["timelock"]
        await self.launch.send(owner, TIMELOCK, timelock, "schedule", *operation, 30)
        await self.pass_time(30)
        await self.launch.send(owner, TIMELOCK, timelock, "execute", *operation)

    async def check(self, name: str) -> list[tuple[str, str]]:
        line = ["avs", "check", str(self.launch.file), "--value-at-risk", "60 ether", "-o", "json"]
        ran = await asyncio.to_thread(CliRunner().invoke, app, line, catch_exceptions=False)
        return [
            (row["verdict"], row["seen"]) for row in json.loads(ran.stdout)["checks"] if row["check"] == name
        ]

    def write(self, name: str, data: bytes) -> str:
        self.launch.file.with_name(name).write_bytes(data)
        return str(self.launch.file.with_name(name))


@pytest.fixture
async def launch(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Launch]:
    async with launches.restore(tmp_path) as started:
        yield started


@dataclass
class EarlierRelease:
    """The sources of RELEASE, which run on the releases' own Python and packages."""

    folder: Path

    @classmethod
    def unpack(cls, folder: Path) -> EarlierRelease:
        folder.mkdir()
        return cls(unpack_release(RELEASE, folder))

    async def write_avs_file(self, launch: Launch) -> None:
        """Replace the AVS file with the release's own, for the same chain and accounts."""
        now = launch.settings()
        draft = {name: now[name] for name in ("owner", "guardian", "operators", "aggregators")}
        draft |= {"source": now["chain"], "destination": {}, "strategy": str(STRATEGY), "delay": "30s"}
        code = f"from hourglass.cli.avs.init import Draft; print(Draft(**{draft!r}).text().replace('    {{}}', ''))"
        launch.file.write_text(await asyncio.to_thread(run_released, self.folder, code))

    async def apply(self, launch: Launch) -> Any:
        words = "avs", "apply", str(launch.file), "-y", "--key", str(launch.file.with_name("owner.key"))
        return json.loads(await asyncio.to_thread(run_released_command, self.folder, *words, "-o", "json"))


async def launch_with_operators(
    launch: Launch,
    operator_set: dict[str, Any],
    release: EarlierRelease | None = None,
    has_destination: bool = False,
    **settings: Any,
) -> None:
    current = launch.settings()
    sets, chains = [current["operator_sets"][0] | operator_set], current["chains"] if has_destination else []
    launch.edit(**{"chains": chains, "fees": None, "bus": None, "operator_sets": sets} | settings)
    avs = Address.parse((await (release.apply(launch) if release else launch.apply("owner")))["avs"])
    for name in OPERATORS:
        await join(launch, name, avs, is_ecdsa=operator_set.get("curve") == "ecdsa")
    await launch.rehearsal.transport_tables()


@asynccontextmanager
async def connect_drill(launch: Launch) -> AsyncIterator[Drill]:
    _, record = load_avs(launch.file)
    recorded = record.of_chain(launch.source.chain_id).contracts.model_dump(exclude_none=True)
    async with EvmChain.connect(load_network(launch.file.with_name("network.yaml")).chain) as chain:
        contracts = {role: Address.parse(address) for role, address in recorded.items()}
        yield Drill(launch, OperatorSetId(Address.parse(record.avs), 1), chain, contracts)


@asynccontextmanager
async def start_drill(
    launch: Launch, operator_set: dict[str, Any], release: EarlierRelease | None = None, **settings: Any
) -> AsyncIterator[Drill]:
    """Launch an AVS for one test. `restore_drill` is cheaper if other tests have the same settings."""
    await launch_with_operators(launch, operator_set, release, **settings)
    async with connect_drill(launch) as drill:
        yield drill


@asynccontextmanager
async def restore_drill(
    launches: SavedLaunches, folder: Path, has_destination: bool = False, **operator_set: Any
) -> AsyncIterator[Drill]:
    options = {"operator_set": {"curve": "bn254"} | operator_set, "has_destination": has_destination}
    async with (
        launches.restore(folder, launch_with_operators, **options) as launch,
        connect_drill(launch) as drill,
    ):
        yield drill


@pytest.mark.parametrize("curve", ["bn254", "ecdsa"])
async def test_a_double_signer_is_slashed_after_the_veto_window(
    launches: SavedLaunches, tmp_path: Path, curve: str
) -> None:
    async with restore_drill(launches, tmp_path, curve=curve) as drill:
        await drill.submit_double_signature("operator-2")
        (slash,) = (await drill.evidence("slashes", str(drill.key)))["slashes"]
        assert (slash["operator"], slash["basis"]) == (drill.launch.address("operator-2"), "proof")
        assert (await drill.execute_slashes(), await drill.stakes()) == (["pending"], UNTOUCHED)
        await drill.pass_time(WINDOW_S)
        assert await drill.execute_slashes() == ["executed"]
        assert await drill.stakes() == [100 * ETHER, 75 * ETHER, 100 * ETHER, 100 * ETHER]


async def test_the_signers_of_a_false_result_are_slashed_and_the_recipient_is_paid(launch: Launch) -> None:
    arbiter = await RealSafe.deploy(launch.source)
    slashing = launch.settings()["slashing"] | {"arbiter": str(arbiter.address)}
    async with start_drill(launch, {"recipient": str(RECIPIENT)}, slashing=slashing) as drill:
        submission = await drill.submit_result(*await drill.start(workflow("immediate")))
        with pytest.raises(ConfigError, match="is not the arbiter"):
            await drill.evidence("signers", submission, "--accuse", "-y", key="owner")
        as_safe = "--safe", str(arbiter.address), "--safe-dir", str(launch.file.parent)
        (batch,) = (await drill.evidence("signers", submission, "--accuse", "-y", *as_safe))["batches"]
        await arbiter.execute_file(batch["file"])

        checked = await drill.evidence("signers", submission)
        rulings = [(row["operator"], row["ruling"]) for row in checked["signers"]]
        assert rulings == [(address, "pending") for address in drill.addresses(QUORUM)]
        assert checked["unsupported rulings"] == []
        await drill.pass_time(WINDOW_S)
        assert await drill.execute_slashes() == ["executed"] * 3
        assert await drill.stakes() == [75 * ETHER] * 3 + [100 * ETHER]
        assert drill.key in await drill.launch.rehearsal.transport_tables(only_due=True)
        payouts = (await drill.evidence("slashes", str(drill.key)))["payouts"]
        assert ([row["state"] for row in payouts], await drill.tokens_of(RECIPIENT)) == (["held"] * 3, 0)
        manager = Address.parse(str(drill.launch.rehearsal.addresses.allocation_manager))
        first, *_ = await read_payouts(drill.chain, manager, drill.key)
        with pytest.raises(RevertedError, match="SlashResolutionDelayNotElapsed"):
            await drill.chain.estimate_gas(first.call, RECIPIENT)
        with patch.object(drill.chain, "view_or_none", AsyncMock(return_value=None)):  # before v1.13
            assert all(payout.is_due for payout in await read_payouts(drill.chain, manager, drill.key))
        head = await drill.chain.head()
        assert first.expected_at > head.timestamp
        await drill.launch.source.request("anvil_mine", payouts[-1]["from block"] - head.number)
        await drill.execute_slashes()
        assert await drill.tokens_of(RECIPIENT) == 75 * ETHER


async def test_an_arbiter_slashes_for_a_state_machine_on_another_chain(launch: Launch) -> None:
    settings = launch.settings()
    rollup = {name: value for name, value in settings["chains"][0].items() if name != "operator_set"}
    chains = {"chain": rollup, "stake_chain": settings["chain"]}
    launch.edit(**chains, chains=[], fees=None, slashing=settings["slashing"] | {"arbiter": None})
    with pytest.raises(ConfigError, match="only if the state machine is on the stake chain"):
        await launch.plan()
    launch.edit(slashing=settings["slashing"])
    assert "there is no judge" in str(await launch.plan())
    async with start_drill(launch, {}, slashing=settings["slashing"]) as drill:
        assert "judge" not in drill.contracts
        submission = await drill.submit_result(*await drill.start(workflow("immediate")))
        await drill.evidence("signers", submission, "--accuse", "-y", key="arbiter")
        await drill.pass_time(WINDOW_S)
        assert await drill.execute_slashes() == ["executed"] * 3
        assert await drill.stakes() == [75 * ETHER] * 3 + [100 * ETHER]


async def test_vetoed_ruling_slashes_nothing(launches: SavedLaunches, tmp_path: Path) -> None:
    async with restore_drill(launches, tmp_path, recipient=str(RECIPIENT)) as drill:
        launch = drill.launch
        submission = await drill.submit_result(*await drill.start(workflow("immediate")))
        ruled = await drill.evidence("signers", submission, "--accuse", "-y", key="arbiter")
        now, outsider = (await drill.chain.head()).timestamp, launch.address("operator-4")
        framing = drill.key, outsider, b"\x01" * 32, now, f"false result {ruled['message hash']}"
        await launch.send(launch.account("arbiter"), SLASHER, drill.contracts["slasher"], "slash", *framing)

        checked = await drill.evidence("signers", submission, code=1)
        assert [row["operator"] for row in checked["unsupported rulings"]] == [outsider]
        vetoes = [f"--veto={row['id']}" for row in checked["signers"] + checked["unsupported rulings"]]
        with pytest.raises(ConfigError, match="is not the vetoer"):
            await drill.evidence("slashes", str(drill.key), *vetoes, "-y", key="arbiter")
        await drill.evidence("slashes", str(drill.key), *vetoes, "-y", key="guardian")
        await drill.pass_time(WINDOW_S)
        assert await drill.execute_slashes() == ["vetoed"] * 4
        assert (await drill.stakes(), await drill.tokens_of(RECIPIENT)) == (UNTOUCHED, 0)


async def test_owner_alone_cannot_slash(launches: SavedLaunches, tmp_path: Path) -> None:
    async with restore_drill(launches, tmp_path, recipient=str(RECIPIENT)) as drill:
        launch = drill.launch
        manager, victim = launch.rehearsal.addresses.allocation_manager, launch.address("operator-1")
        timelock, slasher = drill.contracts["timelock"], drill.contracts["slasher"]

        async def slash_directly(reason: str) -> None:
            await drill.call_as_timelock(
                MANAGER, manager, "slashOperator", drill.key.avs, (victim, 1, [STRATEGY], [WAD], reason)
            )

        for call in (
            ("grantRole", ACCUSER_ROLE, timelock),
            ("setTerms", drill.key, ([STRATEGY], [WAD], 0, DAY_S, 1)),
            ("slash", drill.key, victim, bytes(32), (await drill.chain.head()).timestamp, ""),
        ):
            with pytest.raises(ChainError, match="execute"):
                await drill.call_as_timelock(SLASHER, slasher, *call)
        with pytest.raises(ChainError, match="execute"):
            await slash_directly("as the AVS")

        # The owner can name another slasher, but operators see that in time to leave.
        await drill.call_as_timelock(MANAGER, manager, "updateSlasher", drill.key, timelock)
        assert [verdict for verdict, _ in await drill.check("slashing")] == ["passes", "fails"]
        assert any(
            change.startswith(f"make {slasher} the slasher") for change in changes(await launch.plan())
        )
        with pytest.raises(ChainError, match="execute"):
            await slash_directly("during the delay")
        leaving = "deregisterFromOperatorSets", (victim, drill.key.avs, [1])
        await launch.send(launch.account("operator-1"), MANAGER, manager, *leaving)
        await launch.source.request("anvil_mine", 76)
        assert await launch.view(MANAGER, manager, "getSlasher", drill.key) == timelock
        with pytest.raises(ChainError, match="execute"):
            await slash_directly("after the operator has left")
        assert await drill.stakes() == UNTOUCHED


async def test_only_a_value_that_honest_operators_check_is_an_offence(
    launches: SavedLaunches, tmp_path: Path
) -> None:
    async with restore_drill(launches, tmp_path, curve="ecdsa") as drill:
        chain, owner = drill.chain, drill.launch.account("owner").address
        slot, view, table = await drill.start(workflow("coordination", reduce=stake_weighted_median))
        median = await drill.submit_result(slot, view, table)
        with pytest.raises(RefusedError, match="has no tolerance"):
            await drill.evidence("signers", median, "--accuse", "-y", key="arbiter")
        ((verdict, seen),) = await drill.check("value at risk")
        assert (verdict, "quorum 0 ether" in seen, "has no tolerance" in seen) == ("fails", True, True)

        await drill.start(workflow("continuous", interval="1s", keep="latest", tolerance="1%"))
        ((verdict, seen),) = await drill.check("value at risk")
        assert (verdict, "quorum 66.67 ether" in seen) == ("warns", True)
        assert "version 1 of workflow price" in seen
        assert "1% in workflow price" in seen
        # A quorum can invent the execution too, because a feed cannot look it up.
        proof = StreamProof(2, 99, owner, 1, 7, 0, StreamValue(1, 7, encode(["int256"], [1])), b"")
        source = StreamSource(chain.chain_id, chain.state_machine, owner, "price", 0, b"", drill.key)
        proof = replace(proof, certificate=drill.certify(table, proof.message_hash(source)))
        update = declare_functions("updateFeed(address,address,bytes)")
        named = "--workflow", "price", "--creator", str(owner)

        def file_of(proof: StreamProof) -> str:
            return drill.write(
                "tick", update.encode_call("updateFeed", owner, owner, proof.encode()).hex().encode()
            )

        answer = await drill.evidence("signers", file_of(proof), *named, "--accuse", "-y", key="arbiter")
        assert (answer["kind"], [row["operator"] for row in answer["signers"]]) == (
            "stream tick",
            drill.addresses(QUORUM),
        )
        other_signatures = drill.certify(table, bytes(32))[128:]
        for forged in (
            replace(proof, tick=8),
            replace(proof, certificate=proof.certificate[:128] + other_signatures),
        ):
            with pytest.raises(RefusedError, match="holds 0 valid certificates"):
                await drill.evidence("signers", file_of(forged), *named)


@pytest.mark.parametrize("curve", ["bn254", "ecdsa"])
async def test_forged_alarm_slashes_the_signers_of_its_tick_or_else_its_own_signers(
    launches: SavedLaunches, tmp_path: Path, curve: str
) -> None:
    async with restore_drill(launches, tmp_path, curve=curve) as drill:
        attempt, forgers = await drill.start(monitor()), OPERATORS[1:]
        tick = drill.certify_tick(*attempt, 1, forgers)

        def alarm(tick: CertifiedTick) -> bytes:
            return encode(ALARM_ABI, astuple(tick))

        def file_of(*results: bytes) -> str:
            calls = b"".join(drill.encode_submission(*attempt, result) for result in results)
            return drill.write("calls", calls.hex().encode())

        async def liable(result: bytes) -> tuple[str, list[str]]:
            answer = await drill.evidence("signers", file_of(result))
            return answer["kind"], [
                row["operator"] for row in answer["signers"] if answer["slashable if false"]
            ]

        for uncertified in (
            replace(tick, round=1),
            replace(tick, signature=b""),
            drill.certify_tick(*attempt, 1, forgers[:2]),
            drill.certify_tick(*attempt, 0, forgers),
        ):
            assert await liable(alarm(uncertified)) == ("uncertified alarm", drill.addresses(QUORUM))
        # Agents of earlier releases sign the second result, and no agent acts on it.
        for idle in (encode(["uint32"], [7]), encode_stream_result(Latest(7, 0))):
            assert await liable(idle) == ("idle result", [])

        # The first operator only verified the tick, and signed the alarm as an honest agent would.
        submission = await drill.submit_result(*attempt, alarm(tick))
        ruled = await drill.evidence("signers", submission, "--accuse", "-y", key="arbiter")
        assert (ruled["block"], ruled["read time"]) == (attempt[1].started_block, attempt[1].started_at)
        with pytest.raises(RefusedError, match="is canonical"):
            await drill.evidence("signers", submission, "--orphaned-block", ruled["block hash"])
        for unknown in ("0x12", "0x" + "12" * 32):
            with pytest.raises(ConfigError, match=unknown):
                await drill.evidence("signers", submission, "--orphaned-block", unknown)
        batch = file_of(alarm(tick), idle)
        with pytest.raises(RefusedError, match=ruled["message hash"]):
            await drill.evidence("signers", batch)
        assert await drill.evidence("signers", batch, "--message-hash", ruled["message hash"]) == ruled
        await drill.pass_time(WINDOW_S)
        assert (ruled["kind"], await drill.execute_slashes()) == ("alarm", ["executed"] * 3)
        assert await drill.stakes() == [100 * ETHER] + [75 * ETHER] * 3
        # The table still gives the slashed operators a quorum, and they have only half as much to lose.
        ((_, seen),) = await drill.check("value at risk")
        assert "quorum 33.335 ether" in seen
        assert ruled["value time"] == format_timestamp(attempt[1].started_at)


async def test_a_report_is_an_offence_only_if_it_misstates_the_source_chain(
    launches: SavedLaunches, tmp_path: Path
) -> None:
    async with restore_drill(launches, tmp_path, curve="ecdsa", has_destination=True) as drill:
        slot, view, table = await drill.start(workflow("immediate"))
        # The state machine stores only the hash of so long a result.
        result, now, definition = b"\x01" * 4_097, view.started_at, view.definition_hash
        await drill.submit_result(slot, view, table, result)
        reports = {
            "true": (result, (now, now), definition),
            "result": (b"", (now, now), definition),
            "execution's start": (result, (now + 1, now), definition),
            "phase's start": (result, (now, now + 1), definition),
            "definition": (result, (now, now), bytes(32)),
        }
        excused = [
            name
            for name, report in reports.items()
            if not await drill.is_report_an_offence(slot, view, table, *report)
        ]
        assert excused == ["true"]
        assert not await drill.is_report_an_offence(slot, view, table, *reports["result"], QUORUM[:2])


async def test_a_disputed_price_is_shown_in_decimals_for_a_result_and_for_its_report(
    launches: SavedLaunches, tmp_path: Path
) -> None:
    async def price(ctx: Context) -> Decimal:
        return Decimal("5001.00")

    built = Workflow("price")
    built.immediate(**PHASE, decimals=2)(price)
    async with restore_drill(launches, tmp_path, curve="ecdsa", has_destination=True) as drill:
        slot, view, table = await drill.start(built)
        false_price = encode(["int256"], [540_025])
        report = false_price, (view.started_at, view.started_at), view.definition_hash
        for answer in (
            await drill.evidence("signers", await drill.submit_result(slot, view, table, false_price)),
            await drill.examine_report(slot, view, table, *report),
        ):
            assert (answer["decoded value"], answer["decimals"]) == ("5400.25", 2)
        invented = await drill.examine_report(slot._replace(execution_id=bytes(32)), view, table, *report)
        assert (invented["decoded value"], "decimals" in invented) == ("540025", False)


async def test_only_a_quorum_can_be_accused_whichever_version_its_tick_names(
    launches: SavedLaunches, tmp_path: Path
) -> None:
    async with restore_drill(launches, tmp_path, curve="ecdsa") as drill:
        chain, owner = drill.chain, drill.launch.account("owner").address
        # An author's server can give one operator another answer, and the bus shows that signature to everyone.
        slot, view, table = await drill.start(workflow("immediate"))
        lone = drill.certify(
            table, digests.message_hash(slot, drill.key, view.inputs_hash, b"odd"), QUORUM[:1]
        )
        call = chain.machine.encode_call("submitPhaseResult", slot.execution_id, 0, 0, b"odd", lone)
        with pytest.raises(RefusedError, match="less than the threshold"):
            await drill.evidence(
                "signers", drill.write("call", call.hex().encode()), "--accuse", "-y", key="arbiter"
            )

        await drill.start(workflow("continuous", interval="1s", keep="latest", tolerance="1%"))
        source = StreamSource(chain.chain_id, chain.state_machine, owner, "price", 0, b"", drill.key)

        async def is_offence(version: int, tick: int, names: Sequence[str]) -> Any:
            proof = StreamProof(
                version, 1, owner, 1, tick, 0, StreamValue(1, 7, encode(["int256"], [1])), b""
            )
            proof = replace(proof, certificate=drill.certify(table, proof.message_hash(source), names))
            file = drill.write("tick", proof.encode().hex().encode())
            answer = await drill.evidence("signers", file, "--workflow", "price", "--creator", str(owner))
            return answer["slashable if false"]

        assert not await is_offence(2, 7, QUORUM[:2])
        # A feed cannot know that version 1 has no stream.
        assert await is_offence(1, 7, QUORUM)
        # Tick 0 is a phase's result, which a handler can shape like a stream's value.
        with pytest.raises(RefusedError, match="holds 0 valid certificates"):
            await is_offence(1, 0, QUORUM)


def without_offset(certificate: bytes) -> bytes:
    """Overwrite a certificate's first word, which feeds and deliveries ignore."""
    return b"\xff" * 32 + certificate[32:]


@pytest.mark.parametrize(
    "disguise",
    [
        "call in the result",
        "padded proof",
        "second table",
        "certificate after the arguments",
        "name that is not UTF-8",
    ],
)
async def test_forgers_cannot_hide_their_certificate_from_the_arbiter(
    launches: SavedLaunches, tmp_path: Path, disguise: str
) -> None:
    async with restore_drill(launches, tmp_path, curve="ecdsa", has_destination=True) as drill:
        launch = drill.launch
        chain, owner = drill.chain, launch.account("owner").address
        slot, view, table = await drill.start(monitor())
        deliver, options = partial(load_contract("RemoteDeliveries").encode_call, "deliver"), []
        facts = slot.execution_id, 1, view.workflow_id, owner, "price", 1, owner, 0, 0, 0, b"", b""
        report = 31_338, (RECIPIENT, 1, 0, 0), True, facts
        if disguise == "call in the result":
            # The result is signed, so the arbiter cannot cut out this report for an unknown chain.
            decoy = deliver(encode([REPORT_ABI], [(999, *report[1:])]), b"")
            result = encode(
                ALARM_ABI, astuple(replace(drill.certify_tick(slot, view, table, 1, QUORUM), signature=decoy))
            )
            data = drill.encode_submission(slot, view, table, result)
            signed = digests.message_hash(slot, drill.key, view.inputs_hash, result)
            with pytest.raises(RefusedError, match=f"could not be checked.*{signed.hex()}"):
                await drill.evidence("signers", drill.write("calls", data.hex().encode()))
            options = ["--message-hash", "0x" + signed.hex()]
        elif disguise == "padded proof":
            proof = StreamProof(1, 1, owner, 1, 7, 0, StreamValue(1, 7, encode(["int256"], [1])), b"")
            source = StreamSource(chain.chain_id, chain.state_machine, owner, "price", 0, b"", drill.key)
            certificate = without_offset(drill.certify(table, proof.message_hash(source)))
            proof = replace(proof, certificate=certificate)
            data = declare_functions("update(bytes)").encode_call("update", proof.encode() + b"\x00")
            options = ["--workflow", "price", "--creator", str(owner)]
        elif disguise == "second table":
            await join(launch, "operator-5", drill.key.avs, is_ecdsa=True)
            await drill.pass_time(1)
            await launch.rehearsal.transport_tables()
            later = (await drill.start(workflow("immediate")))[2]
            result = encode(ALARM_ABI, astuple(drill.certify_tick(slot, view, table, 0, QUORUM)))
            signed = digests.message_hash(slot, drill.key, view.inputs_hash, result)
            data = drill.encode_submission(slot, view, table, result) + chain.machine.encode_call(
                "submitPhaseResult", slot.execution_id, 0, 0, result, drill.certify(later, signed, QUORUM[:1])
            )
        elif disguise == "certificate after the arguments":
            result = encode(ALARM_ABI, astuple(drill.certify_tick(slot, view, table, 0, QUORUM)))
            certificate = drill.certify(
                table, digests.message_hash(slot, drill.key, view.inputs_hash, result)
            )
            arguments = slot.execution_id, 0, 0, result, certificate[:32]
            data = chain.machine.encode_call("submitPhaseResult", *arguments) + certificate[32:]
            await drill.sender("aggregator").send(CallContract(chain.state_machine, data))
        else:
            encoded = encode([REPORT_ABI], [report]).replace(b"price", b"\xff" * 5)
            identifier = digests.report_id(drill.key, report)
            place = report_slot(
                chain.chain_id, drill.contracts["reports"], identifier, table.reference_timestamp
            )
            certificate = drill.certify(table, digests.report_message_hash(place.in_round(0), encoded))
            data = deliver(encoded, without_offset(certificate))
        answer = await drill.evidence("signers", drill.write("calls", data.hex().encode()), *options)
        assert answer["slashable if false"]
        assert [row["operator"] for row in answer["signers"]] == drill.addresses(QUORUM)


async def test_a_trace_supplies_a_certificate_whose_offsets_point_backwards(
    launches: SavedLaunches, tmp_path: Path
) -> None:
    async with restore_drill(launches, tmp_path, curve="ecdsa") as drill:
        slot, view, table = await drill.start(workflow("immediate"))
        standard = drill.certify(table, digests.message_hash(slot, drill.key, view.inputs_hash, b"false"))
        header, signatures = standard[32:96], standard[128:]
        back = (-len(signatures)).to_bytes(32, signed=True)
        twisted = (32 + len(signatures)).to_bytes(32) + signatures + header + back
        call = drill.chain.machine.encode_call(
            "submitPhaseResult", slot.execution_id, 0, 0, b"false", twisted
        )
        await drill.sender("aggregator").send(CallContract(drill.chain.state_machine, call))
        with pytest.raises(RefusedError, match=r"holds 0 valid certificates.*verifyCertificate"):
            await drill.evidence("signers", drill.write("call", call.hex().encode()))
        # The state machine encodes the certificate afresh for the verifier.
        answer = await drill.evidence("signers", drill.write("calls", (call + standard).hex().encode()))
        assert [row["operator"] for row in answer["signers"]] == drill.addresses(QUORUM)


async def test_the_check_warns_if_the_arbiter_is_an_operator(launches: SavedLaunches, tmp_path: Path) -> None:
    async with restore_drill(launches, tmp_path, curve="ecdsa") as drill:
        launch = drill.launch
        assert [verdict for verdict, _ in await drill.check("slashing")] == ["passes"]
        launch.edit(open_registration=True)
        await launch.settle()
        await join(launch, "arbiter", drill.key.avs, is_ecdsa=True)
        (_, (verdict, seen)) = await drill.check("slashing")
        assert (verdict, f"with the operator {launch.address('arbiter')}" in seen) == ("warns", True)


async def test_an_arbiter_cannot_hide_a_ruling_from_the_vetoer(
    launches: SavedLaunches, tmp_path: Path
) -> None:
    async with restore_drill(launches, tmp_path, curve="ecdsa", recipient=str(RECIPIENT)) as drill:
        launch = drill.launch
        launch.edit(slashing=launch.settings()["slashing"] | {"penalty": "100%"})
        await launch.settle()
        async with launch.open() as deployment:
            pending = deployment.stake.addresses["slasher"]
        now, victim = (await drill.chain.head()).timestamp, launch.address("operator-1")
        ruling = load_contract(SLASHER).encode_call("slash", drill.key, victim, bytes(32), now, "text")
        # The next slasher's veto window runs before it takes effect, and a description need not be UTF-8.
        await drill.sender("arbiter").send(CallContract(pending, ruling))
        listed = (await drill.evidence("slashes", str(drill.key)))["slashes"]
        assert [slash["state"] for slash in listed] == ["pending"]
        garbled = ruling.replace(b"text", b"\xff" * 4)
        await drill.sender("arbiter").send(CallContract(drill.contracts["slasher"], garbled))
        vetoed = await drill.evidence(
            "slashes", str(drill.key), f"--veto={listed[0]['id']}", "-y", key="guardian"
        )
        assert [slash["state"] for slash in vetoed["slashes"]] == ["vetoed"] * 2


async def test_the_cost_of_corruption_counts_only_stake_that_a_false_result_would_lose(
    launches: SavedLaunches,
    tmp_path: Path,
) -> None:
    async def act(ctx: Context) -> int:
        return 1

    async def cost() -> str:
        ((_, seen),) = await drill.check("value at risk")
        return seen.partition("quorum ")[2].partition(" ")[0]

    async with restore_drill(launches, tmp_path, curve="ecdsa") as drill:
        launch = drill.launch
        # Stake that came after the table has no part in a quorum.
        await join(launch, "operator-5", drill.key.avs, is_ecdsa=True)
        await drill.start(workflow("immediate"))
        costs = [await cost()]
        # Nor does it count while the earlier table is valid.
        await drill.pass_time(1)
        await launch.rehearsal.transport_tables()
        assert len((await drill.start(monitor()))[2].operators) == 5
        costs.append(await cost())
        # A pending slasher may take effect before a ruling's veto window ends.
        launch.edit(slashing=launch.settings()["slashing"] | {"penalty": "25%"})
        await launch.settle()
        costs.append(await cost())
        # Anyone can deliver a stream's result to a consumer that accepts results. A feed does not.
        _, view, _ = await drill.start(workflow("continuous", interval="1s", keep="latest", tolerance="1%"))
        receiver = await deploy_receiver(drill.chain, launch.account("owner"))
        for consumer in (drill.contracts["slasher"], receiver):
            naming = "setConsumer", view.workflow_id, 0, consumer, 100_000
            await launch.send(launch.account("owner"), "Deliveries", drill.contracts["deliveries"], *naming)
            costs.append(await cost())
        without_quorum, followed = Workflow("price"), Workflow("price")
        without_quorum.continuous(**PHASE | {"threshold": "none"}, interval="1s", keep="latest")(observe)
        stream = followed.continuous(**PHASE, interval="1s", keep="latest", tolerance="1%")(observe)
        followed.immediate(**PHASE, after=[stream])(act)
        for built in (without_quorum, followed):
            await drill.start(built)
            costs.append(await cost())
        assert costs == ["66.67", "66.67", "33.335", "33.335", "0", "0", "0"]


async def test_an_avs_without_slashing_adopts_it_and_an_operator_commits(
    own_launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_keystores_cheap(monkeypatch)
    launch = own_launch
    slashing, folder = launch.settings()["slashing"], launch.file.parent
    release = EarlierRelease.unpack(folder / "release")
    await release.write_avs_file(launch)
    assert "slashing" not in launch.settings()
    async with start_drill(launch, {"curve": "ecdsa"}, release) as drill:
        cache_reads(monkeypatch)
        invitation = yaml.safe_load((folder / "invitation.yaml").read_text())
        joining = "avs", "join", str(folder / "invitation.yaml"), "-y", "--folder", str(folder / "operator")
        first_run = "--rpc-url", launch.source.rpc_url, "--key", str(folder / "operator-5.key")
        assert (
            f"{drill.contracts['timelock']} can slash all"
            in (await launch.command(*joining, *first_run))["slashing"]
        )

        # The state machine's address follows from the earlier build, so a lost lock must not lead to a second one.
        async with open_deployment(load_avs(launch.file)[0], Record()) as found:
            assert found.source.addresses["state_machine"] == drill.contracts["state_machine"]

        launch.edit(slashing=slashing)
        assert waits(await launch.settle()) == [(31_337, "slasher")]
        kept = load_avs(launch.file)[1].of_chain(launch.source.chain_id).contracts
        # The gas deposits have no owner and cannot be upgraded, so their new build is deployed beside the old one.
        expected = drill.contracts | {"gas_deposits": GAS_DEPOSITS}
        assert {role: Address.parse(getattr(kept, role)) for role in drill.contracts} == expected
        for chain in ("chain", "stake_chain"):
            invitation[chain]["contracts"]["gas_deposits"] = str(GAS_DEPOSITS)
        assert yaml.safe_load((folder / "invitation.yaml").read_text()) == invitation
        judge, operator = load_network(folder / "network.yaml").judge, launch.address("operator-5")
        answer = await launch.command(*joining)
        assert "50% of it is slashed if anyone proves double-signing" in answer["slashing"]
        assert describe_liability() in answer["slashing"]
        assert "commitment" in [wait["for"] for wait in answer["waiting"]]
        assert not await launch.view(JUDGE, judge, "committedAt", operator)
        with (folder / "operator" / "agent.yaml").open("a") as settings:
            settings.write("committed_to_judge: true\n")
        await launch.command(*joining)
        assert await launch.view(JUDGE, judge, "committedAt", operator)

        await launch.source.request("anvil_mine", 76)
        await drill.submit_double_signature("operator-1")
        await drill.pass_time(WINDOW_S)
        assert await drill.execute_slashes() == ["executed"]
        launch.edit(operator_sets=[launch.settings()["operator_sets"][0] | {"recipient": str(RECIPIENT)}])
        with pytest.raises(ConfigError, match="a recipient cannot change"):
            await launch.plan()


async def test_a_slasher_counts_as_unchecked_unless_its_history_is_clean(
    launches: SavedLaunches, tmp_path: Path
) -> None:
    async with restore_drill(launches, tmp_path, recipient=str(RECIPIENT)) as drill:
        launch = drill.launch
        manager, timelock = launch.rehearsal.addresses.allocation_manager, drill.contracts["timelock"]
        launch.edit(slashing=launch.settings()["slashing"] | {"penalty": "100%"})
        await launch.apply("deployer")
        async with launch.open() as deployment:
            unconfigured = deployment.stake.addresses["slasher"]
        # The same runtime code at another address may have roles that no event shows.
        code = await launch.source.request("eth_getCode", str(drill.contracts["slasher"]), "latest")
        await launch.source.request("anvil_setCode", str(RECIPIENT), code)

        async def find_unchecked(slasher: Address, salt: int = 0) -> tuple[Address, ...]:
            await drill.call_as_timelock(MANAGER, manager, "updateSlasher", drill.key, slasher, salt=salt)
            async with launch.open() as deployment:
                return (await read_exposures(deployment.slashing_scope, drill.key))[-1].unchecked_accounts

        assert await find_unchecked(unconfigured) == (timelock,)
        assert await find_unchecked(RECIPIENT) == (RECIPIENT,)
        # A slash from the admin's time keeps its short window under the final terms.
        now = (await drill.chain.head()).timestamp
        for call in (
            ("setTerms", drill.key, ([STRATEGY], [WAD], 1, DAY_S, 1)),
            ("grantRole", ACCUSER_ROLE, timelock),
            ("slash", drill.key, launch.address("operator-1"), bytes(32), now, ""),
            ("setTerms", drill.key, ([STRATEGY], [WAD], WINDOW_S, DAY_S, WINDOW_S)),
            ("renounceRole", ADMIN_ROLE, timelock),
        ):
            await drill.call_as_timelock(SLASHER, unconfigured, *call)
        assert await find_unchecked(unconfigured, salt=1) == (timelock,)


async def test_plan_rejects_terms_that_cannot_be_enforced_or_that_pay_a_judge(launch: Launch) -> None:
    good, owner = launch.settings(), launch.address("owner")
    slashing, (entry,) = good["slashing"], good["operator_sets"]
    longest_s = DAY_S
    cases: list[tuple[dict[str, Any], str]] = [
        ({"slashing": slashing | {"veto_window_s": longest_s + 1}}, "needs 1 s more"),
        ({"slashing": slashing | {"veto_window_s": 0}}, "veto_window_s"),
        ({"operator_sets": [entry | {"max_staleness_s": 0}]}, "must expire"),
        ({"slashing": slashing | {"arbiter": owner}}, "is also the owner"),
        ({"slashing": slashing | {"vetoer": slashing["arbiter"]}}, "is also the arbiter"),
        ({"creators": [slashing["vetoer"].lower()]}, "is also a creator"),
        ({"operators": [slashing["vetoer"]]}, "vetoer .* is also an operator"),
        ({"operators": [slashing["arbiter"]]}, "arbiter .* is also an operator"),
        ({"operator_sets": [entry | {"recipient": slashing["arbiter"]}]}, "is also a recipient"),
        ({"operator_sets": [entry | {"recipient": owner}], "slashing": None}, "needs `slashing`"),
        (
            {"operator_sets": [entry | {"recipient": owner, "strategies": ["0xbeac0" + "e" * 30 + "beac0"]}]},
            "native",
        ),
        ({"slashing": slashing | {"vetoer": str(ZERO_ADDRESS)}}, "placeholder"),
    ]
    for setting, message in cases:
        launch.file.write_text(yaml.safe_dump(good | setting))
        with pytest.raises(ConfigError, match=message):
            await launch.plan()
    launch.edit(**good | {"slashing": slashing | {"veto_window_s": longest_s}})
    assert "make the slasher's terms and roles permanent" in changes(await launch.plan())
