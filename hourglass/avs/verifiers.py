"""Verifies that a state machine's certificate verifiers are genuine. A false verifier could certify any result."""

from hourglass.avs.config import Contracts
from hourglass.avs.deployment import MACHINE, OWN_VERIFIERS
from hourglass.avs.networks import BUILT_IN, EigenLayerAddresses
from hourglass.avs.values import Curve
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.own_verifiers import is_genuine_verifier
from hourglass.chain.encoding.codec import load_contract
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

GETTERS: dict[Curve, str] = {"bn254": "verifier", "ecdsa": "ecdsaVerifier"}
"""The state machine's views that return its verifiers."""


async def find_verifier_flaw(
    chain: EvmChain, avs: Address, contracts: Contracts, eigenlayer: EigenLayerAddresses, stake_chain_id: int
) -> str | None:
    """Return a sentence about the first verifier that is not genuine, or None if all are. Raises ChainError.

    Args:
        chain: The state machine's chain.
        avs: The AVS's address.
        contracts: The state machine and, if the AVS claims to keep its own tables, its verifiers.
        eigenlayer: The claimed addresses of EigenLayer's contracts on `chain`. Built-in addresses override them.
        stake_chain_id: The chain on which operators register.
    """
    known = eigenlayer.model_copy(update=BUILT_IN.get(chain.chain_id, {}))
    own = {curve: getattr(contracts, f"{curve}_verifier") for curve in GETTERS}
    if any(own.values()) and not all(own.values()):
        named, lacking = sorted(own, key=lambda curve: not own[curve])
        return (
            f"The AVS names {own[named]} as its own {named} verifier, but has none for {lacking}. It must use either "
            "two verifiers of its own, or EigenLayer's."
        )
    machine = Address.parse(str(contracts.state_machine))
    for curve, getter in GETTERS.items():
        (actual,) = await chain.view(load_contract(MACHINE), machine, getter)
        if own[curve]:
            verifier = Address.parse(own[curve])
            # The owner's first operation sets the ECDSA verifier, and parties may join before it.
            if actual != verifier and (curve, actual) != ("ecdsa", ZERO_ADDRESS):
                return f"The state machine has {actual} as its {getter}, not {verifier}."
            flaw = await _find_own_flaw(chain, avs, curve, verifier, known, stake_chain_id)
        else:
            flaw = await _find_eigenlayer_flaw(chain, curve, actual, known)
        if flaw:
            return flaw
    return None


async def _find_own_flaw(
    chain: EvmChain,
    avs: Address,
    curve: Curve,
    verifier: Address,
    known: EigenLayerAddresses,
    stake_chain_id: int,
) -> str | None:
    if chain.chain_id != stake_chain_id or not (known.allocation_manager and known.key_registrar):
        return (
            f"The {curve} verifier {verifier} cannot read the operators' stake, because EigenLayer's core contracts "
            f"are not on chain {chain.chain_id}."
        )
    manager = Address.parse(known.allocation_manager)
    keys = Address.parse(known.key_registrar)
    contract = OWN_VERIFIERS[curve]
    if await is_genuine_verifier(
        chain, contract, verifier, avs=avs, allocation_manager=manager, key_registrar=keys
    ):
        return None
    return (
        f"The {curve} verifier {verifier} is not a known build of {contract} for the AVS {avs}, the allocation "
        f"manager {manager} and the key registrar {keys}. It is either false, or from a newer release than this one."
    )


async def _find_eigenlayer_flaw(
    chain: EvmChain, curve: Curve, actual: Address, known: EigenLayerAddresses
) -> str | None:
    if actual == ZERO_ADDRESS:
        return None
    expected = getattr(known, f"{curve}_verifier")
    if not expected or actual != Address.parse(expected):
        return (
            f"The state machine has {actual} as its {GETTERS[curve]}, not EigenLayer's verifier, "
            f"{expected or 'whose address is not given'}."
        )
    # On a private chain, the AVS states EigenLayer's addresses. Nodes choose by the interface how they read tables.
    if await chain.is_own_verifier(actual):
        return f"{actual} is named as EigenLayer's {curve} verifier, but has the interface of an AVS's own."
    return None
