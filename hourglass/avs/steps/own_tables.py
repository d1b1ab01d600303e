"""Plans the upkeep of an AVS's own tables: due refreshes, and the balance from which refreshes are reimbursed.

Upkeep recurs and anyone may send it, so it is no difference between the file and the chains, and blocks no change.
"""

from hourglass.avs.config import OperatorSetConfig
from hourglass.avs.deployment import KEYS, MANAGER, AvsDeployment
from hourglass.avs.planning.changes import Change, Findings, Note
from hourglass.avs.values import CURVE_TYPES, Curve
from hourglass.chain.calls import CallContract
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas, max_members
from hourglass.chain.tables.refreshing import OwnVerifier, RefreshCause

FUNDED_REFRESHES, FUNDED_GAS_PRICE_WEI = 30, 2 * 10**9
"""A top-up covers 100 days of regular refreshes at this price. The price is fixed, so that a plan made in a gas spike
does not move fifty times as much.
"""
TOP_UP_DIVISOR = 3
"""A balance is topped up once it has fallen below a third of its target."""
ROUNDING_WEI = 10**16


async def plan_upkeep(deployment: AvsDeployment) -> list[Change]:
    """Return the refreshes that are due, and then the top-ups. Raises ChainError."""
    if not deployment.config.has_own_tables:
        return []
    sets = deployment.config.operator_sets
    refreshes = [await _plan_refresh(deployment, entry) for entry in sets]
    top_ups = [
        await _plan_top_up(deployment, curve) for curve in dict.fromkeys(entry.curve for entry in sets)
    ]
    return [change for change in (*refreshes, *top_ups) if change is not None]


async def _plan_refresh(deployment: AvsDeployment, entry: OperatorSetConfig) -> Change | None:
    site, key = deployment.source, deployment.operator_set_id(entry)
    verifier = OwnVerifier.at(site.chain, site.verifier(entry.curve))
    curve = await site.read(KEYS, site.eigenlayer("key_registrar"), "getOperatorSetCurveType", key)
    if curve != CURVE_TYPES[entry.curve] or not await site.chain.has_code(verifier.address):
        return None
    if await _is_overfull(deployment, entry) or await verifier.refresh_cause(key) is RefreshCause.NONE:
        return None
    description = f"refresh the table of operator set {entry.id}"
    return Change(site.chain_id, description, verifier.build_refresh_call(key), None)


async def _plan_top_up(deployment: AvsDeployment, curve: Curve) -> Change | None:
    site, gas = deployment.source, 0
    for entry in deployment.config.operator_sets:
        if entry.curve == curve:
            members = max(len(deployment.config.operators), await count_members(deployment, entry))
            gas += estimate_refresh_gas(members, len(entry.strategies))
    target_wei = -(-gas * FUNDED_REFRESHES * FUNDED_GAS_PRICE_WEI // ROUNDING_WEI) * ROUNDING_WEI
    verifier = site.verifier(curve)
    if (balance_wei := await site.chain.balance(verifier)) >= target_wei // TOP_UP_DIVISOR:
        return None
    wei = target_wei - balance_wei
    description = (
        f"send {ETHER.format_amount(wei)} to the {curve} verifier {verifier}, which reimburses refreshes"
    )
    return Change(site.chain_id, description, CallContract(verifier, b"", wei), None)


async def count_members(deployment: AvsDeployment, entry: OperatorSetConfig) -> int:
    """Return the number of operators that are in a set now. Raises ChainError."""
    site = deployment.stake
    manager = site.eigenlayer("allocation_manager")
    return len(await site.read(MANAGER, manager, "getMembers", deployment.operator_set_id(entry)))


async def _is_overfull(deployment: AvsDeployment, entry: OperatorSetConfig) -> bool:
    return await count_members(deployment, entry) > max_members(len(entry.strategies))


async def flag_overfull_sets(deployment: AvsDeployment) -> Findings:
    """Flag each set that has, or can get, more members than the file admits and one refresh can hold."""
    if not deployment.config.has_own_tables:
        return
    site = deployment.stake
    for entry in deployment.config.operator_sets:
        limit = max_members(len(entry.strategies))
        if await _is_overfull(deployment, entry):
            members = await count_members(deployment, entry)
            yield Note(
                site.chain_id,
                f"Operator set {entry.id} has {members} members, but one refresh can hold only {limit}. Eject "
                "operators before its table expires.",
            )
        elif "registrar" not in site.addresses:
            yield Note(
                site.chain_id,
                f"The AVS's own registrar must admit at most {limit} operators to set {entry.id}, because one "
                "refresh can hold no more. Work would stop when the table expires.",
            )
