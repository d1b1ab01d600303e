"""RLP encoding and signing of EIP-1559 transactions.

eth-account does the same, but importing it takes a third of a node's startup time. A test compares the two.
"""

from hourglass.certificate.ecdsa import V_OFFSET, sign_digest
from hourglass.chain.transactions.plan import UnsignedTx
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, Digest

DYNAMIC_FEE = b"\x02"
"""The transaction type of EIP-1559."""
STRING = 0x80
LIST = 0xC0
MAX_SHORT_LENGTH = 55
"""Maximum payload length that RLP encodes in the first byte."""
type Item = int | bytes | tuple[Item, ...]


def rlp_encode(item: Item) -> bytes:
    """RLP-encode an item. Integers are encoded big-endian, without leading zeros."""
    if isinstance(item, tuple):
        return _add_length_prefix(LIST, b"".join(map(rlp_encode, item)))
    content = _minimal_bytes(item) if isinstance(item, int) else bytes(item)
    return content if len(content) == 1 and content[0] < STRING else _add_length_prefix(STRING, content)


def signed_transaction(transaction: UnsignedTx, secret: bytes) -> bytes:
    """Sign a transaction with a private key, and return the raw bytes for `eth_sendRawTransaction`."""
    plan = transaction.plan
    fields = (
        transaction.chain_id,
        plan.nonce,
        plan.max_priority_fee_per_gas_wei,
        plan.max_fee_per_gas_wei,
        plan.gas_limit,
        transaction.to or b"",
        transaction.value_wei,
        transaction.data,
        (),  # no access list
    )
    signature = sign_digest(secret, Digest(keccak(DYNAMIC_FEE + rlp_encode(fields))))
    r, s = (int.from_bytes(signature[start : start + WORD_BYTES], "big") for start in (0, WORD_BYTES))
    return DYNAMIC_FEE + rlp_encode((*fields, signature[-1] - V_OFFSET, r, s))


def _add_length_prefix(offset: int, content: bytes) -> bytes:
    if len(content) <= MAX_SHORT_LENGTH:
        return bytes([offset + len(content)]) + content
    length = _minimal_bytes(len(content))
    return bytes([offset + MAX_SHORT_LENGTH + len(length)]) + length + content


def _minimal_bytes(number: int) -> bytes:
    return number.to_bytes((number.bit_length() + 7) // 8, "big")


def compute_create_address(sender: Address, nonce: int) -> Address:
    """Return the address of the contract that `sender` deploys with this nonce."""
    return Address(keccak(rlp_encode((bytes(sender), nonce)))[-ADDRESS_BYTES:])
