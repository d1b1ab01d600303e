"""`hourglass deploy stream-feed`: deploys a pull oracle for a stream's values."""

from typing import Annotated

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
    try_decode_hex,
)
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.duration_options import duration_option
from hourglass.cli.common.output import Format, Output, show_record
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.usage_errors import invalid_config_error
from hourglass.cli.consumer.subscribing import connect_consumer, require_policy_of
from hourglass.cli.deploy.limits import choose_min_stake, parse_table_age
from hourglass.cli.deploy.other_chains import find_verifier, require_verifier
from hourglass.cli.policy.choosing import (
    BoundOptions,
    ConnectOption,
    MaxChangeOption,
    NonPositiveOption,
    PolicyOption,
    StaleAfterOption,
    require_policy_for,
)
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.workflow.definition import Consumer, PhaseDefinition, WorkflowDefinition
from hourglass.workflow.identifiers import WORD_BYTES, ChainTime, OperatorSetId, PhaseIndex
from hourglass.workflow.series import decode_continuous_metadata, stream_format_of
from hourglass.workflow.streams import StreamFormat

TABLE_OVERLAP_S = 8 * 86_400
"""Seconds for which a feed still accepts an operator table after a newer table has replaced it."""
TRANSPORT_DELAY_S = DAY_S
"""Extra seconds added to the default of `--max-table-age`, in case EigenLayer publishes the next operator table late.
"""


async def stream_feed(
    context: AccountContext,
    workflow: RegisteredWorkflowArgument,
    phase: StreamOption = None,
    creator: CreatorOption = None,
    decimals: Annotated[int, typer.Option(min=0, max=255, help="The number of decimals in the value.")] = 8,
    description: FeedDescription = "",
    price_id: Annotated[
        str,
        typer.Option(help="The price ID for reads through the Pyth interface. Default: 32 zero bytes."),
    ] = "",
    max_age: Annotated[
        int,
        duration_option(
            min=1,
            max=2**32 - 1,
            whole=True,
            help="The maximum age of a value that the feed accepts, in seconds or with a unit, such as 5m.",
        ),
    ] = 60,
    min_stake: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=2**256 - 1,
            help="The feed rejects operator tables with less total stake, in the table's units. Default: "
            "half of the current stake, or the phase's required stake if that is more.",
        ),
    ] = None,
    max_table_age: Annotated[
        str | None,
        typer.Option(
            help="The maximum age of an operator table that the feed accepts; at most 13d. Default: 10d, "
            "or more if the stream's timeout requires it."
        ),
    ] = None,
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
    can stop it. The stream then needs `sign_definition=True`. A keyed stream always needs --policy, and gets one feed
    for all its keys.
    """
    require_policy_for(
        policy,
        connect=connect,
        max_change=max_change,
        stale_after=stale_after,
        allow_non_positive=allow_non_positive,
    )
    bounds = BoundOptions(max_change, stale_after, allow_non_positive).parse(max_age)
    source_chain = await context.chain()
    registered = await context.workflow(workflow, creator)
    index = select_stream_phase(registered.definition, phase)
    stream_phase, operator_set = registered.definition.phases[index], registered.operator_set(index)
    _check_format(stream_phase, has_policy=policy is not None)
    if not stream_phase.consensus_threshold:
        raise invalid_config_error(
            f"A single operator could decide the value of {stream_phase.name!r}: give the phase a threshold."
        )
    verifier, is_ecdsa = await find_verifier(source_chain, operator_set.avs, operator_set.number)
    raw_id = try_decode_hex(price_id)
    if raw_id is None or len(raw_id) not in (0, WORD_BYTES):
        raise invalid_config_error(f"--price-id {price_id}: expected 0x followed by 64 hexadecimal digits.")
    state = await operator_set_state(source_chain, operator_set)
    limits = (
        choose_min_stake(min_stake, state, stream_phase.required_stake),
        choose_table_age(max_table_age, stream_phase, state),
    )
    if warning := expiry_warning(limits[1], stream_phase, state, (await source_chain.head()).timestamp):
        print_note(f"! {warning}")
    payer = await context.payer(on_chain)
    await require_verifier(payer.chain, verifier)
    source = (
        source_chain.chain_id,
        str(source_chain.state_machine),
        str(registered.creator),
        keccak(registered.definition.name.encode("utf-8")),
        index,
        keccak(parse_payload(payload)),
        (str(operator_set.avs), operator_set.number),
        str(verifier),
        is_ecdsa,
        stream_phase.consensus_threshold,
        TABLE_OVERLAP_S,
    )
    labels = decimals, raw_id or bytes(WORD_BYTES), description or registered.definition.name
    if policy is None:
        name, arguments = "StreamFeed", (source, registered.version, max_age, *labels, limits)
        code = load_contract("StreamFeedWithLimits").encode_creation_code(*arguments)
    else:
        trusted = await require_policy_of(payer, policy, registered, connect)
        await _check_quorum(trusted, operator_set, stream_phase.consensus_threshold, limits[0])
        plan = decode_continuous_metadata(stream_phase.metadata)
        is_keyed = plan.format is StreamFormat.KEYED
        name, own = ("KeyedFeed", (decimals, plan.interval_s)) if is_keyed else ("GuardedStreamFeed", labels)
        code = load_contract(name).encode_creation_code(source, limits, str(trusted.address), bounds, *own)
    address, gas_used = await payer.deploy(name, code)
    if connect:
        await connect_consumer(context, registered, index, Consumer(address, chain_id=on_chain))
    fields = {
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
    show_record(output, fields)


def _check_format(phase: PhaseDefinition, has_policy: bool) -> None:
    """Raise ConfigError if the feed could not verify the stream's values."""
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
