"""Steps that flag settings that are valid, but probably not what the owner meant."""

from hourglass.avs.deployment import TIMELOCK, AvsDeployment, AvsSite
from hourglass.avs.networks import DESTINATION_STAKE_CHAINS, STAKE_CHAIN_OF
from hourglass.avs.planning.changes import Findings, Note
from hourglass.avs.planning.probes import read_share_decimals
from hourglass.avs.steps.ownership import OWNER_ROLES
from hourglass.chain.contracts.account_code import is_contract_account
from hourglass.common.amounts import format_units
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

LEAST_TOKENS_EXPONENT = -3
"""A minimum stake below this power of ten, in whole tokens, is probably written in the wrong unit."""
MOST_TOKENS_EXPONENT = 11
"""A minimum stake above this power of ten, in whole tokens, is probably written in the wrong unit."""
GAS_PRICE_ORACLE = Address.parse("0x420000000000000000000000000000000000000F")
"""A predeploy of every OP Stack chain."""


async def flag_minimum_stakes(deployment: AvsDeployment) -> Findings:
    """Flag each `min_stake` whose unit does not fit the tokens of its set's strategies."""
    site = deployment.stake
    for entry in deployment.config.operator_sets:
        decimals = [await read_share_decimals(site, Address.parse(text)) for text in entry.strategies]
        if entry.min_stake < 10 ** (min(decimals) + LEAST_TOKENS_EXPONENT):
            places = min(decimals)
            verdict = "protects nothing. A number without a unit counts single shares"
        elif entry.min_stake > 10 ** (max(decimals) + MOST_TOKENS_EXPONENT):
            places = max(decimals)
            verdict = "operators will not reach. `1 ether` means 10^18 shares"
        else:
            continue
        yield Note(
            site.chain_id,
            f"The `min_stake` of operator set {entry.id} is about {format_units(entry.min_stake, places)} tokens, "
            f"which {verdict}, and one token is about 10^{places} shares. A destination chain can never change it.",
        )


async def flag_missing_accounts(deployment: AvsDeployment) -> Findings:
    """Flag each account that is a contract on another chain, but not on the chain where it has a role.

    No key exists for a contract's address, so nobody can act as that account there.
    """
    for site in deployment.sites.values():
        for role, account in _accounts(deployment, site):
            if await site.chain.has_code(account):
                continue
            homes = [
                other.chain_id
                for other in deployment.sites.values()
                if other is not site and await is_contract_account(other.chain, account)
            ]
            if homes:
                text = (
                    f"The {role} {account} is a contract on chain {homes[0]}, but does not exist on chain "
                    f"{site.chain_id}, so nobody can act as it there. Deploy it there first, or name another {role} "
                    "for that chain."
                )
                if role == "owner" and await _is_new_owner(site):
                    raise invalid_config_error(f"{text} The change would lock the timelock.")
                yield Note(site.chain_id, text)
            elif role == "owner" and site.timelock != account:
                yield Note(
                    site.chain_id,
                    f"The owner {account} is not a contract here. Use a multisig in production.",
                )


async def flag_untested_chains(deployment: AvsDeployment) -> Findings:
    """Flag each destination of a public AVS's own tables that is not an OP Stack chain."""
    if not deployment.config.has_own_tables or deployment.source.chain_id not in STAKE_CHAIN_OF:
        return
    for site in deployment.destinations:
        if site.chain_id not in DESTINATION_STAKE_CHAINS and not await site.chain.has_code(GAS_PRICE_ORACLE):
            yield Note(
                site.chain_id,
                "This is not an OP Stack chain, and no other kind has been tested. If its block numbers or fees "
                "differ from Ethereum's, keepers may never act there, and aggregators may not be reimbursed.",
            )


async def flag_omitted_chains(deployment: AvsDeployment) -> Findings:
    """Flag each chain on which the record has contracts, but that the file does not list."""
    for chain_id in deployment.omitted:
        yield Note(
            deployment.source.chain_id,
            f"The AVS has contracts on chain {chain_id}, which the file does not list. No command audits or stops "
            "them. List the chain again, or delete its entry from the record if nothing uses them any more.",
        )


async def _is_new_owner(site: AvsSite) -> bool:
    """Return True if the timelock exists, and would be taken from its current owner."""
    role = OWNER_ROLES["proposer"]
    return not await site.read(TIMELOCK, site.timelock, "hasRole", role, site.owner, default=True)


def _accounts(deployment: AvsDeployment, site: AvsSite) -> list[tuple[str, Address]]:
    config = deployment.config
    named: list[tuple[str, str | None]] = [("owner", str(site.owner))]
    if "guard" in site.addresses:
        named.append(("guardian", str(site.guardian)))
    if site is deployment.source:
        named += [("creator", account) for account in config.creators]
        named += [("pauser", account) for account in config.pausers]
        named.append(("fee recipient", config.fees.protocol_recipient if config.fees else None))
    if site is deployment.stake and config.slashing:
        named += [("vetoer", config.slashing.vetoer), ("arbiter", config.slashing.arbiter)]
        named += [("recipient", entry.recipient) for entry in config.operator_sets]
    return [(role, Address.parse(account)) for role, account in dict.fromkeys(named) if account]
