"""Recognizes a genuine feed by its code and its verifier, because any contract can emit a feed's events."""

import re
from dataclasses import dataclass
from functools import cache

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import builds_of
from hourglass.chain.port import Chain
from hourglass.extensions.delivery.contracts.feed_events import (
    FeedIdentity,
    build_view_call,
    read_identity,
)
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber

STREAM_FEEDS = ("StreamFeed", "StreamFeedWithLimits", "GuardedStreamFeed", "KeyedFeed", "StreamForwarder")
VERIFIER_VIEWS = ("verifier", "ecdsaVerifier")
"""The state machine's views. EigenLayer's verifiers have the same address on every chain."""
RUNTIME_START = re.compile(rb"(?<=\xf3\xfe)\x60\x80\x60\x40")
"""Matches after the constructor's RETURN and INVALID."""
WRITE = re.compile(rb"\x61(..)\x01\x52", re.DOTALL)
"""PUSH2 offset, ADD, MSTORE: solc's constructor writes an immutable to one place in the runtime code."""
IMMUTABLE = re.compile(rb"(?:\x81\x81\x61..\x01\x52)*\x61..\x01\x52", re.DOTALL)
"""Matches all writes of one immutable. Each write but the last begins with DUP2, DUP2."""


@dataclass(frozen=True, slots=True)
class RuntimeTemplate:
    """A build's runtime code, with the offsets at which each immutable occurs."""

    code: bytes
    immutables: tuple[tuple[int, ...], ...]

    @classmethod
    def from_creation_code(cls, creation_code: bytes) -> RuntimeTemplate:
        """Split the creation code of a contract that creates no other. An unknown layout matches no deployment."""
        start = runtime_start.start() if (runtime_start := RUNTIME_START.search(creation_code)) else 0
        writes = IMMUTABLE.findall(creation_code[:start])
        offsets = (tuple(map(int.from_bytes, WRITE.findall(write))) for write in writes)
        return cls(creation_code[start:], tuple(offsets))

    def matches(self, code: bytes) -> bool:
        """Return True if this is the build's code, and each immutable has the same value wherever it occurs.

        Ignoring the immutables would accept a contract whose getter returns the real verifier while it calls another.
        """
        if len(code) != len(self.code):
            return False
        expected = bytearray(self.code)
        for offsets in self.immutables:
            for offset in offsets:
                expected[offset : offset + WORD_BYTES] = code[offsets[0] : offsets[0] + WORD_BYTES]
        return expected == code


@cache
def feed_templates() -> tuple[RuntimeTemplate, ...]:
    """Return the templates of every known build of a stream feed."""
    builds = (build for name in STREAM_FEEDS for build in builds_of(name))
    return tuple(RuntimeTemplate.from_creation_code(build.contract.bytecode) for build in builds)


async def is_genuine(
    source_chain: Chain, chain: EvmChain, feed: Address, identity: FeedIdentity, block: BlockNumber
) -> bool:
    """Return True if the feed's events in this block prove a certificate for `identity`. Raises ChainError.

    Forgers choose their transaction, so they can hide its certificate from any search. They cannot change the feed's
    code. The feed's policy and storage need no check, because they can only make the feed reject a value.
    """
    code = await chain.code(feed)
    if not any(template.matches(code) for template in feed_templates()):
        return False
    (verifier,) = await chain.call_views([build_view_call(feed, "verifier")])
    views = [build_view_call(identity.source.state_machine, view) for view in VERIFIER_VIEWS]
    if not verifier or verifier not in await source_chain.call_views(views):
        return False
    # The cached identity may be that of other code, which a reorg or SELFDESTRUCT has removed from this address.
    if await read_identity(chain, feed) != identity:
        return False
    # A constructor can emit any event, and then return a feed's code.
    return await chain.code(feed, block - 1) == code
