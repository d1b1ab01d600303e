"""Deploys the feed that fits a phase, and the adapters that serve single keys through Chainlink's interface."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from hourglass.certificate.operator_set_checks import OperatorSetState
from hourglass.certificate.table_rule import TableLimits
from hourglass.chain.contracts.builds import FIRST_HALTING_RELEASE, in_every_build
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import DAY_S, DEFAULT_TABLE_AGE_S, MAX_TABLE_AGE_S, default_min_stake
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.consumer_kinds import ConsumerKind, identify_consumer
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.consumer_lookup import consumers_newest_first
from hourglass.operations.feeds.bounds import Bounds
from hourglass.operations.feeds.consumers import (
    ConsumerDeployer,
    PolicyOptions,
    connect_consumer,
    require_policy_of,
)
from hourglass.operations.feeds.decimals import check_meaning, choose_decimals
from hourglass.operations.feeds.limits import (
    avs_table_age,
    choose_min_stake,
    low_stake_warning,
    parse_table_age,
)
from hourglass.operations.feeds.site import DeployedContract, DeploymentSite
from hourglass.operations.feeds.verifiers import find_verifier, require_verifier
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.definition import Consumer, PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.identifiers import WORD_BYTES, Address, ChainTime, OperatorSetId, PhaseIndex
from hourglass.workflow.streams.latest import StreamFormat
from hourglass.workflow.streams.series import keyed_plan_of, stream_format_of

EARLIER_OVERLAP_S = 8 * DAY_S
"""The `tableOverlap` of the feeds that releases up to 0.7.0 deployed."""
TRANSPORT_DELAY_S = DAY_S
"""Extra seconds added to the default of `--max-table-age`, in case the next operator table is late."""

DEFAULT_MAX_AGE_S = 60


@dataclass(frozen=True, slots=True, kw_only=True)
class FeedOptions:
    """The options of a feed. Each kind of feed uses those that it has."""

    payload: bytes
    decimals: int
    policy: Address | None
    bounds: Bounds
    """A feed without a policy uses only the maximum age."""
    connects: bool
    description: str = ""
    price_id: bytes = bytes(WORD_BYTES)
    min_stake: int | None = None
    max_table_age: str | None = None
    keeps_earlier: bool = True
    """Return a feed that these options deployed with the defaults of releases up to 0.7.0, if it is connected."""


@dataclass(frozen=True, slots=True)
class StreamFeed:
    """A deployed stream feed or keyed feed, and the limits that were chosen for it."""

    deployed: DeployedContract
    phase: str
    min_stake: int
    max_table_age_s: int


async def deploy_guarded_feed(
    site: DeploymentSite, registered: RegisteredWorkflow, index: PhaseIndex, options: FeedOptions
) -> DeployedContract:
    """Deploy the kind of feed with a policy that takes the phase's values. Raises ConfigError or ChainError."""
    assert options.policy is not None
    phase = registered.definition.phases[index]
    if phase.is_stream:
        deploy = deploy_stream_feed if keyed_plan_of(phase) is None else deploy_keyed_feed
        return (await deploy(site, registered, index, options)).deployed
    accepted = PolicyOptions(options.policy, phase.name, options.payload, options.connects, options.bounds[0])
    deployer = await ConsumerDeployer.guarded(site, registered, accepted, ())
    deployer = replace(deployer, keeps_earlier=options.keeps_earlier)
    return (await deployer.deploy_price_feed(options.decimals, options.description, options.bounds)).deployed


async def deploy_stream_feed(
    site: DeploymentSite, registered: RegisteredWorkflow, index: PhaseIndex, options: FeedOptions
) -> StreamFeed:
    """Deploy a feed for a stream of single values. Raises ConfigError or ChainError."""
    check_format(registered.definition.phases[index], has_policy=options.policy is not None)
    name = "StreamFeed" if options.policy is None else "GuardedStreamFeed"
    labels = options.price_id, options.description or registered.definition.name
    return await _deploy_feed(site, registered, index, options, name, *labels)


async def deploy_keyed_feed(
    site: DeploymentSite, registered: RegisteredWorkflow, index: PhaseIndex, options: FeedOptions
) -> StreamFeed:
    """Deploy one feed for all keys of a keyed stream. It needs a policy. Raises ConfigError or ChainError."""
    assert options.policy is not None
    stream = registered.definition.phases[index]
    if (plan := keyed_plan_of(stream)) is None:
        raise invalid_config_error(
            f"{stream.name!r} has no keys, because its handler does not return dict[str, int]: use "
            "`hourglass deploy stream-feed`."
        )
    return await _deploy_feed(site, registered, index, options, "KeyedFeed", plan.interval_s)


async def _deploy_feed(
    site: DeploymentSite,
    registered: RegisteredWorkflow,
    index: PhaseIndex,
    options: FeedOptions,
    name: str,
    *own: object,
) -> StreamFeed:
    """Deploy the contract `name`. `own` has the constructor arguments that follow the decimals."""
    source_chain = site.source.chain
    payer = site.target
    stream_phase = registered.definition.phases[index]
    operator_set = registered.operator_set(index)
    if not stream_phase.consensus_threshold:
        raise invalid_config_error(
            f"A single operator could decide the value of {stream_phase.name!r}: give the phase a threshold."
        )
    own = choose_decimals(options.decimals, stream_phase), *own
    verifier, is_ecdsa = await find_verifier(source_chain, operator_set.avs, operator_set.number)
    state = await operator_set_state(source_chain, operator_set, with_members=False)
    limits = choose_limits(options, stream_phase, state)
    await require_verifier(payer.chain, verifier)
    source = (
        source_chain.chain_id,
        str(source_chain.state_machine),
        str(registered.creator),
        keccak(registered.definition.name.encode("utf-8")),
        index,
        keccak(options.payload),
        (str(operator_set.avs), operator_set.number),
        str(verifier),
        is_ecdsa,
        stream_phase.consensus_threshold,
    )

    def encode(chosen: TableLimits) -> bytes:
        stream = (*source, chosen.overlap_s)
        quorum = (chosen.min_stake, chosen.max_age_s)
        if options.policy is None:
            arguments = stream, registered.version, options.bounds[0], *own, quorum
            return load_contract("StreamFeedWithLimits").encode_creation_code(*arguments)
        return load_contract(name).encode_creation_code(
            stream, quorum, str(options.policy), options.bounds, *own
        )

    earlier = earlier_limits(options, stream_phase, state)
    code = encode(limits)
    builds = (
        [encode(earlier)]
        if options.policy is None
        else in_every_build(name, encode(earlier), since=FIRST_HALTING_RELEASE)
    )
    new = compute_create2_address(code)
    kept = [
        build
        for build in (builds if options.keeps_earlier else ())
        if build != code
        and await _keeps_earlier_feed(site, registered, index, compute_create2_address(build), new)
    ]
    if kept:
        limits = earlier
        code = kept[-1]
    elif warning := low_stake_warning(options.min_stake, state.total_weights[0], stream_phase.required_stake):
        payer.progress.warn(warning)
    if warning := expiry_warning(
        limits.max_age_s, stream_phase, state, (await source_chain.head()).timestamp
    ):
        payer.progress.warn(warning)
    if options.policy is not None:
        trusted = await require_policy_of(payer, options.policy, registered, options.connects)
        await _check_quorum(trusted, operator_set, stream_phase.consensus_threshold, limits.min_stake)
        await check_meaning(site, trusted, registered, index)
    deployed = await site.deploy(name, code)
    if options.connects:
        await connect_consumer(
            site.source, registered, index, Consumer(deployed.address, chain_id=site.destination_id)
        )
    return StreamFeed(deployed, stream_phase.name, limits.min_stake, limits.max_age_s)


async def _keeps_earlier_feed(
    site: DeploymentSite, registered: RegisteredWorkflow, index: PhaseIndex, old: Address, new: Address
) -> bool:
    """Return True if, of the two variants, the creator last connected the earlier one. Anyone can deploy either."""
    chain = site.target.chain
    progress = site.target.progress
    if not await chain.has_code(old):
        return False
    async for connected in consumers_newest_first(site.source, registered, chain.chain_id):
        if connected == (index, new):
            return False
        if connected == (index, old):
            progress.warn(
                "This feed exists with an earlier release's limits, under which a late operator table can stop it. "
                "To deploy a successor, pass another --max-table-age, such as the AVS's `max_staleness_s`."
            )
            return True
    progress.warn(
        f"{old} is this feed with an earlier release's limits. It is not connected, and anyone could have deployed "
        f"it, so this command uses {new}. If the earlier feed is yours, it still accepts values, but aggregators "
        "update it only if `deliver_to` names it."
    )
    return False


def check_format(phase: PhaseDefinition, has_policy: bool) -> None:
    """Raise ConfigError if the feed could not verify the stream's values."""
    if stream_format_of(phase.metadata) is StreamFormat.KEYED:
        raise invalid_config_error(f"{phase.name!r} is a keyed stream: use `hourglass deploy keyed-feed`.")
    is_plain = stream_format_of(phase.metadata) is StreamFormat.PLAIN
    if has_policy and is_plain:
        raise invalid_config_error(
            f"A feed with a policy needs a stream that signs its definition: give {phase.name!r} "
            "`sign_definition=True`, and register the workflow again."
        )
    if not has_policy and not is_plain:
        raise invalid_config_error(
            f"{phase.name!r} signs its definition, which only a feed with a trust policy verifies: pass --policy."
        )


async def _check_quorum(
    policy: TrustPolicy, operator_set: OperatorSetId, threshold: int, min_stake: int
) -> None:
    """Raise ConfigError if the feed's quorum breaks the policy's rules. The CREATE2 factory would hide the reason."""
    try:
        await policy.read("requireQuorum", (str(operator_set.avs), operator_set.number), threshold, min_stake)
    except RevertedError as error:
        raise invalid_config_error(
            f"Policy {policy} does not allow this feed's quorum: {error.detail}"
        ) from error


def choose_limits(options: FeedOptions, phase: PhaseDefinition, state: OperatorSetState) -> TableLimits:
    """Return a new feed's limits. Raises ConfigError.

    The overlap equals the age, so that the arrival of a late table never stops a running stream.
    """
    age_s = choose_table_age(options.max_table_age, phase, state)
    min_stake = choose_min_stake(options.min_stake, state, phase.required_stake)
    return TableLimits(max_age_s=age_s, min_stake=min_stake, overlap_s=age_s)


def earlier_limits(options: FeedOptions, phase: PhaseDefinition, state: OperatorSetState) -> TableLimits:
    """Return the limits that releases up to 0.7.0 chose, on which the addresses of their feeds depend."""
    given = options.max_table_age
    return TableLimits(
        max_age_s=_needed_age(phase, state) if given is None else parse_table_age(given),
        min_stake=options.min_stake
        or max(default_min_stake(state.total_weights[0]), phase.required_stake, 1),
        overlap_s=EARLIER_OVERLAP_S,
    )


def choose_table_age(given: str | None, phase: PhaseDefinition, state: OperatorSetState) -> int:
    """Parse `--max-table-age`, or choose a default that covers the AVS's tables and the stream's executions.

    Raises ConfigError if the given age is invalid.
    """
    return max(avs_table_age(state), _needed_age(phase, state)) if given is None else parse_table_age(given)


def _needed_age(phase: PhaseDefinition, state: OperatorSetState) -> int:
    needed_s = state.renewed_every_s + phase.timeout_s + TRANSPORT_DELAY_S
    return min(max(DEFAULT_TABLE_AGE_S, needed_s), MAX_TABLE_AGE_S)


def expiry_warning(age_s: int, phase: PhaseDefinition, state: OperatorSetState, now: ChainTime) -> str:
    """Return a warning if the maximum table age could make the feed reject valid values, or an empty string."""
    limit = f"The feed accepts an operator table for {age_s / DAY_S:g} days"
    if replace(state, max_staleness_s=0, max_table_age_s=age_s).is_stale(now):
        return f"{limit}, and the latest one is older. It accepts no value until there is a newer table."
    if state.renewed_every_s + phase.timeout_s > age_s:
        return (
            f"{limit}, but an execution may use one for {(state.renewed_every_s + phase.timeout_s) / DAY_S:.3g} "
            "days. Shorten the stream's timeout, or start a new execution every day."
        )
    return ""


@dataclass(frozen=True, slots=True)
class KeyAdapter:
    """The adapter of one key."""

    key: str
    id: bytes
    address: Address
    gas_used: int


async def deploy_key_adapters(payer: Payer, feed: Address, keys: Mapping[bytes, str]) -> list[KeyAdapter]:
    """Deploy an adapter for each of the keys, given by ID, unless it exists. Raises ConfigError or ChainError."""
    if await identify_consumer(payer.chain, feed) is not ConsumerKind.KEYED_FEED:
        raise unknown_name_error(
            f"Chain {payer.chain.chain_id} has no KeyedFeed at {feed}: check the address, or select the feed's "
            "chain with --chain."
        )
    adapters = []
    for id, key in keys.items():
        code = load_contract("KeyedFeedAdapter").encode_creation_code(str(feed), id, key)
        adapters.append(KeyAdapter(key, id, *await payer.deploy("KeyedFeedAdapter", code)))
    return adapters
