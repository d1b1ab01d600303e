"""Reads which non-signers the verifier of a feed, a forwarder or a `RemoteDeliveries` contract has stored.

Each chain's verifier stores other operators, and a reorg can remove them, so every attempt reads them again.
"""

from contextlib import suppress

from hourglass.certificate.certificates import Certificate
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.port import Chain
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.stream_feed import reader_at_head
from hourglass.workflow.identifiers import Address


async def read_stored_non_signers(chain: Chain, receiver: Address, certificate: Certificate) -> set[int]:
    """Return the indices of the certificate's non-signers that need no proof. Raises ChainError or ValueError."""
    if not (absent := sorted(certificate.non_signer_indices)):
        return set()
    read = await reader_at_head(chain, receiver, "StreamFeed")
    verifier, *operator_set = await gather_or_cancel(map(read, ("verifier", "avs", "operatorSetId")))
    read, table = await reader_at_head(chain, verifier, "OperatorTable"), certificate.reference_timestamp
    stored = await gather_or_cancel(read("isNonsignerCached", operator_set, table, index) for index in absent)
    return {index for index, is_stored in zip(absent, stored, strict=True) if is_stored}


async def omit_stored_proofs(chain: Chain, receiver: Address, encoded: bytes) -> bytes:
    """Return a certificate without needless proofs. It stays whole if it has ECDSA signatures, or a read fails."""
    with suppress(ChainError, ValueError):
        certificate = Certificate.decode(encoded)
        if stored := await read_stored_non_signers(chain, receiver, certificate):
            return certificate.without_stored_proofs(stored).encode()
    return encoded
