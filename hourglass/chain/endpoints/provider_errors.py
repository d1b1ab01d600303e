"""Classifies the error codes and messages of Ethereum clients and RPC providers.

JSON-RPC defines few codes, and the clients (geth, Erigon, reth, anvil, Nethermind, Besu) word their errors differently.
Keep all provider-specific error texts in this module.
"""

import re
from collections.abc import Iterable

from hourglass.reasons import Reason

REVERT_CODES = (3, -32015)
"""JSON-RPC error codes for a revert: 3 in geth, reth and anvil, and -32015 in Nethermind.

A code alone proves nothing, because Alchemy and some public endpoints also send code 3 for an unknown block.
"""
REVERT_DATA = re.compile(r"(?:Reverted |err: )?0x([0-9a-fA-F]*)(?: \(supplied gas \d+\))?")
"""Matches revert data, including the text that many Nethermind releases put around it.

The pattern avoids repeated groups, which use memory for each repetition. A contract could exploit that with very long
revert data.
"""
RESPONSE_TOO_LONG = "the response is longer than"
"""The start of this package's own message for a response that exceeds the size limit."""
STATE_RETENTION_BLOCKS = 100
"""Number of recent blocks whose state an endpoint is expected to have. Most nodes keep 128. If a read of an older block
is rejected, the agent assumes that the endpoint has pruned the state.
"""
STATE_MISSING = (
    "header not found",
    "block not found",
    "unknown block",
    "missing trie node",
    "historical state",
    "is pruned",
)
"""Parts of the errors with which endpoints reject a read of a block whose state they have discarded."""
NO_SUCH_BLOCK = re.compile(
    r"unknown block|not currently canonical|block ?(?:out ?of ?range|height)|(?:header|block)\b.*\bnot (?:be )?found"
    r"|beyond (?:the )?current head"
)
"""Matches errors that report a missing block, as on a lagging node. Errors about a block's missing state do not match.
"""
ANVIL_OUT_OF_RANGE = re.compile(r"block height is (\d{1,20}) but requested was (\d{1,20})")
"""Matches anvil's error for a block beyond its head. anvil returns the same error for a state that it has deleted."""
ANVIL_MEMORY_BLOCKS = 510
"""The age in blocks beyond which anvil has finished moving a state to disk, so that a retry cannot find the state."""
NON_NULL_METHODS = frozenset({"eth_call", "eth_getBalance", "eth_getCode", "eth_getLogs"})
"""Methods for which null is never a valid result. Besu returns null for them when it lacks the block."""
OUT_OF_GAS = ("out of gas", "outofgas", "memoryoog", "memorylimitoog", "invalidoperandoog", "precompileoog")
"""Message fragments for a call that ran out of gas, possibly because of the endpoint's own gas cap."""
EVM_FAILURE_MESSAGES = (
    "execution reverted",
    "transaction reverted",
    "vm exception while processing",
    "vm execution error",
    "invalid opcode",
    "invalidfeopcode",
    "opcodenotfound",
    "bad instruction",
    "invalid jump",
    "invalidjump",
    "bad jump",
    "stack underflow",
    "stackunderflow",
    "stack limit reached",
    "stackoverflow",
    "write protection",
    "return data out of bounds",
    "outofoffset",
    "gas uint64 overflow",
)
"""Error message fragments for a contract call that failed without revert data. This includes the invalid instructions
that older compilers use instead of a revert. geth and its forks return no revert code for these failures.
"""
ESTIMATE_FAILURE_MESSAGES = (
    *OUT_OF_GAS,
    "gas required exceeds",
    "cannot estimate gas",
    "always failing transaction",
    "intrinsic gas",
    "evm error",
    "code size",
)
"""Further message fragments with which `eth_estimateGas` reports that the call itself cannot succeed. Clients use the
same codes for these errors as for their own timeouts.
"""
PAYMENT_REQUIRED = 402
"""The HTTP status and JSON-RPC error code with which Infura reports that a plan is used up."""
EXHAUSTED_PLAN_MESSAGES = (
    "payment required",
    "monthly capacity limit",
    "monthly quota",
    "daily request limit reached",
    "usage limit for your current plan",
)
"""Message fragments for a plan that is used up, which Alchemy and QuickNode send with the status of a rate limit.

Infura's "daily request count exceeded" is missing on purpose: Infura also sends it for the limit per second.
"""
TOO_MANY_REQUESTS = 429
"""The HTTP status for rate limiting. Some providers also use it as a JSON-RPC error code, notably over WebSocket."""
RATE_LIMIT_MESSAGES = (
    "rate limit",
    "rps limit",
    "request limit reached",
    "request rate exceeded",
    "too many requests",
)
"""Message fragments for rate limits that arrive with HTTP status 200. The error codes are ambiguous, because providers
also use them for block range limits.

Chainstack, for example, uses "RPS limit" for its rate limit and "Block range limit" for `eth_getLogs`.
"""
UNKNOWN_METHOD_MESSAGES = ("method", "not supported", "unsupported", "not implemented", "not allowed")
ALREADY_KNOWN = (
    "already known",
    "alreadyknown",
    "already imported",
    "known transaction",
    "existing tx with same hash",
)
NONCE_USED_MESSAGES = ("nonce too low", "oldnonce", "old nonce", "nonce is too low", "nonce below")
MEMPOOL_ERRORS: tuple[tuple[Reason, tuple[str, ...]], ...] = (
    (
        Reason.REPLACEMENT_UNDERPRICED,
        (
            "replacement transaction underpriced",
            "replacement not allowed",
            "replacementnotallowed",
            "could not replace existing",
        ),
    ),
    (Reason.NONCE_USED, NONCE_USED_MESSAGES),
    (
        Reason.INSUFFICIENT_FUNDS,
        (
            "insufficient funds",
            "insufficientfunds",
            "insufficient balance",
            "insufficient sender balance",
            "cost exceeds account balance",
            "upfront cost exceeds",
        ),
    ),
    (Reason.FEE_CAPPED, ("exceeds the configured cap", "transaction fee cap exceeded")),
    (
        Reason.TOO_MUCH_GAS,
        (
            "gas limit too high",
            "gas limit is too high",
            "intrinsic gas too high",
            "gaslimitcapexceeded",
            "gaslimitexceeded",
            "gas limit cap exceeded",
            "gas limit reached",
            "exceeds max transaction gas limit",
            "exceeds maximum per-transaction gas limit",
            "exceeds block gas limit",
        ),
    ),
    (
        Reason.FEE_TOO_LOW,
        (
            "max fee per gas less than block base fee",
            "fee cap less than block base fee",
            "transaction underpriced",
            "feetoolow",
            "fee too low",
            "gas price too low",
            "gas price below",
            "below minimum required priority fee",
            "underpriced",
        ),
    ),
)
"""Maps mempool error messages to reason codes. Order matters: "replacement transaction underpriced" also matches
"underpriced".
"""
MIN_TIP_PATTERN = re.compile(
    r"(?:gas tip cap \d+, minimum needed|minimum required priority fee) (\d{1,30})\b"
)
"""Matches the minimum priority fee in the error messages of geth, its forks and Reth."""


def mentions(message: str, fragments: Iterable[str]) -> bool:
    """Return True if the message contains one of the lowercase fragments, in any case."""
    lowered = message.lower()
    return any(fragment in lowered for fragment in fragments)


def may_be_caused_by_first_attempt(method: str, response: str) -> bool:
    """Return True if a repeated request may have been rejected only because its first attempt had arrived.

    A sender that believed such a rejection would make the same call again, with the next nonce.
    """
    return method == "eth_sendRawTransaction" and mentions(response, NONCE_USED_MESSAGES)


def is_already_known(message: str) -> bool:
    """Return True if the error says that the transaction is already in the mempool, which counts as accepted."""
    return mentions(message, ALREADY_KNOWN)


def is_missing_block_error(message: str) -> bool:
    """Return True if the error says that the endpoint does not have the requested block."""
    if (match := ANVIL_OUT_OF_RANGE.search(message)) and int(match[1]) - int(match[2]) > ANVIL_MEMORY_BLOCKS:
        return False
    return NO_SUCH_BLOCK.search(message.lower()) is not None


def is_pruned_state_error(message: str, age_blocks: int) -> bool:
    """Return True if a refused read of a block of this age means that the endpoint has discarded the block's state."""
    if age_blocks > STATE_RETENTION_BLOCKS:
        return True
    return mentions(message, STATE_MISSING) and not is_missing_block_error(message)


def mempool_rejection_reason(message: str) -> Reason:
    """Return the reason code for a mempool rejection, or TRANSACTION_FAILED if the message is not recognized."""
    return next(
        (reason for reason, known in MEMPOOL_ERRORS if mentions(message, known)), Reason.TRANSACTION_FAILED
    )


def parse_min_tip_wei(message: str) -> int:
    """Return the mempool's minimum priority fee if the error message states it, otherwise 0."""
    match = MIN_TIP_PATTERN.search(message)
    return 0 if match is None else int(match[1])
