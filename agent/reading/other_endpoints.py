"""Connects to the chains that handlers read besides the source chain. Those chains need no contracts of the AVS."""

from collections.abc import Iterable
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import Any

from agent.reading.other_chains import OtherChain, OtherChains
from hourglass.chain.client import EvmChain
from hourglass.chain.config import AgentChainConfig, ConnectionConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.endpoints.rpc import RpcConnection
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.secrets.files import read_headers
from hourglass.workflow.identifiers import ZERO_ADDRESS, ChainId


def other_chain(config: AgentChainConfig, rpc: RpcConnection) -> OtherChain:
    """Return the chain behind a connection."""
    client = EvmChain(rpc, ChainId(config.chain_id), ZERO_ADDRESS, load_contract("WorkflowStateMachine"))
    return OtherChain(client, config.confirmations)


def connect_other_chains(configs: Iterable[AgentChainConfig], stack: AsyncExitStack) -> OtherChains:
    """Return the chains with connections of this process, each opened on first use.

    Raises ConfigError if an endpoint's headers cannot be read.
    """
    chains = {}
    for config in configs:
        for endpoint in config.endpoints:
            if endpoint.headers is not None:
                # Fail at startup, and register the headers for redaction before a host uses them.
                read_headers(endpoint.headers.file, endpoint.headers.env)
        chains[config.chain_id] = other_chain(config, _OnDemandRpc(config, stack))
    return chains


@dataclass(slots=True)
class _OnDemandRpc:
    config: ConnectionConfig
    stack: AsyncExitStack
    _rpc: RpcConnection | None = None

    @property
    def url(self) -> str:
        return self.config.rpc_url

    async def request(self, method: str, *parameters: Any) -> Any:
        if self._rpc is None:
            try:
                self._rpc = await open_endpoints(
                    self.config, self.stack, lazy=True, votes_on_head=True, always_pooled=True
                )
            except ConfigError as error:
                raise ChainError(Reason.CHAIN_UNREACHABLE, error.detail) from error
        return await self._rpc.request(method, *parameters)
