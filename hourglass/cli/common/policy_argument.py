"""Resolves an argument that names a trust policy."""

from hourglass.chain.client import EvmChain
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy, policy_at, policy_of
from hourglass.operations.policies.finding import project_policies
from hourglass.settings.usage_errors import unknown_name_error


async def require_policy(chain: EvmChain, text: str) -> TrustPolicy:
    """Return the policy at an address, or the policy of the consumer there. Raises ConfigError or ChainError."""
    address = project_policies(chain.chain_id).get(text) if not text.startswith("0x") else None
    address = address or parse_address_argument(text)
    policy = await policy_at(chain, address) or await policy_of(chain, address)
    if policy is None:
        raise unknown_name_error(
            f"On chain {chain.chain_id}, {address} is neither a trust policy nor a consumer with one. Check the "
            "address and --chain."
        )
    return policy
