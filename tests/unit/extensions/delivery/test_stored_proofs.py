"""A certificate loses exactly the proofs that the receiver's verifier has stored at the time."""

from dataclasses import dataclass, field, replace
from typing import Any

from hourglass.bls.curve import G1Point, G2Point
from hourglass.certificate.certificates import Certificate, NonSignerWitness
from hourglass.certificate.ecdsa_table import EcdsaCertificate
from hourglass.certificate.operator_table import OperatorInfo
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.measured_gas import NON_SIGNER_LIMIT, max_certificate_gas
from hourglass.chain.transactions.storage_costs import AMSTERDAM
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.stream_feed import omit_stored_proofs
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

FEED, VERIFIER, AVS = (Address(bytes([number]) * 20) for number in (1, 2, 3))
TABLE, SET = 1_000, 7
WITNESSES = tuple(
    NonSignerWitness(index, b"\x05" * 64, OperatorInfo(G1Point(1, 2), (10,))) for index in (1, 3)
)
WHOLE = Certificate(TABLE, b"\x09" * 32, G1Point(1, 2), G2Point(1, 2, 3, 4), WITNESSES)


@dataclass
class VerifierChain:
    stored: set[int] = field(default_factory=set)
    is_down: bool = False
    is_own: bool = False

    async def is_own_verifier(self, verifier: Address) -> bool:
        return self.is_own and verifier == VERIFIER

    async def head(self) -> None:
        if self.is_down:
            raise ChainError(Reason.CHAIN_UNREACHABLE)

    async def call_at_block(self, to: Address, data: bytes, _: None) -> bytes:
        contract = load_contract("StreamFeed" if to == FEED else "OperatorTable")
        view, arguments = contract.decode_call(data)
        if to == FEED:
            return contract.encode_result(
                view, {"verifier": VERIFIER, "avs": AVS, "operatorSetId": SET}[view]
            )
        assert not self.is_own
        assert (to, view, arguments[0][1], arguments[1]) == (VERIFIER, "isNonsignerCached", SET, TABLE)
        return contract.encode_result(view, arguments[2] in self.stored)


async def test_an_own_verifier_gets_every_proof_and_no_request_for_stored_operators() -> None:
    chain: Any = VerifierChain({3}, is_own=True)
    assert await omit_stored_proofs(chain, FEED, WHOLE.encode()) == WHOLE.encode()


async def test_a_proof_returns_after_a_reorg_or_a_failed_read() -> None:
    chain: Any = VerifierChain({3, 4})
    assert await omit_stored_proofs(chain, FEED, WHOLE.encode()) == WHOLE.without_stored_proofs({3}).encode()
    chain.is_down = True
    assert await omit_stored_proofs(chain, FEED, WHOLE.encode()) == WHOLE.encode()
    chain.is_down, chain.stored = False, set()
    assert await omit_stored_proofs(chain, FEED, WHOLE.encode()) == WHOLE.encode()


def test_the_gas_allowance_has_a_storage_slot_for_each_stake_weight_type() -> None:
    info = OperatorInfo(G1Point(1, 2), (10, 20, 30))
    wide = replace(WHOLE, non_signer_witnesses=tuple(replace(each, operator_info=info) for each in WITNESSES))
    assert max_certificate_gas(WHOLE, 100) == 2 * NON_SIGNER_LIMIT
    assert max_certificate_gas(wide, 100) >= 2 * (NON_SIGNER_LIMIT + 2 * AMSTERDAM.slot)


async def test_an_ecdsa_certificate_stays_whole() -> None:
    chain: Any = VerifierChain({0, 1})
    for signers in range(1, 8):
        encoded = EcdsaCertificate(TABLE, b"\x09" * 32, b"\x1b" * 65 * signers).encode()
        assert await omit_stored_proofs(chain, FEED, encoded) == encoded
