"""Stores a workflow's definition on-chain, unless it is there already."""

from collections.abc import Iterable
from dataclasses import dataclass

from hourglass.certificate.digests import definition_hash
from hourglass.chain.calldata import calldata
from hourglass.chain.calls import RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.fees.vault import FeeVault, Price
from hourglass.chain.registration import match_storage, require_hash_storage
from hourglass.chain.registration import register as register_next
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.client.paying import Tell, ignore_fee, pay
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumers import name_consumers
from hourglass.extensions.delivery.contracts.remote_consumers import name_remote_consumers
from hourglass.extensions.delivery.contracts.reports import EvmReports
from hourglass.project.contract_addresses import require_own_chain
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.events import WorkflowRegistered
from hourglass.workflow.identifiers import Address, WorkflowId


@dataclass(frozen=True, slots=True)
class Registration:
    """A workflow as it stands on-chain."""

    workflow_id: WorkflowId
    version: int
    definition_hash: bytes
    is_new: bool
    """False: this definition was the newest version already."""
    gas_used: int
    fee: str = ""
    """The fee with its currency; empty where there is no fee vault."""


async def register(
    chain: EvmChain,
    sender: TransactionSender,
    definition: WorkflowDefinition,
    trigger_sources: tuple[Address, ...] = (),
    max_fee: str | None = None,
    again: bool = False,
    tell: Tell = ignore_fee,
    deliveries: EvmDeliveries | None = None,
    reports: EvmReports | None = None,
    other_chains: Iterable[int] = (),
) -> Registration:
    """Make it the newest version of its name, if it is not; with `again` in any case. Pays the fee vault's price.

    `deliveries`, `reports`: where the consumers that the definition names are told to, on this chain and on others.
    `other_chains`: those whose consumers are removed if the definition names none. Raises ConfigError(FEE_NOT_MET)
    above `max_fee`, ConfigError(CONTRACT_OUTDATED), ConfigError(INVALID_CONFIG) for consumers without the contract, and
    ChainError.
    """
    if definition.consumers and deliveries is None:
        detail = f"Results of {definition.name!r} are to be delivered: name the contract Deliveries."
        raise ConfigError(Reason.INVALID_CONFIG, detail)
    if definition.remote_consumers and reports is None:
        detail = (
            f"Results of {definition.name!r} are to be delivered on another chain: name the contract Reports."
        )
        raise ConfigError(Reason.INVALID_CONFIG, detail)
    consumers = b"".join(one.account for one in definition.consumers.values())
    registration = calldata(chain.machine, RegisterWorkflow(definition, trigger_sources))
    require_own_chain(registration + consumers, chain.chain_id)
    await require_hash_storage(chain, definition)
    newest = await chain.latest_workflow(sender.account.address, definition.name)
    if newest is not None and not again and _is_same(newest, definition, trigger_sources):
        gas_used = await match_storage(sender, newest.workflow_id, definition)
        if gas_used is not None:
            gas_used += await name_consumers(sender, deliveries, newest.workflow_id, definition)
            gas_used += await name_remote_consumers(
                sender, reports, newest.workflow_id, definition, other_chains
            )
            return _registration(newest, False, gas_used)
    vault, value_wei, fee = await FeeVault.find(chain), 0, ""
    if vault is not None:
        schedule = await vault.schedule()
        price = Price(schedule.token, schedule.workflow_fee)
        value_wei, fee = await pay(chain, sender, vault, price, max_fee, tell)
    made = await register_next(sender, definition, trigger_sources, value_wei)
    named = await name_consumers(sender, deliveries, made.event.workflow_id, definition)
    named += await name_remote_consumers(sender, reports, made.event.workflow_id, definition)
    return _registration(made.event, True, made.gas_used + named, fee)


def _is_same(
    newest: RegisteredWorkflow, definition: WorkflowDefinition, sources: tuple[Address, ...]
) -> bool:
    is_defined_so = newest.definition_hash == definition_hash(definition)
    return is_defined_so and set(newest.authorized_triggers) == set(sources)


def _registration(
    found: RegisteredWorkflow | WorkflowRegistered, is_new: bool, gas_used: int, fee: str = ""
) -> Registration:
    return Registration(found.workflow_id, found.version, found.definition_hash, is_new, gas_used, fee)
