"""A project whose triggers and workflows a test edits, on one chain without nodes."""

import json
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
import yaml
from support.chain.fee_vaults import open_at_cost_vault
from support.chain.shared_chain import SharedChain

from hourglass.chain.calls import Call, Receipt
from hourglass.chain.contracts.call_descriptions import describe_call
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import open_silent_payer
from hourglass.common.terminal_text import Line
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.operations.progress import Progress
from hourglass.operations.releases.handover import StreamMover
from hourglass.operations.releases.publishing import publish_project
from hourglass.operations.releases.switching import Switch, SwitchOptions
from hourglass.operations.running_executions import is_running, recent_starts, recent_versions
from hourglass.operations.schedules.account import ScheduleAccount, open_schedule_account
from hourglass.workflow.identifiers import Address

ETHER = 10**18
EMITTER = Address(b"\x70" * 20)
HANDLERS = {
    "job": '@{0}.immediate(**TERMS, timeout="1h")\nasync def {0}_run(ctx: Context) -> int:\n    return {1}',
    "stream": '@{0}.continuous(**TERMS, timeout="4h", interval="1m", keep="latest")\n'
    "async def {0}_run(ctx: Context) -> int:\n    return {1}",
    "keeper": '@{0}.continuous(**TERMS, timeout="4h", interval="1m", until=True)\n'
    "async def {0}_run(ctx: Context) -> bool:\n    return {1} < 0\n"
    "@{0}.conditional(**TERMS, when=found({0}_run))\nasync def {0}_act(ctx: Context) -> int:\n    return 1",
}
"""The phases of a workflow, by the first word of its name."""
FUNDING: dict[str, dict[str, Any]] = {
    "none": {},
    "own deposits": {"funding": {"schedules": {"deposit": "2 ether"}}},
    "balance": {"funding": {"deposit": "5 ether", "per_day": "5 ether"}},
}


class Interrupted(BaseException):
    """Stands for Ctrl-C."""


@dataclass
class Notes(Progress):
    texts: list[str] = field(default_factory=list)

    def note(self, line: Line) -> None:
        self.texts.append(str(line))


@dataclass
class Editor:
    account: ScheduleAccount
    anvil: DevelopmentChain
    folder: Path
    notes: Notes
    funding: str = "own deposits"
    sent: list[str] = field(default_factory=list)
    """The function of each transaction of the last publication."""
    after_transaction: Callable[[], Awaitable[None]] | None = None

    @property
    def mirrors(self) -> list[str]:
        """No agent runs, so nothing requests the mirror."""
        return [self.anvil.rpc_url.replace("http", "https")]

    def write(self, workflows: dict[str, list[str]], code: int = 0) -> Path:
        """Write a project whose workflows have these triggers, such as `every("1h")`."""
        lines = [
            "from hourglass import Context, Workflow, found",
            'TERMS = dict(operator_set=1, threshold="66.67%")',
        ]
        for name, triggers in workflows.items():
            lines += [f'{name} = Workflow("{name}")', HANDLERS[name.split("_")[0]].format(name, code)]
            lines += [f"{name}.{trigger}" for trigger in triggers]
        (project := self.folder / "project").mkdir(exist_ok=True)
        (project / "w.py").write_text("\n".join(lines) + "\n")
        settings = {"workflows": [f"w.py:{name}" for name in workflows]} | FUNDING[self.funding]
        (project / "hourglass.yaml").write_text(yaml.safe_dump(settings))
        self.sent.clear()
        self.notes.texts.clear()
        return project

    async def publish(self, workflows: dict[str, list[str]], code: int = 0, **options: Any) -> Switch:
        folder, forced = self.write(workflows, code), SwitchOptions(force=True)
        return await publish_project(
            self.account, folder, forced, mirrors=self.mirrors, isolates_imports=True, **options
        )

    async def schedules(self) -> list[ScheduleOverview]:
        schedules = self.account.schedules
        found = await schedules.list_all_overviews()
        return [await schedules.get_overview(each.schedule) for each in found]

    async def active(self) -> Counter[tuple[Any, ...]]:
        """Count the active schedules by workflow and terms: seconds and payload, a minimum, or the upstream."""
        found: Counter[tuple[Any, ...]] = Counter()
        for each in await self.schedules():
            if not each.is_active:
                continue
            if each.awaits is None:
                timing = await self.account.schedules.timing(each.schedule)
                found[each.workflow, timing.interval_s, timing.payload] += 1
            elif each.awaits.emitter == EMITTER:
                found[each.workflow, each.awaits.at_least] += 1
            else:
                found[each.workflow, (await self.account.schedules.add_trigger_names(each)).starts] += 1
        return found

    async def running(self, name: str, creator: Address | None = None) -> list[tuple[Address, bytes, bool]]:
        """Return each running execution's initiator and payload, and whether it runs the latest version."""
        chain = self.account.chain
        if (latest := await chain.latest_workflow(creator or self.account.address, name)) is None:
            return []
        return [
            (start.initiator, start.payload, start.workflow_id == latest.workflow_id)
            async for _, start in recent_starts(chain, await recent_versions(chain, latest), self.notes)
            if await is_running(chain, start.execution_id)
        ]


def every(hours: int, payload: bytes = b"", overlap: str = "start") -> str:
    return f'every("{hours}h", payload={payload!r}, overlap="{overlap}")'


def on_event(at_least: int) -> str:
    return f'on_event("{EMITTER}", "Requested(uint256)", at_least={at_least})'


@asynccontextmanager
async def open_editor(
    shared_chain: SharedChain, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Editor]:
    async def all_are_live(_: StreamMover, payloads: set[bytes], timeout_s: float) -> set[bytes]:
        return payloads

    monkeypatch.chdir(folder)
    monkeypatch.setattr(StreamMover, "live_payloads", all_are_live)
    # test_release_build.py covers the trial load.
    monkeypatch.setattr("hourglass.operations.releases.checking.load_bundle", AsyncMock(return_value=None))
    async with shared_chain.as_deployed() as (anvil, deployed):
        (key := folder / "owner.key").write_text(deployed.admin.secret.hex())
        key.chmod(0o600)
        # A handover needs the setting `aggregators`, and the mock above connects to none.
        settings = {"chain": deployed.settings(anvil.rpc_url, anvil.chain_id), "aggregators": [anvil.rpc_url]}
        (folder / "network.yaml").write_text(json.dumps(settings | {"key": {"file": str(key)}}))
        async with open_silent_payer(load_network(folder / "network.yaml")) as payer:
            chain, notes = payer.chain, Notes()
            (verifier,) = await chain.view(chain.machine, chain.state_machine, "verifier")
            await open_at_cost_vault(chain, deployed.admin, verifier)
            sender = payer.sender.for_network(chain, payer.network, deployed.admin, notes)
            editor = Editor(await open_schedule_account(replace(payer, sender=sender)), anvil, folder, notes)
            send = TransactionSender.send

            async def send_and_record(sender: Any, call: Call, *arguments: Any) -> Receipt:
                receipt = await send(sender, call, *arguments)
                if sender.account.address == payer.address:
                    editor.sent.append(describe_call(call, sender.chain)[0])
                    if editor.after_transaction is not None:
                        await editor.after_transaction()
                return receipt

            monkeypatch.setattr(TransactionSender, "send", send_and_record)
            yield editor
