"""Prints the actions and refusals of a local network's forwarders. A tick emits no event of the state machine."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, field

from rich.markup import escape

from hourglass.chain.client import EvmChain
from hourglass.chain.port import ChainLog
from hourglass.extensions.delivery.contracts.forwarder_history import read_action, read_action_logs
from hourglass.extensions.delivery.status_client import fetch_feeds
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.operations.project.call_names import CallNames
from hourglass.reasons import Reason
from hourglass.workflow.calls import Call
from hourglass.workflow.identifiers import Address, ExecutionId

FIRST_BLOCKS = 1_000
"""The blocks that are searched for the actions of a newly reported forwarder. A fork has a long history."""
MAX_EXECUTIONS = 8
"""The number of latest executions about which aggregators are queried."""


@dataclass(slots=True)
class ActionMessages:
    """Turns the actions of the forwarders that aggregators serve into messages for the user."""

    network: NetworkConfig
    chains: Mapping[int, EvmChain]
    names: CallNames
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held during a poll, because concurrent polls would report an action twice."""
    _executions: dict[ExecutionId, tuple[str, Mapping[int, str]]] = field(default_factory=dict)
    """The name of each execution's workflow, and those of its `watch` phases by index."""
    _next_blocks: dict[tuple[int, Address], int] = field(default_factory=dict)
    _refusals: dict[tuple[int, Address], str] = field(default_factory=dict)
    """Each forwarder's reported refusal since its last action."""

    def track(self, execution: ExecutionId, workflow: str, phases: Mapping[int, str]) -> None:
        """Start tracking an execution, if it has `watch` phases."""
        if phases:
            self._executions[execution] = workflow, phases
            self._executions = dict(list(self._executions.items())[-MAX_EXECUTIONS:])

    async def poll(self) -> AsyncIterator[str]:
        """Yield a message for each new action and each new refusal. Raises ChainError."""
        token = read_access_token(self.network)
        for execution, (workflow, phases) in list(self._executions.items()):
            for url in self.network.aggregators:
                for report in await asyncio.to_thread(fetch_feeds, url, execution, token):
                    if report["phase"] in phases and report["chain_id"] in self.chains:
                        place = report["chain_id"], Address.parse(report["feed"])
                        for message in await self._read(
                            place, workflow, phases[report["phase"]], report["error"]
                        ):
                            yield message

    async def _read(self, place: tuple[int, Address], workflow: str, phase: str, error: str) -> list[str]:
        (chain_id, forwarder), messages = place, []
        chain, name = self.chains[chain_id], self.names.contracts.get(forwarder, str(forwarder))
        subject = f"{workflow}: {name}" + f" on chain {chain_id}" * (chain_id != self.network.chain.chain_id)
        head = (await chain.head()).number
        first = self._next_blocks.get(place, max(0, head - FIRST_BLOCKS))
        if first <= head:
            for log in await read_action_logs(chain, forwarder, first, head):
                self._refusals.pop(place, None)
                text = f"{subject} has acted on `{phase}`: {await self._describe(chain, log)}"
                messages.append(f"[green]✓[/green] {escape(text)}")
        self._next_blocks[place] = head + 1
        # The report precedes the logs, so an action may have ended its refusal.
        if error and not messages and error != self._refusals.get(place):
            self._refusals[place] = error
            cause = self.names.explain(error.removeprefix(Reason.CALL_FAILS.summary).strip())
            messages.append(f"[red]✗[/red] {escape(f'{subject} refuses `{phase}`: {cause}')}")
        return messages

    async def _describe(self, chain: EvmChain, log: ChainLog) -> str:
        if (action := await read_action(chain, log)) is None:
            return f"transaction 0x{log.tx_hash.hex()}"
        return describe_briefly(action.calls, self.names)


def describe_briefly(calls: Sequence[Call], names: CallNames) -> str:
    """Return the first call, and the number of the others."""
    return names.describe_call(calls[0]) + f" and {len(calls) - 1} more" * (len(calls) > 1)
