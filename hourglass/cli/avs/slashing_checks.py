"""The checks of `hourglass avs check` that grade who can slash, and find what a false result would cost."""

from collections.abc import AsyncIterator, Sequence
from itertools import combinations

from hourglass.avs.config import EXECUTION_S, SLASHABLE_S
from hourglass.avs.deployment import AvsDeployment, Site
from hourglass.avs.exposure import Exposure, read_exposures
from hourglass.chain.safe import SAFE
from hourglass.cli.doctor.results import CheckResult, fails, passes, warns
from hourglass.workflow.identifiers import Address, OperatorSetId

SLASHING_ADVICE = "Add `slashing` to the AVS file, and run `hourglass avs apply`."


async def check_slashing(deployment: AvsDeployment, key: OperatorSetId) -> AsyncIterator[CheckResult]:
    """Check that every slash waits for an independent veto, now and under a pending slasher."""
    for exposure in await read_exposures(deployment.slashing_scope, key):
        seen, powers = f"The set's stake: {exposure.describe()}", exposure.powers
        if exposure.unchecked_accounts or powers is None or not powers.vetoers:
            # With a recipient, slashing honest operators pays.
            yield (fails if exposure.recipient else warns)(seen, advice=SLASHING_ADVICE)
            continue
        yield passes(seen)
        config = deployment.config
        authors = [deployment.stake.owner, *map(Address.parse, config.creators)]
        parties = [("arbiter", account) for account in powers.arbiters]
        parties += [("vetoer", account) for account in powers.vetoers]
        parties += [("interested party", account) for account in (*authors, exposure.recipient) if account]
        for (role, first), (other_role, second) in combinations(dict.fromkeys(parties), 2):
            if (
                powers.arbiters
                and role != other_role
                and await _share_signer(deployment.stake, first, second)
            ):
                yield warns(
                    f"The {role} {first} shares a signer with the {other_role} {second}.",
                    advice="Choose an arbiter and a vetoer that are independent of each other, of the owner, of the "
                    "authors and of the recipient.",
                )


async def _share_signer(site: Site, *accounts: Address) -> bool:
    first, second = [
        {each, *(await site.chain.view_or_none(SAFE, each, "getOwners") or ())} for each in accounts
    ]
    return not first.isdisjoint(second)


def find_obstacle(exposure: Exposure, strategies: Sequence[Address], table_age_s: int) -> str | None:
    """Return the reason why the signers of a false result would lose nothing, or None if they can be slashed."""
    powers, terms = exposure.powers, exposure.terms
    if powers is None or terms is None or not powers.arbiters:
        return "no arbiter can rule that a result was false"
    if dropped := [strategy for strategy in terms.strategies if strategy not in strategies]:
        return f"every slash reverts, since the set no longer has the strategy {dropped[0]}"
    limit_s = min(SLASHABLE_S, terms.evidence_lifetime_s)
    if not table_age_s or table_age_s + terms.veto_window_s + EXECUTION_S > limit_s:
        return "stake can leave before the table has expired and the veto window has ended"
    return None
