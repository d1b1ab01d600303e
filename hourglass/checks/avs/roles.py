"""The checks of `hourglass avs check` that grade who holds each role, who can slash, and what a false result costs."""

from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import combinations, product

from hourglass.avs.config import EXECUTION_S, SLASHABLE_S
from hourglass.avs.deployment import MANAGER, PERMISSIONS, TABLE_REGISTRY, TIMELOCK, AvsDeployment, AvsSite
from hourglass.avs.slashing.offences import find_excuse, kinds_acted_on
from hourglass.avs.slashing.slasher import Exposure, read_exposures
from hourglass.avs.steps.ownership import OWNER_ROLES
from hourglass.chain.contracts.account_code import DELEGATION_PREFIX
from hourglass.chain.contracts.roles import role_name
from hourglass.chain.contracts.safe import SAFE
from hourglass.chain.contracts.timelock import Timelock
from hourglass.chain.encoding.codec import load_contract
from hourglass.checks.results import CheckResult, fails, passes, unclear, warns
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.consumer_kinds import accepts_results
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.encoding.abi import decode
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, OperatorSetId, PhaseIndex
from hourglass.workflow.reducers.tolerance import Match
from hourglass.workflow.streams.phase_tolerance import has_tolerance, tolerance_of
from hourglass.workflow.streams.series import keyed_plan_of

LIMITED_ROLES = frozenset({"pauser", "workflow-creator", "trigger-source", "guardian", "arbiter", "vetoer"})
"""The roles that cannot change the AVS's rules, and need no delay."""
APPOINTEE_SET = keccak(b"AppointeeSet(address,address,address,bytes4)")
SHORT_DELAY_S = 86_400
MULTISIG_ADVICE = "Use a Safe that needs at least two signatures, and run `hourglass avs apply`."


SLASHING_ADVICE = "Add `slashing` to the AVS file, and run `hourglass avs apply`."


FIRST_MODULE = Address((1).to_bytes(ADDRESS_BYTES, "big"))
"""The sentinel at which a Safe's list of modules starts."""
MAX_DEPTH = 4
MAX_OWNERS = 50


class Strength(IntEnum):
    """The protection of an account, from the weakest to the strongest."""

    ONE_KEY = 0
    UNKNOWN = 1
    MULTISIG = 2
    DELAYED_MULTISIG = 3


@dataclass(frozen=True, slots=True, order=True)
class Control:
    """The easiest way to act as an account."""

    strength: Strength
    description: str
    """A noun phrase, such as "a single key"."""


async def find_control(site: AvsSite, account: Address, depth: int = 0) -> Control:
    """Return the weakest way to act as an account. Contracts are recognized by their views. Raises ChainError."""
    if not (code := await site.chain.code(account)):
        return Control(Strength.ONE_KEY, "a single key, or a contract that is not deployed on this chain")
    if code.startswith(DELEGATION_PREFIX):
        return Control(Strength.ONE_KEY, "a single key with delegated code (EIP-7702)")
    if depth == MAX_DEPTH:
        return Control(Strength.UNKNOWN, "a contract that is nested too deeply to follow")
    if threshold := await site.chain.view_or_none(SAFE, account, "getThreshold"):
        return await _control_of_safe(site, account, threshold, depth)
    if timelock := await Timelock.find(site.chain, account):
        return await _control_of_timelock(site, timelock, depth)
    return Control(Strength.UNKNOWN, "a contract that is neither a Safe nor a timelock")


async def _control_of_safe(site: AvsSite, safe: Address, threshold: int, depth: int) -> Control:
    owners = await site.chain.view_or_none(SAFE, safe, "getOwners") or ()
    if not threshold <= len(owners) <= MAX_OWNERS:
        return Control(Strength.UNKNOWN, "a multisig whose owners could not be listed")
    name = f"a {threshold}-of-{len(owners)} Safe"
    ways = [Control(Strength.MULTISIG, name)]
    if threshold == 1:
        ways = [await _through(site, f"{name} whose owner", owner, depth) for owner in owners]
    modules = await site.chain.view_or_none(SAFE, safe, "getModulesPaginated", FIRST_MODULE, 1)
    if modules is None or modules:
        ways.append(Control(Strength.UNKNOWN, f"{name} in which a module may act without the owners"))
    return min(ways)


async def _control_of_timelock(site: AvsSite, timelock: Timelock, depth: int) -> Control:
    delay_s = await timelock.delay_s()
    grants = await site.timelock_grants(timelock.address)
    name = f"a timelock with a delay of {delay_s:,} s" if delay_s else "a timelock without a delay"
    if grants.since is None:
        return Control(Strength.UNKNOWN, f"{name}, whose proposers the endpoint's logs do not show")
    powers = {grants.admin_role: "admin", OWNER_ROLES["proposer"]: "proposer"}
    ways = []
    for role, account in grants.pairs:
        if (
            role in powers
            and account != timelock.address
            and await timelock.read_one("hasRole", role, account)
        ):
            ways.append(await _through(site, f"{name}, whose {powers[role]}", account, depth))
    weakest = min(ways, default=Control(Strength.UNKNOWN, f"{name} and no proposer"))
    if delay_s and weakest.strength is Strength.MULTISIG:
        return Control(Strength.DELAYED_MULTISIG, weakest.description)
    return weakest


async def _through(site: AvsSite, relation: str, account: Address, depth: int) -> Control:
    inner = await find_control(site, account, depth + 1)
    return Control(inner.strength, f"{relation} {account} is {inner.description}")


@dataclass(frozen=True, slots=True)
class Holder:
    """An account that has a role."""

    site: AvsSite
    role: str
    account: Address


async def check_contract_roles(deployment: AvsDeployment) -> AsyncIterator[CheckResult]:
    """Grade the holders of the state machine's roles, and each guard's owner and guardian."""
    source = deployment.source
    held = await source.history.role_holders(source.addresses["state_machine"])
    holders = [Holder(source, role_name(role), account) for role, account in held]
    if not any(holder.role == "admin" for holder in holders):
        yield unclear("The endpoint's logs show no admin of the state machine, so they may be incomplete.")
    for site in (source, *deployment.destinations):
        for function, role in (("owner", "guard owner"), ("guardian", "guardian")):
            account = await site.read("Guard", site.addresses["guard"], function)
            if account and any(account):
                holders.append(Holder(site, role, account))
            else:
                yield warns(f"Chain {site.chain_id} has no {role}.", advice="Run `hourglass avs apply`.")
    async for result in _grade(holders):
        yield result


async def check_eigenlayer_roles(deployment: AvsDeployment) -> AsyncIterator[CheckResult]:
    """Grade the AVS's admins and appointees in EigenLayer, and each set's slasher and table owner."""
    if not deployment.config.operator_sets:
        return
    site = deployment.stake
    avs = deployment.avs
    holders = []
    controller = site.eigenlayer("permission_controller")
    for function, role in (("getAdmins", "AVS admin"), ("getPendingAdmins", "invited AVS admin")):
        holders += [
            Holder(site, role, account) for account in await site.read(PERMISSIONS, controller, function, avs)
        ]
    for entry in deployment.config.operator_sets:
        key = OperatorSetId(avs, entry.id)
        if not deployment.config.has_own_tables:
            owner, _ = await site.read(
                TABLE_REGISTRY, site.eigenlayer("cross_chain_registry"), "getOperatorSetConfig", key
            )
            if any(owner):
                holders.append(Holder(site, f"table owner of set {entry.id}", owner))
        for exposure in await read_exposures(deployment.slashing_scope, key):
            role = f"{'next ' if exposure.from_block else ''}slasher of set {entry.id}"
            holders += [Holder(site, role, account) for account in exposure.unchecked_accounts]
            if powers := exposure.powers:
                holders += [Holder(site, "arbiter", account) for account in powers.arbiters]
                holders += [Holder(site, "vetoer", account) for account in powers.vetoers]
    async for result in _grade(holders):
        yield result
    # This search comes last, because it covers the whole chain for an adopted AVS and may time out.
    async for result in _grade(
        [Holder(site, "AVS appointee", account) for account in await _appointees(deployment)]
    ):
        yield result


async def _appointees(deployment: AvsDeployment) -> list[Address]:
    site = deployment.stake
    avs = deployment.avs
    found = []
    controller = site.eigenlayer("permission_controller")
    topics = (APPOINTEE_SET, avs.rjust(WORD_BYTES, b"\0"))
    for log in await site.history.logs_since(await deployment.first_block(), controller, topics):
        account = Address(log.topics[2][-ADDRESS_BYTES:])
        asked = avs, account, *decode(["address", "bytes4"], log.data)
        if await site.chain.view_or_none(
            load_contract("LocalPermissionController"), controller, "canCall", *asked
        ):
            found.append(account)
    return found


async def _grade(holders: list[Holder]) -> AsyncIterator[CheckResult]:
    grouped: defaultdict[tuple[int, Address], list[Holder]] = defaultdict(list)
    for holder in holders:
        grouped[holder.site.chain_id, holder.account].append(holder)
    for (chain_id, account), group in grouped.items():
        roles = list(dict.fromkeys(holder.role for holder in group))
        control = await find_control(group[0].site, account)
        yield _grade_control(control, roles, f"{account} on chain {chain_id}")


def _grade_control(control: Control, roles: list[str], about: str) -> CheckResult:
    seen = f"Holds {', '.join(roles)}. It is {control.description}."
    is_limited = LIMITED_ROLES.issuperset(roles)
    if control.strength is Strength.UNKNOWN:
        return unclear(seen, advice="Review by hand who can act through that contract.", about=about)
    if control.strength is Strength.ONE_KEY:
        return (warns if is_limited else fails)(seen, advice=MULTISIG_ADVICE, about=about)
    if control.strength is Strength.MULTISIG and not is_limited:
        advice = "Its changes take effect at once. Run `hourglass avs apply` to put a timelock's delay before them."
        return warns(seen, advice=advice, about=about)
    return passes(seen, about=about)


async def check_delays(deployment: AvsDeployment) -> AsyncIterator[CheckResult]:
    """Check that each timelock leaves time to react."""
    for site in deployment.sites.values():
        delay_s = await site.chain.view_or_none(load_contract(TIMELOCK), site.timelock, "getMinDelay")
        about = f"chain {site.chain_id}"
        advice = "Set `timelock_delay_s` to a day or more, and run `hourglass avs apply`."
        if not delay_s:
            yield fails("The owner's changes take effect without a delay.", advice=advice, about=about)
        elif delay_s < SHORT_DELAY_S:
            yield warns(
                f"Consumers have only {delay_s:,} s to react to a change.", advice=advice, about=about
            )
        else:
            yield passes(f"The owner's changes wait {delay_s:,} s.", about=about)


async def check_slashing(deployment: AvsDeployment, key: OperatorSetId) -> AsyncIterator[CheckResult]:
    """Check that every slash waits for an independent veto, now and under a pending slasher."""
    for exposure in await read_exposures(deployment.slashing_scope, key):
        seen = f"The set's stake: {exposure.describe()}"
        powers = exposure.powers
        if exposure.unchecked_accounts or powers is None or not powers.vetoers:
            # With a recipient, slashing honest operators pays.
            yield (fails if exposure.recipient else warns)(seen, advice=SLASHING_ADVICE)
            continue
        yield passes(seen)
        if not powers.arbiters:
            continue
        site = deployment.stake
        authors = [site.owner, *map(Address.parse, deployment.config.creators)]
        members = await site.read(MANAGER, site.eigenlayer("allocation_manager"), "getMembers", key)
        deciders = [("arbiter", account) for account in powers.arbiters]
        deciders += [("vetoer", account) for account in powers.vetoers]
        others = [("interested party", account) for account in (*authors, exposure.recipient) if account]
        others += [("operator", member) for member in members]
        pairs = *combinations(deciders, 2), *product(deciders, dict.fromkeys(others))
        for (role, first), (other_role, second) in pairs:
            if role != other_role and await _share_signer(site, first, second):
                yield warns(
                    f"The {role} {first} shares a signer with the {other_role} {second}.",
                    advice="Choose an arbiter and a vetoer that are independent of each other, of the owner, of the "
                    "authors, of the operators and of the recipient.",
                )


async def _share_signer(site: AvsSite, *accounts: Address) -> bool:
    first, second = [
        {each, *(await site.chain.view_or_none(SAFE, each, "getOwners") or ())} for each in accounts
    ]
    return not first.isdisjoint(second)


def find_obstacle(exposure: Exposure, strategies: Sequence[Address], table_age_s: int) -> str | None:
    """Return the reason why the signers of a false result would lose nothing, or None if they can be slashed."""
    powers = exposure.powers
    terms = exposure.terms
    if powers is None or terms is None or not powers.arbiters:
        return "no arbiter can rule that a result was false"
    if dropped := [strategy for strategy in terms.strategies if strategy not in strategies]:
        return f"every slash reverts, since the set no longer has the strategy {dropped[0]}"
    limit_s = min(SLASHABLE_S, terms.evidence_lifetime_s)
    if not table_age_s or table_age_s + terms.veto_window_s + EXECUTION_S > limit_s:
        return "stake can leave before the table has expired and the veto window has ended"
    return None


async def find_free_forgery(
    deployment: AvsDeployment, key: OperatorSetId, workflows: Sequence[RegisteredWorkflow], threshold: int = 1
) -> str | None:
    """Describe the first phase whose false value costs nothing, or needs less than `threshold` basis points."""
    for workflow, index, phase in _list_phases(key, workflows):
        place = f"in phase {phase.name} of version {workflow.version} of workflow {workflow.definition.name}"
        if phase.consensus_threshold < threshold:
            return f"{place}, the threshold is {phase.consensus_threshold / 100:g}%"
        has_consumer = phase.is_stream and await _has_result_consumer(deployment, workflow, index)
        for kind in kinds_acted_on(workflow.definition, index, has_consumer):
            if excuse := find_excuse(kind, phase):
                return f"{place}, {excuse}"
    return None


def describe_tolerances(key: OperatorSetId, workflows: Sequence[RegisteredWorkflow]) -> str:
    """Return a sentence, after a space, about the errors that cannot be slashed, or "" if every value must be exact."""
    allowed = dict.fromkeys(
        f"{tolerance.describe()} in workflow {workflow.definition.name}"
        for workflow, _, phase in _list_phases(key, workflows)
        if (tolerance := tolerance_of(phase)) and not isinstance(tolerance.rule, Match)
    )
    return f" An error within a tolerance costs nothing: {', '.join(allowed)}." if allowed else ""


def describe_keyed_forgery(key: OperatorSetId, workflows: Sequence[RegisteredWorkflow]) -> str:
    """Return a sentence, after a space, about each keyed stream that less stake than its threshold can forge."""
    return "".join(
        f" {phase.consensus_threshold // 2 / 100:g}% of the stake can forge any value of the keyed stream {phase.name} "
        f"in workflow {workflow.definition.name}, because it has no `tolerance`."
        for workflow, _, phase in _list_phases(key, workflows)
        if keyed_plan_of(phase) and not has_tolerance(phase)
    )


def _list_phases(
    key: OperatorSetId, workflows: Sequence[RegisteredWorkflow]
) -> Iterator[tuple[RegisteredWorkflow, PhaseIndex, PhaseDefinition]]:
    for workflow in workflows:
        for number, phase in enumerate(workflow.definition.phases):
            if workflow.operator_set(PhaseIndex(number)) == key:
                yield workflow, PhaseIndex(number), phase


async def _has_result_consumer(
    deployment: AvsDeployment, workflow: RegisteredWorkflow, index: PhaseIndex
) -> bool:
    """Return True if the phase's consumer on any chain accepts results. Anyone can deliver a stream's result to it."""
    source = deployment.source
    place = (workflow.workflow_id, index)
    asked: list[tuple[AvsSite, str, tuple[object, ...]]] = [(source, "Deliveries", place)]
    asked += [
        (deployment.sites[chain.chain_id], "Reports", (*place, chain.chain_id))
        for chain in deployment.config.chains
    ]
    for site, contract, arguments in asked:
        if address := source.addresses.get(contract.lower()):
            found = await source.chain.view_or_none(
                load_contract(contract), address, "consumerOf", *arguments
            )
            consumer = found[0] if isinstance(found, tuple) else found
            if consumer and any(consumer) and await accepts_results(site.chain, consumer):
                return True
    return False
