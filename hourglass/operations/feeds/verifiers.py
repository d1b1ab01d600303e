"""Finds the certificate verifier that a contract on any chain will trust."""

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address


async def find_verifier(chain: EvmChain, avs: Address, number: int) -> tuple[Address, bool]:
    """Find the certificate verifier that holds the operator set's tables.

    Returns the verifier's address and True if the set uses ECDSA keys. Raises ConfigError if the set has no table.
    """
    for function, is_ecdsa in (("verifier", False), ("ecdsaVerifier", True)):
        (verifier,) = await chain.read(function)
        if verifier == ZERO_ADDRESS:
            continue
        (latest_timestamp,) = await chain.view(
            load_contract("OperatorTable"), verifier, "latestReferenceTimestamp", (str(avs), number)
        )
        if latest_timestamp:
            return verifier, is_ecdsa
    raise invalid_config_error(
        f"Operator set {number} of {avs} has no stake table on chain {chain.chain_id}."
    )


async def require_verifier(chain: EvmChain, verifier: Address) -> None:
    """Raise ConfigError(INVALID_CONFIG) if no verifier contract is deployed at this address."""
    if not await chain.has_code(verifier):
        raise invalid_config_error(
            f"Chain {chain.chain_id} has no verifier at {verifier}. An AVS's own tables exist only on the chains "
            "of its AVS file, and EigenLayer's only on the chains to which it transports them."
        )
