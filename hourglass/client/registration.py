"""Registers a workflow definition on-chain, unless it is already the latest version."""

from collections.abc import Iterable
from dataclasses import dataclass

from hourglass.certificate.digests import definition_hash
from hourglass.chain.calldata import encode_calldata
from hourglass.chain.calls import RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.fees.vault import FeeVault, Price
from hourglass.chain.registration import register as register_next
from hourglass.chain.registration import require_hash_storage, sync_hash_only_phases
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumers import set_consumers
from hourglass.extensions.delivery.contracts.remote_consumers import set_remote_consumers
from hourglass.extensions.delivery.contracts.reports import EvmReports
from hourglass.operations.fees import FeeCallback, ignore_fee, prepare_fee_payment
from hourglass.project.contract_addresses import check_addresses_match_chain
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.events import WorkflowRegistered
from hourglass.workflow.identifiers import Address, WorkflowId
from hourglass.workflow.release import release_of


@dataclass(frozen=True, slots=True)
class Registration:
    """The outcome of `Client.register`.

    Attributes:
        workflow_id: The 32-byte ID of this version of the workflow.
        version: The version number among the creator's workflows with this name.
        definition_hash: The hash of the registered definition.
        gas_used: The gas used by the transactions that registered and configured the workflow.
    """

    workflow_id: WorkflowId
    version: int
    definition_hash: bytes
    is_new: bool
    """True if a new version was created. False if the definition was already the latest version."""
    gas_used: int
    fee: str = ""
    """The fee paid, with its currency. Empty if no version was created or the network has no fee vault."""


async def register(
    chain: EvmChain,
    sender: TransactionSender,
    definition: WorkflowDefinition,
    trigger_sources: tuple[Address, ...] = (),
    max_fee: str | None = None,
    again: bool = False,
    tell: FeeCallback = ignore_fee,
    deliveries: EvmDeliveries | None = None,
    reports: EvmReports | None = None,
    other_chains: Iterable[int] = (),
    drop_release: bool = False,
) -> Registration:
    """Register a workflow definition and pay the fee.

    If the definition is already the latest version, a new version is registered only with `again`.

    Consumers on the source chain are set in the `deliveries` contract. Consumers on destination chains are set in the
    `reports` contract. On the chains in `other_chains`, consumers that the definition no longer lists are removed.

    If the latest version runs a release, a definition without a release needs `drop_release`. Schedules switch to a new
    version at once, and operators that have only the release could not run that version.

    Raises:
        ConfigError: The fee exceeds `max_fee` (FEE_NOT_MET), or the contract is too old (CONTRACT_OUTDATED). Also
            raised if consumers need a missing `deliveries` or `reports` (INVALID_CONFIG), or if `drop_release` is
            needed (RELEASE_DIFFERS).
        ChainError: An RPC request or a transaction failed.
    """
    if definition.consumers and deliveries is None:
        detail = f"{definition.name!r} has consumer contracts: set the address of the Deliveries contract."
        raise ConfigError(Reason.INVALID_CONFIG, detail)
    if definition.remote_consumers and reports is None:
        detail = (
            f"{definition.name!r} has consumers on another chain: set the address of the Reports contract."
        )
        raise ConfigError(Reason.INVALID_CONFIG, detail)
    consumers = b"".join(consumer.account for consumer in definition.consumers.values())
    registration = encode_calldata(chain.machine, RegisterWorkflow(definition, trigger_sources))
    check_addresses_match_chain(registration + consumers, chain.chain_id)
    await require_hash_storage(chain, definition)
    latest = await chain.latest_workflow(sender.account.address, definition.name)
    if latest is not None and release_of(latest.definition) and not (release_of(definition) or drop_release):
        detail = (
            f"Version {latest.version} of {definition.name!r} is a release, and this definition has no code."
        )
        raise ConfigError(Reason.RELEASE_DIFFERS, detail)
    if latest is not None and not again and is_already_registered(latest, definition, trigger_sources):
        gas_used = await sync_hash_only_phases(sender, latest.workflow_id, definition)
        if gas_used is not None:
            gas_used += await set_consumers(sender, deliveries, latest.workflow_id, definition)
            gas_used += await set_remote_consumers(
                sender, reports, latest.workflow_id, definition, other_chains
            )
            return _build_registration(latest, False, gas_used)
    vault, value_wei, fee = await FeeVault.find(chain), 0, ""
    if vault is not None:
        schedule = await vault.fee_schedule()
        price = Price(schedule.token, schedule.workflow_fee)
        value_wei, fee = await prepare_fee_payment(chain, sender, vault, price, max_fee, tell)
    registered = await register_next(sender, definition, trigger_sources, value_wei)
    consumer_gas = await set_consumers(sender, deliveries, registered.event.workflow_id, definition)
    consumer_gas += await set_remote_consumers(sender, reports, registered.event.workflow_id, definition)
    return _build_registration(registered.event, True, registered.gas_used + consumer_gas, fee)


def is_already_registered(
    latest: RegisteredWorkflow, definition: WorkflowDefinition, sources: tuple[Address, ...]
) -> bool:
    """Return True if the workflow's latest version already has the same definition, release and trigger sources."""
    has_same_hash = latest.definition_hash == definition_hash(definition)
    return has_same_hash and set(latest.authorized_triggers) == set(sources)


def _build_registration(
    workflow: RegisteredWorkflow | WorkflowRegistered, is_new: bool, gas_used: int, fee: str = ""
) -> Registration:
    return Registration(
        workflow.workflow_id, workflow.version, workflow.definition_hash, is_new, gas_used, fee
    )
