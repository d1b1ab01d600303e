"""Translates between an operator set's members and the rows of its own tables.

A row's ID is the operator with BN254 keys, and the key's address with ECDSA keys.
"""

from dataclasses import dataclass
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.refreshing import OwnVerifier
from hourglass.workflow.identifiers import Address, CurveType, OperatorSetId

KEY_REGISTRAR = "LocalKeyRegistrar"


@dataclass(frozen=True, slots=True)
class Roster:
    """An operator set in EigenLayer's contracts on the stake chain. Every method may raise ChainError."""

    chain: EvmChain
    key: OperatorSetId
    manager: Address
    registrar: Address
    """EigenLayer's KeyRegistrar."""
    is_ecdsa: bool

    @classmethod
    async def open(cls, verifier: OwnVerifier, key: OperatorSetId) -> Roster:
        """Return the roster from which the verifier makes the set's tables."""
        manager = await verifier.read_one("allocationManager")
        registrar = await verifier.read_one("keyRegistrar")
        (curve,) = await verifier.chain.view(
            load_contract(KEY_REGISTRAR), registrar, "getOperatorSetCurveType", key
        )
        return cls(verifier.chain, key, manager, registrar, curve == CurveType.ECDSA)

    async def read_member_rows(self) -> frozenset[Address]:
        """Return the row IDs of the current members. The latest table may not show an ejection yet."""
        (members,) = await self.chain.view(
            load_contract("LocalAllocationManager"), self.manager, "getMembers", self.key
        )
        if not self.is_ecdsa:
            return frozenset(members)
        return frozenset([await self._read_keys("getECDSAAddress", member) for member in members])

    async def read_operator(self, row: Address) -> Address:
        """Return the operator of a row, even if it has left or replaced its key."""
        return await self._read_keys("getOperatorFromSigningKey", bytes(row)) if self.is_ecdsa else row

    async def _read_keys(self, view: str, argument: Any) -> Address:
        values = await self.chain.view(load_contract(KEY_REGISTRAR), self.registrar, view, self.key, argument)
        return Address(values[0])
