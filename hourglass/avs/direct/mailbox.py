"""Deploys and configures a `TaskMailbox`, and creates tasks in it."""

from dataclasses import dataclass

from hourglass.avs.direct.local_tables import LocalTables
from hourglass.avs.direct.transactions import call_contract, deploy_new_instance
from hourglass.chain.calls import Receipt
from hourglass.chain.encoding.codec import load_contract
from hourglass.operations.payer import Payer
from hourglass.workflow.encoding.abi import encode as abi_encode
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BasisPoints, CurveType, OperatorSetId

MAILBOX = "TaskMailbox"
TWO_THIRDS = BasisPoints(6_667)
NONE = 0
"""The TaskMailbox's `ConsensusType` that checks no threshold."""
STAKE_PROPORTION_THRESHOLD = 1
"""The TaskMailbox's `ConsensusType` that requires a share of the stake."""
HOOK = "FlatFeeHook"
NO_FEE = 0


@dataclass(frozen=True, slots=True)
class TaskTerms:
    """The TaskMailbox configuration of an operator set."""

    sla_s: int = 120
    threshold: BasisPoints | None = TWO_THIRDS
    """The share of stake that must sign. None accepts any valid certificate."""
    curve: CurveType = CurveType.BN254
    fee: int = 0
    """The price of a task, in units of the fee token."""
    fee_token: Address = ZERO_ADDRESS
    fee_collector: Address = ZERO_ADDRESS

    def as_tuple(self, hook: Address) -> tuple[object, ...]:
        """The contract's struct `ExecutorOperatorSetTaskConfig`."""
        if self.threshold is None:
            consensus: tuple[int, bytes] = (NONE, b"")
        else:
            consensus = (STAKE_PROPORTION_THRESHOLD, abi_encode(["uint16"], [self.threshold]))
        addresses = (str(self.fee_token), int(self.curve), str(self.fee_collector))
        return (str(hook), self.sla_s, *addresses, consensus, b"")


async def deploy_local_mailbox(
    payer: Payer, tables: LocalTables, key: OperatorSetId, terms: TaskTerms
) -> Address:
    """Deploy a mailbox that uses local operator tables, and configure a set in it. Raises ConfigError or ChainError."""
    mailbox = await deploy_new_instance(payer, MAILBOX, str(tables.bn254), str(tables.ecdsa))
    owner = str(payer.address)
    await call_contract(payer, MAILBOX, mailbox, "initialize", owner, NO_FEE, owner)
    await configure_tasks(payer, mailbox, key, terms)
    return mailbox


async def configure_tasks(payer: Payer, mailbox: Address, key: OperatorSetId, terms: TaskTerms) -> None:
    """Set an operator set's task configuration, with a new hook that charges no fee.

    Raises ConfigError or ChainError.
    """
    hook = await deploy_new_instance(payer, HOOK, NO_FEE)
    set_key = (str(key.avs), key.number)
    await call_contract(
        payer, MAILBOX, mailbox, "setExecutorOperatorSetTaskConfig", set_key, terms.as_tuple(hook)
    )


async def read_hook_and_sla(payer: Payer, mailbox: Address, key: OperatorSetId) -> tuple[Address, int]:
    """Return a set's task hook and its SLA in seconds, or zeros if it has no configuration. Raises ChainError."""
    ((hook, sla_s, *_),) = await payer.chain.view(
        load_contract(MAILBOX), mailbox, "getExecutorOperatorSetTaskConfig", (str(key.avs), key.number)
    )
    return hook, sla_s


async def submit_task(payer: Payer, mailbox: Address, key: OperatorSetId, payload: bytes) -> Receipt:
    """Create a task for an operator set, with the payer as the recipient of a refund. Raises ChainError."""
    task = str(payer.address), (str(key.avs), key.number), payload
    return await call_contract(payer, MAILBOX, mailbox, "createTask", task)
