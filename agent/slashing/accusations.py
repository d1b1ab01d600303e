"""Finds the pending slashes of one operator in one slasher, whether a judge or an arbiter proposed them."""

from agent.slashing.log_window import REORG_BLOCKS, LogWindow
from agent.slashing.notices import MAX_NOTICES
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.slashing import SENTENCE_OF, SLASHER, Stage, view_slasher
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Block, ChainLog
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import WORD_BYTES, Address, OperatorSetId

MAX_DEADLINE = 2**33
"""A slasher may be any contract, and Prometheus cannot format a time after the year 2262."""


class Accusations:
    """Logs supply the slashes' IDs, and the slasher's latest state says which of them are pending."""

    def __init__(self, slasher: Address, key: OperatorSetId, operator: Address) -> None:
        self._slasher, self._key, self._operator = slasher, key, operator
        topics = (
            load_contract(SLASHER).event_topic("SlashProposed"),
            None,
            bytes(operator).rjust(WORD_BYTES, b"\0"),
        )
        self.proposals = LogWindow(slasher, topics, self._decode)
        self.deadlines: dict[bytes, int] = {}
        """The end of each pending slash's veto window, by ID."""
        self.veto_window_s: int | None = None
        self._ended: dict[bytes, tuple[int, int]] = {}
        """The first and the latest head at which a slash was found vetoed, executed or expired."""

    def _decode(self, log: ChainLog) -> bytes | None:
        return log.topics[1] if log.data.startswith(encode(("address", "uint32"), self._key)) else None

    async def refresh(self, chain: EvmChain, head: Block) -> None:
        """Update `deadlines` from the proposals found so far. Raises ChainError."""
        identifiers = dict.fromkeys(self.proposals.events)
        self._ended = {each: heads for each, heads in self._ended.items() if each in identifiers}
        settled = {each for each, (first, latest) in self._ended.items() if latest - first > REORG_BLOCKS}
        unsettled, deadlines = [each for each in identifiers if each not in settled], dict[bytes, int]()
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
