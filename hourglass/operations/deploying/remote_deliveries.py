"""Deploys the contract that delivers results on a destination chain."""

from dataclasses import dataclass

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.extensions.delivery.contracts.reports_port import RemoteLimits
from hourglass.operations.deploying.extensions import ExtensionDeployment
from hourglass.operations.feeds.limits import avs_table_age, choose_min_stake, parse_table_age
from hourglass.operations.feeds.verifiers import find_verifier, require_verifier
from hourglass.operations.payer import Payer
from hourglass.operations.progress import Progress
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, OperatorSetId


@dataclass(frozen=True, slots=True)
class RemoteTrust:
    """The immutable terms on which a `RemoteDeliveries` contract accepts reports."""

    source_chain_id: int
    reports: Address
    verifier: Address
    is_ecdsa: bool
    operator_set: OperatorSetId
    threshold_bps: int
    limits: RemoteLimits


async def choose_remote_trust(
    source: EvmChain,
    reports: Address,
    key: OperatorSetId,
    threshold_bps: int,
    min_stake: int | None,
    max_table_age: str,
    progress: Progress,
) -> RemoteTrust:
    """Check the terms against the operator set, and warn if they delay deliveries. Raises ConfigError or ChainError."""
    verifier, is_ecdsa = await find_verifier(source, key.avs, key.number)
    state = await operator_set_state(source, key, with_members=False)
    limits = RemoteLimits(choose_min_stake(min_stake, state), parse_table_age(max_table_age))
    if (await source.head()).timestamp > (state.reference_timestamp or 0) + limits.max_table_age_s:
        progress.warn(
            "The latest operator table is older than --max-table-age. Results cannot be delivered until the "
            "chain has a newer table."
        )
    if limits.max_table_age_s < (avs_age_s := avs_table_age(state)):
        progress.warn(
            f"If a table is missed, deliveries stop before the AVS does. `--max-table-age {avs_age_s}s` matches it."
        )
    return RemoteTrust(source.chain_id, reports, verifier, is_ecdsa, key, threshold_bps, limits)


async def deploy_remote_deliveries(payer: Payer, trust: RemoteTrust, rpc_url: str) -> ExtensionDeployment:
    """Deploy `RemoteDeliveries` on the payer's chain, whose endpoint is `rpc_url`.

    Raises ConfigError if that is the source chain or lacks the verifier. Raises ChainError.
    """
    if payer.chain.chain_id == trust.source_chain_id:
        raise invalid_config_error(
            f"{mask_url(rpc_url)} serves the state machine's own chain, {trust.source_chain_id}. Pass an RPC "
            "endpoint of the destination chain."
        )
    await require_verifier(payer.chain, trust.verifier)
    key = trust.operator_set
    quorum = str(trust.verifier), trust.is_ecdsa, (str(key.avs), key.number), trust.threshold_bps
    code = load_contract("RemoteDeliveriesWithLimits").encode_creation_code(
        trust.source_chain_id, str(trust.reports), *quorum, tuple(trust.limits)
    )
    return ExtensionDeployment(*await payer.deploy("RemoteDeliveries", code))
