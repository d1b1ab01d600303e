"""Verifies trigger approvals: signatures of private keys locally, and signatures of contract accounts on chain."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable
from itertools import islice

from hourglass.certificate.ecdsa import recover_signer
from hourglass.common.keccak import keccak
from hourglass.workflow.conditions.approval_encoding import decode_contract_approval, normalize_signature
from hourglass.workflow.identifiers import Address, Digest

MAX_CHECKS_PER_ACCOUNT = 4
"""Maximum number of RPC signature checks per contract account in one list of approvals."""
MAX_EXPLAINED = 4
"""The number of invalid approvals that are examined for a cause. Each costs two signature recoveries."""
RECOVERIES_PER_STEP = 16
"""Number of signatures to verify before letting other asyncio tasks run. This many take about a millisecond."""

CheckContract = Callable[[Digest, Address, bytes], Awaitable[bool]]
"""A function that checks a contract account's approval at a fixed block. See `Chain.is_contract_approval_valid`."""


def explain_prefixed_approval(approvals: Iterable[bytes], digest: Digest, listed: Collection[Address]) -> str:
    """Return a sentence if an approver signed the digest as a message, as `personal_sign` does. Else return ""."""
    for approval in islice(approvals, MAX_EXPLAINED):
        for message in (bytes(digest), f"0x{digest.hex()}".encode()):
            prefixed = Digest(keccak(b"\x19Ethereum Signed Message:\n%d%b" % (len(message), message)))
            if (signer := recover_signer(prefixed, normalize_signature(approval))) in listed:
                return f"{signer} signed with Ethereum's message prefix (EIP-191), which makes the approval invalid."
    return ""


async def verified_approvals(
    approvals: Iterable[bytes], digest: Digest, listed: Collection[Address], check: CheckContract
) -> dict[bytes, Address]:
    """Return the valid approvals of the accounts in `listed`, normalized and mapped to their signers.

    Only each signer's shortest approval is kept, because the size of trigger data is limited. Contracts that are not in
    `listed` are never called. Raises ChainError if an RPC request fails.
    """
    valid: dict[Address, bytes] = {}
    checks = Counter[Address]()
    distinct = sorted(dict.fromkeys(map(normalize_signature, approvals)), key=len)
    for position, approval in enumerate(distinct, 1):
        if len(valid) == len(listed):
            break
        if position % RECOVERIES_PER_STEP == 0:
            await asyncio.sleep(0)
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
