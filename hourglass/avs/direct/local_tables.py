"""Deploys mocks of EigenLayer's operator tables, which their owner publishes."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from hourglass.avs.direct.transactions import call_contract, deploy_new_instance
from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate.digests import key_registration_digest
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import Address, OperatorSetId

TABLE = "OperatorTable"
ECDSA_TABLE = "EcdsaOperatorTable"
NO_STALENESS_LIMIT = 0


@dataclass(frozen=True, slots=True)
class LocalTables:
    """The table contract of each curve."""

    bn254: Address
    ecdsa: Address


@dataclass(frozen=True, slots=True)
class TableMember[Key]:
    """An operator with its weight, and its BLS secret key or its ECDSA signer's address."""

    operator: Address
    weight: int
    key: Key


async def deploy_tables(payer: Payer) -> LocalTables:
    """Deploy both tables, with the payer as their owner. Raises ConfigError or ChainError."""
    owner = str(payer.address)
    return LocalTables(
        await deploy_new_instance(payer, TABLE, owner), await deploy_new_instance(payer, ECDSA_TABLE, owner)
    )


async def publish_bn254_set(
    payer: Payer, tables: LocalTables, key: OperatorSetId, members: Sequence[TableMember[SecretKey]]
) -> None:
    """Publish a set that signs with BLS keys. Raises ConfigError or ChainError."""
    set_key = (str(key.avs), key.number)
    backend = default_backend()
    call = partial(call_contract, payer, TABLE, tables.bn254)
    await call("configureOperatorSet", set_key, NO_STALENESS_LIMIT)
    for member in members:
        key_data = member.key.public_key(backend).key_data
        digest = key_registration_digest(tables.bn254, payer.chain.chain_id, member.operator, key, key_data)
        proof = sign(member.key, digest, backend).to_bytes()
        await call("registerOperator", set_key, str(member.operator), key_data, proof, [member.weight])
    await call("publishTable", set_key)


async def publish_ecdsa_set(
    payer: Payer, tables: LocalTables, key: OperatorSetId, members: Sequence[TableMember[Address]]
) -> None:
    """Publish a set that signs with ECDSA keys. Raises ConfigError or ChainError."""
    set_key = str(key.avs), key.number
    call = partial(call_contract, payer, ECDSA_TABLE, tables.ecdsa)
    await call("configureOperatorSet", set_key, NO_STALENESS_LIMIT)
    rows = [(str(member.operator), str(member.key), [member.weight]) for member in members]
    await call("publishTable", set_key, rows)
