"""Verifies encoded certificates with the contract and with the Python implementation."""

from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass

from eth_hash.auto import keccak
from support.chain.transactions import enqueue

from hourglass.bls.signatures import default_backend
from hourglass.certificate.certification import AnyTable, decode_certificate, verify_certificate_for_curve
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.errors import RefusedError
from hourglass.localnet.anvil import Anvil
from hourglass.workflow.identifiers import BasisPoints, StakeWeight

Outcome = tuple[StakeWeight, ...] | str
"""The signed weights or the error's name. `UNREADABLE` means that the bytes do not decode."""

UNREADABLE = "unreadable"
WORD = 32
CALL_GAS = 500_000_000
"""Enough for a thousand non-signers."""
DEPLOY_GAS = 8_000_000
TABLES_SLOT = 7
"""The storage slot of OperatorRegistry's `_tables`."""
ECDSA_TABLES_SLOT = 2
"""The storage slot of EcdsaOperatorTable's tables."""
NO_CERTIFICATE = (0, bytes(32), (0, 0), ((0, 0), (0, 0)), ())
NO_ECDSA_CERTIFICATE = (0, bytes(32), b"")


@dataclass(frozen=True, slots=True)
class Verifier:
    """A deployed verifier. Each call passes its table as a state override.

    Nothing is written, because registering and publishing a thousand operators for each case would take hours.
    """

    anvil: Anvil
    address: str
    contract: Contract
    empty: tuple[object, ...]
    """An empty certificate in the form that the ABI encoder takes."""

    async def verify(self, encoded: bytes, table: AnyTable, stored: Collection[int] = ()) -> Outcome:
        """Call `verifyCertificate`. `stored` has the non-signers whose proofs the contract has cached."""
        returned = await self._call("verifyCertificate", encoded, table, stored=stored)
        if isinstance(returned, str):
            return returned
        weights, *_ = self.contract.decode_result("verifyCertificate", returned)
        return tuple(weights)

    async def accepts(self, encoded: bytes, table: AnyTable, thresholds: Sequence[BasisPoints]) -> bool | str:
        """Call `verifyCertificateProportion` with one threshold for each weight type."""
        returned = await self._call("verifyCertificateProportion", encoded, table, thresholds)
        if isinstance(returned, str):
            return returned
        accepted, *_ = self.contract.decode_result("verifyCertificateProportion", returned)
        return bool(accepted)

    async def view(self, table: AnyTable, function: str, *arguments: object) -> tuple[object, ...]:
        """Call a view function with this table in place."""
        return self.contract.decode_result(
            function, await self._request(self.contract.encode_call(function, *arguments), table)
        )

    async def _call(
        self,
        function: str,
        encoded: bytes,
        table: AnyTable,
        thresholds: Sequence[int] | None = None,
        stored: Collection[int] = (),
    ) -> bytes | str:
        """Build the calldata around the encoded certificate, so that the product's encoder is not involved."""
        empty = (_set(table), self.empty) if thresholds is None else (_set(table), self.empty, ())
        head = self.contract.encode_call(function, *empty)[: 4 + 2 * WORD]
        words = 3 if thresholds is None else 4
        offset = int.from_bytes(encoded[:WORD], "big") + (words - 1) * WORD
        data = head + _word(offset % 2**256)
        if thresholds is not None:
            data += _word(words * WORD + len(encoded) - WORD)
        data += encoded[WORD:]
        if thresholds is not None:
            data += b"".join(_word(word) for word in (len(thresholds), *thresholds))
        try:
            return await self._request(data, table, stored)
        except RpcRefusedError as refused:
            if not refused.data:
                assert "revert" in str(refused), refused
                return UNREADABLE
            return self.contract.decode_error(refused.data)[0]

    async def _request(self, data: bytes, table: AnyTable, stored: Collection[int] = ()) -> bytes:
        call = {"to": self.address, "data": "0x" + data.hex(), "gas": hex(CALL_GAS)}
        shown = {self.address: {"stateDiff": published_storage(table, stored)}}
        returned: str = await self.anvil.rpc.request("eth_call", call, "latest", shown)
        return bytes.fromhex(returned.removeprefix("0x"))


@asynccontextmanager
async def deployed_verifier() -> AsyncIterator[Verifier]:
    """Yield an empty OperatorTable on a new chain."""
    async with Anvil.start() as anvil:
        contract = load_contract("OperatorTable")
        yield Verifier(
            anvil, await deploy(anvil, contract, str(anvil.accounts[0].address)), contract, NO_CERTIFICATE
        )


@asynccontextmanager
async def deployed_ecdsa_verifier() -> AsyncIterator[Verifier]:
    """Yield an empty EcdsaOperatorTable on a new chain."""
    async with Anvil.start() as anvil:
        contract = load_contract("EcdsaOperatorTable")
        yield Verifier(
            anvil,
            await deploy(anvil, contract, str(anvil.accounts[0].address)),
            contract,
            NO_ECDSA_CERTIFICATE,
        )


async def deploy(anvil: Anvil, contract: Contract, *arguments: object) -> str:
    """Deploy a contract from anvil's first account, and return its address."""
    created = {
        "from": str(anvil.accounts[0].address),
        "data": "0x" + contract.encode_creation_code(*arguments).hex(),
        "gas": hex(DEPLOY_GAS),
    }
    await anvil.set_automine(False)
    sent = await enqueue(anvil, created)
    await anvil.mine()
    await anvil.set_automine(True)
    receipt = await anvil.request("eth_getTransactionReceipt", sent)
    assert receipt["status"] == "0x1"
    address: str = receipt["contractAddress"]
    return address


async def encoded_by_mailbox(anvil: Anvil, mailbox: str, function: str, encoded: bytes) -> bytes:
    """Return Solidity's own `abi.encode` of a certificate, from a pure function of the TaskMailbox."""
    contract = load_contract("TaskMailbox")
    empty = NO_ECDSA_CERTIFICATE if function == "getECDSACertificateBytes" else NO_CERTIFICATE
    data = contract.encode_call(function, empty)[:4] + encoded
    returned: str = await anvil.rpc.request("eth_call", {"to": mailbox, "data": "0x" + data.hex()}, "latest")
    (found,) = contract.decode_result(function, bytes.fromhex(returned.removeprefix("0x")))
    return bytes(found)


def published_storage(table: AnyTable, stored: Collection[int] = ()) -> dict[str, str]:
    """Return the storage that verification reads once this table is published.

    `stored` has the non-signers of a BN254 table whose proofs earlier certificates have cached.
    """
    match table:
        case OperatorTable():
            storage = _bn254_storage(table) | _absent_storage(table, stored)
        case EcdsaOperatorTable():
            storage = _ecdsa_storage(table)
    return {"0x" + _word(slot).hex(): "0x" + _word(value).hex() for slot, value in storage.items()}


def _bn254_storage(table: OperatorTable) -> dict[int, int]:
    first = _table_slot(table, TABLES_SLOT)
    return {
        first: int.from_bytes(table.root, "big"),
        first + 1: len(table.operators),
        first + 2: table.aggregate_g1.x,
        first + 3: table.aggregate_g1.y,
        **_array(first + 4, table.total_weights),
    }


def _absent_storage(table: OperatorTable, stored: Collection[int]) -> dict[int, int]:
    storage: dict[int, int] = {}
    for index in stored:
        first = _hashed(_word(index) + _word(_table_slot(table, TABLES_SLOT) + 6))
        info = table.operators[index].info
        storage |= {first: info.pubkey.x, first + 1: info.pubkey.y, **_array(first + 2, info.weights)}
    return storage


def _ecdsa_storage(table: EcdsaOperatorTable) -> dict[int, int]:
    first = _table_slot(table, ECDSA_TABLES_SLOT)
    storage = {first: len(table.operators), **_array(first + 1, table.total_weights)}
    entries = _hashed(_word(first))
    for index, operator in enumerate(table.operators):
        entry = entries + 3 * index
        storage |= {
            entry: int.from_bytes(operator.address, "big"),
            entry + 1: int.from_bytes(operator.key, "big"),
            **_array(entry + 2, operator.weights),
            _hashed(operator.key.rjust(WORD, b"\0") + _word(first + 2)): index + 1,
        }
    return storage


def _table_slot(table: AnyTable, tables: int) -> int:
    of_set = keccak(table.operator_set.key + _word(tables))
    return _hashed(_word(table.reference_timestamp) + of_set)


def _array(slot: int, values: Sequence[int]) -> dict[int, int]:
    first = _hashed(_word(slot))
    return {slot: len(values), **{first + index: value for index, value in enumerate(values)}}


def _hashed(data: bytes) -> int:
    return int.from_bytes(keccak(data), "big")


def verify_in_python(encoded: bytes, table: AnyTable, stored: Collection[int] = ()) -> Outcome:
    """Verify the bytes with the Python implementation, and return the outcome in the contract's terms."""
    try:
        certificate = decode_certificate(table, encoded)
    except ValueError:
        return UNREADABLE
    try:
        return verify_certificate_for_curve(certificate, table, default_backend(), stored)
    except RefusedError as refused:
        return refused.detail


def _set(table: AnyTable) -> tuple[str, int]:
    return str(table.operator_set.avs), table.operator_set.number


def _word(value: int) -> bytes:
    return value.to_bytes(WORD, "big")
