"""Detects EigenLayer's verifier, and connects to EigenLayer's core contracts to rebuild operator tables."""

from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import partial
from math import inf

from hourglass.chain.config import ConnectionConfig, EigenLayerConfig
from hourglass.chain.endpoints.advice import ErrorAdviceRpc, archive_advice
from hourglass.chain.endpoints.opening import chain_id_of, open_endpoint, open_endpoints
from hourglass.chain.endpoints.pacing import limit_rate_limit_waits
from hourglass.chain.endpoints.rpc import RpcConnection
from hourglass.chain.loop_time import loop_time
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.chain.tables.eigenlayer import (
    CORE_CONTRACTS,
    EigenLayerTables,
    MissingStateError,
    open_table_reader,
)
from hourglass.chain.tables.roots import read_root_validity
from hourglass.errors import ChainError, ConfigError, RevertedError
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BlockNumber, ChainId, ReferenceTimestamp

UNKNOWN_CHAIN = 1
"""Placeholder for the ID of the chain with EigenLayer's core contracts.

The settings do not specify that ID, and a connection to a single endpoint does not need it.
"""
FALLBACK_S = 60.0
"""Seconds for which the main endpoints replace a failed archive, so that not every key lookup waits for a timeout."""
SETTING_ADVICE = (
    "Set `chain.eigenlayer.rpc_url` to an archive endpoint of Ethereum, or of Sepolia for a test network. "
    "For a private deployment of EigenLayer, set `key_registrar` and `cross_chain_registry` in `chain.eigenlayer`."
)


async def is_eigenlayer_verifier(calls: ContractCalls, verifier: Address) -> bool:
    """Return True if the certificate verifier is EigenLayer's. Raises ChainError.

    EigenLayer's verifier is recognized by its table updater contract, which stores table roots.
    """
    try:
        return await read_root_validity(calls, verifier, ReferenceTimestamp(0)) is not None
    except ChainError as error:
        # Another verifier may have no table updater, or one that is not a contract.
        if isinstance(error, RevertedError) or error.reason is Reason.CONTRACT_MISSING:
            return False
        raise


async def has_eigenlayer_verifiers(calls: ContractCalls) -> bool:
    """Return True if all of the state machine's verifiers are EigenLayer's. Raises ChainError."""
    for function in ("verifier", "ecdsaVerifier"):
        (verifier,) = await calls.read(function)
        if verifier != ZERO_ADDRESS and not await is_eigenlayer_verifier(calls, verifier):
            return False
    return True


def default_table_reader(calls: ContractCalls) -> EigenLayerTables:
    """Return the operator table reader to use when `chain.eigenlayer` is not set.

    Raises:
        ChainError: TABLE_UNAVAILABLE, if EigenLayer's core contracts are not on the state machine's chain.
    """
    if calls.chain_id not in CORE_CONTRACTS:
        detail = (
            f"The verifier on chain {calls.chain_id} is EigenLayer's, which stores only the roots of operator tables, "
            "and `chain.eigenlayer` is not set."
        )
        error = ChainError(Reason.TABLE_UNAVAILABLE, detail)
        error.advice = SETTING_ADVICE
        raise error
    return open_table_reader(EigenLayerConfig(), calls.chain_id, partial(_call_core_contract, calls))


async def require_table_source(calls: ContractCalls) -> None:
    """Raise ConfigError if operator tables cannot be read without `chain.eigenlayer`. May also raise ChainError."""
    if await has_eigenlayer_verifiers(calls):
        try:
            default_table_reader(calls)
        except ChainError as cause:
            error = ConfigError(Reason.INVALID_CONFIG, cause.detail)
            error.advice = cause.advice
            raise error from cause


async def open_core_endpoint(
    config: EigenLayerConfig, timeout_s: float, stack: AsyncExitStack
) -> RpcConnection | None:
    """Open the endpoints in `chain.eigenlayer`; return None if there are none. Raises ConfigError, ChainError."""
    connection = config.to_connection_config(UNKNOWN_CHAIN, timeout_s)
    if connection is None:
        return None
    if connection.fallback_rpc_urls:
        connection = connection.model_copy(update={"chain_id": await _first_chain_id(connection)})
    return ErrorAdviceRpc(await open_endpoints(connection, stack), archive_advice)


async def _first_chain_id(connection: ConnectionConfig) -> ChainId:
    """Return the chain ID of the first endpoint that responds. The other endpoints are checked against it later."""
    failures = []
    for endpoint in connection.endpoints:
        async with open_endpoint(endpoint, connection.request_timeout_s) as rpc:
            try:
                return await chain_id_of(ErrorAdviceRpc(rpc, archive_advice))
            except ChainError as error:
                failures.append(error)
    raise failures[0]


async def configured_table_reader(
    config: EigenLayerConfig, calls: ContractCalls, source: ConnectionConfig, stack: AsyncExitStack
) -> EigenLayerTables:
    """Return the operator table reader configured by `chain.eigenlayer`. Raises ConfigError or ChainError.

    `calls` uses the endpoints of `source`.
    """
    archive = config.to_connection_config(calls.chain_id, source.request_timeout_s)
    may_fall_back = archive is not None and source.quorum >= archive.quorum
    try:
        rpc = await open_core_endpoint(config, source.request_timeout_s, stack) or calls.rpc
        chain_id = await chain_id_of(rpc)
    except ChainError as error:
        is_outage = error.reason in RETRYABLE_RPC_REASONS
        if not (archive and may_fall_back and is_outage and _holds_stake(calls.chain_id, config)):
            raise
        # The pool verifies the chain ID once the archive is back.
        pool = await open_endpoints(archive, stack, lazy=True, always_pooled=True)
        rpc = ErrorAdviceRpc(pool, archive_advice)
        chain_id = calls.chain_id
    core = replace(calls, rpc=rpc)
    if may_fall_back and chain_id == calls.chain_id:
        return open_table_reader(config, chain_id, _CoreWithFallback(core, calls).call)
    return open_table_reader(config, chain_id, partial(_call_core_contract, core))


def _holds_stake(chain_id: ChainId, config: EigenLayerConfig) -> bool:
    """Return True if the settings alone show that the core contracts are on this chain."""
    known = CORE_CONTRACTS.get(chain_id)
    registrar = config.key_registrar
    return known is not None and (registrar is None or Address.parse(registrar) == known.key_registrar)


@dataclass(slots=True)
class _CoreWithFallback:
    """Reads the latest block from the main endpoints while the archive is down or rate-limited."""

    archive: ContractCalls
    main: ContractCalls
    _retry_at: float = float("-inf")

    async def call(self, to: Address, data: bytes, block: BlockNumber | None) -> bytes:
        if block is not None or loop_time() >= self._retry_at:
            try:
                with limit_rate_limit_waits(0 if block is None else inf):
                    return await _call_core_contract(self.archive, to, data, block)
            except ChainError as error:
                # Any endpoint has the latest state, so a refusal there is an outage. A revert has another reason.
                is_refused = block is None and error.reason is Reason.TABLE_UNAVAILABLE
                if not is_refused and error.reason not in RETRYABLE_RPC_REASONS:
                    raise
                self._retry_at = loop_time() + FALLBACK_S
                if block is not None:
                    raise
        return await _call_core_contract(self.main, to, data, None)


async def _call_core_contract(
    core: ContractCalls, to: Address, data: bytes, block: BlockNumber | None
) -> bytes:
    """Call an EigenLayer core contract.

    Raises MissingStateError if the endpoint lacks the block's state.
    """
    try:
        return await core.call(to, data, block)
    except ChainError as cause:
        if cause.reason is not Reason.ENDPOINT_REFUSED:
            raise
        if block is None:
            raise ChainError(Reason.TABLE_UNAVAILABLE, cause.detail) from cause
        detail = (
            f"The table is rebuilt from the state of block {block}, which the endpoint did not return. Only an "
            f"archive node keeps the state of old blocks. The response of {cause.detail}"
        )
        raise MissingStateError(Reason.TABLE_UNAVAILABLE, detail) from cause
