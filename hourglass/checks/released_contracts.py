"""The known flaws of the contracts' released builds, which `doctor` and `avs check` report. Does no I/O."""

from dataclasses import dataclass

from hourglass.chain.contracts.builds import Build


@dataclass(frozen=True, slots=True)
class Flaw:
    """A reason to replace or upgrade a contract."""

    description: str
    remedy: str
    """The command that replaces the contract, or a link to the steps if no command does."""
    only_on_destination: bool = False
    """True if the flaw affects only deployments on a destination chain."""


REDEPLOY_ADVICE = (
    "Run the command that deployed it again, such as `hourglass deploy contracts`. Then move its permissions and "
    "readers, and put the new address in `deliver_to`."
)
MOVE_READERS = (
    "Then move its readers, its gas deposit and `deliver_to`: "
    "the manual's page archive/contracts#move-a-guarded-feed."
)
MOVE_SCHEDULES = (
    "Remove `schedules` from the network file, run `hourglass deploy schedules`, and move the schedules: "
    "the manual's page archive/contracts#move-schedules."
)
MOVE_VAULT = "Move to a new fee vault: the manual's page upgrade#move-to-a-new-vault."

OLD_STATE_MACHINE = Flaw(
    "The contract accepts any number of speculative rounds, and sets no limit on the age of operator tables.",
    "Run `hourglass deploy upgrade`. If the network uses EigenLayer's tables, the admin must then call "
    "`setMaxTableAge(1123200)`.",
)
LATE_SKIPS = Flaw(
    "The contract skips a phase after a branch only at its deadline.",
    "Run `hourglass deploy upgrade` once all nodes have been upgraded.",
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
    "Deploy a new EquivocationJudge for the slasher: the manual's page reference/slashing#replace-the-judge.",
)
EARLY_STARTS = Flaw(
    "Anyone can delay or prevent an event's execution by starting it early.",
    MOVE_SCHEDULES,
)
LOST_EVENTS = Flaw(
    "An event schedule cannot restart a failed execution, so it loses an event if an aggregator returns from an "
    "outage before the agents.",
    MOVE_SCHEDULES,
)
PADDED_STARTS = Flaw(
    "Anyone can use up a timed schedule's daily limit by padding its starts, and so stop it for most of each day. A "
    "listed aggregator can do the same to an event schedule.",
    MOVE_SCHEDULES,
)
NO_RENEWALS = Flaw(
    "Aggregators cannot move a keeper or monitor to a new operator table. If its table loses its quorum or is "
    "disabled, nothing watches until the execution times out or its owner cancels it.",
    MOVE_SCHEDULES,
)
OVERPAID_STARTS = Flaw(
    "After the Amsterdam fork, a schedule reimburses about 5,000 gas too much. Anyone then gains from each skip of a "
    "timed schedule, and a listed aggregator from each needless start, up to the daily limit.",
    MOVE_SCHEDULES,
)
OVERPAID_RENEWALS = Flaw(
    "After the Amsterdam fork, the account reimburses about 5,000 gas too much, so a listed aggregator gains from "
    "renewing a healthy stream once for each operator table.",
    "Remove the account with `hourglass schedule delete`, and create a new one with `hourglass schedule renewals`.",
)
MOVE_DEPOSIT = (
    "Upgrade the aggregators. Then the deposit's owner runs `hourglass gas move` on that chain (`--chain`)."
)
PADDED_RELAYS = Flaw(
    "A relayer can pad its calls, and the deposit pays for the padding up to `--max-gas`. A listed relayer can also "
    "spend the whole daily limit, and so delay a feed's updates and halts.",
    MOVE_DEPOSIT,
)
NO_RESERVE = Flaw(
    "The deposit has no reserve for halts. If gas is expensive or the daily limit is spent, a feed keeps serving the "
    "price from before a crash.",
    MOVE_DEPOSIT,
)
MISMEASURED_RELAYS = Flaw(
    "The deposit overpays a delivery by the storage refunds that its consumer earns. After the Amsterdam fork, it "
    "underpays a call whose gas limit exceeds 16,777,216.",
    MOVE_DEPOSIT,
)
COPIED_AGGREGATORS = Flaw(
    "The deposit holds a copy of the aggregators, so its feeds and keepers stop when they change their accounts. One "
    "service can also spend the daily limit that another's emergency call needs.",
    MOVE_DEPOSIT,
)
NO_TOP_UPS = Flaw(
    "A keeper's action that tops up a gas deposit reverts if a gas deposit pays for it.", MOVE_DEPOSIT
)
PADDED_SETTLEMENTS = Flaw(
    "A listed aggregator can pad its settlements, and a stream's payer pays for that up to the gas allowance.",
    MOVE_VAULT,
)
UNCAPPED_TIP = Flaw(
    "The vault reimburses any priority fee up to `maxGasPrice`, which an aggregator that builds blocks can keep.",
    MOVE_VAULT,
)
REPLACE_VAULT = (
    "The AVS's owner replaces the vault: the manual's page archive/vaults#replace-the-first-at-cost-vault."
)
NO_OVERDRAFT = Flaw(
    "Once one service has spent an account's daily budget, the starts and deliveries of its other services wait for "
    "midnight UTC. A second project adds neither its deposit nor its budget.",
    REPLACE_VAULT,
)
REBATES_AS_CASH = Flaw("A recount refunds as cash the fees that forfeited shares had paid.", REPLACE_VAULT)
UNBOUNDED_BALANCES = Flaw(
    "The AVS's owner can take a whole balance in one day, whatever its budget.", MOVE_VAULT
)
INSOLVENCY = Flaw(
    "A hostile upgrade of the state machine can make the vault insolvent, and take even the balances that have no "
    "budget.",
    MOVE_VAULT,
)
ERASED_REIMBURSEMENTS = Flaw(
    "A consumer can erase the reimbursement of its delivery or pose as a renewal account, and anyone can erase the "
    "reimbursement of a recount. Once the vault is replaced, its forfeited shares are lost.",
    MOVE_VAULT,
)
MOMENTARY_LOAD = Flaw(
    "Anyone can raise all prices by starting executions and cancelling them at once.",
    "Replace the fee vault, then run `hourglass deploy load-pricer`: the manual's page upgrade#move-to-a-new-vault.",
)
CERTAIN_CLAIMS = Flaw(
    "A buyer can insure an execution that must fail, and claim the payout.",
    "Run `hourglass cover withdraw` and `hourglass deploy execution-cover`, and make your offers again.",
)
UNCHECKED_STARTERS = Flaw(
    "The contract lets any account's execution drive a consumer written for Chainlink CRE (`onReport`).",
    "Run `hourglass deploy deliveries`, and move the consumers: the manual's page upgrade#move-deliveries.",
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
UNCHECKED_MEANING = Flaw(
    "The feed cannot check a value's phase name and decimals, so only the commands keep a release from rescaling it.",
    "State the feed's decimals on its phase. For the check on-chain, deploy a new policy and feed: "
    "the manual's page archive/contracts#state-the-decimals.",
)
UNSTATED_DECIMALS = Flaw(
    "The feed's stream states no decimals, so the feed would accept a release that rescales its values.",
    "State the feed's decimals on its phase, and publish the release: "
    "the manual's page archive/contracts#state-the-decimals.",
)
REPLACE_FORWARDER = "Replace the forwarder: the manual's page upgrade#replace-a-forwarder."
REPEATED_CALLS = Flaw(
    "The forwarder accepts a call whose need another call has served, and rejects the calls of a phase with "
    "`calls_expire`.",
    REPLACE_FORWARDER,
)
UNPROBED_TICKS = Flaw(
    "The forwarder does not verify a tick without calls, so some obstacles show only when the next call is due.",
    REPLACE_FORWARDER,
)
IGNORED_FALSE = Flaw(
    "If it lists a token's `transfer`, `transferFrom` or `approve`, a call that returns false counts as made.",
    REPLACE_FORWARDER,
)
REPLACE_PRICE_FEED = "Run `hourglass deploy price-feed` with the same policy. " + MOVE_READERS
REPLACE_STREAM_FEED = "Run `hourglass deploy stream-feed` with the same policy. " + MOVE_READERS
REPLACE_KEYED_FEED = (
    "Run `hourglass deploy keyed-feed` with the same policy, and `hourglass deploy key-adapter`. "
    + MOVE_READERS
)
OLD_PRICE = "After a move beyond its bounds, the feed serves the price from before that move as current."
OLD_PRICE_AND_TABLE = f"{OLD_PRICE} After a guard's resume, ejected operators can set any price."

REPLACED_BUILDS: dict[Build, tuple[Flaw, ...]] = {
    Build("AtCostVault", "4362441f"): (
        NO_OVERDRAFT,
        REBATES_AS_CASH,
        UNBOUNDED_BALANCES,
        ERASED_REIMBURSEMENTS,
    ),
    Build("AtCostVault", "e86bcb3c"): (INSOLVENCY, UNBOUNDED_BALANCES, ERASED_REIMBURSEMENTS),
    Build("Deliveries", "babd88a9"): (UNCHECKED_STARTERS,),
    Build("Deliveries", "f1ac5e8d"): (),
    Build("EquivocationJudge", "570094b"): (ONE_ROUND_JUDGE,),
    Build("EquivocationJudge", "babd88a9"): (ONE_ROUND_JUDGE,),
    Build("EventSchedule", "babd88a9"): (EARLY_STARTS, LOST_EVENTS, PADDED_STARTS),
    Build("EventSchedule", "f1ac5e8d"): (EARLY_STARTS, PADDED_STARTS, OVERPAID_STARTS),
    Build("EventSchedule", "dbc3f360"): (PADDED_STARTS, OVERPAID_STARTS),
    Build("EventSchedule", "2766dd98"): (OVERPAID_STARTS,),
    Build("ExecutionCover", "babd88a9"): (CERTAIN_CLAIMS,),
    Build("ExecutionCover", "f1ac5e8d"): (CERTAIN_CLAIMS,),
    Build("FeeVault", "570094b"): (UNCAPPED_TIP,),
    Build("FeeVault", "babd88a9"): (UNCAPPED_TIP,),
    Build("FixedCall", "babd88a9"): (CANCELLED_ALARM,),
    Build("FixedCall", "f1ac5e8d"): (CANCELLED_ALARM,),
    Build("Freezer", "babd88a9"): (OLD_RESULTS,),
    Build("Freezer", "f1ac5e8d"): (),
    Build("GasDeposits", "dbc3f360"): (
        PADDED_RELAYS,
        NO_RESERVE,
        MISMEASURED_RELAYS,
        COPIED_AGGREGATORS,
        NO_TOP_UPS,
    ),
    Build("GasDeposits", "2766dd98"): (NO_RESERVE, MISMEASURED_RELAYS, COPIED_AGGREGATORS, NO_TOP_UPS),
    Build("GasDeposits", "4362441f"): (COPIED_AGGREGATORS, NO_TOP_UPS),
    Build("GasDeposits", "e86bcb3c"): (NO_TOP_UPS,),
    Build("Governor", "babd88a9"): (OLD_RESULTS,),
    Build("Governor", "f1ac5e8d"): (),
    Build("GuardedPriceFeed", "dbc3f360"): (Flaw(OLD_PRICE, REPLACE_PRICE_FEED), UNCHECKED_MEANING),
    Build("GuardedPriceFeed", "2766dd98"): (UNCHECKED_MEANING,),
    Build("GuardedStreamFeed", "dbc3f360"): (
        Flaw(OLD_PRICE_AND_TABLE, REPLACE_STREAM_FEED),
        UNCHECKED_MEANING,
    ),
    Build("GuardedStreamFeed", "2766dd98"): (UNCHECKED_MEANING,),
    Build("GuardedTreasury", "dbc3f360"): (),
    Build("KeyedFeed", "dbc3f360"): (Flaw(OLD_PRICE_AND_TABLE, REPLACE_KEYED_FEED), UNCHECKED_MEANING),
    Build("KeyedFeed", "2766dd98"): (UNCHECKED_MEANING,),
    Build("LoadPricer", "babd88a9"): (MOMENTARY_LOAD,),
    Build("LocalAllocationManager", "dbc3f360"): (),
    Build("LocalAllocationManager", "2766dd98"): (),
    Build("LocalCore", "570094b"): (),
    Build("LocalCrossChainRegistry", "dbc3f360"): (),
    Build("PriceFeed", "babd88a9"): (OLD_RESULTS,),
    Build("PriceFeed", "f1ac5e8d"): (BLOCKED_BY_NUMBER,),
    Build("RemoteDeliveries", "f1ac5e8d"): (UNLIMITED_REPORTS,),
    Build("RemoteFixedCall", "f1ac5e8d"): (CANCELLED_ALARM,),
    Build("RemotePriceFeed", "f1ac5e8d"): (BLOCKED_BY_NUMBER,),
    Build("RemoteWorkflowStarter", "f1ac5e8d"): (),
    Build("RenewalAccount", "dbc3f360"): (OVERPAID_RENEWALS,),
    Build("Renewals", "dbc3f360"): (OVERPAID_RENEWALS,),
    Build("ResultForwarder", "4362441f"): (REPEATED_CALLS, IGNORED_FALSE),
    Build("ResultForwarder", "e86bcb3c"): (IGNORED_FALSE,),
    Build("Schedules", "babd88a9"): (EARLY_STARTS, LOST_EVENTS, PADDED_STARTS, NO_RENEWALS),
    Build("Schedules", "f1ac5e8d"): (EARLY_STARTS, PADDED_STARTS, NO_RENEWALS, OVERPAID_STARTS),
    Build("Schedules", "dbc3f360"): (PADDED_STARTS, NO_RENEWALS, OVERPAID_STARTS),
    Build("Schedules", "2766dd98"): (NO_RENEWALS, OVERPAID_STARTS),
    Build("StreamFeeVault", "dbc3f360"): (),
    Build("StreamFeed", "f1ac5e8d"): (UNLIMITED_FEED,),
    Build("StreamForwarder", "4362441f"): (UNPROBED_TICKS, IGNORED_FALSE),
    Build("StreamForwarder", "e86bcb3c"): (IGNORED_FALSE,),
    Build("StreamMeter", "dbc3f360"): (PADDED_SETTLEMENTS,),
    Build("TimedSchedule", "babd88a9"): (PADDED_STARTS, NO_RENEWALS),
    Build("TimedSchedule", "f1ac5e8d"): (PADDED_STARTS, NO_RENEWALS, OVERPAID_STARTS),
    Build("TimedSchedule", "2766dd98"): (NO_RENEWALS, OVERPAID_STARTS),
    Build("TransportedTables", "570094b"): (),
    Build("Treasury", "babd88a9"): (OLD_RESULTS,),
    Build("Treasury", "f1ac5e8d"): (BLOCKED_BY_NUMBER,),
    Build("TriggerConditions", "570094b"): (),
    Build("TriggerConditions", "babd88a9"): (),
    Build("TriggerConditions", "dbc3f360"): (),
    Build("TrustPolicy", "dbc3f360"): (),
    Build("TrustPolicy", "2766dd98"): (),
    # A module is replaced with its vault, under which its flaws are listed.
    Build("VaultPayouts", "4362441f"): (),
    Build("VaultRecounts", "4362441f"): (),
    Build("VaultRecounts", "e86bcb3c"): (),
    Build("VaultStarts", "4362441f"): (),
    Build("VaultStarts", "e86bcb3c"): (),
    Build("WorkflowRegistry", "570094b"): (OLD_STATE_MACHINE,),
    Build("WorkflowRegistry", "babd88a9"): (OLD_STATE_MACHINE,),
    Build("WorkflowRegistry", "f1ac5e8d"): (OLD_STATE_MACHINE,),
    Build("WorkflowStarter", "babd88a9"): (OLD_RESULTS,),
    Build("WorkflowStarter", "f1ac5e8d"): (),
    Build("WorkflowStateMachine", "570094b"): (OLD_STATE_MACHINE,),
    Build("WorkflowStateMachine", "babd88a9"): (OLD_STATE_MACHINE,),
    Build("WorkflowStateMachine", "f1ac5e8d"): (OLD_STATE_MACHINE,),
    # Safe to use. `workflow validate` names the phases that it skips late.
    Build("WorkflowStateMachine", "dbc3f360"): (),
    # Safe to use. Payloads, long results and skips take more storage.
    Build("WorkflowStateMachine", "e86bcb3c"): (),
}
"""Every build that the package no longer deploys, by name and then by age. One without flaws is safe to use."""
PROXY = "ERC1967Proxy"


def known_flaws(build: Build, *, is_destination: bool) -> tuple[Flaw, ...] | None:
    """Return the flaws of a deployment, or None for a proxy, whose code says nothing about its implementation."""
    if build.name == PROXY:
        return None
    flaws = () if build.is_current else REPLACED_BUILDS[build]
    return tuple(flaw for flaw in flaws if is_destination or not flaw.only_on_destination)
