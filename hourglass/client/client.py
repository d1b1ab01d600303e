"""The `Client` class, which connects an application to one `WorkflowStateMachine` contract through web3.py."""

# web3 is optional, so `inspect.signature` must not evaluate the annotations that name it.
from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, aclosing
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, overload

import structlog

from hourglass.certificate.digests import definition_hash, workflow_id
from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.urls import RPC_URL
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.client.execution import Execution, resolve_phase_index
from hourglass.client.progress import ClientProgress
from hourglass.client.releases import ReleaseMethods
from hourglass.client.reports import SignedReport, fetch_signed_report
from hourglass.client.results import Cursor, Result, cursor_at_head, follow_results
from hourglass.client.safe import acting_connection, collect_batches
from hourglass.client.service import ServiceMethods
from hourglass.client.web3_chain import open_web3_chain, resolve_account
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.extensions.services.facts import DeclaredService
from hourglass.extensions.services.health import ServiceHealth
from hourglass.operations.connection import Connection
from hourglass.operations.network_config import NetworkConfig, network_of, read_access_token
from hourglass.operations.payer import Payer, ReportingSender
from hourglass.operations.registration import Registration, register
from hourglass.operations.safe.files import SafeBatch
from hourglass.operations.safe_mode import DEFAULT_SAFE_FOLDER
from hourglass.operations.starting import start_workflow
from hourglass.operations.streaming import Streamed, chosen_keys, decode_streamed, verified_proofs
from hourglass.reasons import Reason
from hourglass.records.sources import Sources
from hourglass.releases.bundle import parse_digest
from hourglass.settings.hex_text import try_decode_word
from hourglass.settings.urls import UrlRule
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.encoding.value_codecs import Struct, payload_bytes
from hourglass.workflow.identifiers import WORD_BYTES, Address, ExecutionId
from hourglass.workflow.release import release_of, with_release
from hourglass.workflow.streams.alarms import Found
from hourglass.workflow.streams.keyed.tree import MerkleRoot
from hourglass.workflow.streams.latest import Latest

if TYPE_CHECKING:
    from eth_account.signers.local import LocalAccount

    from hourglass.chain.endpoints.web3_provider import AsyncWeb3, Web3Requests
    from hourglass.chain.transactions.account import SigningAccount

NOT_CONNECTED_MESSAGE = "The client is not connected: use it in `async with`."


class Client(ReleaseMethods, ServiceMethods):
    """An async client for one `WorkflowStateMachine` contract.

    Use the client as an async context manager. Tasks on the same event loop may share it. `from_network` creates a
    client from a network file, which `publish` and `rollback` need.

    Args:
        rpc: An HTTP or WebSocket URL, an IPC socket path, or an `AsyncWeb3` instance, whose middleware and signer are
            then used.
        state_machine: The address of the `WorkflowStateMachine` proxy.
        account: The account that sends and pays for transactions: a private key, an eth-account account, the result of
            `hourglass.chain.transactions.account.load_account`, or an address that the `AsyncWeb3` signs for. Defaults
            to the default account of the `AsyncWeb3`; without one, the client is read-only. No other program may send
            from this account at the same time.
        confirmations: The number of confirmations that a result needs before it is returned. With 0, a reorg may later
            remove a result.
        poll_interval_s: Seconds between polls of the chain. With a WebSocket URL or an IPC path, `results` also wakes
            on each new block.
        request_timeout_s: The timeout of one RPC request, in seconds.
        transaction_timeout_s: Seconds to wait for a transaction to be mined.
        max_fee_gwei: The maximum fee per gas of any transaction, in gwei.
        aggregators: URLs of aggregator status APIs. Required by `stream` and `report`. They also improve the
            explanations of failed phases.
        token: The bearer token for the aggregator status APIs.
        names: Display names of operators by address, used in explanations.
        deliveries: The address of the `Deliveries` contract. Required for workflows that deliver results to consumer
            contracts.
        reports: The address of the `Reports` contract. Required for workflows with consumers on other chains.

    Raises:
        ConfigError: `confirmations` is negative, or the poll interval or a timeout is not positive.
        ValueError: A contract address is malformed.
        ChainError: On entering the context, the endpoint is unreachable or has no state machine at this address.

    Example:
        ```python
        from hourglass.client import Client

        async with Client("http://127.0.0.1:8545", state_machine, private_key) as client:
            await client.register(oracle)
            execution = await client.execute(oracle, b"ETH/USD")
            print(await execution.result(price, timeout_s=120))
        ```
    """

    def __init__(
        self,
        rpc: str | AsyncWeb3[Any],
        state_machine: str,
        account: SigningAccount | LocalAccount | str | bytes | None = None,
        *,
        confirmations: int = 0,
        poll_interval_s: float = 1.0,
        request_timeout_s: float = 10.0,
        transaction_timeout_s: float = 120.0,
        max_fee_gwei: float = 500.0,
        aggregators: Sequence[str] = (),
        token: str = "",
        names: Mapping[str, str] | None = None,
        deliveries: str | None = None,
        reports: str | None = None,
    ) -> None:
        if confirmations < 0 or min(poll_interval_s, request_timeout_s, transaction_timeout_s) <= 0:
            raise invalid_config_error(
                "The poll interval and the timeouts must be positive, and `confirmations` must be at least 0."
            )
        self._rpc = RPC_URL.require(rpc, "`rpc` is not a valid endpoint") if isinstance(rpc, str) else rpc
        self._state_machine = Address.parse(state_machine)
        self._account = account
        self._confirmations = confirmations
        self._poll_interval_s = poll_interval_s
        self._request_timeout_s = request_timeout_s
        self._transaction_timeout_s = transaction_timeout_s
        self._max_fee_gwei = max_fee_gwei
        rule = UrlRule((), if_several="list each as its own entry")
        urls = tuple(rule.require(url, "`aggregators`").rstrip("/") for url in aggregators)
        self._sources = Sources(urls, token, dict(names or {}))
        self._deliveries = None if deliveries is None else Address.parse(deliveries)
        self._reports = None if reports is None else Address.parse(reports)
        self._stack = AsyncExitStack()
        self._opened: Connection | None = None
        self._requests: Web3Requests | None = None
        self._network: NetworkConfig | None = None
        self._progress = ClientProgress()

    @classmethod
    def from_network(
        cls,
        file: str | os.PathLike[str],
        account: SigningAccount | LocalAccount | str | bytes | None = None,
        *,
        confirmations: int = 0,
        on_progress: Callable[[str], None] | None = None,
    ) -> Self:
        """Create a client from a network file, as commands do.

        The client uses the file's endpoints, contracts, destination chains, aggregators, bus and transaction limits.
        It has no `w3`.

        Args:
            file: The network file, such as the `.hourglass/network.yaml` that `hourglass dev` writes. Pass only a file
                that you trust: the client sends the secrets that it names to the servers that it names.
            account: A private key, an eth-account account, or the result of `load_account`. Defaults to the file's
                `key`; without one, the client is read-only.
            confirmations: The number of confirmations that a result needs before it is returned.
            on_progress: Receives the messages that a command would print, such as which operators are not ready yet.
                By default, only warnings are logged.

        Returns:
            A client to use in `async with`.

        Raises:
            ConfigError: The file is missing or invalid, or its key or access token cannot be read.

        Example:
            ```python
            async with Client.from_network(".hourglass/network.yaml", on_progress=print) as client:
                await client.register(oracle, propose=True)
            ```
        """
        from hourglass.chain.transactions.account import load_account
        from hourglass.settings.loading import load_settings

        network = load_settings(Path(file), NetworkConfig)
        if account is None and network.key is not None:
            account = load_account(network.key)
        client = cls(
            network.chain.rpc_url,
            network.chain.state_machine,
            account,
            confirmations=confirmations,
            poll_interval_s=network.chain.poll_interval_s,
            aggregators=network.aggregators,
            token=read_access_token(network),
            names=network.names,
            deliveries=network.chain.deliveries,
            reports=network.chain.reports,
        )
        client._network, client._progress = network, ClientProgress(on_progress)
        return client

    async def __aenter__(self) -> Self:
        """Connect to the chain.

        Raises:
            ChainError: The endpoint is unreachable, or the state machine is not deployed at this address.
            ConfigError: web3.py is not installed, or `account` is invalid.
        """
        if not structlog.is_configured():
            # structlog writes to stdout by default, which belongs to the application.
            structlog.configure(logger_factory=lambda *_: structlog.PrintLogger(sys.stderr))
        async with AsyncExitStack() as stack:
            if self._network is None:
                chain, requests = await open_web3_chain(
                    stack,
                    self._rpc,
                    self._state_machine,
                    self._request_timeout_s,
                    tuple(self._sources.aggregators),
                )
            else:
                chain = await stack.enter_async_context(self._network.connect())
                requests = None
            account = resolve_account(self._account, requests)
            sender = None if account is None else self._create_sender(chain, account)
            self._opened = Connection(
                chain, sender, self._poll_interval_s, self._confirmations, self._sources
            )
            self._requests = requests
            self._stack = stack.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        self._opened = None
        await self._stack.aclose()

    @property
    def w3(self) -> AsyncWeb3[Any]:
        """The underlying `AsyncWeb3`, for other calls on the same chain. Raises ConfigError if not connected."""
        if self._network is not None:
            raise invalid_config_error("A client from a network file has no `w3`: create an `AsyncWeb3`.")
        if self._requests is None:
            raise invalid_config_error(NOT_CONNECTED_MESSAGE)
        return self._requests.w3

    def as_safe(
        self, safe: str | Address, folder: str | os.PathLike[str] = str(DEFAULT_SAFE_FOLDER)
    ) -> AbstractAsyncContextManager[list[SafeBatch]]:
        """Collect this client's transactions as a Safe multisig's batch instead of sending them, like `--safe`.

        Inside the `async with` block, the Safe takes the place of the client's account, so the client needs no key.
        Each method runs on an anvil fork, sees the effects of the earlier methods, and returns a forecast. Methods do
        not wait for operators or for a trust policy's delay. Results and streams still come from the real chain.

        When the block ends, the calls are verified as one transaction of the Safe and written to files. If the block
        raises an exception, nothing is written. The block covers the current task and the tasks that it starts. No
        client's methods send a transaction from those tasks.

        Args:
            safe: The Safe's address, which must be the same on every chain that the calls use.
            folder: The folder for the files.

        Returns:
            A context manager that yields a list. After the block, the list holds a batch for each chain with calls, in
            several parts if one transaction is too small for them.

        Raises:
            ValueError: The address is malformed.
            ConfigError: The address is not a Safe, the Safe cannot execute the calls as one transaction, anvil cannot
                be installed, or the block is inside another such block.

        Example:
            ```python
            async with client.as_safe(safe_address) as batches:
                await client.register(oracle)
            for batch in batches:
                print(batch.file, *batch.caveats)
            ```
        """
        return collect_batches(
            self._connection, self._settings, Address.parse(safe), Path(folder), self._progress
        )

    async def register(
        self,
        workflow: Workflow,
        trigger_sources: Sequence[str] = (),
        max_fee: str | None = None,
        *,
        propose: bool = False,
        timeout_s: float = 600.0,
    ) -> Registration:
        """Register a workflow, unless the same definition and trigger sources are already its latest version.

        In both cases, this also updates the workflow's consumer contracts and storage settings if they differ. To
        find deleted consumers on other chains, a client with `reports` searches that contract's events. A client from
        `from_network` checks the file's `chains` instead.

        The `feeds` of the project that contains the workflow's code, or else the current folder, stay connected. Each
        other consumer that is disconnected causes a warning. A client sees consumers only if it has the `deliveries`
        address, and for other chains the `reports` address.

        Args:
            workflow: The workflow to register.
            trigger_sources: Addresses that may trigger the workflow's CONDITIONAL phases.
            max_fee: The maximum registration fee, in ether or whole tokens, such as "0.01". None sets no limit.
            propose: First propose the definition to its consumers' trust policies, and wait for its admission, as
                `hourglass workflow register` does. Otherwise, such consumers reject a new version's results. Policies
                on destination chains need a client from `from_network`.
            timeout_s: With `propose`, the maximum time to wait for a policy's delay, in seconds.

        Returns:
            The workflow's ID and version, and whether a new version was created.

        Raises:
            DefinitionError: The workflow is invalid.
            ConfigError: The client is read-only, the fee exceeds `max_fee`, the workflow has consumers and the
                client lacks the `deliveries` or `reports` address, or the latest version is a release, which only
                `publish` updates. With reason `version_not_trusted`, a policy rejects the definition, or its delay ends
                after `timeout_s`: the proposal stands, so call the method again when the delay has ended. Inside
                `as_safe`, catch this error within the block to get a batch with the proposal.
            ChainError: An RPC request or a transaction failed.
        """
        from hourglass.operations.declared.connected import keep_declared_feeds

        payer = self._payer
        sources = tuple(map(Address.parse, trigger_sources))
        definition = workflow.compile()
        searches = self._network is None
        if self._network is None:
            self._require_delivery_contracts(definition)
        definition = await keep_declared_feeds(payer, workflow, definition, search_destinations=searches)
        return await register(
            payer,
            definition,
            trigger_sources=sources,
            max_fee=max_fee,
            policy_timeout_s=timeout_s if propose else None,
            search_destinations=searches,
        )

    async def execute(
        self,
        workflow: Workflow,
        payload: bytes | Struct = b"",
        creator: str | None = None,
        max_fee: str | None = None,
        *,
        release: str | None = None,
    ) -> Execution:
        """Start an execution, pay its fee, and wait until the transaction is mined.

        If the account has a daily budget in the fee vault and `max_fee` is None, its balance there pays. Otherwise the
        transaction sends the fee and a deposit for gas. Whatever the execution does not use returns.

        Args:
            workflow: The workflow to execute. Its definition must match the latest registered version.
            payload: The execution's input, which handlers read as `ctx.payload`. A frozen dataclass is ABI-encoded, and
                handlers read it with `ctx.payload_as`.
            creator: The address that registered the workflow. Defaults to the client's account.
            max_fee: The most that the start may send, in ether or whole tokens, such as "0.1". None sets no limit.
            release: The digest of the release that the latest version must run. By default any release is accepted,
                because operators run the published handlers, not those of `workflow`.

        Returns:
            A handle for the new execution.

        Raises:
            ConfigError: The client is read-only, the workflow is not registered, its latest version has a different
                definition or release, the fee exceeds `max_fee`, or the balance or the daily budget is too low.
            ChainError: An RPC request or the transaction failed, or an operator set has no valid operator table.
        """
        payer = self._payer
        registered = await self._require_registered(workflow, creator)
        if release is not None and release_of(registered.definition) != parse_digest(release):
            detail = f"Version {registered.version} of {workflow.name!r} does not run release {release}."
            raise ConfigError(Reason.RELEASE_DIFFERS, detail)
        started = await start_workflow(payer, registered, payload_bytes(payload), max_fee)
        return Execution(started, workflow, self._connection)

    def execution(self, workflow: Workflow, execution_id: str | bytes) -> Execution:
        """Return a handle for an existing execution, without querying the chain.

        Args:
            workflow: The workflow that the execution runs.
            execution_id: The execution ID, as 32 bytes or a hex string.

        Returns:
            A handle for the execution.

        Raises:
            ConfigError: The ID is malformed, or the client is not connected.
        """
        raw = try_decode_word(execution_id) if isinstance(execution_id, str) else execution_id
        if raw is None or len(raw) != WORD_BYTES:
            raise unknown_name_error(f"{execution_id!r} is not an execution's id.")
        return Execution(ExecutionId(raw), workflow, self._connection)

    async def results[T](
        self,
        workflow: Workflow,
        phase: Phase[T],
        after: str | None = None,
        *,
        from_start: bool = False,
        until_now: bool = False,
        creator: str | None = None,
    ) -> AsyncGenerator[Result[T]]:
        """Yield each new result of a phase, across all executions of the workflow.

        The iterator yields no duplicates, and keeps retrying while the RPC endpoint is down.

        Args:
            workflow: The workflow to follow.
            phase: The phase whose results to yield. Results of its fallbacks are included.
            after: A cursor from `Result.cursor` or `Client.cursor` to resume from. By default, only results mined from
                now on are yielded.
            from_start: Start at the state machine's first block. Ignored if `after` is given.
            until_now: Stop at the latest confirmed block instead of waiting for new results.
            creator: The address that registers the workflow. Defaults to the client's account. Results from all of this
                creator's versions are yielded. Workflows of other creators are also included if their definitions match
                `workflow` apart from timeouts and attempt counts.

        Yields:
            Each result with its execution, initiator and cursor.

        Raises:
            ConfigError: The cursor is malformed or beyond the head block, or the phase belongs to another workflow.

        Example:
            ```python
            async for result in client.results(oracle, price, after=saved_cursor):
                print(result.value)
                saved_cursor = result.cursor
            ```
        """
        if after is None and from_start:
            cursor = Cursor(await self._connection.poll_until(self._connection.chain.start_block))
        else:
            cursor = Cursor.parse(after or await self.cursor(workflow, phase))
        sender = self._connection.sender
        creator_address = (
            Address.parse(creator) if creator else None if sender is None else sender.account.address
        )
        followed = follow_results(self._connection, workflow, phase, cursor, creator_address, until_now)
        async with aclosing(followed) as results:
            async for result in results:
                yield result

    @overload
    def stream(
        self,
        workflow: Workflow,
        phase: Phase[Latest[MerkleRoot]],
        *,
        payload: bytes | Struct = b"",
        creator: str | None = None,
        keys: Sequence[str] | None = None,
        chain: int | None = None,
        version: int | None = None,
        max_age: float | None = None,
    ) -> AsyncGenerator[Streamed[dict[str, int]]]: ...

    @overload
    def stream[T](
        self,
        workflow: Workflow,
        phase: Phase[Latest[T]] | Phase[Found[T]],
        *,
        payload: bytes | Struct = b"",
        creator: str | None = None,
        chain: int | None = None,
        version: int | None = None,
        max_age: float | None = None,
    ) -> AsyncGenerator[Streamed[T]]: ...

    async def stream(
        self,
        workflow: Workflow,
        phase: Phase[Latest[Any]] | Phase[Found[Any]],
        *,
        payload: bytes | Struct = b"",
        creator: str | None = None,
        keys: Sequence[str] | None = None,
        chain: int | None = None,
        version: int | None = None,
        max_age: float | None = None,
    ) -> AsyncGenerator[Streamed[Any]]:
        """Yield the values of a stream (a phase with `keep="latest"`) as aggregators publish them.

        Aggregators are not trusted: the client verifies that a stake quorum signed each value. One honest, reachable
        aggregator is enough. A slow consumer skips to the latest value. When the creator registers a new version with a
        stream of the same name, the iterator switches to it as soon as it has values. The client reads no trust
        policy, so pass `version` to stay on a version that you have reviewed.

        Args:
            workflow: The workflow. Its definition must match `version`, or else the latest registered version.
            phase: The stream's phase.
            payload: The payload with which the stream's executions are started.
            creator: The address that registered the workflow. Defaults to the client's account.
            keys: Up to 100 keys of a keyed stream, which each proof then covers. By default, the client reads and
                verifies all keys, but its proofs cover none.
            chain: The ID of the chain on which you submit the proofs. Of overlapping executions, aggregators then serve
                the one whose operator table that chain accepts. The client does not verify this choice. An aggregator
                that does not follow the chain serves its default values, and the client logs a warning.
            version: The only workflow version to read. By default, the client follows the creator's upgrades.
            max_age: The age in seconds above which a value is skipped, by both this machine's clock and the latest
                block. Defaults to the stream's interval plus 60 s. `math.inf` accepts any age.

        Yields:
            Each verified value with its timestamp and proof.

        Raises:
            ConfigError: The client has no `aggregators`, the phase is not a stream, the payload exceeds 4,000 bytes,
                another argument is invalid, or the workflow does not match the registered version.
            ValueError: A value does not have the phase's type, for example because a later version changed the type.

        Example:
            ```python
            async for update in client.stream(ticker, price, payload=b"ETH/USD"):
                print(update.time, update.value)
            ```
        """
        registered = await self._require_registered(workflow, creator, version)
        index = resolve_phase_index(workflow, phase)
        chosen = chosen_keys(registered.definition.phases[index], keys)
        follow = version is None
        proofs = verified_proofs(
            self._connection,
            registered,
            index,
            payload_bytes(payload),
            follow,
            keys=chosen,
            chain=chain,
            max_age=max_age,
        )
        async with aclosing(proofs) as proven:
            async for proof in proven:
                yield decode_streamed(proof, phase.value_type, chosen)

    async def report(self, execution: Execution, phase: Phase[Any], chain_id: int) -> SignedReport:
        """Request a signed cross-chain report of a phase's result, in order to relay it yourself.

        Use this if no aggregator relays to the destination chain. Any account may then call
        `RemoteDeliveries.deliver(*report)` on that chain and pay the gas.

        Args:
            execution: The execution that produced the result.
            phase: The phase whose result to report.
            chain_id: The ID of the destination chain.

        Returns:
            The report and its certificate.

        Raises:
            ConfigError: The client lacks `aggregators` or `deliveries`, the phase has no result, or no aggregator
                collected enough signatures.
        """
        if self._deliveries is None:
            raise invalid_config_error("Pass the address of the Deliveries contract as `deliveries`.")
        deliveries = EvmDeliveries(self._connection.chain, self._deliveries)
        index = resolve_phase_index(execution.workflow, phase)
        result = await deliveries.read_phase_result(execution.id, index)
        if result is None:
            raise ConfigError(Reason.CALL_REFUSED, f"Phase {phase.name!r} has no result.")
        arguments = DeliveryArguments(
            execution.id, index, await deliveries.get_execution_number(execution.id), result
        )
        request = self._sources.aggregators, self._sources.token, chain_id, arguments
        return await asyncio.to_thread(fetch_signed_report, *request)

    async def health(self, workflow: Workflow | str, *, creator: str | None = None) -> ServiceHealth:
        """Return whether a service works: the verdict that `hourglass status` and the console show.

        Use a client from `from_network`. Any other client cannot read the schedules or the bus, so what
        depends on them is unknown. A failed read makes the state unknown too, instead of raising an exception.

        Args:
            workflow: The workflow or its name. Only the workflow itself says which consumers it needs, and whether it
                runs without a schedule.
            creator: The account that published it. Defaults to the client's account.

        Returns:
            The service's state, last check, last effect, problems and funds.

        Raises:
            ConfigError: The client is read-only, and `creator` is not given.

        Example:
            ```python
            health = await client.health("my-keeper")
            if health.state.needs_attention:
                print(health.problems[0].detail)
            ```
        """
        from hourglass.operations.project.forwarder_checks import list_token_calls
        from hourglass.operations.project.outlines import count_triggers
        from hourglass.operations.project.suspects import list_suspects
        from hourglass.operations.services.monitor import ServiceMonitor, declare_service

        address = Address.parse(creator) if creator else self._connection.required_sender.account.address
        if isinstance(workflow, str):
            service = DeclaredService(workflow, triggers=1)
        else:
            service = declare_service(workflow.compile(), count_triggers(workflow))._replace(
                suspects=list_suspects(workflow), token_calls=list_token_calls(workflow, None)
            )
        network = self._settings.model_copy(update={"aggregators": tuple(self._sources.aggregators)})
        async with AsyncExitStack() as stack:
            (health,) = await ServiceMonitor(
                stack, network, [service], address, self._connection.chain
            ).read()
        return health

    async def cursor(self, workflow: Workflow, phase: Phase[Any]) -> str:
        """Return a cursor positioned after all current results of a phase.

        Store the cursor before the first call to `results`, so that a restart cannot miss a result.

        Args:
            workflow: The workflow to follow.
            phase: The phase whose results to follow.

        Returns:
            An opaque string to pass to `results` as `after`.

        Raises:
            ConfigError: The phase belongs to another workflow.
            ChainError: An RPC request failed.
        """
        return str(await cursor_at_head(self._connection, workflow, phase))

    @property
    def _connection(self) -> Connection:
        if self._opened is None:
            raise invalid_config_error(NOT_CONNECTED_MESSAGE)
        return self._opened

    @property
    def _payer(self) -> Payer:
        """The context for operations. Raises ConfigError if the client is read-only or not connected."""
        connection = acting_connection(self._connection)
        sender = connection.required_sender
        assert isinstance(sender, ReportingSender)
        return Payer(self._settings, connection.chain, sender)

    @property
    def _settings(self) -> NetworkConfig:
        return self._network or network_of(self._connection.chain, self._deliveries, self._reports)

    def _create_sender(self, chain: EvmChain, account: SigningAccount) -> ReportingSender:
        if self._network is not None:
            return ReportingSender.for_network(chain, self._network, account, self._progress)
        spending = SpendingLimits(max_fee_gwei=self._max_fee_gwei)
        return ReportingSender(
            chain, account, timeout_s=self._transaction_timeout_s, spending=spending, progress=self._progress
        )

    def _require_delivery_contracts(self, definition: WorkflowDefinition) -> None:
        if definition.consumers and self._deliveries is None:
            detail = (
                f"{definition.name!r} has consumer contracts: set the address of the Deliveries contract."
            )
            raise invalid_config_error(detail)
        if definition.remote_consumers and self._reports is None:
            detail = f"{definition.name!r} has consumers on another chain: set the address of the Reports contract."
            raise invalid_config_error(detail)

    async def _require_registered(
        self, workflow: Workflow, creator: str | None, version: int | None = None
    ) -> RegisteredWorkflow:
        connection = acting_connection(self._connection)
        creator_address = Address.parse(creator) if creator else connection.required_sender.account.address
        chain = connection.chain
        registered = await chain.latest_workflow(creator_address, workflow.name)
        if registered is None:
            raise unknown_name_error(f"{creator_address} has registered no workflow {workflow.name!r}.")
        if version is not None:
            latest = registered.version
            identity = (chain.chain_id, chain.state_machine, creator_address)
            exists = type(version) is int and 1 <= version <= latest
            registered = (
                await chain.workflow(workflow_id(*identity, workflow.name, version)) if exists else None
            )
            if registered is None:
                detail = f"{workflow.name!r} has no version {version!r}: choose one from 1 to {latest}."
                raise unknown_name_error(detail)
        if definition_hash(with_release(registered.definition, None)) != definition_hash(workflow.compile()):
            detail = (
                f"Version {registered.version} of {workflow.name!r} has a different definition: register the "
                "workflow first."
            )
            raise unknown_name_error(detail)
        return registered
