"""`hourglass bench peers`: both ways lead to one certificate, and the contract takes it."""

from verifier import NO_CERTIFICATE, Verifier

from hourglass.bls.signatures import default_backend
from hourglass.chain.codec import load_contract
from hourglass.devtools.bench.certify import prepare
from hourglass.devtools.bench.peers import VERIFIER, answer_all, deployed, in_our_way, in_stock_way


async def test_the_verifier_takes_the_certificate_of_either_way() -> None:
    members = prepare(default_backend(), 5)
    async with deployed() as contracts:
        answered = answer_all(members, contracts)
        ours, stock = in_our_way(answered), await in_stock_way(answered, contracts)
        verifier = Verifier(
            contracts.anvil, str(contracts.addresses[VERIFIER]), load_contract(VERIFIER), NO_CERTIFICATE
        )
        for certificate in (ours, stock):
            assert await verifier.verify(certificate.encode(), members.table) == members.table.total_weights
