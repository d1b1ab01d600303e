"""The addresses of EigenLayer's contracts on Ethereum, Base and their Sepolia test networks.

The core contracts and the verifiers come from the README of Layr-Labs/eigenlayer-contracts at commit f84a5151, of
1 May 2026. The table calculators come from `ponos/pkg/config/config.go` of Layr-Labs/hourglass-monorepo, as of
October 2025. Do not take them from Layr-Labs/devkit-cli, whose defaults for Sepolia are obsolete.
"""

from hourglass.chain.config import ChainConfig
from hourglass.chain.tables.eigenlayer import CORE_CONTRACTS, MAINNET, SEPOLIA
from hourglass.settings.types import ChecksummedAddress, StrictModel

BASE = 8_453
BASE_SEPOLIA = 84_532
OP_MAINNET = 10
OP_SEPOLIA = 11_155_420
CHAIN_IDS = {
    "ethereum": MAINNET,
    "base": BASE,
    "op-mainnet": OP_MAINNET,
    "sepolia": SEPOLIA,
    "base-sepolia": BASE_SEPOLIA,
    "op-sepolia": OP_SEPOLIA,
}
STAKE_CHAIN_OF: dict[int, int] = {MAINNET: MAINNET, BASE: MAINNET, SEPOLIA: SEPOLIA, BASE_SEPOLIA: SEPOLIA}
"""The chain that holds the stake behind the tables of each chain on which EigenLayer has contracts."""
DESTINATION_STAKE_CHAINS = STAKE_CHAIN_OF | {OP_MAINNET: MAINNET, OP_SEPOLIA: SEPOLIA}
"""The same for every known chain that an AVS's own tables can reach."""
_ARBITRUM = (
    "On Arbitrum, `block.number` is Ethereum's, so a keeper's forwarder would reject every call, and the L1 fee would "
    "not be reimbursed"
)
_POLYGON = (
    "On Polygon, the minimum tip is far above the 2 gwei that are reimbursed, and the gas allowances and budgets "
    "assume Ethereum's prices in ether"
)
_GNOSIS = "On Gnosis, amounts in ether would be xDAI, and nodes may require a higher tip than is reimbursed"
UNSUPPORTED_CHAINS = {
    42_161: _ARBITRUM,
    42_170: _ARBITRUM,  # Nova
    421_614: _ARBITRUM,  # Sepolia
    137: _POLYGON,
    80_002: _POLYGON,  # Amoy
    100: _GNOSIS,
    10_200: _GNOSIS,  # Chiado
}
"""The chains that cannot be destinations of an AVS's own tables, with the reasons."""
TRANSPORTER_WARNING = (
    "The AVS uses EigenLayer's operator tables, so it works only while EigenLayer's off-chain transporter publishes "
    "them. On mainnet, it appears to have stopped on 30 April 2026."
)


class EigenLayerAddresses(StrictModel):
    """EigenLayer's contracts on one chain. The verifiers exist on every chain, and the rest only on the stake chain."""

    bn254_verifier: ChecksummedAddress | None = None
    """Address of the `BN254CertificateVerifier`."""
    ecdsa_verifier: ChecksummedAddress | None = None
    """Address of the `ECDSACertificateVerifier`."""
    allocation_manager: ChecksummedAddress | None = None
    """Address of the `AllocationManager`."""
    delegation_manager: ChecksummedAddress | None = None
    """Address of the `DelegationManager`."""
    permission_controller: ChecksummedAddress | None = None
    """Address of the `PermissionController`."""
    key_registrar: ChecksummedAddress | None = None
    """Address of the `KeyRegistrar`."""
    cross_chain_registry: ChecksummedAddress | None = None
    """Address of the `CrossChainRegistry`."""
    bn254_table_calculator: ChecksummedAddress | None = None
    """Address of the table calculator for operator sets with BN254 keys."""
    ecdsa_table_calculator: ChecksummedAddress | None = None
    """Address of the table calculator for operator sets with ECDSA keys."""


_MAINNET_VERIFIERS = {
    "bn254_verifier": "0x3F55654b2b2b86bB11bE2f72657f9C33bf88120A",
    "ecdsa_verifier": "0xd0930ee96D07de4F9d493c259232222e46B6EC25",
}
_SEPOLIA_VERIFIERS = {
    "bn254_verifier": "0xff58A373c18268F483C1F5cA03Cf885c0C43373a",
    "ecdsa_verifier": "0xb3Cd1A457dEa9A9A6F6406c6419B1c326670A96F",
}
BUILT_IN: dict[int, dict[str, str]] = {
    MAINNET: {
        **_MAINNET_VERIFIERS,
        "allocation_manager": "0x948a420b8CC1d6BFd0B6087C2E7c344a2CD0bc39",
        "delegation_manager": "0x39053D51B77DC0d36036Fc1fCc8Cb819df8Ef37A",
        "permission_controller": "0x25E5F8B1E7aDf44518d35D5B2271f114e081f0E5",
        "key_registrar": str(CORE_CONTRACTS[MAINNET].key_registrar),
        "cross_chain_registry": str(CORE_CONTRACTS[MAINNET].cross_chain_registry),
        "bn254_table_calculator": "0x55F4b21681977F412B318eCB204cB933bD1dF57c",
        "ecdsa_table_calculator": "0xA933CB4cbD0C4C208305917f56e0C3f51ad713Fa",
    },
    SEPOLIA: {
        **_SEPOLIA_VERIFIERS,
        "allocation_manager": "0x42583067658071247ec8CE0A516A58f682002d07",
        "delegation_manager": "0xD4A7E1Bd8015057293f0D0A557088c286942e84b",
        "permission_controller": "0x44632dfBdCb6D3E21EF613B0ca8A6A0c618F5a37",
        "key_registrar": str(CORE_CONTRACTS[SEPOLIA].key_registrar),
        "cross_chain_registry": str(CORE_CONTRACTS[SEPOLIA].cross_chain_registry),
        "bn254_table_calculator": "0x797d076aB96a5d4104062C15c727447fD8b71eB0",
        "ecdsa_table_calculator": "0xbcff2Cb40eD4A80e3A9EB095840986F9c8395a38",
    },
    BASE: _MAINNET_VERIFIERS,
    BASE_SEPOLIA: _SEPOLIA_VERIFIERS,
}
OBSOLETE_CALCULATORS = {
    "0xa19E3B00cf4aC46B5e6dc0Bbb0Fb0c86D0D65603": "bn254",
    "0xaCB5DE6aa94a1908E6FA577C2ade65065333B450": "ecdsa",
}
"""The curves of Sepolia's table calculators of July 2025, which earlier releases had built in. EigenLayer replaced both
when it began to salt the Merkle leaves of BN254 tables in August 2025. ECDSA tables have no such leaves.
"""


def with_built_in_addresses(chain_id: int, given: EigenLayerAddresses) -> EigenLayerAddresses:
    """Fill the addresses that `given` omits with the chain's built-in ones."""
    return EigenLayerAddresses(**BUILT_IN.get(chain_id, {}) | given.model_dump(exclude_none=True))


def stake_settings(source: ChainConfig, chain_id: int) -> ChainConfig:
    """Return the source chain's settings with the stake chain's ID and endpoints."""
    own = source.eigenlayer and source.eigenlayer.to_connection_config(chain_id, source.request_timeout_s)
    return source.model_copy(update=(dict(own) if own else {}) | {"chain_id": chain_id})
