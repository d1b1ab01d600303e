"""The contract `RemoteDeliveries` on another chain, through an endpoint of that chain."""

from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.codec import Contract, load_contract
from hourglass.chain.config import ChainConfig
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.destination_config import destination_advice
from hourglass.chain.endpoints.advice import AdvisedRequests, advised
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.port import DeliveryRefusal
from hourglass.extensions.delivery.contracts.recent_views import RecentViews
from hourglass.extensions.delivery.contracts.reports_port import (
    DeliverReport,
    NamedConsumer,
    RemoteLimits,
    RemoteTerms,
)
from hourglass.extensions.delivery.contracts.simulation import gas_to_deliver
from hourglass.reasons import Reason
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
TERMS = ("homeChain", "reports", "verifier", "avs", "operatorSetId", "threshold")


@dataclass(slots=True)
class EvmRemoteDeliveries(DeployedContract):
    """A `port.RemoteDeliveries`. It sends no request before it is asked something: the chain may be down."""

    contract: Contract = field(default_factory=partial(load_contract, "RemoteDeliveries"), init=False)
    _terms: RemoteTerms | None = field(default=None, init=False)
    _recent: RecentViews = field(default_factory=RecentViews, init=False)

    @property
    def chain_id(self) -> ChainId:
        """The other chain."""
        return self.chain.chain_id

    async def terms(self) -> RemoteTerms:
        """What the contract believes. At a wrong endpoint or address it raises ChainError(WRONG_CHAIN |
        CONTRACT_MISSING)."""
        if self._terms is None:
            with self._named():
                await self.chain.check_id()
                home, reports, verifier, avs, number, threshold = [await self.read_one(one) for one in TERMS]
                limits = await self._limits()
            self._terms = RemoteTerms(home, reports, verifier, OperatorSetId(avs, number), threshold, limits)
        return self._terms

    async def _limits(self) -> RemoteLimits | None:
        try:
            return RemoteLimits(await self.read_one("minStake"), await self.read_one("maxTableAge"))
        except RevertedError:
            return None

    async def newest_table(self) -> ReferenceTimestamp:
        """The stake table by which the contract judges now."""
        terms = await self.terms()
        with self._named():
            (newest,) = await self.chain.view(
                load_contract("OperatorTable"), terms.verifier, "latestReferenceTimestamp", terms.operator_set
            )
        if not newest:
            detail = f"Chain {self.chain_id} has no stake table of operator set {terms.operator_set} yet."
            raise ChainError(Reason.TABLE_UNAVAILABLE, detail)
        return ReferenceTimestamp(newest)

    async def is_delivered(
        self,
        workflow_id: WorkflowId,
        phase_index: PhaseIndex,
        number: int,
        named: NamedConsumer | None = None,
    ) -> bool:
        """Return True if the result was delivered; with `named`, only if that consumer can no longer get it.

        One request covers 256 executions.
        """
        word, bit = divmod(number, WORD_BITS)
        function = "deliveredAmong" if named is None else "deliveredAmongFor"
        with self._named():
            bits = await self._recent.read_one(self, function, workflow_id, phase_index, word, *(named or ()))
        return bool(bits >> bit & 1)

    async def prepare(
        self, execution_id: ExecutionId, report: bytes, certificate: bytes, sender: Address
    ) -> DeliverReport | DeliveryRefusal:
        """Simulate the delivery."""
        data = self.contract.call("deliver", report, certificate)
        with self._named():
            found = await gas_to_deliver(self.chain, self.address, data, sender)
            if isinstance(found, DeliveryRefusal) and found.reason is not Reason.CONSUMER_FAILED:
                # The table was replaced or disabled meanwhile, say: the consumer is never given up for that.
                raise ChainError(found.reason, found.error)
        if isinstance(found, DeliveryRefusal):
            return found
        return DeliverReport(self.address, data, min_gas=found, execution_id=execution_id)

    @contextmanager
    def _named(self) -> Iterator[None]:
        """Name the chain and its settings in errors: a node may serve several."""
        try:
            with advised(partial(destination_advice, self.chain_id)):
                yield
        except ChainError as error:
            error.detail = f"Chain {self.chain_id}: {error.detail}"
            raise


@asynccontextmanager
async def open_remote(config: ChainConfig, monotonic: bool = False) -> AsyncIterator[EvmRemoteDeliveries]:
    """Open the contract at `state_machine` of these settings, without a request. `monotonic`: for commands."""
    async with AsyncExitStack() as stack:
        opened = await open_endpoints(config, stack, monotonic=monotonic, lazy=True)
        rpc = AdvisedRequests(opened, config.advice_for)
        address = Address.parse(config.state_machine)
        # Its state machine is nobody's: no event of the contract is taken for one of a workflow.
        chain = EvmChain(rpc, ChainId(config.chain_id), address, load_contract("WorkflowStateMachine"))
        chain.max_lag = config.max_lag
        yield EvmRemoteDeliveries(chain, address)
