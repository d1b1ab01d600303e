"""Steps for an AVS's own tables, and their upkeep: due refreshes, and the balances that reimburse aggregators.

Upkeep recurs and anyone may send it, so a plan lists it apart from the changes, which never wait for it.
"""

from hourglass.avs.config import OperatorSetConfig
from hourglass.avs.deployment import KEYS, OWN_VERIFIERS, AvsDeployment, AvsSite
from hourglass.avs.planning.changes import Change, Findings, Note, Target
from hourglass.avs.planning.resets import audit_deployment
from hourglass.avs.planning.set_sizes import SetSize, read_set_size
from hourglass.avs.values import CURVE_TYPES, Curve
from hourglass.chain.calls import CallContract
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.tables.comparison import Comparison
from hourglass.chain.tables.handing_over import estimate_handover_wei
from hourglass.chain.tables.refreshing import OwnVerifier, RefreshCause
from hourglass.workflow.identifiers import Address

FUNDED_REFRESHES = 30
FUNDED_GAS_PRICE_WEI = 2 * 10**9
"""A top-up covers 100 days of regular refreshes at this price. The price is fixed, so that a plan made in a gas spike
does not move fifty times as much.
"""
TOP_UP_DIVISOR = 3
"""A balance is topped up once it has fallen below a third of its target."""
ROUNDING_WEI = 10**16


async def create_first_tables(deployment: AvsDeployment) -> Findings:
    """Store an empty table for each new set, because aggregators find only the sets that have had a table.

    The call is in the operation that sets the curve. Nobody can refresh the set before that, so it cannot revert.
    """
    site = deployment.source
    for entry in deployment.config.operator_sets if deployment.config.has_own_tables else ():
        if not await _read_curve(deployment, entry):
            verifier = Target(site, OWN_VERIFIERS[entry.curve], site.verifier(entry.curve))
            description = f"create the first table of operator set {entry.id}"
            yield verifier.change(description, "refresh", deployment.operator_set_id(entry))


async def plan_upkeep(deployment: AvsDeployment) -> list[Change]:
    """Return the refreshes that are due, and then the top-ups. Raises ChainError."""
    if not deployment.config.has_own_tables:
        return []
    refreshes = [await _plan_refresh(deployment, entry) for entry in deployment.config.operator_sets]
    sites = deployment.source, *deployment.destinations
    top_ups = [await _plan_top_up(deployment, site, curve) for site in sites for curve in OWN_VERIFIERS]
    return [change for change in (*refreshes, *top_ups) if change is not None]


async def _plan_refresh(deployment: AvsDeployment, entry: OperatorSetConfig) -> Change | None:
    site = deployment.source
    key = deployment.operator_set_id(entry)
    verifier = OwnVerifier.at(site.chain, site.verifier(entry.curve))
    if await _read_curve(deployment, entry) != CURVE_TYPES[entry.curve]:
        return None
    if not await site.chain.has_code(verifier.address) or not (await read_set_size(deployment, key)).fits:
        return None
    if await verifier.refresh_cause(key) is RefreshCause.NONE:
        return None
    description = f"refresh the table of operator set {entry.id}"
    return Change(site.chain_id, description, await verifier.build_refresh_call(key), None)


async def _plan_top_up(deployment: AvsDeployment, site: AvsSite, curve: Curve) -> Change | None:
    verifier = site.verifier(curve)
    sizes = await _list_sizes(deployment, curve)
    if site is deployment.source:
        purpose = "refreshes"
        round_wei = sum(size.refresh_gas for size in sizes) * FUNDED_GAS_PRICE_WEI
    else:
        purpose = f"handovers on chain {site.chain_id}"
        round_wei = sum(estimate_handover_wei(len(size.members), site.chain_id) for size in sizes)
    target_wei = -(-round_wei * FUNDED_REFRESHES // ROUNDING_WEI) * ROUNDING_WEI
    if (balance_wei := await site.chain.balance(verifier)) >= target_wei // TOP_UP_DIVISOR:
        return None
    # A verifier has the same owner on every chain.
    if await _read_owner(deployment, curve) != site.timelock:
        return None
    # Forgers could waste the balance on handovers of their own.
    if site is not deployment.source and await _is_open_to_forgers(deployment, site):
        return None
    wei = target_wei - balance_wei
    description = (
        f"send {ETHER.format_amount(wei)} to the {curve} verifier {verifier}, which reimburses {purpose}"
    )
    return Change(site.chain_id, description, CallContract(verifier, b"", wei), None)


async def _is_open_to_forgers(deployment: AvsDeployment, site: AvsSite) -> bool:
    """Return True if the chain may have a false table, or known forgers can give it one."""
    chains = [audit.chains[site.chain_id] for audit in (await audit_deployment(deployment)).sets.values()]
    return any(
        chain.comparison != Comparison() or (chain.takeover and chain.takeover.is_by_forgers)
        for chain in chains
    )


async def _list_sizes(deployment: AvsDeployment, curve: Curve) -> list[SetSize]:
    """Return the size of each of a curve's sets. A set that the file drops counts while it has rows."""
    site = deployment.source
    entries = {deployment.operator_set_id(entry): entry for entry in deployment.config.operator_sets}
    verifier = OwnVerifier.at(site.chain, site.verifier(curve))
    known = await verifier.operator_sets() if await site.chain.has_code(verifier.address) else ()
    dropped = [key for key in known if key not in entries and await verifier.count_rows(key)]
    return [await read_set_size(deployment, key) for key in dropped] + [
        (await read_set_size(deployment, key)).after(deployment.config, entry)
        for key, entry in entries.items()
        if entry.curve == curve
    ]


async def _read_curve(deployment: AvsDeployment, entry: OperatorSetConfig) -> int:
    site = deployment.stake
    key = deployment.operator_set_id(entry)
    return int(await site.read(KEYS, site.eigenlayer("key_registrar"), "getOperatorSetCurveType", key))


async def _read_owner(deployment: AvsDeployment, curve: Curve) -> Address:
    site = deployment.source
    owner: Address = await site.read(
        OWN_VERIFIERS[curve], site.verifier(curve), "owner", default=site.timelock
    )
    return owner


async def flag_foreign_owners(deployment: AvsDeployment) -> Findings:
    """Flag each verifier whose balance another account than the timelock can withdraw."""
    site = deployment.source
    for curve in OWN_VERIFIERS if deployment.config.has_own_tables else ():
        if (owner := await _read_owner(deployment, curve)) != site.timelock:
            yield Note(
                site.chain_id,
                f"{owner} can withdraw the balance of the {curve} verifier {site.verifier(curve)}, so `apply` sends it "
                "no ether. If you trust that account, send the ether yourself.",
            )


async def flag_overfull_sets(deployment: AvsDeployment) -> Findings:
    """Flag each set that has, or can get, more members than one refresh can hold."""
    config = deployment.config
    site = deployment.stake
    for entry in config.operator_sets if config.has_own_tables else ():
        current = await read_set_size(deployment, deployment.operator_set_id(entry))
        planned = current.after(config, entry)
        if overfull := next((size for size in (current, planned) if not size.fits), None):
            yield Note(
                site.chain_id,
                f"Operator set {entry.id} {'has' if overfull is current else 'can get'} {len(overfull.members)} "
                f"members, but one refresh can hold only {overfull.limit} with {overfull.strategies} strategies. "
                "Eject operators before its table expires.",
            )
        elif "registrar" not in site.addresses:
            yield Note(
                site.chain_id,
                f"The AVS's own registrar must admit at most {planned.limit} operators to set {entry.id}, because "
                "one refresh can hold no more. Work would stop when the table expires.",
            )
