"""An AVS's own verifiers on a destination chain, where the owner can install any table, and certificates for them."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from support.chain.transactions import transact
from support.vectors import raw

from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate.certificates import Certificate, certify
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.ecdsa import address_of, sign_digest
from hourglass.certificate.ecdsa_table import (
    EcdsaCertificate,
    EcdsaOperator,
    EcdsaOperatorTable,
    certify_ecdsa,
)
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.tables.own import BN254_VERIFIER, ECDSA_VERIFIER, encode_snapshot
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import LOCAL_AVS, DeploymentScript
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    CurveType,
    MessageHash,
    OperatorSetId,
    ReferenceTimestamp,
    StakeWeight,
)

BACKEND = default_backend()
LIFETIME_S = 10 * 86_400
OWN_VERIFIERS = {CurveType.BN254: BN254_VERIFIER, CurveType.ECDSA: ECDSA_VERIFIER}
REPORTS = Address(b"\x77" * 20)


def bls_key(secret: bytes) -> SecretKey:
    return SecretKey(int.from_bytes(secret))


def build_table(
    operator_set: OperatorSetId,
    timestamp: ReferenceTimestamp,
    members: dict[bytes, int],
    domain: bytes | None,
) -> AnyTable:
    """Return the table of these secrets and weights. With a domain separator it has ECDSA keys."""
    rows = [(address_of(secret), secret, (StakeWeight(weight),)) for secret, weight in members.items()]
    if domain is not None:
        keyed = tuple(EcdsaOperator(address, address, weights) for address, _, weights in rows)
        return EcdsaOperatorTable(operator_set, timestamp, LIFETIME_S, keyed, domain)
    operators = []
    for address, secret, weights in rows:
        key = bls_key(secret).public_key(BACKEND)
        operators.append(Operator(address, key.g1, key.g2, weights))
    return OperatorTable(operator_set, timestamp, LIFETIME_S, tuple(operators))


def certify_by(
    table: AnyTable, message: MessageHash, secrets: Iterable[bytes]
) -> Certificate | EcdsaCertificate:
    digest = table.digest(message)
    if isinstance(table, EcdsaOperatorTable):
        return certify_ecdsa(table, message, {address_of(key): sign_digest(key, digest) for key in secrets})
    signatures = {address_of(key): sign(bls_key(key), digest, BACKEND) for key in secrets}
    return certify(table, message, signatures, BACKEND)


def build_verify_call(operator_set: OperatorSetId, certificate: bytes, *, is_ecdsa: bool) -> bytes:
    """Return the calldata of `verifyCertificate` around an encoded certificate, without decoding it."""
    selector = load_contract(ECDSA_VERIFIER if is_ecdsa else BN254_VERIFIER).selector("verifyCertificate")
    head = abi.encode(["address", "uint32", "uint256"], [*operator_set, 3 * WORD_BYTES])
    return selector + head + certificate[WORD_BYTES:]


@dataclass(frozen=True, slots=True)
class Verifier:
    """A certificate verifier whose owner is anvil's first account."""

    anvil: Anvil
    curve: CurveType
    contract: Contract
    address: Address

    @classmethod
    async def deploy(cls, anvil: Anvil, curve: CurveType, name: str, argument: Any) -> Verifier:
        script = await DeploymentScript.for_account(anvil, anvil.accounts[0])
        address = script.deploy(name, argument)
        await script.run()
        return cls(anvil, curve, load_contract(name), address)

    @classmethod
    async def deploy_own(cls, anvil: Anvil, curve: CurveType, source: Address = ZERO_ADDRESS) -> Verifier:
        """Deploy an own verifier of a destination chain. `source` is the address that ECDSA signatures cover."""
        origin = LOCAL_AVS, anvil.accounts[0].address, anvil.chain_id + 1, ZERO_ADDRESS, ZERO_ADDRESS, source
        return await cls.deploy(anvil, curve, OWN_VERIFIERS[curve], origin)

    async def send(self, function: str, *arguments: Any) -> None:
        data = self.contract.encode_call(function, *arguments)
        call = {
            "from": str(self.anvil.accounts[0].address),
            "to": str(self.address),
            "data": "0x" + data.hex(),
        }
        await transact(self.anvil.rpc, call | {"gas": hex(GAS_CAP)})

    async def read(self, function: str, *arguments: Any) -> Any:
        """Return a view's first value."""
        returned = await self.call(self.contract.encode_call(function, *arguments))
        return self.contract.decode_result(function, returned)[0]

    async def call(self, data: bytes, time: int | None = None) -> bytes:
        """Simulate a call, optionally at a timestamp. Raises RpcRefusedError if it reverts."""
        call = {"to": str(self.address), "data": "0x" + data.hex(), "gas": hex(GAS_CAP)}
        overrides = () if time is None else ({}, {"time": hex(time)})
        return raw(await self.anvil.rpc.request("eth_call", call, "latest", *overrides))

    async def result(self, data: bytes, time: int) -> bytes | None:
        """Return a call's result, or None if it reverts."""
        try:
            return await self.call(data, time)
        except RpcRefusedError:
            return None

    async def domain_separator(self) -> bytes:
        return bytes(await self.read("domainSeparator"))

    async def install(self, table: AnyTable) -> None:
        """Reset an own verifier to this table."""
        if await self.anvil.block_timestamp() < table.reference_timestamp:
            await self.anvil.mine_at(table.reference_timestamp)
        await self.send("reset", table.operator_set, encode_snapshot(table), (REPORTS, 6_667, 1))
