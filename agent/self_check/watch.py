"""Runs the periodic self-checks: operator sets, key registration, duplicate agents, missed phases, workers, slashes.

Without these checks, a misconfiguration would surface only at the first phase, or never: an agent with a mistyped
operator set address receives no requests.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import count

import structlog

from agent.config import AgentConfig
from agent.node import AgentNode, configured_operator_sets
from agent.slashing.watch import watch_slashing
from hourglass.chain.client import EvmChain
from hourglass.chain.loop_time import loop_time
from hourglass.common.logger import LogRateLimiter
from hourglass.errors import BusError, ChainError
from hourglass.reasons import NODE_BLOCKING_REASONS

CHECK_INTERVAL_S = 60.0
TABLES_EVERY_POLLS = 600
"""How often the operator tables are read while the operator is in all of them, in poll intervals. Tables change at most
daily, and each read takes eight RPC requests.
"""
TICKING_INTERVALS = 10
"""The intervals between checks of the chain ID and of missed phases while the agent signs a stream's ticks."""
RECHECKS_PER_INTERVAL = 6
"""Number of extra reads of the operator tables in each self-check interval. They happen only while an operator set does
not count this operator's signature.
"""

log = structlog.get_logger(__name__)


async def run_self_checks(chain: EvmChain, config: AgentConfig, node: AgentNode) -> None:
    """Run the self-checks periodically until the node stops."""
    async with asyncio.TaskGroup() as group:
        tasks = (
            group.create_task(_run_checks_forever(chain, config, node)),
            group.create_task(node.connections.workers.watch(node.refusal_counts)),
            *(
                group.create_task(
                    watch_slashing(chain, config.chain, node.identity.operator, key, node.slashing)
                )
                for key in configured_operator_sets(config)
            ),
        )
        await node.stopping.wait()
        for task in tasks:
            task.cancel()


async def _run_checks_forever(chain: EvmChain, config: AgentConfig, node: AgentNode) -> None:
    sets = configured_operator_sets(config)

    tables_due_at = 0.0
    is_ticking = False

    async def look_at_own_tables() -> None:
        nonlocal tables_due_at
        if not is_ticking:
            await chain.check_chain_id()
        identity = await node.identity_with_keys()
        membership = node.membership
        counts_in_all = len(membership.sets) == len(sets) and not any(membership.sets.values())
        if counts_in_all and loop_time() < tables_due_at:
            membership.evaluate(identity)
            return
        await membership.refresh(chain, identity, sets)
        tables_due_at = loop_time() + TABLES_EVERY_POLLS * config.chain.poll_interval_s

    checks: tuple[Callable[[], Awaitable[None]], ...] = (
        partial(node.other_agents.poll, partial(node.count_subscribers, config)),
        look_at_own_tables,
        partial(node.io.missed_phases.poll, sets),
    )
    repeated = LogRateLimiter()
    for number in count():
        is_ticking = node.io.missed_phases.is_only_ticking() and number % TICKING_INTERVALS > 0
        for check in checks[:-1] if is_ticking else checks:
            await _run_check(check, repeated)
        for _ in range(RECHECKS_PER_INTERVAL):
            await asyncio.sleep(CHECK_INTERVAL_S / RECHECKS_PER_INTERVAL)
            if any(node.membership.sets.values()):
                await _run_check(look_at_own_tables, repeated)


async def _run_check(check: Callable[[], Awaitable[None]], repeated: LogRateLimiter) -> None:
    try:
        await check()
    except (BusError, ChainError) as error:
        if repeated.count_if_due(error.reason):
            write_log = log.warning if error.reason in NODE_BLOCKING_REASONS else log.info
            fields = {"reason": error.reason.code, "detail": error.detail}
            write_log("the operator's standing is looked at later", **fields)
    except Exception:
        # A failed self-check must not stop the agent from signing.
        log.exception("the operator's standing was not looked at")
