"""The known flaws of the contracts' released builds. Does no I/O."""

from dataclasses import dataclass

from hourglass.chain.builds import Build


@dataclass(frozen=True, slots=True)
class Flaw:
    """A reason to replace or upgrade a contract."""

    description: str
    remedy: str
    only_on_destination: bool = False
    """True if the flaw affects only deployments on a destination chain."""


REDEPLOY_ADVICE = (
    "Redeploy the contract, move its permissions and readers, and put the new address in `deliver_to`."
)

OLD_STATE_MACHINE = Flaw(
    "The contract accepts any number of speculative rounds, and sets no limit on the age of operator tables.",
    "Run `hourglass deploy upgrade`. If the network uses EigenLayer's tables, the admin must then call "
    "`setMaxTableAge(1123200)`.",
)
NO_TABLE_AGE = Flaw(
    "`maxTableAge` is 0, so unless the verifier limits the table age, stake that is no longer slashable can "
    "certify results.",
    "The admin must call `setMaxTableAge(1123200)`, which is 13 days.",
)
UNLIMITED_FEED = Flaw(
    "The feed has no minimum stake and accepts tables whose stake is no longer slashable. A single false version "
    "number blocks it permanently.",
    "Run `hourglass deploy stream-feed`, then move its readers and `deliver_to` to the new address.",
)
UNLIMITED_REPORTS = Flaw(
    "The contract has no minimum stake, and neither its operator table nor its reports expire.",
    "Run `hourglass deploy remote-deliveries`, deploy that chain's consumers again, and update `chains`.",
)
ONE_ROUND_JUDGE = Flaw(
    "The contract does not slash conflicting signatures from different rounds.",
    "Deploy a new EquivocationJudge and move JUDGE_ROLE to it: docs/contracts.md#equivocationjudge.",
)
EARLY_STARTS = Flaw(
    "Anyone can delay or prevent an event's execution by starting it early. Timed schedules are not affected.",
    "Move to a new Schedules: docs/contracts.md#move-schedules.",
)
UNCHECKED_STARTERS = Flaw(
    "The contract lets any account's execution drive a consumer written for Chainlink CRE (`onReport`).",
    "Move to a new Deliveries: docs/contracts.md#move-deliveries.",
)
CANCELLED_ALARM = Flaw(
    'Anyone can suppress a "yes" result by delivering a later "no" result first.', REDEPLOY_ADVICE
)
OLD_RESULTS = Flaw(
    "The contract acts on results of executions that started before it was deployed.", REDEPLOY_ADVICE
)
BLOCKED_BY_NUMBER = Flaw(
    "A single false report with a huge execution number blocks the contract permanently.",
    REDEPLOY_ADVICE,
    only_on_destination=True,
)

REPLACED_BUILDS: dict[Build, Flaw | None] = {
    Build("EquivocationJudge", "570094b"): ONE_ROUND_JUDGE,
    Build("EquivocationJudge", "babd88a9"): ONE_ROUND_JUDGE,
    Build("Deliveries", "babd88a9"): UNCHECKED_STARTERS,
    Build("Schedules", "babd88a9"): EARLY_STARTS,
    Build("FixedCall", "babd88a9"): CANCELLED_ALARM,
    Build("PriceFeed", "babd88a9"): OLD_RESULTS,
    Build("WorkflowStarter", "babd88a9"): OLD_RESULTS,
    Build("Freezer", "babd88a9"): OLD_RESULTS,
    Build("Governor", "babd88a9"): OLD_RESULTS,
    Build("Treasury", "babd88a9"): OLD_RESULTS,
    Build("Deliveries", "f1ac5e8d"): None,
    Build("Schedules", "f1ac5e8d"): EARLY_STARTS,
    Build("StreamFeed", "f1ac5e8d"): UNLIMITED_FEED,
    Build("RemoteDeliveries", "f1ac5e8d"): UNLIMITED_REPORTS,
    Build("FixedCall", "f1ac5e8d"): CANCELLED_ALARM,
    Build("RemoteFixedCall", "f1ac5e8d"): CANCELLED_ALARM,
    Build("PriceFeed", "f1ac5e8d"): BLOCKED_BY_NUMBER,
    Build("RemotePriceFeed", "f1ac5e8d"): BLOCKED_BY_NUMBER,
    Build("Treasury", "f1ac5e8d"): BLOCKED_BY_NUMBER,
    Build("WorkflowStarter", "f1ac5e8d"): None,
    Build("RemoteWorkflowStarter", "f1ac5e8d"): None,
    Build("Freezer", "f1ac5e8d"): None,
    Build("Governor", "f1ac5e8d"): None,
}
"""The builds that the package no longer deploys, each with its flaw, or with None if it is still safe to use."""
PROXY = "ERC1967Proxy"


def is_assessed(build: Build) -> bool:
    """Return True if the build's flaws are known. A proxy's code says nothing about its implementation."""
    return build in REPLACED_BUILDS or (build.is_current and build.name != PROXY)
