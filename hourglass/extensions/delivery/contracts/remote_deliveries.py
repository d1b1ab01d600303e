"""JSON-RPC client for the `RemoteDeliveries` contract on a destination chain."""

from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial

from hourglass.certificate.table_rule import TableFacts
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, destination_advice
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.advice import ErrorAdviceRpc, with_error_advice
from hourglass.chain.endpoints.opening import open_endpoints, open_sending_endpoint
from hourglass.chain.reading.scan_cache import ScanCache
from hourglass.chain.tables.acceptance import TableChecker, TableId
from hourglass.chain.tables.operator_sets import read_latest_timestamp
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import estimate_delivery_gas
from hourglass.extensions.delivery.contracts.gas_needs import GasDiagnoses, explain_result_gas
from hourglass.extensions.delivery.contracts.guards import read_guard_address
from hourglass.extensions.delivery.contracts.port import TRUST_REASONS, DeliveryRefusal
from hourglass.extensions.delivery.contracts.reports import ViewCache
from hourglass.extensions.delivery.contracts.reports_port import (
    ConsumerRegistration,
    DeliverReport,
    RemoteDeliveriesConfig,
    RemoteLimits,
    receiver_limits,
)
from hourglass.reasons import Reason
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import (
    Address,
    ChainId,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    WorkflowId,
)

WORD_BITS = 256
CONFIG_VIEWS = ("homeChain", "reports", "verifier", "avs", "operatorSetId", "threshold")
VERDICTS_ON_RESULT = (Reason.CONSUMER_FAILED, *TRUST_REASONS)
"""The refusals that concern the result itself. New signatures would not change them."""


@dataclass(slots=True)
class EvmRemoteDeliveries(DeployedContract):
    """A JSON-RPC client for the `RemoteDeliveries` contract. It can be created while the destination chain is down."""

    contract: Contract = field(default_factory=partial(load_contract, "RemoteDeliveries"), init=False)
    _terms: RemoteDeliveriesConfig | None = field(default=None, init=False)
    _recent: ViewCache = field(default_factory=ViewCache, init=False)
    _diagnoses: GasDiagnoses = field(default_factory=GasDiagnoses, init=False)
    _tables: TableChecker = field(default_factory=TableChecker, init=False)

    @property
    def chain_id(self) -> ChainId:
        """The ID of the destination chain."""
        return self.chain.chain_id

    async def read_config(self) -> RemoteDeliveriesConfig:
        """Return the contract's immutable configuration, which is cached after the first read.

        Raises `ChainError(WRONG_CHAIN | CONTRACT_MISSING)` if the RPC endpoint or the address is wrong.
        """
        if self._terms is None:
            with self._label_errors_with_chain():
                await self.chain.check_chain_id()
                source_chain, reports, verifier, avs, number, threshold = [
                    await self.read_one(view) for view in CONFIG_VIEWS
                ]
                limits = await self._read_limits()
                guard = await read_guard_address(self.chain, self.address)
            self._terms = RemoteDeliveriesConfig(
                source_chain, reports, verifier, OperatorSetId(avs, number), threshold, limits, guard
            )
        return self._terms

    async def _read_limits(self) -> RemoteLimits | None:
        try:
            return RemoteLimits(await self.read_one("minStake"), await self.read_one("maxTableAge"))
        except RevertedError:
            return None

    async def latest_table_timestamp(self) -> ReferenceTimestamp:
        """Return the reference timestamp of the operator table that the contract currently verifies against."""
        terms = await self.read_config()
        with self._label_errors_with_chain():
            latest_timestamp = await read_latest_timestamp(self.chain, terms.verifier, terms.operator_set)
        if not latest_timestamp:
            detail = f"Chain {self.chain_id} has no stake table of operator set {terms.operator_set} yet."
            raise ChainError(Reason.TABLE_UNAVAILABLE, detail)
        return ReferenceTimestamp(latest_timestamp)

    async def read_table(self, table: TableId) -> TableFacts | None:
        """Read a table from the verifier that the contract uses. This method is a `TableCheck`."""
        terms = await self.read_config()
        with self._label_errors_with_chain():
            facts = await self._tables.read(self.chain, table, terms.verifier, terms.guard)
        if facts is None or table.operator_set != terms.operator_set:
            return facts
        return replace(facts, receiver=receiver_limits(terms.limits))

    async def is_delivered(
        self,
        workflow_id: WorkflowId,
        phase_index: PhaseIndex,
        number: int,
        named: ConsumerRegistration | None = None,
    ) -> bool:
        """Return True if this phase's result was delivered for the execution with the given number.

        `named` optionally identifies the current consumer. With `named`, the result is False as long as the current
        consumer can still receive the result.

        One RPC request fetches the state of 256 executions.
        """
        word, bit = divmod(number, WORD_BITS)
        function = "deliveredAmong" if named is None else "deliveredAmongFor"
        with self._label_errors_with_chain():
            bits = await self._recent.read_one(self, function, workflow_id, phase_index, word, *(named or ()))
        return bool(bits >> bit & 1)

    async def prepare_delivery(
        self, execution_id: ExecutionId, report: bytes, certificate: bytes, sender: Address
    ) -> DeliverReport | DeliveryRefusal:
        """Simulate the delivery of a report, and return the call to send or the reason why it would fail."""
        data = self.contract.encode_call("deliver", report, certificate)
        with self._label_errors_with_chain():
            gas = await estimate_delivery_gas(self.chain, self.address, data, sender)
            if isinstance(gas, DeliveryRefusal) and gas.reason not in VERDICTS_ON_RESULT:
                # The consumer is not at fault (for example, the table was replaced or disabled), so the delivery must
                # not be abandoned.
                raise ChainError(gas.reason, gas.error)
        if not isinstance(gas, DeliveryRefusal):
            return DeliverReport(self.address, data, min_gas=gas, execution_id=execution_id)
        if not gas.may_lack_gas:
            return gas
        ((_, named, _, certified),) = load_contract("Reports").decode_result("reportOf", report)
        consumer = Consumer(*named[:2])
        (_, _, workflow_id, _, _, _, _, _, index, *_) = certified
        run = partial(explain_result_gas, self.chain, self.address, consumer, certified, report)
        text = await self._diagnoses.explain((workflow_id, index, consumer), (execution_id, gas.error), run)
        return replace(gas, error=text or gas.error)

    @contextmanager
    def _label_errors_with_chain(self) -> Iterator[None]:
        """Add the destination chain's ID and settings to any error, so that users can tell which chain failed."""
        try:
            with with_error_advice(partial(destination_advice, self.chain_id)):
                yield
        except ChainError as error:
            error.detail = f"Chain {self.chain_id}: {error.detail}"
            raise


@asynccontextmanager
async def open_remote_deliveries(
    config: ChainConfig, monotonic: bool = False
) -> AsyncIterator[EvmRemoteDeliveries]:
    """Open a client for a destination chain's `RemoteDeliveries` contract, without sending a request.

    The contract's address is in `config.state_machine`. `monotonic` is passed to `open_endpoints`.
    """
    async with AsyncExitStack() as stack:
        opened = await open_endpoints(config, stack, monotonic=monotonic, lazy=True)
        rpc = ErrorAdviceRpc(opened, config.advice_for)
        address = Address.parse(config.state_machine)
        machine = load_contract("WorkflowStateMachine")
        sending = await open_sending_endpoint(config, stack)
        scans = ScanCache(config)
        # The destination chain has no state machine. This address emits no workflow events, so none are decoded.
        chain = EvmChain(rpc, ChainId(config.chain_id), address, machine, sending=sending, scans=scans)
        chain.max_lag = config.max_lag
        yield EvmRemoteDeliveries(chain, address)
