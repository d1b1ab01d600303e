"""Polls the stake chain for accusations, slashes and changes of slasher.

Every finding follows from the latest state and from recent logs, so a restart loses none. Each operator set has
its own task and connection, so that a long search or a failing endpoint holds nothing that signing needs.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial

import structlog

from agent.slashing.log_window import REORG_BLOCKS, LogWindow
from agent.slashing.notices import (
    ACCUSED,
    MAX_NOTICES,
    SLASHED,
    SLASHER_CHANGED,
    SLASHER_PENDING,
    UNKNOWN,
    SlashingNotices,
)
from hourglass.chain.block_time import BlockSpan, measure_block_time_s
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.slashing import (
    MANAGER,
    OPERATOR_SLASHED,
    SEARCH_SPAN,
    SENTENCE_OF,
    SLASHER,
    SLASHER_UPDATED,
    SLOT_S,
    ExecutedSlash,
    Stage,
    completed_changes,
    decode_slash,
    decode_update,
    read_leave_deadline,
    read_slashers,
    view_slasher,
)
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Block, ChainLog
from hourglass.errors import BusError, ChainError
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import WORD_BYTES, Address, OperatorSetId

INTERVAL_S = 300
MIN_INTERVAL_S = 30
READS_PER_VETO_WINDOW = 10
"""Shortens the interval for a short veto window, such as a rehearsal's."""
STEP_TIMEOUT_S = 60
"""A longer search continues in the next read, so that old blocks cannot keep new ones from being read."""
RECENT_SPAN = BlockSpan(7 * 86_400, 7 * 86_400 // SLOT_S)
"""How long an executed slash or a completed change is reported."""

log = structlog.get_logger(__name__)
MAX_DEADLINE = 2**33
"""A slasher may be any contract, and Prometheus cannot format a time after the year 2262."""


class Accusations:
    """Logs supply the slashes' IDs, and the slasher's latest state says which of them are pending."""

    def __init__(self, slasher: Address, key: OperatorSetId, operator: Address) -> None:
        self._slasher = slasher
        self._key = key
        self._operator = operator
        topics = (
            load_contract(SLASHER).event_topic("SlashProposed"),
            None,
            bytes(operator).rjust(WORD_BYTES, b"\0"),
        )
        self.proposals = LogWindow(slasher, topics, self._decode, self._read_root)
        self.deadlines: dict[bytes, int] = {}
        """The end of each pending slash's veto window, by ID."""
        self.veto_window_s: int | None = None
        self._ended: dict[bytes, tuple[int, int]] = {}
        """The first and the latest head at which a slash was found vetoed, executed or expired."""

    async def _read_root(self, chain: EvmChain, block: int) -> object:
        """Return the slasher's storage root, which every accusation changes, and its code hash."""
        root, code = await chain.request_decoded(
            lambda proof: (int(proof["storageHash"], 16), int(proof["codeHash"], 16)),
            *("eth_getProof", str(self._slasher), list[str](), hex(block)),
        )
        # Some endpoints return no real root.
        return (root, code) if root or not code else None

    def _decode(self, log: ChainLog) -> bytes | None:
        return log.topics[1] if log.data.startswith(encode(("address", "uint32"), self._key)) else None

    async def refresh(self, chain: EvmChain, head: Block) -> None:
        """Update `deadlines` from the proposals found so far. Raises ChainError."""
        identifiers = dict.fromkeys(self.proposals.events)
        self._ended = {slash_id: heads for slash_id, heads in self._ended.items() if slash_id in identifiers}
        settled = {
            slash_id for slash_id, (first, latest) in self._ended.items() if latest - first > REORG_BLOCKS
        }
        unsettled = [slash_id for slash_id in identifiers if slash_id not in settled]
        deadlines = dict[bytes, int]()
        if not unsettled and self.veto_window_s is not None:
            self.deadlines = {}
            return
        terms = await view_slasher(chain, self._slasher, "termsOf", self._key)
        self.veto_window_s, lifetime_s = terms[2:4] if terms else (0, MAX_DEADLINE)
        cools_until = await view_slasher(chain, self._slasher, "coolsUntil", self._key.key, self._operator)
        for identifier in unsettled:
            ((_, _, ready_at, offence_at, stage, _),) = await chain.view(
                SENTENCE_OF, self._slasher, "sentenceOf", identifier
            )
            deadline = max(ready_at, cools_until or 0)
            if stage == Stage.PENDING and max(head.timestamp, deadline) <= offence_at + lifetime_s:
                self._ended.pop(identifier, None)
                deadlines[identifier] = min(deadline, MAX_DEADLINE)
                if len(deadlines) == MAX_NOTICES:
                    break
            elif stage != Stage.NONE:
                self._ended[identifier] = self._ended.get(identifier, (head.number,))[0], head.number
        self.deadlines = deadlines


async def watch_slashing(
    source: EvmChain, config: ChainConfig, operator: Address, key: OperatorSetId, notices: SlashingNotices
) -> None:
    """Keep an operator set's notices current until cancelled. Returns at once on a network without EigenLayer."""
    watch = None
    time_scale = min(1.0, config.poll_interval_s)
    notices.publish(UNKNOWN, key, {(): 1})
    while True:
        try:
            if watch is None and not await source.uses_eigenlayer():
                notices.publish(UNKNOWN, key, {})
                return
            from hourglass.chain.contracts.operator_keys import open_operator_keys

            async with open_operator_keys(config, operator, key) as stake:
                stake.chain.max_lag = config.max_lag
                watch = watch or SetWatch(stake.manager, key, operator, notices)
                while True:
                    await watch.read(stake.chain)
                    notices.record_read(key, None)
                    await asyncio.sleep(watch.interval_s * time_scale)
        except Exception as error:
            # No failure may stop the agent from signing, or end the watch.
            notices.record_read(key, error)
            is_unfinished = isinstance(error, TimeoutError)
        await asyncio.sleep(
            (MIN_INTERVAL_S if watch is None or is_unfinished else watch.interval_s) * time_scale
        )


@asynccontextmanager
async def warn_if_bus_ends_watch(source: EvmChain, keys: Sequence[OperatorSetId]) -> AsyncIterator[None]:
    """Log how to check by hand if a BusError stops the agent. The AVS that can name a slasher also runs the bus."""
    try:
        yield
    except BusError:
        with suppress(ChainError):
            for key in keys if await source.uses_eigenlayer() else ():
                log.error(
                    "slashing is not watched",
                    detail="An agent that cannot start reports no accusation and no change of slasher.",
                    advice=f"Until it runs, run `hourglass evidence slashes {key} --check --network agent.yaml` "
                    "from cron.",
                )
        raise


class SetWatch:
    """Reads what threatens one operator's stake in one operator set."""

    def __init__(
        self, manager: Address, key: OperatorSetId, operator: Address, notices: SlashingNotices
    ) -> None:
        self._manager = manager
        self._key = key
        self._operator = operator
        self._notices = notices
        self._updates = LogWindow(manager, (SLASHER_UPDATED,), partial(decode_update, key), self._read_state)
        self._slashes = LogWindow(manager, (OPERATOR_SLASHED,), self._decode_own_slash, self._read_state)
        self._states: dict[int, object] = {}
        """The results of `_read_state` in this read."""
        self._slashers_state: object = None
        self._accusations: dict[Address, Accusations] = {}
        self._block_s = 0.0
        self._current_since: dict[Address, int] = {}
        """The current slasher, and the head at which this agent first read it."""

    @property
    def interval_s(self) -> float:
        """The time until the next read."""
        windows = (accusation.veto_window_s for accusation in self._accusations.values())
        return max(MIN_INTERVAL_S, min([INTERVAL_S, *(s / READS_PER_VETO_WINDOW for s in windows if s)]))

    async def read(self, chain: EvmChain) -> None:
        """Publish whatever can be read. Then raise ChainError or TimeoutError if anything could not."""
        head = await chain.head()
        failures = list[Exception]()

        async def attempt(step: Callable[..., Awaitable[None]], *arguments: object) -> None:
            # A slasher may be any contract, and its failure must not hide the other findings.
            try:
                async with asyncio.timeout(STEP_TIMEOUT_S):
                    await step(*arguments)
            except (ChainError, TimeoutError) as error:
                failures.append(error)

        await attempt(chain.check_lag, head, chain.clock())
        self._states.clear()
        await attempt(self._read_slashers, chain, head)
        self._block_s = self._block_s or await measure_block_time_s(chain, head)
        first, recent = (
            max(0, head.number - span.to_blocks(self._block_s)) for span in (SEARCH_SPAN, RECENT_SPAN)
        )
        for accusations in self._accusations.values():
            await attempt(accusations.proposals.advance, chain, first, head.number)
            await attempt(accusations.proposals.backfill, chain, first)
            await attempt(accusations.refresh, chain, head)
            self._publish_accusations()
        for window, start in ((self._slashes, recent), (self._updates, first)):
            await attempt(window.advance, chain, start, head.number)
            await attempt(window.backfill, chain, start)
        self._publish_slashes()
        self._publish_change(recent, head.number)
        if failures:
            raise failures[0]

    async def _read_state(self, chain: EvmChain, block: int) -> object:
        """Return the slashers and the number of slashes. Older versions of EigenLayer do not count slashes."""
        if block not in self._states:
            abi = load_contract(MANAGER)
            views = ("getSlasher", "getPendingSlasher", "getSlashCount")
            calls = [(self._manager, abi.encode_call(view, self._key)) for view in views]
            words = await chain.call_views(calls, hex(block))
            self._states[block] = words if words[-1] or not await chain.code(self._manager, block) else None
        return self._states[block]

    async def _read_slashers(self, chain: EvmChain, head: Block) -> None:
        state = await self._updates.read_state(chain, head.number)
        if state is not None and state == self._slashers_state:
            return
        current, pending = await read_slashers(chain, self._manager, self._key, head)
        self._current_since = {current: self._current_since.get(current, head.number)}
        # The veto windows of a pending slasher run before it takes effect.
        self._accusations = {
            slasher: self._accusations.get(slasher) or Accusations(slasher, self._key, self._operator)
            for slasher in ((current, pending[0]) if pending else (current,))
        }
        samples: dict[tuple[str, ...], float] = {}
        if pending:
            block, time = await read_leave_deadline(chain, self._manager, head, pending[1])
            samples[str(pending[0]), str(block)] = time
        self._notices.publish(SLASHER_PENDING, self._key, samples)
        self._slashers_state = None if pending else state

    def _publish_accusations(self) -> None:
        samples: dict[tuple[str, ...], float] = {
            (str(slasher), "0x" + identifier.hex()): deadline
            for slasher, accusations in self._accusations.items()
            for identifier, deadline in accusations.deadlines.items()
        }
        self._notices.publish(ACCUSED, self._key, samples)

    def _publish_slashes(self) -> None:
        shares: dict[tuple[str, ...], float] = {}
        for slash in self._slashes.events:
            taken = shares.get(labels := ("0x" + slash.transaction.hex(),), 0)
            shares[labels] = taken + (1 - taken) * slash.share
        largest = sorted(shares.items(), key=lambda item: item[1])[-MAX_NOTICES:]
        self._notices.publish(SLASHED, self._key, dict(largest))

    def _publish_change(self, recent: int, head: int) -> None:
        samples: dict[tuple[str, ...], float] = {}
        for change in completed_changes(self._updates.events, head):
            # An AVS cancels a change by naming its slasher again, whose first appointment may precede the window.
            is_renewal = self._current_since.get(change.slasher, head) < change.effect_block - REORG_BLOCKS
            if change.effect_block >= recent and not is_renewal:
                samples = {(str(change.slasher),): change.effect_block}
        self._notices.publish(SLASHER_CHANGED, self._key, samples)

    def _decode_own_slash(self, log: ChainLog) -> ExecutedSlash | None:
        slash = decode_slash(self._key, log)
        return slash if slash and slash.operator == self._operator and slash.share else None
