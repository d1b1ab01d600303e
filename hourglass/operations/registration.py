"""Registers a workflow definition on-chain, unless it is already the latest version."""

from dataclasses import dataclass, replace

from hourglass.certificate.digests import definition_hash
from hourglass.certificate.operator_set_checks import check_table_lifetimes
from hourglass.chain.calls import RegisterWorkflow
from hourglass.chain.contracts.registration import register as register_next
from hourglass.chain.contracts.registration import require_hash_storage, sync_hash_only_phases
from hourglass.chain.encoding.calldata import encode_calldata
from hourglass.chain.fees.vault import FeeVault, Price
from hourglass.chain.tables.operator_sets import table_limits
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.consumers import (
    deliveries_client_or_none,
    reports_client_or_none,
    set_consumers,
    set_remote_consumers,
)
from hourglass.operations.aggregator_features import check_aggregators
from hourglass.operations.consumer_lookup import find_unlisted_destinations
from hourglass.operations.fees import approve_fee, check_fee_limit
from hourglass.operations.payer import Payer
from hourglass.operations.policies.admission import admit
from hourglass.operations.review.network_checks import operator_sets_of
from hourglass.operations.review.timing_checks import check_timeouts
from hourglass.operations.schedules.sponsoring import sponsor_deliveries
from hourglass.project.contract_addresses import check_addresses_match_chain
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.execution.events import WorkflowRegistered
from hourglass.workflow.identifiers import Address, WorkflowId
from hourglass.workflow.release import release_of
from hourglass.workflow.review.definition_warnings import Severity
from hourglass.workflow.streams.series import alarm_plan_of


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
    payer: Payer,
    definition: WorkflowDefinition,
    *,
    trigger_sources: tuple[Address, ...] = (),
    max_fee: str | None = None,
    again: bool = False,
    drop_release: bool = False,
    policy_timeout_s: float | None = None,
    search_destinations: bool = False,
) -> Registration:
    """Register a definition unless it is already the latest version, and make the version's consumers match it.

    Args:
        payer: The creator.
        definition: The definition, with its consumers on all chains.
        trigger_sources: The addresses that may trigger conditional phases.
        max_fee: The maximum fee, in ether or whole tokens.
        again: Register a new version even if nothing has changed.
        drop_release: Allow a definition without a release to replace a released version. Schedules switch to a new
            version at once, and operators that have only the release could not run that version.
        policy_timeout_s: If set, first propose the definition to its consumers' trust policies, and wait this long
            for its admission.
        search_destinations: Also search the chain's events for destination chains with a consumer to remove. By
            default, only the network's `chains` are checked.

    Raises:
        AdmissionPendingError: A trust policy's delay ends after `policy_timeout_s`.
        ConfigError: The fee exceeds `max_fee` (FEE_NOT_MET), the contract is too old (CONTRACT_OUTDATED), the network
            lacks a contract, has too old an aggregator or has tables that expire too soon for a stream with `until`
            (INVALID_CONFIG), `drop_release` is needed (RELEASE_DIFFERS), or a policy rejects the definition
            (VERSION_NOT_TRUSTED).
        ChainError: An RPC request or a transaction failed.
    """
    chain = payer.chain
    sender = payer.sender
    deliveries = await deliveries_client_or_none(definition, chain, payer.network.chain)
    reports = await reports_client_or_none(definition, chain, payer.network.chain)
    consumers = b"".join(consumer.account for consumer in definition.consumers.values())
    registration = encode_calldata(chain.machine, RegisterWorkflow(definition, trigger_sources))
    check_addresses_match_chain(registration + consumers, chain.chain_id)
    await require_hash_storage(chain, definition)
    # A release was reviewed before it was announced.
    if not release_of(definition):
        confirmations = payer.network.chain.confirmations
        payer.progress.findings(await check_timeouts(chain, definition, confirmations), definition)
        await _check_tables(payer, definition)
    payer.progress.findings(await check_aggregators(payer.network, definition), definition)
    # All checks precede the proposal, which starts the retirement of the current definition.
    latest = await _replaceable_version(payer, definition, drop_release)
    if policy_timeout_s is not None:
        if latest is None or again or not is_already_registered(latest, definition, trigger_sources):
            await check_registration_fee(payer, max_fee)
        await admit(payer, definition, policy_timeout_s)
        latest = await _replaceable_version(payer, definition, drop_release)
    with payer.progress.step(f"Registering {definition.name}"):
        version: RegisteredWorkflow | WorkflowRegistered
        if (
            latest is not None
            and not again
            and is_already_registered(latest, definition, trigger_sources)
            and (gas_used := await sync_hash_only_phases(sender, latest.workflow_id, definition)) is not None
        ):
            version = latest
            is_new = False
            fee = ""
            destinations = [other.chain_id for other in payer.network.chains]
            if search_destinations:
                destinations += await find_unlisted_destinations(payer, latest.workflow_id)
        else:
            value_wei, fee = await _prepare_fee(payer, max_fee)
            registered = await register_next(sender, definition, trigger_sources, value_wei)
            version = registered.event
            is_new = True
            gas_used = registered.gas_used
            destinations = []
        gas_used += await set_consumers(sender, deliveries, version.workflow_id, definition)
        gas_used += await set_remote_consumers(sender, reports, version.workflow_id, definition, destinations)
        gas_used += await sponsor_deliveries(payer, definition)
    return Registration(version.workflow_id, version.version, version.definition_hash, is_new, gas_used, fee)


async def _check_tables(payer: Payer, definition: WorkflowDefinition) -> None:
    """Raise ConfigError if operator tables expire too soon for a stream with `until`.

    Other phases get only a warning, because earlier releases registered them.
    """
    sets = await operator_sets_of(payer.chain, definition)
    limits = {set_id: await table_limits(payer.chain, set_id) for set_id in dict.fromkeys(sets)}
    findings = check_table_lifetimes(definition, [limits[set_id] for set_id in sets])
    for finding in findings:
        if finding.phase is not None and alarm_plan_of(phase := definition.phases[finding.phase]):
            raise ConfigError(Reason.INVALID_CONFIG, f"Phase {phase.name!r}: {finding.text} ({finding.rule})")
    payer.progress.findings([replace(finding, severity=Severity.WARNING) for finding in findings], definition)


async def _replaceable_version(
    payer: Payer, definition: WorkflowDefinition, drop_release: bool
) -> RegisteredWorkflow | None:
    """Return the workflow's latest version. Raises ConfigError if the definition would drop its release unasked."""
    latest = await payer.chain.latest_workflow(payer.address, definition.name)
    if latest is not None and release_of(latest.definition) and not (release_of(definition) or drop_release):
        detail = (
            f"Version {latest.version} of {definition.name!r} is a release, and this definition has no code."
        )
        raise ConfigError(Reason.RELEASE_DIFFERS, detail)
    return latest


async def check_registration_fee(payer: Payer, max_fee: str | None) -> None:
    """Raise ConfigError if `max_fee` is malformed, or too low for a new version (FEE_NOT_MET)."""
    if max_fee is not None and (vault := await FeeVault.find(payer.chain)) is not None:
        await check_fee_limit(payer.chain, await _read_price(vault), max_fee)


async def _read_price(vault: FeeVault) -> Price:
    schedule = await vault.fee_schedule()
    return Price(schedule.token, schedule.workflow_fee)


async def _prepare_fee(payer: Payer, max_fee: str | None) -> tuple[int, str]:
    """Return the wei to send with a registration, and the fee as text."""
    if (vault := await FeeVault.find(payer.chain)) is None:
        return 0, ""
    price = await _read_price(vault)
    fee = await check_fee_limit(payer.chain, price, max_fee)
    if price.amount:
        payer.progress.fee(fee)
    return await approve_fee(payer.chain, payer.sender, price, vault.address), fee


def is_already_registered(
    latest: RegisteredWorkflow, definition: WorkflowDefinition, sources: tuple[Address, ...]
) -> bool:
    """Return True if the workflow's latest version already has the same definition, release and trigger sources."""
    has_same_hash = latest.definition_hash == definition_hash(definition)
    return has_same_hash and set(latest.authorized_triggers) == set(sources)
