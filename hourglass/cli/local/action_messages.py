"""Prints the actions and refusals of a local network's forwarders. A tick emits no event of the state machine."""

import asyncio
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from rich.markup import escape

from hourglass.chain.client import EvmChain
from hourglass.chain.port import ChainLog
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.forwarder_history import read_action, read_action_logs
from hourglass.monitoring.status_client import fetch_records
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.operations.project.call_names import CallNames
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ExecutionId

FIRST_BLOCKS = 1_000
"""The blocks that are searched for the actions of a newly reported forwarder. A fork has a long history."""
ROUTINE_ERROR = re.compile(r"\b(AlreadyActed|ObservedOtherBlock)\(|^A later version ")
"""The errors that only make a forwarder wait for the next tick, or for the next version's."""
POLL_INTERVAL_S = 1.0


@dataclass(slots=True)
class _Forwarder:
    subject: str
    """The workflow, the contract and its chain, as a message names them."""
    phase: str
    next_block: int = 0
    actions: int = 0
    refusal: str = ""
    """The error that was printed since the last action."""


@dataclass(slots=True)
class ActionMessages:
    """Prints the actions and refusals of the forwarders that aggregators serve."""

    network: NetworkConfig
    chains: Mapping[int, EvmChain]
    names: CallNames
    print_message: Callable[[str], None]
    _executions: dict[str, tuple[ExecutionId, Mapping[int, str]]] = field(default_factory=dict)
    """Each workflow's latest execution, and the names of its `watch` phases by index."""
    _forwarders: dict[tuple[int, Address], _Forwarder] = field(default_factory=dict)
    """The forwarders that aggregators have reported, by chain ID and address."""
    _reading: asyncio.Lock = field(default_factory=asyncio.Lock)

    def track(self, execution: ExecutionId, workflow: str, phases: Mapping[int, str]) -> None:
        """Track a workflow's latest execution, if it has `watch` phases."""
        if phases:
            self._executions[workflow] = execution, phases

    async def follow(self) -> None:
        """Poll until cancelled. A refusal, or an action on another chain, needs no block on the source chain."""
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            before = {place: forwarder.actions for place, forwarder in self._forwarders.items()}
            errors = await self._query_aggregators()
            await self.print_actions()
            for place, error in errors.items():
                forwarder = self._forwarders[place]
                # An action since the query may have ended the refusal.
                if forwarder.actions == before.get(place, 0) and error != forwarder.refusal:
                    forwarder.refusal = error
                    cause = self.names.explain(error.removeprefix(f"{Reason.CALL_FAILS.summary} Cause: "))
                    text = f"{forwarder.subject} refuses `{forwarder.phase}`: {cause}"
                    self.print_message(f"[red]✗[/red] {escape(text)}")

    async def print_actions(self) -> None:
        """Print each action up to the head blocks, once."""
        async with self._reading:
            for (chain_id, address), forwarder in list(self._forwarders.items()):
                with suppress(ChainError):  # The next call reads the same blocks again.
                    await self._print_new_actions(self.chains[chain_id], address, forwarder)

    async def _query_aggregators(self) -> dict[tuple[int, Address], str]:
        """Record the forwarders that aggregators serve, and return the errors of those that refuse."""
        token, errors = read_access_token(self.network), {}
        for workflow, (execution, phases) in list(self._executions.items()):
            for url in self.network.aggregators:
                reports = await asyncio.to_thread(fetch_records, "feeds", url, execution, token, is_slow=True)
                for report in reports or ():
                    if report["phase"] not in phases or (chain_id := report["chain_id"]) not in self.chains:
                        continue
                    address = Address.parse(report["feed"])
                    where = "" if chain_id == self.network.chain.chain_id else f" on chain {chain_id}"
                    subject = f"{workflow}: {self.names.contracts.get(address, address)}{where}"
                    self._forwarders.setdefault(
                        (chain_id, address), _Forwarder(subject, phases[report["phase"]])
                    )
                    if report["error"] and not ROUTINE_ERROR.search(report["error"]):
                        errors[chain_id, address] = report["error"]
        return errors

    async def _print_new_actions(self, chain: EvmChain, address: Address, forwarder: _Forwarder) -> None:
        head = (await chain.head()).number
        if (first := forwarder.next_block or max(0, head - FIRST_BLOCKS)) > head:
            return
        calls = [
            await self._describe(chain, log) for log in await read_action_logs(chain, address, first, head)
        ]
        for described in calls:
            forwarder.actions, forwarder.refusal = forwarder.actions + 1, ""
            text = f"{forwarder.subject} has acted on `{forwarder.phase}`: {described}"
            self.print_message(f"[green]✓[/green] {escape(text)}")
        forwarder.next_block = head + 1

    async def _describe(self, chain: EvmChain, log: ChainLog) -> str:
        if (action := await read_action(chain, log)) is None:
            return f"transaction 0x{log.tx_hash.hex()}"
        return self.names.describe_calls(action.calls)
