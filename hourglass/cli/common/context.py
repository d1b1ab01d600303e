"""What a command works with: a network, its chain, and an account that pays.

A command that needs them takes a `Context` as its first parameter, and Typer gets the context's options instead. The
command opens what it needs once it has read its own arguments. All is closed at the command's end.
"""

import asyncio
import inspect
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from functools import cached_property, wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, TypeVar

from hourglass.cli.common.arguments import KeyOption, KeyPassword, address_of, registered_workflow
from hourglass.cli.common.network import NetworkOption, find_network, load_network, paying_account
from hourglass.cli.common.refusals import invalid_config

# Most commands only read, and shell completion loads this file: the chain's client waits until it is needed.
if TYPE_CHECKING:
    from hourglass.chain.calls import SigningAccount
    from hourglass.chain.client import EvmChain
    from hourglass.chain.destination_config import OtherChainConfig
    from hourglass.chain.port import Chain
    from hourglass.cli.common.network_config import NetworkConfig
    from hourglass.cli.common.sending import Payer
    from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
    from hourglass.workflow.definition import RegisteredWorkflow
    from hourglass.workflow.identifiers import Address, WorkflowId


T = TypeVar("T")


class Context:
    """The network that a command's options name, and what the command has opened there."""

    options: ClassVar[Mapping[str, Any]] = {"network": NetworkOption}

    def __init__(
        self,
        stack: AsyncExitStack,
        network: Path | None = None,
        key: Path | None = None,
        password_file: Path | None = None,
    ) -> None:
        self.named = network
        """The network's file, if an option names it."""
        self._stack, self._key, self._password_file = stack, key, password_file
        self._chain: EvmChain | None = None

    @cached_property
    def file(self) -> Path:
        """The network's file. Raises ConfigError if there is none."""
        return find_network(self.named)

    @cached_property
    def network(self) -> "NetworkConfig":
        """The network's settings. Raises ConfigError."""
        return load_network(self.named)

    @cached_property
    def account(self) -> "SigningAccount":
        """The account of --key, or the network's own. Raises ConfigError if there is neither."""
        return paying_account(self.network, self._key, self._password_file)

    def address(self, named: str | None) -> "Address":
        """The named address, or the account's. Raises ConfigError."""
        return address_of(named) if named else self.account.address

    async def chain(self) -> "EvmChain":
        """The network's chain, connected once. Raises ConfigError, ChainError."""
        from hourglass.chain.client import EvmChain

        if self._chain is None:
            connecting = EvmChain.connect(self.network.chain, monotonic=True)
            self._chain = await self.opened(connecting)
        return self._chain

    async def workflow(self, text: str, creator: str | None = None) -> "RegisteredWorkflow":
        """A workflow by its id, or the newest version of the name that this address, or the account, registered.

        Raises ConfigError, ChainError.
        """
        return await registered_workflow(await self.chain(), text, lambda: self.address(creator))

    def other_chain(self, chain_id: int) -> "OtherChainConfig":
        """Another chain of the network's file. Raises ConfigError if that does not name it."""
        named = next((one for one in self.network.chains if one.chain_id == chain_id), None)
        if named is None:
            raise invalid_config(f"{self.file} has no chain {chain_id} in `chains`.")
        return named

    async def opened(self, what: AbstractAsyncContextManager[T]) -> T:
        """Something that is closed at the command's end."""
        return await self._stack.enter_async_context(what)

    async def remote(self, chain_id: int) -> "EvmRemoteDeliveries":
        """The contract that delivers on another chain of the network's file. Raises ConfigError."""
        from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote

        return await self.opened(open_remote(self.other_chain(chain_id).settings(), monotonic=True))

    async def payer(self, on_chain: int | None = None) -> "Payer":
        """The account, ready to send on the state machine's chain, or on this other one.

        On another chain the contract that delivers has the state machine's place. Raises ConfigError, ChainError.
        """
        from hourglass.cli.common.sending import payer_with

        if on_chain is None:
            account = self.account
            return payer_with(account, await self.chain(), self.network)
        remote = await self.remote(on_chain)
        await remote.terms()
        return payer_with(self.account, remote.chain, self.network, self.other_chain(on_chain))


class AccountContext(Context):
    """A context whose user may choose the account."""

    options: ClassVar[Mapping[str, Any]] = {
        "key": KeyOption,
        "password_file": KeyPassword,
        "network": NetworkOption,
    }


async def find_workflow(chain: "Chain", network: "NetworkConfig", text: str) -> "RegisteredWorkflow":
    """A workflow by its id, or the newest version of the name that the network's own account registered.

    Raises ConfigError(UNKNOWN_NAME).
    """
    return await registered_workflow(chain, text, lambda: paying_account(network).address)


async def find_versions(chain: "Chain", network: "NetworkConfig", text: str) -> "frozenset[WorkflowId]":
    """One version by its id, or all versions of a name. Raises ConfigError(UNKNOWN_NAME)."""
    from hourglass.certificate.digests import workflow_id

    newest = await find_workflow(chain, network, text)
    if text.startswith("0x"):
        return frozenset((newest.workflow_id,))
    whose = (chain.chain_id, chain.state_machine, newest.creator, text)
    return frozenset(workflow_id(*whose, version) for version in range(1, newest.version + 1))


# ── Commands ──────────────────────────────────────────────────────────────────────────────────────────


def with_options(command: Any) -> Any:
    """The function that Typer calls for a command: a coroutine gets an event loop, and its context."""
    if not inspect.iscoroutinefunction(command):
        return command
    own = list(inspect.signature(command, eval_str=True).parameters.values())
    is_context = bool(own) and isinstance(own[0].annotation, type) and issubclass(own[0].annotation, Context)
    kind: type[Context] | None = own.pop(0).annotation if is_context else None

    async def work(given: dict[str, Any]) -> Any:
        if kind is None:
            return await command(**given)
        async with AsyncExitStack() as stack:
            context = kind(stack, **{name: given.pop(name) for name in kind.options})
            return await command(context, **given)

    @wraps(command)
    def run(**given: Any) -> Any:
        return asyncio.run(work(given))

    # --output comes last in every command's help.
    last = [one for one in own if one.name == "output"]
    shared = [
        inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=None, annotation=option)
        for name, option in (kind.options.items() if kind else ())
    ]
    parameters = [*(one for one in own if one not in last), *shared, *last]
    keywords = [one.replace(kind=inspect.Parameter.KEYWORD_ONLY) for one in parameters]
    run.__signature__ = inspect.Signature(keywords)  # type: ignore[attr-defined]
    run.__annotations__ = {one.name: one.annotation for one in keywords}
    return run
