"""Probes whether other chains' endpoints keep the state that a creator's deterministic handlers read.

The outcome changes only the state that the agent reports. Calls are still served, because a handler may read less than
its workflow declares.
"""

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from agent.reading.other_chains import OtherChains
from hourglass.chain.port import ChainState
from hourglass.chain.reading.history_probes import keeps_state, pinned_read_age_s
from hourglass.errors import HourglassError
from messages.releases import ReleaseState, ReleaseStatus

PROBE_RETRY_S = 30.0

Need = tuple[int, int]
"""A chain ID, and the number of source blocks by which a read lies behind the head."""


@dataclass(slots=True)
class StateDepths:
    """Probes whether other chains' endpoints keep the state that a creator's deterministic handlers read.

    A chain is probed until it passes, and only while a release needs it. The outcome changes only the state that the
    agent reports. Calls are still served, because a handler may read less than its workflow declares.
    """

    source: ChainState | None
    confirmations: int
    configured: Collection[int]
    """The IDs of the other chains that have an endpoint."""
    _needs: dict[bytes, list[Need]] = field(default_factory=dict)
    _problems: dict[Need, str] = field(default_factory=dict)
    """The outcome of each chain's latest probe, which is empty if the chain passed."""
    _has_need: asyncio.Event = field(default_factory=asyncio.Event)

    def require(self, digest: bytes, depths: Mapping[int, int]) -> None:
        """Record that a release may read these chains at a fixed block. The values are the ticks' `depth`, or 0."""
        # A tick can be due up to one block time after the head block.
        behind = {
            chain_id: max(self.confirmations, depth + 1 if depth else 0) for chain_id, depth in depths.items()
        }
        needed = [(chain_id, behind[chain_id]) for chain_id in self.configured if chain_id in behind]
        if self.source is not None and self._needs.get(digest) != needed:
            self._needs[digest] = needed
            self._has_need.set()

    def retain(self, announced: Collection[bytes]) -> None:
        """Forget the needs of withdrawn releases."""
        self._needs = {digest: needed for digest, needed in self._needs.items() if digest in announced}

    def reported(self, digest: bytes, state: ReleaseState) -> ReleaseState:
        """Return the state to report. A release is ready only once all its chains have passed."""
        if not state.is_ready:
            return state
        outcomes = [self._problems.get(need) for need in self._needs.get(digest, ())]
        if any(outcomes):
            return ReleaseState(ReleaseStatus.MISSING_ENDPOINT, ", ".join(filter(None, outcomes)))
        return ReleaseState(ReleaseStatus.INSTALLING) if None in outcomes else state

    async def run(self, chains: OtherChains, changed: asyncio.Event) -> None:
        """Probe until cancelled, and set `changed` after each probe."""
        while True:
            self._has_need.clear()
            for need in sorted(set[Need]().union(*self._needs.values())):
                if self._problems.get(need) != "":
                    self._problems[need] = await self._probe(chains, *need)
                    changed.set()
            with suppress(TimeoutError):
                async with asyncio.timeout(PROBE_RETRY_S if any(self._problems.values()) else None):
                    await self._has_need.wait()

    async def _probe(self, chains: OtherChains, chain_id: int, blocks: int) -> str:
        chain = chains[chain_id].state
        assert self.source is not None
        try:
            age_s = await pinned_read_age_s(self.source, blocks)
            return "" if await keeps_state(chain, age_s) else f"chain {chain_id} with {age_s:.0f} s of state"
        except HourglassError as error:
            # The outcome is published, and an error's detail names the endpoint.
            return f"chain {chain_id} could not be probed: {error.reason.code}"
