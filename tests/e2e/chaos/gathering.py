"""Brings in the facts: what is said on the bus while it is said; journals, logs and the chain once all is over."""

import json
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import yaml
from e2e.chaos.facts import Journal, Ledger, Submission
from e2e.chaos.stage import Kept, Stage

from agent.journal.sqlite import Journal as JournalOnDisk
from hourglass.bus.nats import NatsBus
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.history import History
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex
from messages.subjects import RESPONSES
from messages.types import Attestation, Observation
from messages.wire import decode

WORD = 32
SELECTOR = 4
BAD_LEVELS = ("error", "critical")
TRACEBACK = "Traceback"


@dataclass(slots=True)
class Ear:
    """Hears every attestation and observation on the bus, and remembers them when the bus does not."""

    attested: dict[Attestation, None] = field(default_factory=dict)
    observed: dict[Observation, None] = field(default_factory=dict)

    async def listen(self, bus: NatsBus) -> None:
        """For ever, whatever becomes of streams, consumers and the server."""
        async with bus.subscribe(RESPONSES.name, "ear", ("attest.>", "observe.>")) as deliveries:
            async for delivery in deliveries:
                match decode(delivery.data):
                    case Attestation() as said:
                        self.attested[said] = None
                    case Observation() as seen:
                        self.observed[seen] = None
                await delivery.ack()


def journals(stage: Stage) -> Mapping[Address, Journal]:
    """Of every operator. Nobody may be running."""
    found = {}
    for agent, disk in zip(stage.agents, stage.disks, strict=True):
        settings = yaml.safe_load(disk.process.log.with_name("config.yaml").read_text("utf-8"))
        with JournalOnDisk.open(Path(settings["journal"])) as journal:
            entries, observed, _ = journal.iter_contents()
            attested = tuple(entry.attestation for entry in entries)
            found[agent.node.account.address] = Journal(attested, tuple(observed))
    return found


async def ledger_of(chain: EvmChain) -> Ledger:
    """The chain from its beginning, as it stands now."""
    head = await chain.head()
    history = History()
    completions = []
    for logged in await chain.events(await chain.start_block(), head.number):
        history.add(logged.block, logged.event)
        if isinstance(logged.event, PhaseCompleted):
            completions.append(logged.event)
    submissions = [submission async for submission in _submissions(chain, head.number)]
    return Ledger(history.executions, completions, submissions)


async def _submissions(chain: EvmChain, newest: int) -> AsyncIterator[Submission]:
    """Every transaction that carries a phase's certificate, in order."""
    selector = load_contract("WorkflowStateMachine").encode_call(
        "submitPhaseResult", bytes(WORD), 0, 0, b"", b""
    )[:SELECTOR]
    completed: set[tuple[ExecutionId, PhaseIndex]] = set()
    for number in range(newest + 1):
        block = await chain.rpc.request("eth_getBlockByNumber", hex(number), True)
        for transaction in block["transactions"]:
            data = bytes.fromhex(transaction["input"][2:])
            if not data.startswith(selector):
                continue
            receipt = await chain.rpc.request("eth_getTransactionReceipt", transaction["hash"])
            execution = ExecutionId(data[SELECTOR : SELECTOR + WORD])
            phase = PhaseIndex(int.from_bytes(data[SELECTOR + WORD : SELECTOR + 2 * WORD], "big"))
            if receipt["status"] == "0x1":
                completed.add((execution, phase))
                refused = ""
            else:
                refused = (
                    "another was before it" if (execution, phase) in completed else "its attempt was over"
                )
            yield Submission(
                execution, phase, Address.parse(transaction["from"]), BlockNumber(number), refused
            )


def complaints(processes: Sequence[Kept]) -> tuple[str, ...]:
    """What no node may ever log, whatever happens around it."""
    return tuple(
        f"{node.name} says: {line}"
        for node in processes
        for line in dict.fromkeys(_bad_lines(node.process.log))
    )


def _bad_lines(log: Path) -> Iterator[str]:
    for line in log.read_text("utf-8", errors="replace").splitlines():
        if line.startswith(TRACEBACK):
            yield line
        if not line.startswith("{"):
            continue
        try:
            said = json.loads(line)
        except ValueError:
            continue  # Half a line: its writer was killed, or its disk was full.
        if said.get("level") in BAD_LEVELS:
            last = str(said.get("exception", said.get("detail", ""))).strip().rpartition("\n")[2]
            yield f"{said.get('event')}: {last}" if last else str(said.get("event"))
