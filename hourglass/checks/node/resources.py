"""Opens a node's keys, chain connection and bus connection once, for use by all checks."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import dataclass

from agent.config import AgentConfig
from agent.signer.client import RemoteSigner
from agent.signer.config import RemoteSignerConfig, SignerConfig
from agent.signer.keys import open_keys
from aggregator.config import AggregatorConfig
from hourglass.bls.signatures import default_backend
from hourglass.bus.nats import NatsBus
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.account import open_account
from hourglass.errors import HourglassError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, CurveType, OperatorSetId

CONNECT_TIMEOUT_S = 30.0
"""The total time allowed for opening a connection, in seconds.

A single connection attempt times out sooner, and gives a more specific error.
"""
KEYS_TIMEOUT_S = 600.0
"""The overall timeout for opening keys. Decrypting one keystore can take a minute."""

NetworkNodeConfig = AgentConfig | AggregatorConfig
Settings = NetworkNodeConfig | SignerConfig


class ResourceUnavailableError(Exception):
    """Raised when a check needs a resource that could not be opened. Another check reports the cause."""


@dataclass(frozen=True, slots=True)
class OpenedResource[T]:
    """A resource such as the keys or a connection, or the error that occurred when opening it."""

    label: str
    outcome: T | HourglassError

    def get(self) -> T:
        """Return the resource. Raises ResourceUnavailableError if it could not be opened."""
        if isinstance(self.outcome, HourglassError):
            raise ResourceUnavailableError(self.label)
        return self.outcome

    def get_or_raise_cause(self) -> T:
        """Return the resource, or raise the HourglassError that prevented it from being opened.

        Only the check that is responsible for reporting this error should call this method.
        """
        if isinstance(self.outcome, HourglassError):
            raise self.outcome
        return self.outcome


@dataclass(frozen=True, slots=True)
class NodeKeys:
    """A node's account address and public signing keys."""

    address: Address
    public_keys: Mapping[tuple[OperatorSetId, CurveType], bytes] | None = None
    """An operator's public keys by operator set and curve. None for an aggregator, or if a remote signer reports none.
    """


@dataclass(frozen=True, slots=True)
class NodeResources:
    """A node's settings, with its opened keys, chain connection and bus connection."""

    settings: Settings
    keys: OpenedResource[NodeKeys]
    chain: OpenedResource[EvmChain]
    bus: OpenedResource[NatsBus]

    @property
    def network_settings(self) -> NetworkNodeConfig:
        """The settings of an agent or aggregator. Raises ResourceUnavailableError for a signer, which has no chain or
        bus.
        """
        if isinstance(self.settings, SignerConfig):
            raise ResourceUnavailableError("a chain and a bus")
        return self.settings

    @property
    def operator_sets(self) -> tuple[OperatorSetId, ...]:
        """The operator sets in an agent's or signer's settings. Empty for an aggregator."""
        if isinstance(self.settings, AggregatorConfig):
            return ()
        return tuple(
            OperatorSetId(Address.parse(entry.avs), entry.number) for entry in self.settings.operator_sets
        )


@asynccontextmanager
async def open_resources(settings: Settings) -> AsyncIterator[NodeResources]:
    """Open the node's keys, then its chain and bus connections. Errors are stored in the result rather than raised."""
    async with AsyncExitStack() as stack:

        async def enter[T](
            label: str,
            context: AbstractAsyncContextManager[T],
            timeout_reason: Reason,
            timeout_s: float = CONNECT_TIMEOUT_S,
        ) -> OpenedResource[T]:
            try:
                async with asyncio.timeout(timeout_s):
                    return OpenedResource(label, await stack.enter_async_context(context))
            except HourglassError as error:
                return OpenedResource(label, error)
            except TimeoutError:
                return OpenedResource(
                    label, HourglassError(timeout_reason, f"There was no response within {timeout_s:g} s.")
                )

        keys = await enter("its keys", _open_keys(settings), Reason.SIGNER_UNREACHABLE, KEYS_TIMEOUT_S)
        if isinstance(settings, SignerConfig):
            not_applicable = HourglassError(Reason.INVALID_CONFIG, "A signer uses neither chain nor bus.")
            yield NodeResources(
                settings,
                keys,
                OpenedResource("a chain", not_applicable),
                OpenedResource("a bus", not_applicable),
            )
            return
        yield NodeResources(
            settings,
            keys,
            *await asyncio.gather(
                enter("the chain", EvmChain.connect(settings.chain), Reason.CHAIN_UNREACHABLE),
                enter("the bus", NatsBus.connect(settings.bus), Reason.BUS_UNREACHABLE),
            ),
        )


@asynccontextmanager
async def _open_keys(settings: Settings) -> AsyncIterator[NodeKeys]:
    match settings:
        case AggregatorConfig():
            yield NodeKeys((await open_account(settings.key)).address)
        case AgentConfig(signer=RemoteSignerConfig() as signer):
            opening = RemoteSigner.open(signer, settings.committed_to_judge)
            remote = await asyncio.to_thread(opening.__enter__)
            try:
                yield NodeKeys(remote.operator, await asyncio.to_thread(remote.fetch_keys) or None)
            finally:
                opening.__exit__(None, None, None)
        case operator:
            async with open_keys(operator, default_backend()) as keys:
                yield NodeKeys(keys.operator, keys.public_keys)
