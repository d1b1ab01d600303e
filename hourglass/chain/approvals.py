"""Verifies approvals for agents, aggregators and commands: keys' locally, contract accounts' on the chain."""

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable

from hourglass.certificate.ecdsa import recover_signer
from hourglass.workflow.approval_encoding import decode_contract_approval, normalized
from hourglass.workflow.identifiers import Address, Digest

MAX_CHECKS_PER_ACCOUNT = 4
"""Bounds the RPC requests that one approver's entries in a list can cause."""

CheckContract = Callable[[Digest, Address, bytes], Awaitable[bool]]
"""`Chain.accepts_approval`, bound to a block."""


async def verified_approvals(
    approvals: Iterable[bytes], digest: Digest, listed: Collection[Address], check: CheckContract
) -> dict[bytes, Address]:
    """Return the valid approvals of listed accounts, normalized, with their signers. Raises ChainError.

    Each signer's shortest approval is kept, since a trigger's data is limited. Unlisted contracts are never called.
    """
    valid: dict[Address, bytes] = {}
    checks = Counter[Address]()
    for approval in sorted(dict.fromkeys(map(normalized, approvals)), key=len):
        decoded = decode_contract_approval(approval)
        signer = recover_signer(digest, approval) if decoded is None else decoded[0]
        if signer is None or signer not in listed or signer in valid:
            continue
        if decoded is not None:
            checks[signer] += 1
            if checks[signer] > MAX_CHECKS_PER_ACCOUNT or not await check(digest, *decoded):
                continue
        valid[signer] = approval
    return {approval: signer for signer, approval in valid.items()}
