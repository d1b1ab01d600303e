"""Compares a party's endpoints with the history that its role reads, for `doctor` and `avs join`."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace

from hourglass.avs.membership.roles import Role
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, ConnectionConfig
from hourglass.chain.endpoints.block_ranges import FIRST_RANGE
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.quorum_limits import DAY_S
from hourglass.chain.reading.history_probes import (
    keeps_logs_since_deployment,
    keeps_state,
    pinned_read_age_s,
    widest_log_range,
)
from hourglass.chain.tables.copies import serves_copies
from hourglass.chain.tables.core_chain import open_core_endpoint
from hourglass.chain.tables.eigenlayer import ARCHIVE_ADVICE
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.streams.tick_depth import SUGGESTED_DEPTH

TABLE_HISTORY_DAYS = 14
"""Tables come weekly, and an attempt can use its table for another week."""


@dataclass(frozen=True, slots=True)
class Shortfall:
    """History that a role reads and an endpoint does not serve."""

    seen: str
    reason: Reason
    advice: str


@dataclass(frozen=True, slots=True)
class EndpointNeeds:
    """One party's role and source chain. The probes raise ChainError or ConfigError if they cannot tell."""

    role: Role
    source: EvmChain
    config: ChainConfig

    async def probe_source(self) -> AsyncIterator[Shortfall]:
        """Probe the source chain's log range, and the state from which operator tables are rebuilt."""
        if shortfall := await _probe_log_range(self.source):
            yield shortfall
        if self.role is Role.guardian or not await self.source.uses_transporter():
            return
        async with AsyncExitStack() as stack:
            core = self.config.eigenlayer
            rpc = (
                core and await open_core_endpoint(core, self.config.request_timeout_s, stack)
            ) or self.source.rpc
            is_archive = await keeps_state(replace(self.source, rpc=rpc), TABLE_HISTORY_DAYS * DAY_S)
        urls = self.source.aggregator_urls
        if not is_archive and not any(await asyncio.gather(*map(serves_copies, urls))):
            seen = (
                f"{mask_url(rpc.url)} keeps less than {TABLE_HISTORY_DAYS} days of state, so a BN254 operator table "
                "cannot be rebuilt once stake has changed."
            )
            if urls:
                seen += f" These aggregators are unreachable or too old to help: {', '.join(map(mask_url, urls))}."
            yield Shortfall(seen, Reason.TABLE_UNAVAILABLE, ARCHIVE_ADVICE)

    async def probe_other_chain(self, config: ConnectionConfig) -> list[Shortfall]:
        """Probe another chain's log range and, for an operator, the state that deterministic handlers read."""
        async with AsyncExitStack() as stack:
            chain = replace(self.source, rpc=await open_endpoints(config, stack))
            gaps = [shortfall] if (shortfall := await _probe_log_range(chain)) else []
            if self.role is Role.operator:
                age_s = await pinned_read_age_s(
                    self.source, max(self.config.confirmations, SUGGESTED_DEPTH + 1)
                )
                if not await keeps_state(chain, age_s):
                    seen = f"{mask_url(config.rpc_url)} keeps less than the {age_s:.0f} s of state that handlers read."
                    gaps.append(Shortfall(seen, Reason.STATE_UNAVAILABLE, Reason.STATE_UNAVAILABLE.advice))
        return gaps

    async def list_warnings(self, other_chains: Sequence[ConnectionConfig]) -> list[str]:
        """Run all probes, and describe each shortfall with its remedy. A probe that fails is a warning too."""
        gaps = []
        try:
            gaps += [shortfall async for shortfall in self.probe_source()]
            for config in other_chains:
                gaps += await self.probe_other_chain(config)
            if self.role is not Role.operator and not await keeps_logs_since_deployment(self.source):
                seen = f"{mask_url(self.source.rpc.url)} lacks the events of the state machine's deployment."
                gaps.append(Shortfall(seen, Reason.ENDPOINT_REFUSED, "Use an endpoint that keeps all logs."))
        except ChainError as error:
            gaps.append(
                Shortfall(f"The endpoints' history is unknown. {error.detail}", error.reason, error.advice)
            )
        return [f"{shortfall.seen} → {shortfall.advice}" for shortfall in gaps]


async def _probe_log_range(chain: EvmChain) -> Shortfall | None:
    if (blocks := await widest_log_range(chain)) >= FIRST_RANGE:
        return None
    limit = (
        f"log queries of {10 * blocks:,} blocks, so searches for events are slow"
        if blocks
        else "all log queries"
    )
    advice = f"Use an endpoint that serves eth_getLogs over at least {FIRST_RANGE:,} blocks."
    return Shortfall(f"{mask_url(chain.rpc.url)} rejects {limit}.", Reason.ENDPOINT_REFUSED, advice)
