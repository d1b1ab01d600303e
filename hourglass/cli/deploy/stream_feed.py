"""`hourglass deploy stream-feed`, `keyed-feed` and `key-adapter`: deploy pull oracles for a stream's values."""

from dataclasses import replace
from typing import Annotated

import typer

from hourglass.chain.quorum_limits import DAY_S
from hourglass.cli.common.arguments import (
    CreatorOption,
    DeployOnChain,
    FeedDescription,
    RegisteredWorkflowArgument,
    StreamInput,
    StreamOption,
    duration_option,
    parse_address_argument,
    parse_keys,
    parse_payload,
)
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.policy_options import (
    ConnectOption,
    MaxChangeOption,
    NonPositiveOption,
    PolicyOption,
    StaleAfterOption,
    parse_policy,
    require_policy_for,
)
from hourglass.cli.deploy.consumers import select_site
from hourglass.operations.arguments import select_stream_phase
from hourglass.operations.feeds.bounds import parse_bound_options
from hourglass.operations.feeds.decimals import DEFAULT_DECIMALS
from hourglass.operations.feeds.stream_feeds import (
    DEFAULT_MAX_AGE_S,
    FeedOptions,
    StreamFeed,
    deploy_key_adapters,
    deploy_keyed_feed,
    deploy_stream_feed,
)
from hourglass.settings.hex_text import try_decode_hex
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import WORD_BYTES


def _mark_default(context: typer.Context, value: int) -> int:
    source = context.get_parameter_source("decimals")
    return DEFAULT_DECIMALS if source is None or source.name == "DEFAULT" else value


DecimalsOption = Annotated[
    int,
    typer.Option(
        min=0,
        max=255,
        callback=_mark_default,
        help="The number of decimals in the value, if the phase states none.",
    ),
]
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
        "the phase's required stake, or without one, half of the current stake.",
    ),
]
TableAgeOption = Annotated[
    str | None,
    typer.Option(
        help="The maximum age of an operator table that the feed accepts; at most 13d. Default: the AVS's own "
        "limit, but at least 10d, or more if the stream's timeout requires it."
    ),
]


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
    max_age: MaxAgeOption = DEFAULT_MAX_AGE_S,
    min_stake: MinStakeOption = None,
    max_table_age: TableAgeOption = None,
    payload: StreamInput = "",
    policy: PolicyOption = None,
    connect: ConnectOption = False,
    max_change: MaxChangeOption = None,
    stale_after: StaleAfterOption = None,
    allow_non_positive: NonPositiveOption = False,
    on_chain: DeployOnChain = None,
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
        payload=parse_payload(payload),
        decimals=decimals,
        min_stake=min_stake,
        max_table_age=max_table_age,
        policy=None if policy is None else parse_policy(on_chain or context.network.chain.chain_id, policy),
        bounds=parse_bound_options(max_change, stale_after, allow_non_positive, max_age),
        connects=connect,
    )
    raw_id = try_decode_hex(price_id)
    if raw_id is None or len(raw_id) not in (0, WORD_BYTES):
        raise invalid_config_error(f"--price-id {price_id}: expected 0x followed by 64 hexadecimal digits.")
    registered = await context.workflow(workflow, creator)
    index = select_stream_phase(registered.definition, phase)
    site = await select_site(context, on_chain)
    options = replace(options, description=description, price_id=raw_id or bytes(WORD_BYTES))
    show_feed(await deploy_stream_feed(site, registered, index, options), registered, context.output)


def show_feed(feed: StreamFeed, workflow: RegisteredWorkflow, output: Format) -> None:
    """Print a deployed stream feed or keyed feed."""
    fields = {
        "contract": feed.deployed.contract,
        "feed": str(feed.deployed.address),
        "workflow": workflow.definition.name,
        "creator": str(workflow.creator),
        "phase": feed.phase,
        "chain id": feed.deployed.chain_id,
        "min stake": str(feed.min_stake),
        "max table age": f"{feed.max_table_age_s / DAY_S:g} days",
        "gas used": feed.deployed.gas_used,
    }
    show_record(output, fields)


async def keyed_feed(
    context: AccountContext,
    workflow: RegisteredWorkflowArgument,
    policy: Annotated[
        str,
        typer.Option(
            metavar="ADDRESS", help="The trust policy on the feed's chain, from `hourglass deploy policy`."
        ),
    ],
    phase: StreamOption = None,
    creator: CreatorOption = None,
    decimals: DecimalsOption = 8,
    max_age: MaxAgeOption = DEFAULT_MAX_AGE_S,
    min_stake: MinStakeOption = None,
    max_table_age: TableAgeOption = None,
    payload: StreamInput = "",
    connect: ConnectOption = False,
    max_change: MaxChangeOption = None,
    stale_after: StaleAfterOption = None,
    allow_non_positive: NonPositiveOption = False,
    on_chain: DeployOnChain = None,
) -> None:
    """Deploy one pull oracle for all keys of a keyed stream, with Pyth's interface.

    The feed accepts only versions that the policy trusts and prices within its bounds, and the guardian can stop it.
    All keys share the decimals and the bounds. The trust parameters of `hourglass deploy stream-feed` are immutable
    here too, and so is the stream's interval.

    For Chainlink's interface, run `hourglass deploy key-adapter` afterwards.
    """
    require_policy_for(policy, max_change=max_change, stale_after=stale_after)
    options = FeedOptions(
        payload=parse_payload(payload),
        decimals=decimals,
        min_stake=min_stake,
        max_table_age=max_table_age,
        policy=parse_policy(on_chain or context.network.chain.chain_id, policy),
        bounds=parse_bound_options(max_change, stale_after, allow_non_positive, max_age),
        connects=connect,
    )
    registered = await context.workflow(workflow, creator)
    index = select_stream_phase(registered.definition, phase)
    site = await select_site(context, on_chain)
    show_feed(await deploy_keyed_feed(site, registered, index, options), registered, context.output)


async def key_adapter(
    context: AccountContext,
    feed: Annotated[str, typer.Argument(metavar="FEED", help="The keyed feed's address.")],
    keys: Annotated[
        list[str], typer.Argument(metavar="KEY...", help="Up to 100 keys, such as BTC/USD ETH/USD.")
    ],
    on_chain: DeployOnChain = None,
) -> None:
    """Deploy a contract with Chainlink's interface for each of these keys of a keyed feed.

    An adapter only reads the feed, so it has the feed's policy, guard and bounds. Its description is the key. An
    adapter that exists already is not deployed again.
    """
    chosen = parse_keys(keys)
    address = parse_address_argument(feed)
    payer = await context.payer(on_chain)
    rows = [
        {
            "key": adapter.key,
            "adapter": str(adapter.address),
            "price id": "0x" + adapter.id.hex(),
            "gas used": adapter.gas_used,
        }
        for adapter in await deploy_key_adapters(payer, address, chosen)
    ]
    context.print_rows("", rows)
