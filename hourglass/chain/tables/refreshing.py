"""The client of an AVS's own verifiers, with which aggregators and commands refresh its operator tables."""

from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Protocol

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, OperatorSetId


class RefreshCause(IntEnum):
    """The reason for which a refresh is due. Mirrors `RefreshRules.Cause`."""

    NONE = 0
    ROSTER = 1
    """There is no table yet, the strategies have changed, or a member has joined, left, registered its key, gained its
    first stake or been slashed.
    """
    AGE = 2
    STAKE = 3
    """More than a twentieth of the stake has moved."""


@dataclass(frozen=True, slots=True)
class RefreshTable(CallContract):
    """A `refresh` call. The verifier reimburses it as far as its balance allows."""

    is_single_use = True
    is_reimbursable = True
    is_essential = True

    most_gas: int = field(default=0, kw_only=True, compare=False)
    """The gas if every member gets a row. It is not compared, so that a retry after a join shares the pending nonce."""

    @property
    def min_gas(self) -> int:
        """The gas for a row of every member.

        An endpoint's estimate leaves out the members without stake. Any staker could give them some just before the
        refresh, which would then run out of gas.
        """
        return min(self.most_gas, GAS_CAP)


@dataclass(frozen=True, slots=True)
class OptionalRefresh(RefreshTable):
    """A refresh for moved stake. Any staker can cause one, so it leaves half of the daily budget to certificates."""

    is_essential = False


class TableRefresher(Protocol):
    """One curve's verifier. Every read may raise ChainError."""

    @property
    def address(self) -> Address:
        """The verifier's address."""

    async def operator_sets(self) -> Sequence[OperatorSetId]:
        """Return the AVS's operator sets that have had a table."""

    async def refresh_cause(self, operator_set: OperatorSetId) -> RefreshCause:
        """Return the reason for which a refresh would succeed now. The call reads every member's stake and key."""

    async def latest_timestamp(self, operator_set: OperatorSetId) -> int:
        """Return the reference timestamp of the set's latest table, or 0 if it has none."""

    async def count_rows(self, operator_set: OperatorSetId) -> int:
        """Return the number of operators in the set's latest table."""

    async def roster(self, operator_set: OperatorSetId) -> Hashable:
        """Return a value that changes with the set's members, strategies and slashes, but not with its stake."""

    async def balance(self) -> int:
        """Return the wei from which the verifier reimburses refreshes."""

    async def build_refresh_call(self, operator_set: OperatorSetId) -> RefreshTable:
        """Return the call that refreshes a set's table, with the gas for its current members."""


class OwnVerifier(DeployedContract):
    """Implements `TableRefresher` for a deployed verifier of either curve."""

    @classmethod
    def at(cls, chain: EvmChain, address: Address) -> OwnVerifier:
        """Return a client. Both curves' verifiers have the functions that it calls."""
        return cls(chain, address, load_contract(BN254_VERIFIER))

    async def operator_sets(self) -> list[OperatorSetId]:
        """Return the AVS's operator sets that have had a table."""
        if not (numbers := await self.read_one("operatorSetIds")):
            return []
        avs = await self.read_one("avs")
        return [OperatorSetId(avs, number) for number in numbers]

    async def refresh_cause(self, operator_set: OperatorSetId) -> RefreshCause:
        """Return the reason for which a refresh would succeed now."""
        return RefreshCause(await self.read_one("refreshCause", operator_set))

    async def latest_timestamp(self, operator_set: OperatorSetId) -> int:
        """Return the reference timestamp of the set's latest table, or 0 if it has none."""
        return int(await self.read_one("latestReferenceTimestamp", operator_set))

    async def count_rows(self, operator_set: OperatorSetId) -> int:
        """Return the number of operators in the set's latest table."""
        latest = await self.latest_timestamp(operator_set)
        return int(await self.read_one("getOperatorCount", operator_set, latest))

    async def roster(self, operator_set: OperatorSetId) -> tuple[Sequence[Address], Sequence[Address], int]:
        """Return the set's members, its strategies and the number of its slashes."""
        abi = load_contract("LocalAllocationManager")
        manager = await self.read_one("allocationManager")
        (members,) = await self.chain.view(abi, manager, "getMembers", operator_set)
        (strategies,) = await self.chain.view(abi, manager, "getStrategiesInOperatorSet", operator_set)
        (slashes,) = await self.chain.view(abi, manager, "getSlashCount", operator_set)
        return members, strategies, slashes

    async def balance(self) -> int:
        """Return the wei from which the verifier reimburses refreshes."""
        return await self.chain.balance(self.address)

    async def build_refresh_call(self, operator_set: OperatorSetId) -> RefreshTable:
        """Return the call that refreshes a set's table, with the gas for its current members."""
        members, strategies, _ = await self.roster(operator_set)
        data = self.contract.encode_call("refresh", operator_set)
        return RefreshTable(self.address, data, most_gas=estimate_refresh_gas(len(members), len(strategies)))


async def open_own_verifiers(chain: EvmChain) -> list[OwnVerifier]:
    """Return the state machine's verifiers, or none if it uses another kind. Raises ChainError."""
    if not await chain.has_own_tables():
        return []
    addresses = [(await chain.read(view))[0] for view in ("verifier", "ecdsaVerifier")]
    return [
        OwnVerifier.at(chain, address)
        for address in addresses
        if address != ZERO_ADDRESS and await chain.is_own_verifier(address)
    ]
