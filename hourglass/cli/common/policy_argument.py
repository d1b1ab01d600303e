"""Resolves an argument that names a trust policy."""

from hourglass.chain.client import EvmChain
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.policies.finding import project_policies, require_policy_at
from hourglass.workflow.identifiers import Address


async def require_policy(chain: EvmChain, text: str) -> TrustPolicy:
    """Return the policy at an address, or the policy of the consumer there. Raises ConfigError or ChainError."""
    return await require_policy_at(chain, parse_policy(chain.chain_id, text))


def parse_policy(chain_id: int, text: str) -> Address:
    """Parse an address, or the name of one of the project's policies. Raises ConfigError."""
    address = None if text.startswith("0x") else project_policies(chain_id).get(text)
    return address or parse_address_argument(text)
