"""Deploys stand-ins for EigenLayer's contracts: operator tables that their owner publishes, and a `TaskMailbox`."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Generic, TypeVar

from hourglass.avs.direct.transactions import call_contract, deploy_anew
from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate.digests import key_registration_digest
from hourglass.chain.calls import Receipt
from hourglass.chain.encoding.codec import load_contract
from hourglass.operations.payer import Payer
from hourglass.workflow.encoding.abi import encode as abi_encode
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BasisPoints, CurveType, OperatorSetId

TABLE = "OperatorTable"
ECDSA_TABLE = "EcdsaOperatorTable"
NO_STALENESS_LIMIT = 0
Key = TypeVar("Key")


MAILBOX = "TaskMailbox"
TWO_THIRDS = BasisPoints(6_667)
NONE, STAKE_PROPORTION_THRESHOLD = 0, 1
"""Values of the TaskMailbox's `ConsensusType` enum."""
HOOK = "FlatFeeHook"
NO_FEE = 0


@dataclass(frozen=True, slots=True)
class LocalTables:
    """The table contract of each curve."""

    bn254: Address
    ecdsa: Address


@dataclass(frozen=True, slots=True)
class TableMember(Generic[Key]):
    """An operator with its weight, and its BLS secret key or its ECDSA signer's address."""

    operator: Address
    weight: int
    key: Key


async def deploy_tables(payer: Payer) -> LocalTables:
    """Deploy both tables, with the payer as their owner. Raises ConfigError or ChainError."""
    owner = str(payer.address)
    return LocalTables(await deploy_anew(payer, TABLE, owner), await deploy_anew(payer, ECDSA_TABLE, owner))


async def publish_bn254_set(
    payer: Payer, tables: LocalTables, key: OperatorSetId, members: Sequence[TableMember[SecretKey]]
) -> None:
    """Publish a set that signs with BLS keys. Raises ConfigError or ChainError."""
    set_key = (str(key.avs), key.number)
    backend = default_backend()
    call = partial(call_contract, payer, TABLE, tables.bn254)
    await call("configureOperatorSet", set_key, NO_STALENESS_LIMIT)
    for member in members:
        key_data = member.key.public_key(backend).key_data
        digest = key_registration_digest(tables.bn254, payer.chain.chain_id, member.operator, key, key_data)
        proof = sign(member.key, digest, backend).to_bytes()
        await call("registerOperator", set_key, str(member.operator), key_data, proof, [member.weight])
    await call("publishTable", set_key)


async def publish_ecdsa_set(
    payer: Payer, tables: LocalTables, key: OperatorSetId, members: Sequence[TableMember[Address]]
) -> None:
    """Publish a set that signs with ECDSA keys. Raises ConfigError or ChainError."""
    set_key = str(key.avs), key.number
    call = partial(call_contract, payer, ECDSA_TABLE, tables.ecdsa)
    await call("configureOperatorSet", set_key, NO_STALENESS_LIMIT)
    rows = [(str(member.operator), str(member.key), [member.weight]) for member in members]
    await call("publishTable", set_key, rows)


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
    mailbox = await deploy_anew(payer, MAILBOX, str(tables.bn254), str(tables.ecdsa))
    owner = str(payer.address)
    await call_contract(payer, MAILBOX, mailbox, "initialize", owner, NO_FEE, owner)
    await configure_tasks(payer, mailbox, key, terms)
    return mailbox


async def configure_tasks(payer: Payer, mailbox: Address, key: OperatorSetId, terms: TaskTerms) -> None:
    """Set an operator set's task configuration, with a new hook that charges no fee. Raises as `deploy_anew` does."""
    hook = await deploy_anew(payer, HOOK, NO_FEE)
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
