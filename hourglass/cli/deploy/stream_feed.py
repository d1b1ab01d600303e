"""`hourglass deploy stream-feed`: deploys a pull oracle for a stream's values."""

from dataclasses import dataclass
from typing import Annotated, Any

import typer

from hourglass.certificate.operator_set_checks import OperatorSetState
from hourglass.chain.codec import load_contract
from hourglass.chain.quorum_limits import DAY_S, DEFAULT_TABLE_AGE_S, MAX_TABLE_AGE_S
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.cli.common.arguments import (
    CreatorOption,
    DeployOnChain,
    FeedDescription,
    RegisteredWorkflowArgument,
    StreamInput,
    StreamOption,
    parse_payload,
    resolve_phase,
)
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.duration_options import duration_option
from hourglass.cli.common.output import Format, Output, show_record
from hourglass.cli.common.policy_options import (
    BoundOptions,
    ConnectOption,
    MaxChangeOption,
    NonPositiveOption,
    PolicyOption,
    StaleAfterOption,
    require_policy_for,
)
from hourglass.cli.common.screen import print_note
from hourglass.cli.consumer.subscribing import connect_consumer, require_policy_of
from hourglass.cli.deploy.limits import choose_min_stake, parse_table_age
from hourglass.cli.deploy.other_chains import find_verifier, require_verifier
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.settings.hex_text import try_decode_hex
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import Consumer, PhaseDefinition, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import WORD_BYTES, ChainTime, OperatorSetId, PhaseIndex
from hourglass.workflow.series import stream_format_of
from hourglass.workflow.streams import StreamFormat

TABLE_OVERLAP_S = 8 * 86_400
"""Seconds for which a feed still accepts an operator table after a newer table has replaced it."""
TRANSPORT_DELAY_S = DAY_S
"""Extra seconds added to the default of `--max-table-age`, in case EigenLayer publishes the next operator table late.
"""

DecimalsOption = Annotated[int, typer.Option(min=0, max=255, help="The number of decimals in the value.")]
MaxAgeOption = Annotated[
    int,
    duration_option(
        min=1,
        max=2**32 - 1,
        whole=True,
        help="The maximum age of a value that the feed accepts, in seconds or with a unit, such as 5m.",
    ),
]
MinStakeOption = Annotated[
    int | None,
    typer.Option(
        min=1,
        max=2**256 - 1,
        help="The feed rejects operator tables with less total stake, in the table's units. Default: "
        "half of the current stake, or the phase's required stake if that is more.",
    ),
]
TableAgeOption = Annotated[
    str | None,
    typer.Option(
        help="The maximum age of an operator table that the feed accepts; at most 13d. Default: 10d, "
        "or more if the stream's timeout requires it."
    ),
]


@dataclass(frozen=True, slots=True, kw_only=True)
class FeedOptions:
    """The options that every kind of stream feed has."""

    payload: str
    min_stake: int | None
    max_table_age: str | None
    policy: str | None
    bounds: tuple[int, int, int, int, bool]
    """The contract's `BoundedPrices.Bounds`. A feed without a policy uses only the first, the maximum age."""
    connects: bool
    on_chain: int | None


async def stream_feed(
    context: AccountContext,
    workflow: RegisteredWorkflowArgument,
    phase: StreamOption = None,
    creator: CreatorOption = None,
    decimals: DecimalsOption = 8,
    description: FeedDescription = "",
    price_id: Annotated[
        str,
        typer.Option(help="The price ID for reads through the Pyth interface. Default: 32 zero bytes."),
    ] = "",
    max_age: MaxAgeOption = 60,
    min_stake: MinStakeOption = None,
    max_table_age: TableAgeOption = None,
    payload: StreamInput = "",
    policy: PolicyOption = None,
    connect: ConnectOption = False,
    max_change: MaxChangeOption = None,
    stale_after: StaleAfterOption = None,
    allow_non_positive: NonPositiveOption = False,
    on_chain: DeployOnChain = None,
    output: Output = Format.table,
) -> None:
    """Deploy a pull oracle for a stream: any caller who needs a fresh value submits it and pays the gas.

    Contracts read the feed through the Chainlink or Pyth interface. These trust parameters are immutable: the
    workflow's creator, name and phase, the payload, the operator set, the threshold, the minimum stake, the maximum
    table age, and EigenLayer's certificate verifier.

    With --policy, the feed accepts only versions that the policy trusts and prices within its bounds, and the guardian
    can stop it. The stream then needs `sign_definition=True`. For a keyed stream, use `hourglass deploy keyed-feed`.
    """
    require_policy_for(
        policy,
        connect=connect,
        max_change=max_change,
        stale_after=stale_after,
        allow_non_positive=allow_non_positive,
    )
    options = FeedOptions(
        payload=payload,
        min_stake=min_stake,
        max_table_age=max_table_age,
        policy=policy,
        bounds=BoundOptions(max_change, stale_after, allow_non_positive).parse(max_age),
        connects=connect,
        on_chain=on_chain,
    )
    raw_id = try_decode_hex(price_id)
    if raw_id is None or len(raw_id) not in (0, WORD_BYTES):
        raise invalid_config_error(f"--price-id {price_id}: expected 0x followed by 64 hexadecimal digits.")
    registered = await context.workflow(workflow, creator)
    index = select_stream_phase(registered.definition, phase)
    _check_format(registered.definition.phases[index], has_policy=policy is not None)
    labels = decimals, raw_id or bytes(WORD_BYTES), description or registered.definition.name
    name = "StreamFeed" if policy is None else "GuardedStreamFeed"
    show_record(output, await deploy_feed(context, registered, index, options, (name, *labels)))


async def deploy_feed(
    context: Context,
    registered: RegisteredWorkflow,
    index: PhaseIndex,
    options: FeedOptions,
    contract: tuple[Any, ...],
) -> dict[str, Any]:
    """Deploy a feed for a stream, and return the fields to print. Raises ConfigError or ChainError.

    `contract` is the contract's name, followed by the constructor arguments that only this kind of feed has.
    """
    (name, *own), source_chain = contract, await context.chain()
    stream_phase, operator_set = registered.definition.phases[index], registered.operator_set(index)
    if not stream_phase.consensus_threshold:
        raise invalid_config_error(
            f"A single operator could decide the value of {stream_phase.name!r}: give the phase a threshold."
        )
    verifier, is_ecdsa = await find_verifier(source_chain, operator_set.avs, operator_set.number)
    state = await operator_set_state(source_chain, operator_set)
    limits = (
        choose_min_stake(options.min_stake, state, stream_phase.required_stake),
        choose_table_age(options.max_table_age, stream_phase, state),
    )
    if warning := expiry_warning(limits[1], stream_phase, state, (await source_chain.head()).timestamp):
        print_note(f"! {warning}")
    payer = await context.payer(options.on_chain)
    await require_verifier(payer.chain, verifier)
    source = (
        source_chain.chain_id,
        str(source_chain.state_machine),
        str(registered.creator),
        keccak(registered.definition.name.encode("utf-8")),
        index,
        keccak(parse_payload(options.payload)),
        (str(operator_set.avs), operator_set.number),
        str(verifier),
        is_ecdsa,
        stream_phase.consensus_threshold,
        TABLE_OVERLAP_S,
    )
    if options.policy is None:
        arguments = source, registered.version, options.bounds[0], *own, limits
        code = load_contract("StreamFeedWithLimits").encode_creation_code(*arguments)
    else:
        trusted = await require_policy_of(payer, options.policy, registered, options.connects)
        await _check_quorum(trusted, operator_set, stream_phase.consensus_threshold, limits[0])
        code = load_contract(name).encode_creation_code(
            source, limits, str(trusted.address), options.bounds, *own
        )
    address, gas_used = await payer.deploy(name, code)
    if options.connects:
        await connect_consumer(context, registered, index, Consumer(address, chain_id=options.on_chain))
    return {
        "contract": name,
        "feed": str(address),
        "workflow": registered.definition.name,
        "creator": str(registered.creator),
        "phase": stream_phase.name,
        "chain id": payer.chain.chain_id,
        "min stake": str(limits[0]),
        "max table age": f"{limits[1] / DAY_S:g} days",
        "gas used": gas_used,
    }


def _check_format(phase: PhaseDefinition, has_policy: bool) -> None:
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


def choose_table_age(given: str | None, phase: PhaseDefinition, state: OperatorSetState) -> int:
    """Parse `--max-table-age`, or choose a default that is long enough for the stream's executions.

    Raises ConfigError if the given age is invalid.
    """
    if given is None:
        needed_s = state.renewed_every_s + phase.timeout_s + TRANSPORT_DELAY_S
        return min(max(DEFAULT_TABLE_AGE_S, needed_s), MAX_TABLE_AGE_S)
    return parse_table_age(given)


def expiry_warning(age_s: int, phase: PhaseDefinition, state: OperatorSetState, now: ChainTime) -> str:
    """Return a warning if the maximum table age could make the feed reject valid values, or an empty string."""
    limit = f"The feed accepts an operator table for {age_s / DAY_S:g} days"
    if state.reference_timestamp is not None and now > state.reference_timestamp + age_s:
        return f"{limit}, and the latest one is older. It accepts no value until a new table is published."
    if state.renewed_every_s + phase.timeout_s > age_s:
        return (
            f"{limit}, but an execution may use one for {(state.renewed_every_s + phase.timeout_s) / DAY_S:.3g} "
            "days. Shorten the stream's timeout, or start a new execution every day."
        )
    return ""


def select_stream_phase(definition: WorkflowDefinition, phase_name: str | None) -> PhaseIndex:
    """Return the index of the stream phase with this name. A stream is a phase with `keep="latest"`.

    The name may be omitted if the workflow has exactly one stream. Raises ConfigError if no stream matches, or if the
    choice is ambiguous.
    """
    streams = [PhaseIndex(index) for index, phase in enumerate(definition.phases) if phase.is_stream]
    if phase_name is not None:
        index = resolve_phase(definition, phase_name)
        streams = [stream for stream in streams if stream == index]
    if len(streams) == 1:
        return streams[0]
    if streams:
        names = ", ".join(definition.phases[stream].name for stream in streams)
        raise invalid_config_error(
            f"{definition.name!r} has several streams. Choose one with --phase: {names}."
        )
    subject = f"Phase {phase_name!r}" if phase_name else f"No phase of {definition.name!r}"
    raise invalid_config_error(
        f'{subject} is {"not a" if phase_name else "a"} stream: streams need `keep="latest"`.'
    )
