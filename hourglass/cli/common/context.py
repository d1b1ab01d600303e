"""The `Context` object, which gives a command the network's settings, a chain connection and the paying account.

A command declares a `Context` as its first parameter. On the command line, this parameter appears as options such as
`--network` and `--output`. Each resource is opened on first use, and closed when the command ends.
"""

import asyncio
import inspect
import logging
from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import dataclass, fields, is_dataclass
from functools import cached_property, partial, wraps
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Self

import typer

from hourglass.certificate.digests import workflow_id
from hourglass.cli.common.arguments import KeyOption, KeyPassword, parse_address_argument, resolve_workflow
from hourglass.cli.common.network import NetworkOption, find_network, load_network, load_paying_account
from hourglass.cli.common.output import Format, Output, print_rows, show_record
from hourglass.operations.safe_mode import DEFAULT_SAFE_FOLDER
from hourglass.runtime.library_imports import import_aiohttp
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, WorkflowId, strip_chain_prefix

# Import the chain client lazily, because shell completion loads this module and must stay fast.
if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain
    from hourglass.chain.config import OtherChainConfig
    from hourglass.chain.port import Chain
    from hourglass.chain.transactions.account import SigningAccount
    from hourglass.cli.common.sending import CommandProgress
    from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
    from hourglass.operations.network_config import NetworkConfig
    from hourglass.operations.payer import Payer


OPTION_DEFAULTS = {"output": Format.table}

# `hourglass.cli.common.safe_run` implements --safe.
SafeOption = Annotated[
    str | None,
    typer.Option(
        "--safe",
        metavar="ADDRESS",
        help="Act as this Safe multisig, without a key. Transactions are simulated and written to a file for "
        "the Safe's Transaction Builder instead of being sent.",
    ),
]
SafeFolderOption = Annotated[
    Path | None,
    typer.Option(
        "--safe-dir",
        help=f"Folder for the files of --safe. Default: {DEFAULT_SAFE_FOLDER}.",
    ),
]


class Context:
    """The network selected by a command's options, and the connections that the command has opened to it."""

    options: ClassVar[Mapping[str, Any]] = {"network": NetworkOption, "output": Output}

    def __init__(
        self,
        stack: AsyncExitStack,
        network: Path | None = None,
        key: Path | None = None,
        password_file: Path | None = None,
        safe: Address | None = None,
        output: Format = Format.table,
    ) -> None:
        self.output = output
        self.explicit_file = network
        """Path of the network file if it was given explicitly, otherwise None."""
        self._stack = stack
        self._key = key
        self._password_file = password_file
        self._safe = safe
        self._chain: EvmChain | None = None
        self._progress: CommandProgress | None = None

    @cached_property
    def network_file_path(self) -> Path:
        """Path of the network file. Raises ConfigError if none is found."""
        return find_network(self.explicit_file)

    @cached_property
    def network(self) -> NetworkConfig:
        """The network's settings. Raises ConfigError."""
        network = load_network(self.explicit_file)
        # A command that needs the network's settings is about to send requests.
        import_aiohttp()
        return network

    @cached_property
    def account(self) -> SigningAccount:
        """The account from --safe, --key or the network file. Raises ConfigError if none provides an account."""
        if self._safe is not None:
            from hourglass.cli.common.sending import safe_account

            return safe_account(self._safe)
        return load_paying_account(self.network, self._key, self._password_file)

    @property
    def has_account(self) -> bool:
        """True if --safe, --key or the network file provides an account."""
        return self._safe is not None or self._key is not None or self.network.key is not None

    @property
    def progress(self) -> CommandProgress:
        """The callbacks that print the progress of the command's operations."""
        from hourglass.cli.common.sending import CommandProgress

        self._progress = self._progress or CommandProgress()
        return self._progress

    def show_record(self, record: dict[str, Any]) -> None:
        """Print a single record in the format of --output."""
        show_record(self.output, record)

    def print_rows(self, title: str, rows: Sequence[dict[str, Any]]) -> None:
        """Print rows in the format of --output."""
        print_rows(self.output, title, rows)

    def add_mined_calls(self, error: Exception) -> None:
        """Add a note to the error that lists the mined transactions, because a failed command may have spent money."""
        if self._progress is not None and (summary := self._progress.summary()):
            error.add_note(summary)

    def address(self, named: str | None) -> Address:
        """Parse the given address, or return the account's address if none is given. Raises ConfigError."""
        return parse_address_argument(named) if named else self.account.address

    def operator(self, named: str | None) -> Address:
        """Like `address`, but with an agent's settings the default is its operator, whichever account pays."""
        from hourglass.cli.common.node_network import AgentNetwork

        if named or not isinstance(network := self.network, AgentNetwork):
            return self.address(named)
        if network.operator:
            return parse_address_argument(network.operator)
        return (load_paying_account(network) if self._key or self._safe else self.account).address

    async def chain(self, on_chain: int | None = None) -> EvmChain:
        """Return the client of the source chain, or of a destination chain. Raises ConfigError or ChainError."""
        if on_chain is not None:
            return (await self.connect_remote_deliveries(on_chain)).chain

        if self._chain is None:
            self._chain = await self.enter_resource(self.network.connect())
        return self._chain

    async def workflow(self, text: str, creator: str | None = None) -> RegisteredWorkflow:
        """Look up a workflow by ID or by name. Raises ConfigError or ChainError.

        A name selects the latest version that `creator` registered. `creator` defaults to the context's account.
        """
        return await resolve_workflow(await self.chain(), text, lambda: self.address(creator))

    def destination_chain(self, chain_id: int) -> OtherChainConfig:
        """Return a destination chain's settings from the network file. Raises ConfigError if it is not listed."""
        config = next((chain for chain in self.network.chains if chain.chain_id == chain_id), None)
        if config is None:
            raise invalid_config_error(f"{self.network_file_path} has no chain {chain_id} in `chains`.")
        return config

    async def enter_resource[T](self, resource: AbstractAsyncContextManager[T]) -> T:
        """Enter an async context manager that is closed when the command ends."""
        return await self._stack.enter_async_context(resource)

    async def connect_remote_deliveries(self, chain_id: int) -> EvmRemoteDeliveries:
        """Connect to the `RemoteDeliveries` contract on a destination chain. Raises ConfigError."""
        from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries

        return await self.enter_resource(
            open_remote_deliveries(self.destination_chain(chain_id).to_chain_config(), monotonic=True)
        )

    async def payer(self, on_chain: int | None = None) -> Payer:
        """Return a `Payer`, which sends transactions from the context's account. Raises ConfigError or ChainError.

        By default, the payer uses the state machine's chain. With `on_chain`, the payer uses that destination chain.
        Its chain client then points at `RemoteDeliveries` instead of the state machine.
        """
        from hourglass.cli.common.sending import create_payer

        if on_chain is None:
            account = self.account
            return create_payer(account, await self.chain(), self.network, self.progress)
        remote = await self.connect_remote_deliveries(on_chain)
        await remote.read_config()
        return create_payer(
            self.account, remote.chain, self.network, self.progress, self.destination_chain(on_chain)
        )


class SafeContext(Context):
    """A context that also offers --safe. Every command that sends a transaction declares it, or `AccountContext`."""

    options: ClassVar[Mapping[str, Any]] = {
        "safe": SafeOption,
        "safe_dir": SafeFolderOption,
        **Context.options,
    }


class AccountContext(SafeContext):
    """A context that offers --key and --password-file, as well as --safe, to select the account."""

    options: ClassVar[Mapping[str, Any]] = {
        "key": KeyOption,
        "password_file": KeyPassword,
        **SafeContext.options,
    }


async def find_workflow(
    chain: Chain, network: NetworkConfig, text: str, creator: str | None = None
) -> RegisteredWorkflow:
    """Look up a workflow by ID or by name.

    A name selects the latest version registered by `creator`, which defaults to the account in the network file.
    Raises ConfigError(UNKNOWN_NAME) if there is no such workflow.
    """
    return await resolve_workflow(
        chain,
        text,
        lambda: parse_address_argument(creator) if creator else load_paying_account(network).address,
    )


async def find_versions(
    chain: Chain, network: NetworkConfig, text: str, creator: str | None = None
) -> frozenset[WorkflowId]:
    """Return the given workflow ID, or the IDs of all versions of a workflow name. Raises ConfigError."""
    latest = await find_workflow(chain, network, text, creator)
    if text.startswith("0x"):
        return frozenset((latest.workflow_id,))
    id_fields = (chain.chain_id, chain.state_machine, latest.creator, text)
    return frozenset(workflow_id(*id_fields, version) for version in range(1, latest.version + 1))


# ── Commands ──────────────────────────────────────────────────────────────────────────────────────────


def wrap_command(command: Any) -> Any:
    """Wrap an async command for Typer: run it in an event loop, and pass it a `Context` if it declares one.

    A parameter whose type is a dataclass is a group of options: each of its fields appears on the command line.
    """
    declared = _DeclaredCommand.of(command)

    @wraps(command)
    def run(**given: Any) -> Any:
        from hourglass.cli.common.log_setup import ignore_lost_connections, set_up_lazy_logs

        ignore_lost_connections()
        if declared.kind is not None and issubclass(declared.kind, SafeContext):
            # A command may log before it has a payer, and the default logger prints debug lines to stdout.
            set_up_lazy_logs(logging.ERROR)
        return asyncio.run(declared.call(given))

    options = declared.list_options()
    run.__signature__ = inspect.Signature(options)  # type: ignore[attr-defined]
    run.__annotations__ = {parameter.name: parameter.annotation for parameter in options}
    return run


@dataclass(frozen=True, slots=True)
class _DeclaredCommand:
    """An async command, with what its signature declares."""

    command: Any
    kind: type[Context] | None
    """The class of its first parameter, if that is a `Context`."""
    parameters: Sequence[inspect.Parameter]
    """Its other parameters."""
    groups: Mapping[str, Any]
    """The dataclass of each parameter that is a group of options, by the parameter's name."""

    @classmethod
    def of(cls, command: Any) -> Self:
        parameters = list(inspect.signature(command, eval_str=True).parameters.values())
        first = parameters[0].annotation if parameters else None
        has_context = isinstance(first, type) and issubclass(first, Context)
        kind = parameters.pop(0).annotation if has_context else None
        groups = {
            parameter.name: parameter.annotation
            for parameter in parameters
            if is_dataclass(parameter.annotation)
        }
        return cls(command, kind, parameters, groups)

    def list_options(self) -> list[inspect.Parameter]:
        """Return the parameters that Typer sees: the command's own, with each group expanded, then its context's."""
        options = list[inspect.Parameter]()
        for parameter in self.parameters:
            if parameter.name in self.groups:
                options += inspect.signature(parameter.annotation).parameters.values()
            else:
                options.append(parameter)
        keyword_only = inspect.Parameter.KEYWORD_ONLY
        if self.kind is not None:
            options += [
                inspect.Parameter(name, keyword_only, default=OPTION_DEFAULTS.get(name), annotation=option)
                for name, option in self.kind.options.items()
            ]
        return [option.replace(kind=keyword_only) for option in options]

    async def call(self, given: dict[str, Any]) -> Any:
        """Run the command with the values that Typer has parsed. With `--safe`, run it as that Safe."""
        if self.kind is None:
            return await self.command(**given)
        options = {name: given.pop(name) for name in self.kind.options if name in given}
        safe = options.pop("safe", None)
        folder = options.pop("safe_dir", None)
        if safe is None:
            if folder is not None:
                raise invalid_config_error(
                    "--safe-dir needs --safe. Without it, the command would send transactions."
                )
            return await self._call_in_context(options, given)
        if options.get("key") is not None:
            raise invalid_config_error("--safe and --key both select the account: pass only one of them.")
        from hourglass.cli.common.safe_run import run_for_safe

        address = parse_address_argument(strip_chain_prefix(safe))
        running = partial(self._call_in_context, options | {"safe": address}, given)
        return await run_for_safe(
            running, address, folder or DEFAULT_SAFE_FOLDER, options.get("output", Format.table)
        )

    async def _call_in_context(self, options: dict[str, Any], given: dict[str, Any]) -> Any:
        assert self.kind is not None
        async with AsyncExitStack() as stack:
            context = self.kind(stack, **options)
            # Commands take None for the source chain, and users may also name that chain by its ID.
            if given.get("on_chain") is not None and given["on_chain"] == context.network.chain.chain_id:
                given = given | {"on_chain": None}
            for name, group in self.groups.items():
                given = given | {name: group(**{option.name: given[option.name] for option in fields(group)})}
            arguments = {parameter.name: given[parameter.name] for parameter in self.parameters}
            try:
                return await self.command(context, **arguments)
            except Exception as error:
                context.add_mined_calls(error)
                raise
