"""The invitation: the public facts from which each party of an AVS derives its own settings.

It has no field for a key or an RPC URL, because RPC URLs often contain API keys.
"""

from typing import Literal

from pydantic import Field, field_validator

from hourglass.avs.config import MAX_AGGREGATORS, Contracts, OperatorSetConfig
from hourglass.avs.deployment import AvsDeployment, AvsSite
from hourglass.avs.networks import EigenLayerAddresses
from hourglass.avs.values import AddressList, ApiUrl, BusUrl, Name, NonZeroAddress
from hourglass.settings.types import StrictModel

MAX_CA_BYTES = 65_536


class InvitedChain(StrictModel):
    """The contracts on one chain."""

    chain_id: int = Field(gt=0)
    contracts: Contracts
    eigenlayer: EigenLayerAddresses


class InvitedBus(StrictModel):
    """The message bus."""

    url: BusUrl
    ca_certificate: str | None = Field(default=None, max_length=MAX_CA_BYTES)
    """The PEM certificate of the authority that signed the server's certificate."""

    @field_validator("ca_certificate")
    @classmethod
    def _require_only_certificates(cls, text: str | None) -> str | None:
        if text is not None and not 0 < text.count("-----BEGIN CERTIFICATE-----") == text.count("-----BEGIN"):
            raise ValueError("expected PEM certificates and no private key")
        return text


class Invitation(StrictModel):
    """The contents of `invitation.yaml`."""

    format: Literal[1] = 1
    name: Name
    avs: NonZeroAddress
    """The AVS's address in EigenLayer."""
    chain: InvitedChain
    """The chain of the state machine."""
    stake_chain: InvitedChain
    """The chain on which operators register. It may be the same as `chain`."""
    chains: tuple[InvitedChain, ...] = ()
    """Destination chains."""
    confirmations: int = Field(ge=0)
    """The recommended value of `chain.confirmations`."""
    operator_sets: tuple[OperatorSetConfig, ...]
    creators: AddressList = ()
    """The accounts that may register workflows and publish releases."""
    aggregator_urls: dict[NonZeroAddress, ApiUrl] = Field(default={}, max_length=MAX_AGGREGATORS)
    """The URLs of the aggregators' status APIs, by account."""
    bus: InvitedBus | None = None


def build_invitation(deployment: AvsDeployment, ca_certificate: str | None = None) -> Invitation:
    """Describe a deployment for its parties. Raises ValueError if `ca_certificate` holds anything but certificates."""
    config = deployment.config
    return Invitation(
        name=config.name,
        avs=str(deployment.avs),
        chain=_describe(deployment.source),
        stake_chain=_describe(deployment.stake),
        chains=tuple(map(_describe, deployment.destinations)),
        confirmations=config.chain.confirmations,
        operator_sets=config.operator_sets,
        creators=config.creators,
        aggregator_urls=config.aggregator_urls,
        bus=InvitedBus(url=config.bus.url, ca_certificate=ca_certificate) if config.bus else None,
    )


def _describe(site: AvsSite) -> InvitedChain:
    # Operators read the slasher and the judge from EigenLayer, which the AVS cannot misquote.
    contracts = site.contracts.model_copy(update={"slasher": None, "judge": None})
    return InvitedChain(
        chain_id=site.chain_id, contracts=contracts, eigenlayer=site.config.eigenlayer_addresses
    )
