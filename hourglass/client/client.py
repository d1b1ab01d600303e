"""The client that programs open: one state machine, through one AsyncWeb3."""

import asyncio
import sys
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any, Self, TypeVar

import structlog

from hourglass.certificate.digests import definition_hash
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.monotonic_reads import MonotonicReads
from hourglass.chain.endpoints.new_blocks import Heads
from hourglass.chain.endpoints.opening import require_web3
from hourglass.chain.endpoints.rpc import Requests, RpcRefusedError
from hourglass.chain.endpoints.urls import is_http, masked
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import Spending
from hourglass.client import registering
from hourglass.client.connection import Connection
from hourglass.client.cursor import Cursor
from hourglass.client.execution import Execution, index_of, start
from hourglass.client.following import Result, follow, newest
from hourglass.client.paying import account_from
from hourglass.client.registering import Registration
from hourglass.client.reports import SignedReport, signed_report
from hourglass.client.streaming import Streamed, proofs
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.extensions.delivery.contracts.reports import EvmReports
from hourglass.reasons import Reason
from hourglass.records.sources import Sources
from hourglass.workflow.authored_phase import Phase
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import WORD_BYTES, Address, ChainId, ExecutionId
from hourglass.workflow.streams import Latest

if TYPE_CHECKING:
    from eth_account.signers.local import LocalAccount

    from hourglass.chain.calls import SigningAccount
    from hourglass.chain.endpoints.web3_provider import AsyncWeb3, Web3Requests

T = TypeVar("T")
NOT_OPEN = "The client is not connected: use it in `async with`."


class Client:
    """A program's way to a state machine. Use it in `async with`; it may be shared by tasks of one event loop.

    - `rpc`: the URL of an HTTP or WebSocket endpoint, the path of an IPC socket, or your own `AsyncWeb3`, whose
      middleware and signer are used;
    - `state_machine`: the address of the `WorkflowStateMachine`;
    - `account`: who pays. A private key, an account of eth-account or
      `hourglass.chain.transactions.account.load_account`, or the address of an account that the `AsyncWeb3` signs for.
      Without one it is the `AsyncWeb3`'s default account, or the client only reads. Let no other program send with it
      at the same time;
    - `confirmations`: how many blocks must stand on a result before it is told. With 0 a reorg may take it back later;
    - `poll_interval_s`: how often the chain is asked for something new. `results` also wakes with each new block if
      `rpc` is a WebSocket's URL or a socket's path;
    - `request_timeout_s`, `transaction_timeout_s`: for one request, and until a transaction is mined;
    - `max_fee_gwei`: no transaction offers more for its gas;
    - `aggregators`, `token`: status APIs, and what they want to be shown. They know why a phase has failed, where the
      chain alone does not. `names`: what to call operators there, by address;
    - `deliveries`: the address of the contract `Deliveries`, for workflows whose results are delivered to contracts;
    - `reports`: that of `Reports`, if these are on other chains, too.
    """

    def __init__(
        self,
        rpc: "str | AsyncWeb3[Any]",
        state_machine: str,
        account: "SigningAccount | LocalAccount | str | bytes | None" = None,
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
            raise ConfigError(Reason.INVALID_CONFIG, "Times are above 0, and confirmations at least 0.")
        self._rpc = rpc
        self._state_machine = Address.parse(state_machine)
        self._account = account
        self._confirmations = confirmations
        self._poll_interval_s = poll_interval_s
        self._request_timeout_s = request_timeout_s
        self._transaction_timeout_s = transaction_timeout_s
        self._max_fee_gwei = max_fee_gwei
        urls = tuple(url.rstrip("/") for url in aggregators)
        self._sources = Sources(urls, token, dict(names or {}))
        self._deliveries = None if deliveries is None else Address.parse(deliveries)
        self._reports = None if reports is None else Address.parse(reports)
        self._stack = AsyncExitStack()
        self._opened: Connection | None = None
        self._requests: Web3Requests | None = None

    async def __aenter__(self) -> Self:
        """Connect. Raises ChainError(CHAIN_UNREACHABLE | CONTRACT_MISSING) and ConfigError."""
        require_web3("The client")
        from hourglass.chain.endpoints.web3_provider import new_heads, open_web3

        if not structlog.is_configured():
            # Its default is standard output, which is the program's own.
            structlog.configure(logger_factory=lambda *_: structlog.PrintLogger(sys.stderr))
        async with AsyncExitStack() as stack:
            requests = await stack.enter_async_context(open_web3(self._rpc, self._request_timeout_s))
            chain = await _open(MonotonicReads(requests), self._state_machine)
            if isinstance(self._rpc, str) and not is_http(self._rpc):
                chain.heads = Heads([partial(new_heads, self._rpc, self._request_timeout_s)])
                stack.push_async_callback(chain.heads.close)
            account = account_from(self._account, requests)
            sender = None
            if account is not None:
                spending = Spending(max_fee_gwei=self._max_fee_gwei)
                timeout_s = self._transaction_timeout_s
                sender = TransactionSender(chain, account, timeout_s=timeout_s, spending=spending)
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
    def w3(self) -> "AsyncWeb3[Any]":
        """The `AsyncWeb3` that it talks through, for anything else on the same chain."""
        if self._requests is None:
            raise ConfigError(Reason.INVALID_CONFIG, NOT_OPEN)
        return self._requests.w3

    async def register(
        self, workflow: Workflow, trigger_sources: Sequence[str] = (), max_fee: str | None = None
    ) -> Registration:
        """Store a workflow's definition. Sends nothing if it is the newest version of its name already.

        `trigger_sources`: who may open the gates of its conditional phases. `max_fee`: the most to pay the fee vault,
        in ether or in whole tokens; ConfigError(FEE_NOT_MET) above it.
        """
        chain, sender = self._connection.chain, self._connection.paying
        sources = tuple(map(Address.parse, trigger_sources))
        deliveries = None if self._deliveries is None else EvmDeliveries(chain, self._deliveries)
        reports = None if self._reports is None else EvmReports(chain, self._reports)
        return await registering.register(
            chain, sender, workflow.compile(), sources, max_fee, deliveries=deliveries, reports=reports
        )

    async def execute(
        self, workflow: Workflow, payload: bytes = b"", creator: str | None = None, max_fee: str | None = None
    ) -> Execution:
        """Start a run. It is paid for, and mined, when this returns.

        `creator`: who registered the workflow, if not this account. Raises ConfigError(UNKNOWN_NAME) unless the newest
        version is exactly this definition.
        """
        sender = self._connection.paying
        registered = await self._registered(workflow, creator)
        started = await start(self._connection.chain, sender, registered, payload, max_fee)
        return Execution(started, workflow, self._connection)

    def execution(self, workflow: Workflow, execution_id: str | bytes) -> Execution:
        """A run that somebody has started, by its id."""
        try:
            raw = (
                bytes.fromhex(execution_id.removeprefix("0x"))
                if isinstance(execution_id, str)
                else execution_id
            )
        except ValueError:
            raw = b""
        if len(raw) != WORD_BYTES:
            raise ConfigError(Reason.UNKNOWN_NAME, f"{execution_id!r} is not an execution's id.")
        return Execution(ExecutionId(raw), workflow, self._connection)

    async def results(
        self,
        workflow: Workflow,
        phase: Phase[T],
        after: str | None = None,
        *,
        from_start: bool = False,
        until_now: bool = False,
        creator: str | None = None,
    ) -> AsyncGenerator[Result[T], None]:
        """Every new result of a phase, in any execution of this workflow, for ever. None comes twice.

        - `after`: the cursor of the last result that you have dealt with, or of `cursor`; results since then come
          first. Without it those count as new that are mined from now on;
        - `from_start`: without `after`, all results come that there have ever been;
        - `until_now`: ends with the newest result that there is;
        - `creator`: who registers the workflow, by default this client's account. All their versions count; without
          either only those that differ in their time limits.

        It goes on while the endpoint is down. Raises ConfigError for a cursor that is beyond the newest block.
        """
        if after is None and from_start:
            cursor = Cursor(await self._connection.until(self._connection.chain.start_block))
        else:
            cursor = Cursor.parse(after or await self.cursor(workflow, phase))
        sender = self._connection.sender
        by = Address.parse(creator) if creator else None if sender is None else sender.account.address
        followed = follow(self._connection, workflow, phase, cursor, by, until_now)
        async with aclosing(followed) as results:
            async for result in results:
                yield result

    async def stream(
        self,
        workflow: Workflow,
        phase: Phase[Latest[T]],
        *,
        payload: bytes = b"",
        creator: str | None = None,
    ) -> AsyncGenerator[Streamed[T], None]:
        """Each new value of a phase with `keep="latest"`, as soon as an aggregator tells it, for ever.

        No aggregator is trusted: each value is checked against the stake that has signed it. One that lies or is down
        is passed over, as long as another one tells. `payload`: what the executions are started with. `creator`: who
        registered the workflow, if not this account. Raises ConfigError without `aggregators`.
        """
        registered = await self._registered(workflow, creator)
        value_type: Any = phase.value_type
        async with aclosing(
            proofs(self._connection, registered, index_of(workflow, phase), payload)
        ) as proven:
            async for proof in proven:
                signed = proof.signed
                at = datetime.fromtimestamp(signed.time, UTC)
                yield Streamed(value_type.decode(signed.value), at, signed.count, proof.encode())

    async def report(self, execution: Execution, phase: Phase[Any], chain_id: int) -> SignedReport:
        """What brings a phase's result to its contract on another chain, if aggregators there don't: operators sign it.

        Whoever calls `RemoteDeliveries.deliver(*report)` on that chain pays for it. Raises ConfigError without
        `aggregators` and `deliveries`, for a phase without a result, and if operators don't sign.
        """
        if self._deliveries is None:
            raise ConfigError(Reason.INVALID_CONFIG, "Name the contract Deliveries in `deliveries`.")
        deliveries = EvmDeliveries(self._connection.chain, self._deliveries)
        index = index_of(execution.workflow, phase)
        result = await deliveries.result_of(execution.id, index)
        if result is None:
            raise ConfigError(Reason.CALL_REFUSED, f"Phase {phase.name!r} has no result.")
        arguments = DeliveryArguments(execution.id, index, await deliveries.number_of(execution.id), result)
        asked = self._sources.aggregators, self._sources.token, chain_id, arguments
        return await asyncio.to_thread(signed_report, *asked)

    async def cursor(self, workflow: Workflow, phase: Phase[Any]) -> str:
        """The place behind all results that a phase has now. Store it before you first call `results`."""
        return str(await newest(self._connection, workflow, phase))

    @property
    def _connection(self) -> Connection:
        if self._opened is None:
            raise ConfigError(Reason.INVALID_CONFIG, NOT_OPEN)
        return self._opened

    async def _registered(self, workflow: Workflow, creator: str | None) -> RegisteredWorkflow:
        by = Address.parse(creator) if creator else self._connection.paying.account.address
        found = await self._connection.chain.latest_workflow(by, workflow.name)
        if found is None:
            detail = f"{by} has registered no workflow {workflow.name!r}."
            raise ConfigError(Reason.UNKNOWN_NAME, detail)
        if found.definition_hash != definition_hash(workflow.compile()):
            detail = f"Version {found.version} of {workflow.name!r} is another definition: register this one."
            raise ConfigError(Reason.UNKNOWN_NAME, detail)
        return found


async def _open(requests: Requests, state_machine: Address) -> EvmChain:
    """Whatever chain it is. Raises ChainError(CONTRACT_MISSING) without a state machine."""
    try:
        chain_id = ChainId(int(await requests.request("eth_chainId"), 16))
    except (RpcRefusedError, TypeError, ValueError) as error:
        raise ChainError(Reason.ENDPOINT_REFUSED, f"{masked(requests.url)} tells no chain id.") from error
    chain = EvmChain(requests, chain_id, state_machine, load_contract("WorkflowStateMachine"))
    if not await chain.start_block():
        detail = f"{state_machine} on chain {chain_id} was never set up: name the proxy."
        raise ChainError(Reason.CONTRACT_MISSING, detail)
    return chain
