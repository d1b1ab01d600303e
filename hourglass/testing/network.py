"""In-memory test network: real agents and aggregators in one process, on a fake bus and a fake chain.

No subprocess is started, so a test takes a fraction of a second. The fake bus can drop, duplicate and delay messages,
driven by a random seed.

    async with memory_network(oracle) as network:
        execution = await network.execute(b"ETH/USD")
        assert await network.result(execution, agree) == 4998
"""

import tempfile
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random

from agent.journal.sqlite import Journal
from agent.reading.other_chains import OtherChain
from agent.signer.signer import OperatorKeys, Signer
from hourglass.chain.contracts.registration import register
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.delivery.contracts.consumers import set_consumers
from hourglass.localnet.default_stakes import scale_stakes
from hourglass.localnet.node_files import new_account, operator_keys
from hourglass.testing.argument_checks import require_kind
from hourglass.testing.consumers import (
    ConsumerCallback,
    build_mock_consumers,
    deploy_forwarders,
    noting_consumer_errors,
)
from hourglass.testing.contract_answers import MockContracts, build_mock_contracts
from hourglass.testing.fakes.bus import Faults, MemoryHub
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.testing.memory_nodes import start_agent, start_aggregator, stop_nodes
from hourglass.testing.memory_settings import operator_table_rows
from hourglass.testing.mock_http import MockHttp, MockSecret, mock_egress
from hourglass.testing.network_actions import ADMIN, DEFAULT_OPERATOR_SET, NetworkActions
from hourglass.testing.stub_chain import ChainSpecs, MockChain, build_mock_chains
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    ChainId,
    OperatorSetId,
    WorkflowId,
)

WEIGHTS = (400, 250, 150, 120, 80)
NO_WORKFLOW = WorkflowId(bytes(WORD_BYTES))


@dataclass(slots=True)
class MemoryNetwork(NetworkActions):
    """A running in-memory network, as yielded by `memory_network`.

    `agents` and `aggregators` hold the nodes' asyncio tasks. Cancel a task to stop that node.

    A method that waits raises TimeoutError at once if a handler keeps failing on too many operators for a quorum. The
    error's `__cause__` is the handler's exception.

    Every method raises TypeError for an argument of the wrong kind, such as a phase's name, and ValueError for a phase
    that the execution lacks.
    """


@asynccontextmanager
async def memory_network(
    workflow: Workflow,
    weights: Sequence[int] = WEIGHTS,
    aggregators: int = 1,
    others: Mapping[int, Workflow] | None = None,
    faults: Faults | None = None,
    seed: int = 0,
    stakes: Mapping[int, Sequence[int]] | None = None,
    ecdsa_sets: Collection[int] = (),
    tasks: bool = False,
    collector: str | None = None,
    consumers: Mapping[Address | str, ConsumerCallback] | None = None,
    chain: MockContracts | None = None,
    http: MockHttp | None = None,
    secrets: Mapping[str, str | MockSecret] | None = None,
    chains: ChainSpecs | None = None,
) -> AsyncIterator[MemoryNetwork]:
    """Run a workflow on an in-memory network for the duration of an `async with` block.

        async with memory_network(oracle) as network:
            execution = await network.execute(b"ETH/USD")
            assert await network.result(execution, agree) == 4998

    Args:
        workflow: The workflow to register and serve.
        weights: One stake weight per operator, used in every operator set. The default is scaled up to meet the
            phases' `required_stake`.
        aggregators: The number of aggregators.
        others: Replacement workflows by operator index. Use them to simulate faulty operators.
        faults: The probabilities with which the bus drops, duplicates and delays messages.
        seed: The random seed for the bus's faults.
        stakes: Weights that override `weights`, by operator set number. A weight of 0 excludes an operator from the
            set.
        ecdsa_sets: The numbers of the operator sets that sign with ECDSA instead of BN254.
        tasks: Whether nodes also serve TaskMailbox tasks with the `@workflow.task` handler. Always enabled for a
            workflow without phases, whose tasks run on operator set 1.
        collector: The OTLP/HTTP endpoint to which every node sends traces.
        consumers: Functions that mock the `deliver_to` contracts, by address. Each function is called once per result,
            and retried if it raises. Its exceptions are logged, kept in `consumer_errors`, and shown with any failure
            inside the block. Consumers without a function accept every result. The function of a `watch`'s
            forwarder stands in for all targets, and is called once per `Action`.
        chain: Mock contracts that handlers read through `ctx.chain`, in the format of
            `hourglass.testing.contract_answers`. Their events are emitted just before the network starts. A
            forwarder's calls fail if the mock of a token's `transfer`, `transferFrom` or `approve` returns False or
            raises.
        http: Mocks the servers behind `ctx.http`: a function from `httpx.Request` to `httpx.Response`, or an httpx
            transport. Only the workflow's declared hosts are reachable.
        secrets: The values of the workflow's secrets by name, each a string or a `MockSecret`.
        chains: Mock contracts of the workflow's `chains` by chain ID, each in the format of `chain`. These chains have
            one block per second, and follow the source chain's clock.

    Yields:
        The running network.

    Raises:
        ValueError: An argument refers to an unknown operator, operator set, consumer or secret.
        TypeError: An argument is of the wrong kind.
    """
    _check_kinds(workflow, weights, aggregators, others or {}, faults, ecdsa_sets)
    tasks = tasks or workflow.has_only_tasks
    operator_accounts = [new_account() for _ in weights]
    submitters = [new_account() for _ in range(aggregators)]
    settings = StateMachineSettings(
        ChainId(31_337), Address(b"\xaa" * 20), Address(b"\xbb" * 20), ADMIN.address
    )
    ledger = Ledger(settings, tuple(submitter.address for submitter in submitters))
    sets = _stakes_by_set(workflow, settings.avs, weights, stakes or {})
    _validate_overrides(
        len(weights),
        {operator_set.number: members for operator_set, members in sets.items()},
        stakes or {},
        others or {},
    )
    keys = _publish_tables(ledger, operator_accounts, sets, ecdsa_sets)
    _deploy_mock_contracts(ledger, chain or {})
    endpoint = MemoryChain(ledger)
    workflow_id = NO_WORKFLOW
    consumer_errors = list[Exception]()
    if not workflow.has_only_tasks:
        ledger.code.update(build_mock_consumers(workflow, consumers or {}, consumer_errors))
        deploy_forwarders(ledger, ADMIN.address, workflow.compile())
        workflow_id = await _register_workflow(workflow, endpoint)
    hub = MemoryHub(Random(seed), faults or Faults())
    operators = tuple(account.address for account in operator_accounts)
    network = MemoryNetwork(
        ledger, hub, endpoint, workflow_id, operators, collector=collector, _workflow=workflow
    )
    network.consumer_errors = consumer_errors
    network.other_chains = {
        chain_id: OtherChain(MockChain(contracts, ledger, ledger.head.timestamp))
        for chain_id, contracts in build_mock_chains(chains, workflow.chains).items()
    }
    async with AsyncExitStack() as stack:
        stack.enter_context(noting_consumer_errors(consumer_errors))
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hourglass-")))
        stack.push_async_callback(stop_nodes, network)
        for index, signing_keys in enumerate(keys):
            signer = Signer(stack.enter_context(Journal.open(folder / f"journal-{index}")), signing_keys)
            # The keys are new, so the empty journal cannot be missing a signature.
            signer.record_heartbeat(ledger.head.timestamp)
            network._signers.append(signer)
            served = (others or {}).get(index, workflow)
            own_sets = (*signing_keys.bls, *signing_keys.ecdsa)
            egress = mock_egress(workflow.permissions, http, secrets)
            network.agents.append(
                start_agent(network, own_sets, signer, served, tasks, egress, network._listeners)
            )
        network._aggregator_starts = [
            partial(start_aggregator, network, account, tasks) for account in submitters
        ]
        network.aggregators = [start() for start in network._aggregator_starts]
        yield network


def _stakes_by_set(
    workflow: Workflow, avs: Address, weights: Sequence[int], stakes: Mapping[int, Sequence[int]]
) -> dict[OperatorSetId, Sequence[int]]:
    """Return each operator's stake in every operator set that the workflow uses, in the order of the sets."""
    used_sets = {OperatorSetId(avs, DEFAULT_OPERATOR_SET)}
    if not workflow.has_only_tasks:
        phases = workflow.compile().phases
        used_sets = {OperatorSetId(phase.options.avs or avs, phase.operator_set_id) for phase in phases}
        if weights is WEIGHTS:
            weights = scale_stakes(WEIGHTS, max(phase.required_stake for phase in phases))
    return {operator_set: stakes.get(operator_set.number, weights) for operator_set in sorted(used_sets)}


def _publish_tables(
    ledger: Ledger,
    accounts: Sequence[Account],
    sets: Mapping[OperatorSetId, Sequence[int]],
    ecdsa_sets: Collection[int],
) -> list[OperatorKeys]:
    """Give each operator keys for the sets in which it has stake, publish the sets' tables, and return the keys."""
    keys = []
    for index, account in enumerate(accounts):
        own_sets = [operator_set for operator_set, members in sets.items() if members[index]]
        keys.append(operator_keys(account, own_sets, ecdsa_sets))
    for operator_set, members in sets.items():
        ledger.publish_table(operator_set, operator_table_rows(operator_set, members, keys))
    return keys


def _deploy_mock_contracts(ledger: Ledger, specs: MockContracts) -> None:
    """Put the mock contracts on the ledger, and emit their events."""
    mock_contracts = build_mock_contracts(specs)
    ledger.contracts = mock_contracts
    for contract in mock_contracts.values():
        for log in contract.at(ledger.head.number).logs:
            ledger.emit_log(contract.address, log.topics, log.data)


async def _register_workflow(workflow: Workflow, chain: MemoryChain) -> WorkflowId:
    sender = TransactionSender(chain, ADMIN)
    definition = workflow.compile()
    registered = (await register(sender, definition)).event.workflow_id
    if definition.consumers:
        await set_consumers(sender, MemoryDeliveries(chain), registered, definition)
    return registered


def _check_kinds(
    workflow: Workflow,
    weights: Sequence[int],
    aggregators: int,
    others: Mapping[int, Workflow],
    faults: Faults | None,
    ecdsa_sets: Collection[int],
) -> None:
    require_kind("workflow", workflow, Workflow, "a `Workflow`")
    require_kind("weights", weights, Collection, "a list with one stake per operator")
    for weight in weights:
        require_kind("weights", weight, int, "a list of integers")
    require_kind("aggregators", aggregators, int, "the number of aggregators")
    require_kind("others", others, Mapping, "a dict of workflows by operator index")
    for other in others.values():
        require_kind("others", other, Workflow, "a dict of workflows")
    require_kind("faults", faults, Faults | None, "a `Faults`")
    require_kind("ecdsa_sets", ecdsa_sets, Collection, "a list of operator set numbers")
    for number in ecdsa_sets:
        require_kind("ecdsa_sets", number, int, "a list of operator set numbers")


def _validate_overrides(
    operators: int,
    sets: Mapping[int, Sequence[int]],
    stakes: Mapping[int, Sequence[int]],
    others: Mapping[int, Workflow],
) -> None:
    """Check that the test's options refer only to existing operator sets and operators. An unnoticed typo could make
    the test pass for the wrong reason.
    """
    for number, members in stakes.items():
        if number not in sets:
            raise ValueError(f"`stakes` contains operator set {number}, but the workflow uses {sorted(sets)}")
        if len(members) != operators:
            raise ValueError(f"`stakes` of set {number} has {len(members)} weights for {operators} operators")
    for index in range(operators):
        if not any(members[index] for members in sets.values()):
            raise ValueError(f"operator {index} has no stake in any operator set of the workflow: remove it")
    for index in others:
        if not 0 <= index < operators:
            raise ValueError(
                f"`others` contains operator {index}, but operators are numbered 0 to {operators - 1}"
            )
