"""Verifies the contracts that an invitation names on the destination chains of an AVS with its own tables.

A verifier's CREATE2 address commits to its creation code and arguments. The stake chain's verifiers are checked against
known builds, so a destination chain's verifier is genuine if it has the same address.
"""

from hourglass.avs.membership.invitation import Invitation, InvitedChain
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import identify_deployment
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.workflow.identifiers import Address, OperatorSetId

DELIVERIES = frozenset({"RemoteDeliveries", "GuardedRemoteDeliveries"})


def find_other_verifier(invitation: Invitation) -> str | None:
    """Return a sentence about the first destination chain whose own verifiers are not the source chain's, or None."""
    for chain in invitation.chains:
        for name in ("bn254_verifier", "ecdsa_verifier"):
            given = getattr(chain.contracts, name)
            expected = getattr(invitation.chain.contracts, name)
            if given != expected:
                return (
                    f"The invitation names {given or 'nothing'} as the AVS's own {name} on chain {chain.chain_id}, but "
                    f"{expected or 'nothing'} on chain {invitation.chain.chain_id}. An own verifier has the same "
                    "address on every chain."
                )
    return None


async def find_deliveries_flaw(invitation: Invitation, invited: InvitedChain, chain: EvmChain) -> str | None:
    """Return a sentence if a chain's deliveries contract trusts another verifier or AVS, or None. Raises ChainError."""
    source = invitation.chain
    if not invited.contracts.deliveries:
        return None
    address = Address.parse(invited.contracts.deliveries)
    name = f"The deliveries contract {address} on chain {invited.chain_id}"
    terms = await EvmRemoteDeliveries(chain, address).read_config()
    # Other code could return the right terms, and accept anything.
    if (build := await identify_deployment(chain, address)) is None or build.name not in DELIVERIES:
        return f"{name} is not a known build. It is either false, or from a newer release than this one."
    avs = Address.parse(invitation.avs)
    curves = {OperatorSetId(avs, entry.id): entry.curve for entry in invitation.operator_sets}
    if (curve := curves.get(terms.operator_set)) is None:
        return f"{name} trusts operator set {terms.operator_set}, which the invitation does not list."
    verifier = getattr(source.contracts, f"{curve}_verifier")
    if str(terms.verifier) != verifier:
        return f"{name} has {terms.verifier} as its verifier, not the AVS's {curve} verifier {verifier}."
    if (terms.source_chain, str(terms.reports)) != (source.chain_id, source.contracts.reports):
        return (
            f"{name} accepts reports of {terms.reports} on chain {terms.source_chain}, not of "
            f"{source.contracts.reports} on chain {source.chain_id}."
        )
    return None
