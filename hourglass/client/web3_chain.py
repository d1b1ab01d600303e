"""Connects the client to a state machine through web3.py, and resolves its signing account."""

from contextlib import AsyncExitStack
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.monotonic_reads import MonotonicReads
from hourglass.chain.endpoints.new_blocks import HeadNotifier
from hourglass.chain.endpoints.opening import require_web3
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.endpoints.urls import is_http, mask_url
from hourglass.chain.transactions.account import Account, SigningAccount
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import unusable_key_error
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, ChainId

if TYPE_CHECKING:
    from hourglass.chain.endpoints.web3_provider import AsyncWeb3, Web3Requests


async def open_web3_chain(
    stack: AsyncExitStack,
    rpc: str | AsyncWeb3[Any],
    state_machine: Address,
    timeout_s: float,
    aggregator_urls: tuple[str, ...],
) -> tuple[EvmChain, Web3Requests]:
    """Open a connection that `stack` closes. Raises ChainError, or ConfigError if web3.py is not installed."""
    require_web3("The client")
    from hourglass.chain.endpoints.web3_provider import open_web3, subscribe_new_heads

    requests = await stack.enter_async_context(open_web3(rpc, timeout_s))
    chain = await _connect_chain(MonotonicReads(requests), state_machine, aggregator_urls)
    if isinstance(rpc, str) and not is_http(rpc):
        chain.head_notifier = HeadNotifier([partial(subscribe_new_heads, rpc, timeout_s)])
        stack.push_async_callback(chain.head_notifier.close)
    return chain, requests


async def _connect_chain(
    requests: RpcConnection, state_machine: Address, aggregator_urls: tuple[str, ...]
) -> EvmChain:
    """Connect to the state machine on the endpoint's chain. Raises ChainError(CONTRACT_MISSING) if it is absent."""
    try:
        chain_id = ChainId(int(await requests.request("eth_chainId"), 16))
    except (RpcRefusedError, TypeError, ValueError) as error:
        raise ChainError(
            Reason.ENDPOINT_REFUSED, f"{mask_url(requests.url)} did not return a valid chain ID."
        ) from error
    chain = EvmChain(
        requests,
        chain_id,
        state_machine,
        load_contract("WorkflowStateMachine"),
        aggregator_urls=aggregator_urls,
    )
    if not await chain.start_block():
        detail = f"{state_machine} on chain {chain_id} is not initialized: use the address of the proxy."
        raise ChainError(Reason.CONTRACT_MISSING, detail)
    return chain


def resolve_account(given: Any, requests: Web3Requests | None) -> SigningAccount | None:
    """Convert the client's `account` argument to a signing account, or return None if there is no account.

    Raises ConfigError(KEY_UNUSABLE) for an invalid value. The message never includes the key.
    """
    if given is None and requests is not None:
        given = requests.w3.eth.default_account or None
    if given is None:
        return None
    if isinstance(getattr(given, "address", None), Address):
        return cast("SigningAccount", given)
    secret = getattr(given, "key", given)
    try:
        raw = bytes.fromhex(secret.removeprefix("0x")) if isinstance(secret, str) else bytes(secret)
        if len(raw) == ADDRESS_BYTES and requests is not None:
            from hourglass.chain.endpoints.web3_provider import Web3Account

            return Web3Account(Address(raw), requests)
        if len(raw) == WORD_BYTES:
            return Account(address_of(raw), raw)
    except TypeError, ValueError:
        pass
    raise unusable_key_error(
        "`account` must be a private key (32 bytes), an account object, or an address that web3.py signs for."
    )
