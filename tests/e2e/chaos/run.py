"""One run from beginning to end: a storm over a working network, then calm, then what must be true of everything."""

import asyncio
import shutil
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from e2e.chaos.facts import Counts, Facts, Submission
from e2e.chaos.faults import strike
from e2e.chaos.gathering import Ear, complaints, journals, ledger_of
from e2e.chaos.judge import count, judge
from e2e.chaos.plan import Fault, Plan, schedule
from e2e.chaos.stage import WEIGHTS, Stage, set_stage
from e2e.chaos.story import ATTEMPTS, TIMEOUT_S
from e2e.chaos.workload import Life

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId

CALM_BATCH = 5
"""Executions that are started at once when the storm is over."""
ALL_ENDED_S = 2.0 * TIMEOUT_S * ATTEMPTS
"""By then everything has ended: by its deadlines, if by nothing else."""


@dataclass(frozen=True, slots=True)
class Struck:
    """A fault as it happened."""

    fault: Fault
    at_s: float
    """Later than planned if another one had to end first."""
    whom: str

    def __str__(self) -> str:
        lasting = f", for {self.fault.lasts_s:.1f} s" if self.fault.lasts_s else ""
        return f"{self.at_s:6.1f} s  {self.whom}: {self.fault.kind.value}{lasting}"


@dataclass(frozen=True, slots=True)
class End:
    """How an execution ended."""

    execution_id: ExecutionId
    status: ExecutionStatus
    at_s: float

    def __str__(self) -> str:
        return f"{self.at_s:6.1f} s  execution 0x{self.execution_id.hex()[:8]} {self.status.name}"


@dataclass(frozen=True, slots=True)
class Outcome:
    """What came of a run."""

    plan: Plan
    struck: Sequence[Struck]
    ends: Sequence[End]
    counts: Counts
    in_vain: Sequence[Submission]
    """Duplicates: they cost their gas."""
    broken: Sequence[str]
    """Promises; empty if all was as it should be."""
    logs: Path | None
    """Where every log is, if a promise was broken."""


@dataclass(slots=True)
class Diary:
    """Says what happens as it happens, and remembers the faults."""

    say: Callable[[str], None]
    began: float = field(default_factory=time.monotonic)
    struck: list[Struck] = field(default_factory=list)
    ends: dict[ExecutionId, End] = field(default_factory=dict)

    def strikes(self, fault: Fault, whom: str) -> None:
        """This happens now."""
        self.struck.append(Struck(fault, time.monotonic() - self.began, whom))
        self.say(str(self.struck[-1]))

    def ended(self, execution_id: ExecutionId, status: ExecutionStatus) -> None:
        """An execution is over."""
        self.ends[execution_id] = End(execution_id, status, time.monotonic() - self.began)
        self.say(str(self.ends[execution_id]))

    def note(self, what: str) -> None:
        """Anything else."""
        self.say(f"{time.monotonic() - self.began:6.1f} s  {what}")


async def run(plan: Plan, say: Callable[[str], None]) -> Outcome:
    """Let the storm go over a network, and judge. `say` is told everything that happens, as it happens."""
    diary = Diary(say)
    async with set_stage(say) as stage, Life.on(stage, diary.ended) as life:
        admin_config, ear = BusConfig(url=stage.network.nats.url), Ear()
        async with (
            NatsBus.connect(admin_config) as admin,
            _meanwhile(life.follow(), ear.listen(admin), stage.keep_up()),
        ):
            diary.began = time.monotonic()
            async with _meanwhile(life.begin_for_ever(plan.execution_every_s)):
                await _storm(stage, plan, admin, diary)
            diary.note(f"the storm is over, {len(life.history.running)} executions are under way")
            calm = [await life.reset_from_block() for _ in range(CALM_BATCH)]
            await life.until_ended(calm, ALL_ENDED_S)
            diary.note(f"{len(life.history.executions)} executions, {len(life.history.running)} still run")
        facts = await _gather(stage, life, ear, calm, plan.duplicates_allowed)
        broken = judge(facts)
        in_vain = [submission for submission in facts.ledger.submissions if submission.refused]
        logs = await asyncio.to_thread(_keep_logs, stage.network.folder) if broken else None
        return Outcome(plan, diary.struck, tuple(diary.ends.values()), count(facts), in_vain, broken, logs)


async def _gather(
    stage: Stage, life: Life, ear: Ear, calm: Sequence[ExecutionId], duplicates_allowed: int
) -> Facts:
    """It ends every node of ours, so that journals and logs are complete."""
    ledger = await ledger_of(life.chain)
    for node in stage.kept:
        await node.process.stop()
    return Facts(
        weights=dict(zip((agent.node.account.address for agent in stage.agents), WEIGHTS, strict=True)),
        attested=tuple(ear.attested),
        observed=tuple(ear.observed),
        journals=await asyncio.to_thread(journals, stage),
        ledger=ledger,
        in_the_calm=frozenset(calm),
        unasked_ends=stage.unasked_ends,
        complaints=await asyncio.to_thread(complaints, stage.kept),
        duplicates_allowed=duplicates_allowed,
        memory_mb={f"{node.name} ({pid})": mb for node in stage.kept for pid, mb in node.memory_mb.items()},
    )


async def _storm(stage: Stage, plan: Plan, admin: NatsBus, diary: Diary) -> None:
    async def in_time(fault: Fault) -> None:
        await asyncio.sleep(fault.at_s)
        await strike(stage, fault, admin, diary.strikes)

    async with asyncio.TaskGroup() as faults:
        for fault in schedule(plan):
            faults.create_task(in_time(fault))
        await asyncio.sleep(plan.storm_s)


@asynccontextmanager
async def _meanwhile(*works: Coroutine[None, None, None]) -> AsyncIterator[None]:
    """Endless works that go on for as long as the context lasts; one that fails ends it."""
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(work) for work in works]
        yield
        for task in tasks:
            task.cancel()


def _keep_logs(network: Path) -> Path:
    """Every log and journal, out of the folder that is about to be removed."""
    kept = Path(tempfile.mkdtemp(prefix="hourglass-chaos-"))
    for file in (*network.rglob("*.jsonl"), *network.rglob("*.log"), *network.rglob("*.sqlite")):
        copy = kept / file.relative_to(network)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)
    return kept
