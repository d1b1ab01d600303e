"""The two approval encodings that the `TriggerConditions` contract accepts.

An externally owned account approves with its 65-byte signature (r, s, v). A contract account (ERC-1271) approves with
`abi.encode(address account, bytes signature)`. The length of an ABI encoding is a multiple of 32, so the length tells
the two forms apart.
"""

from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import WORD_BYTES, Address, to_address

SIGNATURE_BYTES = 65
MAX_CONTRACT_SIGNATURE_BYTES = 2_048
APPROVAL_GAS = 500_000
"""The gas limit of the call that asks a contract account whether an approval is valid."""
ERC1271_SELECTOR = bytes.fromhex("1626ba7e")
"""The selector of `isValidSignature(bytes32,bytes)`. The function returns this same selector if the signature is valid.
"""
V_OFFSET = 27
CURVE_ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141
CONTRACT_APPROVAL = ("address", "bytes")


def contract_approval(account: Address | str, signature: bytes = b"") -> bytes:
    """Encode the approval of an ERC-1271 contract account, such as a Safe, for a `watch` function to return.

    Args:
        account: The address of the contract account.
        signature: The signature passed to the account's `isValidSignature`. Leave it empty if the account approved
            on-chain.

    Returns:
        The encoded approval.

    Raises:
        ValueError: The address is invalid, or the signature is longer than 2,048 bytes.
    """
    if len(signature) > MAX_CONTRACT_SIGNATURE_BYTES:
        raise ValueError(
            f"the signature has {len(signature):,} bytes, but the limit is {MAX_CONTRACT_SIGNATURE_BYTES:,}"
        )
    return abi.encode(CONTRACT_APPROVAL, (to_address(account), signature))


def decode_contract_approval(approval: bytes) -> tuple[Address, bytes] | None:
    """Return the account and its signature, or None if this is not a contract account's approval."""
    try:
        account, signature = abi.decode(CONTRACT_APPROVAL, approval)
    except ValueError:
        return None
    return (account, signature) if len(signature) <= MAX_CONTRACT_SIGNATURE_BYTES else None


def is_approval(data: bytes) -> bool:
    """Return True if the data has the shape of either kind of approval."""
    return len(data) == SIGNATURE_BYTES or decode_contract_approval(data) is not None


def with_standard_v(approval: bytes) -> bytes:
    """Convert a signature's recovery byte `v` from 0 or 1 to 27 or 28. Some hardware wallets return 0 or 1."""
    if len(approval) == SIGNATURE_BYTES and approval[-1] in (0, 1):
        return approval[:-1] + bytes([approval[-1] + V_OFFSET])
    return approval


def normalize_signature(approval: bytes) -> bytes:
    """Convert an ECDSA signature to the standard form, with a low `s` and a `v` of 27 or 28.

    Every release of the contracts accepts the standard form. Three variants are converted: a `v` of 0 or 1, the 64-byte
    form of EIP-2098, and a high `s`. Any other data is returned unchanged.
    """
    if len(approval) not in (2 * WORD_BYTES, SIGNATURE_BYTES):
        return approval
    r = approval[:WORD_BYTES]
    s = int.from_bytes(approval[WORD_BYTES : 2 * WORD_BYTES], "big")
    if len(approval) == SIGNATURE_BYTES:
        parity = with_standard_v(approval)[-1] - V_OFFSET
    else:
        parity, s = divmod(s, 2**255)
    if parity not in (0, 1) or s >= CURVE_ORDER:
        return approval
    if s > CURVE_ORDER // 2:
        parity = 1 - parity
        s = CURVE_ORDER - s
    return r + s.to_bytes(WORD_BYTES, "big") + bytes([V_OFFSET + parity])
