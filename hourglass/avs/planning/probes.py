"""Tests table calculators and strategies with calls to the stake chain. EigenLayer accepts any address as either."""

from dataclasses import dataclass

from hourglass.avs.config import NATIVE_ETHER, OperatorSetConfig
from hourglass.avs.deployment import MANAGER, TABLE_REGISTRY, AvsDeployment, AvsSite
from hourglass.avs.networks import OBSOLETE_CALCULATORS
from hourglass.bls.curve import G1Point
from hourglass.certificate.operator_table import OperatorInfo
from hourglass.chain.encoding.codec import declare_functions, load_contract
from hourglass.chain.fees.tokens import ERC20
from hourglass.common.amounts import ETHER_DECIMALS
from hourglass.workflow.identifiers import Address, StakeWeight

STRATEGY = declare_functions("underlyingToken()(address)", "totalShares()(uint256)")
LEAVES = declare_functions("calculateOperatorInfoLeaf(((uint256,uint256),uint256[]))(bytes32)")


@dataclass(frozen=True, slots=True)
class Flaw:
    """A defect of a contract, or a property that could not be tested."""

    text: str
    is_certain: bool = True
    """True if operators cannot sign with the contract."""


async def probe_calculator(
    deployment: AvsDeployment, entry: OperatorSetConfig, calculator: Address
) -> Flaw | None:
    """Return the reason for which nodes could not use the calculator's tables, if any. Raises ChainError."""
    site = deployment.stake
    key = (deployment.avs, entry.id)
    abi = load_contract(TABLE_REGISTRY)
    name = f"The table calculator {calculator} of operator set {entry.id}"
    if OBSOLETE_CALCULATORS.get(str(calculator)) == "bn254":
        return Flaw(f"{name} is obsolete: it does not salt Merkle leaves, so no operator can sign.")
    if await site.chain.view_or_none(abi, calculator, "getOperatorSetWeights", key) is None:
        text = f"{name} reverts or lacks `getOperatorSetWeights`, which nodes need."
        if await site.read(MANAGER, site.eigenlayer("allocation_manager"), "getMembers", key):
            return Flaw(text)
        return Flaw(f"{text} That is harmless only if it rejects sets without members.", is_certain=False)
    if calculator == site.eigenlayer("cross_chain_registry"):
        return None  # only the stand-in is its own calculator, and it serves both curves
    has_bn254_table = (
        await site.chain.view_or_none(abi, calculator, "calculateOperatorTable", key) is not None
    )
    leaf = await site.chain.view_or_none(LEAVES, calculator, "calculateOperatorInfoLeaf", ((1, 2), [1]))
    if entry.curve == "ecdsa":
        return (
            Flaw(f"{name} is for bn254 keys, but the set has ecdsa keys.")
            if leaf and has_bn254_table
            else None
        )
    if leaf is None:
        cause = "may not salt Merkle leaves" if has_bn254_table else "may be for ecdsa keys"
        text = f"{name} lacks `calculateOperatorInfoLeaf`, so it {cause}. No operator could then sign."
        return Flaw(text, is_certain=False)
    if leaf != OperatorInfo(G1Point(1, 2), (StakeWeight(1),)).leaf():
        return Flaw(f"{name} hashes Merkle leaves differently from the verifier, so no operator can sign.")
    return None


async def probe_strategy(site: AvsSite, strategy: Address) -> Flaw | None:
    """Return the reason for which nobody can have stake in the strategy, if any. Raises ChainError."""
    if str(strategy) == NATIVE_ETHER:
        return None
    if not await site.chain.has_code(strategy):
        manager = site.eigenlayer("allocation_manager")
        # The stand-ins count any address as a strategy, and only they have this constant.
        if await site.chain.view_or_none(load_contract(MANAGER), manager, "OPERATOR_SHARES"):
            return None
        return Flaw(f"Chain {site.chain_id} has no contract at the strategy {strategy}.")
    for view in ("underlyingToken", "totalShares"):
        if await site.chain.view_or_none(STRATEGY, strategy, view) is None:
            return Flaw(f"{strategy} lacks `{view}`, so it is not a strategy. It may be a token.")
    return None


async def read_share_decimals(site: AvsSite, strategy: Address) -> int:
    """Return the decimals of a strategy's shares, which are its token's, or 18 if unknown. Raises ChainError."""
    token = await site.chain.view_or_none(STRATEGY, strategy, "underlyingToken")
    decimals: int | None = token and await site.chain.view_or_none(ERC20, token, "decimals")
    return ETHER_DECIMALS if decimals is None else decimals
