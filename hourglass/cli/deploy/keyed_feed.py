"""`hourglass deploy keyed-feed` and `key-adapter`: deploy the contracts that serve a keyed stream's values."""

from typing import Annotated

import typer

from hourglass.cli.common.arguments import (
    CreatorOption,
    DeployOnChain,
    RegisteredWorkflowArgument,
    StreamInput,
    StreamOption,
    parse_address_argument,
    parse_keys,
    parse_payload,
)
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.output import Format, Output, print_rows
from hourglass.cli.common.policy_argument import parse_policy
from hourglass.cli.common.policy_options import (
    ConnectOption,
    MaxChangeOption,
    NonPositiveOption,
    StaleAfterOption,
)
from hourglass.cli.deploy.site import select_site
from hourglass.cli.deploy.stream_feed import (
    DecimalsOption,
    MaxAgeOption,
    MinStakeOption,
    TableAgeOption,
    show_feed,
)
from hourglass.operations.arguments import select_stream_phase
from hourglass.operations.feeds.bounds import BoundOptions
from hourglass.operations.feeds.key_adapters import deploy_key_adapters
from hourglass.operations.feeds.stream_feeds import DEFAULT_MAX_AGE_S, FeedOptions, deploy_keyed_feed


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
    output: Output = Format.table,
) -> None:
    """Deploy one pull oracle for all keys of a keyed stream, with Pyth's interface.

    The feed accepts only versions that the policy trusts and prices within its bounds, and the guardian can stop it.
    All keys share the decimals and the bounds. The trust parameters of `hourglass deploy stream-feed` are immutable
    here too, and so is the stream's interval.

    For Chainlink's interface, run `hourglass deploy key-adapter` afterwards.
    """
    options = FeedOptions(
        payload=parse_payload(payload),
        decimals=decimals,
        min_stake=min_stake,
        max_table_age=max_table_age,
        policy=parse_policy(on_chain or context.network.chain.chain_id, policy),
        bounds=BoundOptions(max_change, stale_after, allow_non_positive).parse(max_age),
        connects=connect,
    )
    registered = await context.workflow(workflow, creator)
    index = select_stream_phase(registered.definition, phase)
    site = await select_site(context, on_chain)
    show_feed(await deploy_keyed_feed(site, registered, index, options), registered, output)


async def key_adapter(
    context: AccountContext,
    feed: Annotated[str, typer.Argument(metavar="FEED", help="The keyed feed's address.")],
    keys: Annotated[
        list[str], typer.Argument(metavar="KEY...", help="Up to 100 keys, such as BTC/USD ETH/USD.")
    ],
    on_chain: DeployOnChain = None,
    output: Output = Format.table,
) -> None:
    """Deploy a contract with Chainlink's interface for each of these keys of a keyed feed.

    An adapter only reads the feed, so it has the feed's policy, guard and bounds. Its description is the key. An
    adapter that exists already is not deployed again.
    """
    chosen, address = parse_keys(keys), parse_address_argument(feed)
    payer = await context.payer(on_chain)
    rows = [
        {
            "key": each.key,
            "adapter": str(each.address),
            "price id": "0x" + each.id.hex(),
            "gas used": each.gas_used,
        }
        for each in await deploy_key_adapters(payer, address, chosen)
    ]
    print_rows(output, "", rows)
