"""Bytecode fingerprints and known flaws of the contracts in earlier releases. Does no I/O.

When a released contract's bytecode changes, add the old build's `fingerprint` here. Otherwise `doctor` reports
deployments of the old build as unknown.
"""

from dataclasses import dataclass

from hourglass.chain.code_identity import find_bundled_contract_name, fingerprint


@dataclass(frozen=True, slots=True)
class Flaw:
    """A reason to replace or upgrade a contract."""

    description: str
    remedy: str
    only_on_destination: bool = False
    """True if the flaw affects only deployments on a destination chain."""


@dataclass(frozen=True, slots=True)
class Build:
    """A released build of a contract, and its known flaw, if any."""

    name: str
    flaw: Flaw | None = None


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

RELEASED_BUILDS = {
    # 570094b
    "06feced1976d7d0dace29bdaf6a92e7b": Build("EquivocationJudge", ONE_ROUND_JUDGE),
    # babd88a9
    "2b1ebc6bdfe6536dfc90ac28b0b2b805": Build("EquivocationJudge", ONE_ROUND_JUDGE),
    "0e466e6bfcd776819c94a2154d096ae6": Build("Deliveries", UNCHECKED_STARTERS),
    "2d6d5afb4ed1ba7f44d032c69edd17ea": Build("Schedules", EARLY_STARTS),
    "5a4de371e638051caebe486c8f18a3a4": Build("FixedCall", CANCELLED_ALARM),
    "00a244157e0a591b27094812f1bc4a69": Build("PriceFeed", OLD_RESULTS),
    "d48dce872c33d07bfcf3a9f57fca48f0": Build("WorkflowStarter", OLD_RESULTS),
    "64f06bd26577efc619964d3ea5c604ba": Build("Freezer", OLD_RESULTS),
    "0724d73e934235e6094ea1ea465a2f23": Build("Governor", OLD_RESULTS),
    "34cbd0b72cbd4a9f21ecd05b068bdc1c": Build("Treasury", OLD_RESULTS),
    # f1ac5e8d
    "8e7548b3e22258d683e24ad04c4fa01b": Build("Deliveries"),
    "d630d8baa386881cdab9fe8e194e213d": Build("Reports"),
    "9bf10d05694a7707ba555e856f71d4d5": Build("Schedules", EARLY_STARTS),
    "5800590d884af21c34794d5db2519ea3": Build("StreamFeed", UNLIMITED_FEED),
    "b14bbed2b83650f85346b6d9c8c10eef": Build("RemoteDeliveries", UNLIMITED_REPORTS),
    "9b50f57dce51fec1e9302d9895ee1a0b": Build("FixedCall", CANCELLED_ALARM),
    "a6124cd159617682c8a264b7e7066b05": Build("RemoteFixedCall", CANCELLED_ALARM),
    "36de505fc6fb4d219f2f718c7cc6c32f": Build("PriceFeed", BLOCKED_BY_NUMBER),
    "34cec2c132094c263017b33d89d72342": Build("RemotePriceFeed", BLOCKED_BY_NUMBER),
    "d027c980f98313b2ba246e386d11a2eb": Build("Treasury", BLOCKED_BY_NUMBER),
    "f54ca1cf420bb42eeef6f96e8e9fd673": Build("WorkflowStarter"),
    "d8ce91bf15ccb592422500dc38766a13": Build("RemoteWorkflowStarter"),
    "468b8eb2c9a4decf20030be180c53019": Build("Freezer"),
    "a54205253de37803922852267e55f860": Build("Governor"),
}
"""Maps bytecode fingerprints to the released builds of contracts.

For `Schedules`, the fingerprint is taken from the contract that its `eventSchedule()` function returns.
"""
CURRENT_CONTRACTS = (
    *dict.fromkeys(build.name for build in RELEASED_BUILDS.values()),
    "StreamFeedWithLimits",
    "RemoteDeliveriesWithLimits",
    "GuardedDeliveries",
    "GuardedRemoteDeliveries",
    "Guard",
    "TrustPolicy",
    "GuardedPriceFeed",
    "GuardedFixedCall",
    "GuardedFreezer",
    "GuardedGovernor",
    "GuardedTreasury",
    "GuardedStreamFeed",
    "KeyedFeed",
    "KeyedFeedAdapter",
)
"""The names of the contracts whose current build `identify_build` recognizes."""


def identify_build(runtime_code: bytes) -> Build | None:
    """Return the build with this runtime bytecode, or None if the bytecode matches no release."""
    if (released := RELEASED_BUILDS.get(fingerprint(runtime_code))) is not None:
        return released
    name = find_bundled_contract_name(runtime_code, CURRENT_CONTRACTS)
    return None if name is None else Build(name)
