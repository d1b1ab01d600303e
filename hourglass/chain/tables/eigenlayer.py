"""Rebuilds BN254 operator tables from EigenLayer's contracts, and checks them against the verifier's root.

1. On the verifier's chain, the table updater maps the reference timestamp to a reference block, and reports whether the
   root is still valid.
2. On the chain that holds the stake, at that block, the table calculator returns the members and their weights, and the
   key registrar returns their keys.
3. Members without a key are dropped, the rest are indexed in order, and the resulting root is compared with the
   verifier's.

A member without a key therefore shifts all later indices. Everything is read at one block, so later changes to stake,
keys or membership have no effect.

If that block's state cannot be read, the latest state is tried, and then each copy (`copies.py`). The root commits to
the order, the G1 keys and the weights. A pairing ties each G2 key to its G1 key. Addresses always come from the key
registrar, which never forgets or reassigns a key's operator.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from hourglass.bls.curve import G1Point, G2Point
from hourglass.bls.signatures import default_backend
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.chain.config import EigenLayerConfig
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.tables.copies import LoadCopy, TableCopies, decode_copy
from hourglass.chain.tables.verifier import CallVerifier, Verifier, check_table
from hourglass.errors import ChainError, ConfigError, PointError, RevertedError
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ChainId,
    OperatorSetId,
    ReferenceTimestamp,
    StakeWeight,
)

CallAtBlock = Callable[[Address, bytes, BlockNumber | None], Awaitable[bytes]]
"""A function that calls a contract at a given block, or at the latest block if None, and returns the return data."""
MemberWeights = list[tuple[Address, tuple[StakeWeight, ...]]]

GENERATOR_REFERENCE_TIMESTAMP = 1
"""The reference timestamp that marks EigenLayer's own bootstrap table (the "generator"). That table belongs to no AVS.
"""
MAX_CONCURRENT_READS = 32
"""Maximum number of concurrent key lookups. Each takes one request, and more would exceed endpoints' rate limits."""
RETRY_DELAY_S = 1.0
RETRY_TIMEOUT_S = 30.0
"""Seconds for which a failed lookup of one operator's key is retried. Each lookup is retried separately. Restarting the
whole table after each failure might never finish at a rate-limited endpoint.
"""
ARCHIVE_ADVICE = (
    "Set `chain.eigenlayer.rpc_url` to an archive endpoint of the chain that holds the stake. For a command or the "
    "client, it is enough to list a running aggregator in `aggregators`."
)


class MissingStateError(ChainError):
    """The endpoint did not return the state of a table's reference block."""


@dataclass(frozen=True, slots=True)
class CoreContracts:
    """Addresses of the EigenLayer core contracts from which operator tables are rebuilt."""

    key_registrar: Address
    cross_chain_registry: Address


MAINNET = ChainId(1)
SEPOLIA = ChainId(11_155_111)

CORE_CONTRACTS: dict[ChainId, CoreContracts] = {
    MAINNET: CoreContracts(
        key_registrar=Address.parse("0x54f4bC6bDEbe479173a2bbDc31dD7178408A57A4"),
        cross_chain_registry=Address.parse("0x9376A5863F2193cdE13e1aB7c678F22554E2Ea2b"),
    ),
    SEPOLIA: CoreContracts(
        key_registrar=Address.parse("0xA4dB30D08d8bbcA00D40600bee9F029984dB162a"),
        cross_chain_registry=Address.parse("0x287381B1570d9048c4B4C7EC94d21dDb8Aa1352a"),
    ),
}
"""Addresses of EigenLayer's core contracts on known chains. They come from EigenLayer's README for release v1.8.1. On
other chains, the addresses must be configured.

https://github.com/Layr-Labs/eigenlayer-contracts#deployments
"""


@dataclass(slots=True)
class EigenLayerTables:
    """Reads operator tables from EigenLayer's contracts."""

    contracts: CoreContracts
    core: Contract
    verifier: Contract
    """The verifier's ABI, including the table updater's functions."""
    call_core: CallAtBlock
    _read_limit: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(MAX_CONCURRENT_READS))

    async def read(
        self,
        ask: CallVerifier,
        ask_updater: CallAtBlock,
        operator_set: OperatorSetId,
        timestamp: ReferenceTimestamp,
        copies: TableCopies,
    ) -> OperatorTable:
        """Rebuild an operator table and check it against the verifier's root.

        `ask` calls the certificate verifier. `ask_updater` calls the table updater, which is on the verifier's chain.
        Raises ChainError with reason TABLE_UNAVAILABLE, TABLE_DISABLED or TABLE_MISMATCH.
        """
        where = f"{operator_set} at {timestamp}"
        if timestamp == GENERATOR_REFERENCE_TIMESTAMP:
            raise ChainError(
                Reason.TABLE_UNAVAILABLE, f"{where}: this timestamp belongs to EigenLayer's bootstrap table."
            )
        verifier = Verifier(ask, self.verifier, "The verifier")
        info = await verifier.read("getOperatorSetInfo", operator_set, timestamp)
        staleness = await verifier.read("maxOperatorTableStaleness", operator_set)
        updater = await verifier.read("operatorTableUpdater")
        block = await _reference_block(
            _ViewCaller(ask_updater, self.verifier, updater, None), timestamp, where
        )
        where = f"{where}, block {block}"
        if info[1] == 0:
            raise ChainError(Reason.TABLE_UNAVAILABLE, f"{where}: no operator had both stake and a key.")
        wanted = _Commitment(operator_set, timestamp, staleness, info, where)
        try:
            table = wanted.verify(
                await self._read_operators(operator_set, block, await self._read_weights(operator_set, block))
            )
        except ChainError as cause:
            if not isinstance(cause, MissingStateError) and cause.reason not in RETRYABLE_RPC_REASONS:
                raise
            table = await self._read_without_archive(wanted, copies, cause)
        await asyncio.to_thread(copies.save, table)
        return table

    async def _read_without_archive(
        self, wanted: _Commitment, copies: TableCopies, cause: ChainError
    ) -> OperatorTable:
        """Return the first candidate that matches the root. Raises ChainError with the outcome of each candidate."""
        candidates = [("the latest state", partial(self._rebuild_at_head, wanted))] + [
            (name, partial(self._verify_copy, wanted, load))
            for name, load in copies.sources(wanted.operator_set, wanted.timestamp)
        ]
        outcomes = []
        for name, read in candidates:
            try:
                return await read()
            except ChainError as error:
                if error.reason not in (Reason.TABLE_MISMATCH, Reason.TABLE_UNAVAILABLE):
                    raise
                outcomes.append(
                    f"{name} ({'another table' if error.reason is Reason.TABLE_MISMATCH else error.detail})"
                )
            except (OSError, ValueError) as error:
                outcomes.append(f"{name} ({error})")
        failure = ChainError(cause.reason, f"{cause.detail.rstrip('.')}. Also tried: {', '.join(outcomes)}.")
        failure.advice = ARCHIVE_ADVICE if isinstance(cause, MissingStateError) else cause.advice
        raise failure from cause

    async def _rebuild_at_head(self, wanted: _Commitment) -> OperatorTable:
        members = await self._read_weights(wanted.operator_set, None)
        _, count, _, totals = wanted.info
        # Stake has usually changed since the reference block. Noticing that here saves one request per member.
        sums = tuple(map(sum, zip(*(row for _, row in members), strict=True)))
        if len(members) <= count and sums != tuple(totals):
            raise ChainError(Reason.TABLE_MISMATCH, f"{wanted.where}: the total stake has changed.")
        return wanted.verify(await self._read_operators(wanted.operator_set, None, members))

    async def _verify_copy(self, wanted: _Commitment, load: LoadCopy) -> OperatorTable:
        # Verify before looking up the addresses, so that a false copy costs no RPC request.
        table = wanted.verify(decode_copy(await load(), wanted.info[1]))

        async def with_address(row: Operator) -> Operator:
            return replace(
                row, address=await self.operator_for_key(wanted.operator_set, row.pubkey_g1.to_bytes())
            )

        return replace(table, operators=tuple(await gather_or_cancel(map(with_address, table.operators))))

    async def operator_for_key(self, operator_set: OperatorSetId, key: bytes) -> Address:
        """Return the operator that registered a G1 key or an ECDSA key's address. Raises ChainError(TABLE_MISMATCH).

        Keys never change owner, so the lookup uses the latest block.
        """
        registrar = _ViewCaller(self.call_core, self.core, self.contracts.key_registrar, None)
        operator, _ = await self._call_registrar(
            registrar, "getOperatorFromSigningKey", operator_set, bytes(key)
        )
        if not any(operator):
            raise ChainError(
                Reason.TABLE_MISMATCH, f"{operator_set}: the key 0x{key.hex()} is not registered."
            )
        return Address(operator)

    async def _read_weights(self, operator_set: OperatorSetId, block: BlockNumber | None) -> MemberWeights:
        registry = _ViewCaller(self.call_core, self.core, self.contracts.cross_chain_registry, block)
        calculator = await registry.read_one("getOperatorTableCalculator", operator_set)
        if not any(calculator):
            at = "the latest block" if block is None else f"block {block}"
            detail = f"{operator_set} has no table calculator at {at}, so EigenLayer transports no tables."
            raise ChainError(Reason.TABLE_UNAVAILABLE, detail)
        weights = _ViewCaller(self.call_core, self.core, calculator, block)
        members, rows = await weights.read_all("getOperatorSetWeights", operator_set)
        if len(members) != len(rows):
            detail = f"{calculator} lists {len(members)} members, but the weights of {len(rows)}."
            raise ChainError(Reason.TABLE_UNAVAILABLE, detail)
        return list(zip(members, rows, strict=True))

    async def _read_operators(
        self, operator_set: OperatorSetId, block: BlockNumber | None, members: MemberWeights
    ) -> tuple[Operator, ...]:
        registrar = _ViewCaller(self.call_core, self.core, self.contracts.key_registrar, block)
        operators = await gather_or_cancel(
            self._read_operator(registrar, operator_set, member, row) for member, row in members
        )
        return tuple(operator for operator in operators if operator is not None)

    async def _read_operator(
        self,
        registrar: _ViewCaller,
        operator_set: OperatorSetId,
        member: Address,
        weights: tuple[StakeWeight, ...],
    ) -> Operator | None:
        """Build a member's table entry. Returns None for a member without a key, which the table omits.

        EigenLayer's calculators omit members with zero weight. A custom calculator may list them, and then they are
        kept.
        """
        (x1, y1), (x2, y2) = await self._call_registrar(registrar, "getBN254Key", operator_set, member)
        if (x1, y1) == (0, 0):
            return None
        try:
            return Operator(
                member, G1Point(x1, y1).check(), G2Point(*x2, *y2).check(default_backend()), weights
            )
        except PointError as error:
            raise ChainError(
                Reason.TABLE_MISMATCH, f"The key of operator {member} is invalid: {error.detail}"
            ) from error

    async def _call_registrar(
        self, registrar: _ViewCaller, function: str, *arguments: Any
    ) -> tuple[Any, ...]:
        """Call the key registrar, with a concurrency limit and retries. Raises ChainError."""
        clock = asyncio.get_running_loop().time
        async with self._read_limit:
            until = clock() + RETRY_TIMEOUT_S
            while True:
                try:
                    return await registrar.read_all(function, *arguments)
                except ChainError as error:
                    if error.reason not in RETRYABLE_RPC_REASONS or clock() >= until:
                        raise
                # Hold the semaphore while waiting, so that retries do not increase the load on the endpoint.
                await asyncio.sleep(RETRY_DELAY_S)


@dataclass(frozen=True, slots=True)
class _Commitment:
    """The verifier's record of one table."""

    operator_set: OperatorSetId
    timestamp: ReferenceTimestamp
    staleness_s: int
    info: Any
    """EigenLayer's `BN254OperatorSetInfo`: the root, the operator count, the aggregate key and the total weights."""
    where: str

    def verify(self, operators: tuple[Operator, ...]) -> OperatorTable:
        """Return the table with these rows. Raises ChainError(TABLE_MISMATCH) unless it matches the record."""
        try:
            table = OperatorTable(self.operator_set, self.timestamp, self.staleness_s, operators)
        except ValueError as error:
            raise ChainError(Reason.TABLE_MISMATCH, f"{self.where}: {error}.") from error
        check_table(table, self.info)
        return table


@dataclass(frozen=True, slots=True)
class _ViewCaller:
    """Calls one contract's view functions at a fixed block."""

    call: CallAtBlock
    abi: Contract
    address: Address
    block: BlockNumber | None

    async def read_one(self, function: str, *arguments: Any) -> Any:
        """Call a view function and return its first return value. Raises ChainError."""
        return (await self.read_all(function, *arguments))[0]

    async def read_all(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        """Call a view function and return all its return values. Raises ChainError."""
        where = "" if self.block is None else f" at block {self.block}"
        try:
            return_data = await self.call(
                self.address, self.abi.encode_call(function, *arguments), self.block
            )
        except RevertedError as error:
            detail = f"{self.address} reverted on {function}{where}: {error.error_name}."
            raise ChainError(Reason.TABLE_UNAVAILABLE, detail) from error
        try:
            return self.abi.decode_result(function, return_data)
        except ValueError as error:
            detail = f"{self.address} returned an invalid response to {function}{where}. Is it EigenLayer's contract?"
            raise ChainError(Reason.TABLE_UNAVAILABLE, detail) from error


async def _reference_block(updater: _ViewCaller, timestamp: ReferenceTimestamp, where: str) -> BlockNumber:
    """Return the table's reference block. Raises ChainError if the table's root is disabled or missing."""
    if not await updater.read_one("isRootValidByTimestamp", timestamp):
        raise ChainError(Reason.TABLE_DISABLED, f"{where}.")
    block = await updater.read_one("getReferenceBlockNumberByTimestamp", timestamp)
    if not block:
        raise ChainError(Reason.TABLE_UNAVAILABLE, f"{where}: the table updater has no root for that time.")
    return BlockNumber(block)


def open_table_reader(config: EigenLayerConfig, chain_id: ChainId, ask_core: CallAtBlock) -> EigenLayerTables:
    """Create an operator table reader from the configured addresses, or from the known addresses on `chain_id`.

    `chain_id` is the chain that holds the stake. Raises ConfigError(INVALID_CONFIG) if the addresses are unknown.
    """
    known = CORE_CONTRACTS.get(chain_id)
    registrar = config.key_registrar
    registry = config.cross_chain_registry
    if known is None and (registrar is None or registry is None):
        detail = (
            f"EigenLayer's addresses on chain {chain_id} are unknown. "
            "Set `chain.eigenlayer.rpc_url` to an endpoint of Ethereum or Sepolia. For a private deployment, "
            "set key_registrar and cross_chain_registry in `chain.eigenlayer`."
        )
        raise ConfigError(Reason.INVALID_CONFIG, detail)
    contracts = CoreContracts(
        known.key_registrar if known and registrar is None else Address.parse(str(registrar)),
        known.cross_chain_registry if known and registry is None else Address.parse(str(registry)),
    )
    return EigenLayerTables(
        contracts, load_contract("LocalCore"), load_contract("TransportedTables"), ask_core
    )
