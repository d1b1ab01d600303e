"""Measures the gas of a handover on a destination chain with the OP Stack's rules."""

from collections.abc import Sequence
from dataclasses import replace

from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.ecdsa import sign_digest
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable, certify_ecdsa
from hourglass.chain.calls import Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.handing_over import build_handover_call
from hourglass.chain.tables.own import encode_snapshot
from hourglass.chain.tables.refreshing import OwnVerifier
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.own_tables import VERIFIER_BALANCE_WEI, Member
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainId, MessageHash, ReferenceTimestamp

DESTINATION_ID = 31_338
REPORTS = Address(b"\x77" * 20)
TWO_THIRDS = 6_666


async def measure_handover(
    code: str, address: Address, table: AnyTable, members: Sequence[Member]
) -> Receipt:
    """Return the receipt of a handover from `table`, which a third of its members miss.

    Args:
        code: The stake chain's verifier, whose owner is anvil's first account. It is copied to a new chain.
    """
    arguments = "--network", "optimism"
    async with Anvil.start(chain_id=DESTINATION_ID, extra_arguments=arguments) as anvil:
        await anvil.request("anvil_setCode", str(address), code)
        await anvil.fund(address, VERIFIER_BALANCE_WEI)
        await anvil.mine_at(max(await anvil.block_timestamp(), table.reference_timestamp) + 2)
        chain = EvmChain(
            anvil.rpc, ChainId(DESTINATION_ID), ZERO_ADDRESS, load_contract("WorkflowStateMachine")
        )
        verifier = OwnVerifier.at(chain, address)
        sender = TransactionSender(chain, anvil.accounts[0])
        key = table.operator_set
        await sender.send(verifier.build_call("reset", key, encode_snapshot(table), (REPORTS, TWO_THIRDS, 1)))
        snapshot = encode_snapshot(
            replace(table, reference_timestamp=ReferenceTimestamp(table.reference_timestamp + 1))
        )
        message = await verifier.read_one("handoverHash", key, REPORTS, table.reference_timestamp, snapshot)
        certificate = _certify(table, message, members[len(members) // 3 :])
        return await sender.send(build_handover_call(address, key, snapshot, certificate))


def _certify(table: AnyTable, message: MessageHash, signers: Sequence[Member]) -> bytes:
    digest = table.digest(message)
    if isinstance(table, EcdsaOperatorTable):
        signed = {signer.account.address: sign_digest(signer.account.secret, digest) for signer in signers}
        return certify_ecdsa(table, message, signed).encode()
    backend = default_backend()
    signatures = {signer.account.address: sign(signer.key, digest, backend) for signer in signers}
    return certify(table, message, signatures, backend).encode()
