"""A receipt counts only what the AVS's own verifiers paid to its sender."""

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.receipts import refresh_paid_wei
from hourglass.workflow.identifiers import Address

SENDER, VERIFIER, OTHER = (Address(bytes([number]) * 20) for number in (1, 2, 3))


def payment(emitter, caller, paid):
    fields = {"caller": caller, "cost": 1_000, "paid": paid}
    topics, data = load_contract("Bn254AvsVerifier").encode_log("GasReimbursed", fields)
    return {
        "address": str(emitter),
        "topics": ["0x" + topic.hex() for topic in topics],
        "data": "0x" + data.hex(),
    }


async def test_payments_of_other_contracts_and_to_other_callers_do_not_count():
    async def find_verifiers():
        return [VERIFIER]

    logs = [payment(VERIFIER, SENDER, 1), payment(OTHER, SENDER, 10), payment(VERIFIER, OTHER, 100)]
    assert await refresh_paid_wei({"from": str(SENDER), "logs": logs}, find_verifiers) == 1
