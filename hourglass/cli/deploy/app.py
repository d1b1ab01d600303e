"""`hourglass deploy`: lists the group's commands, and deploys consumer and extension contracts.

No Solidity toolchain is required.
"""

import sys
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Annotated

import typer

from hourglass.chain.client import EvmChain
from hourglass.cli.common.arguments import (
    DeployOnChain,
    FeedDescription,
    parse_address_argument,
    parse_payload,
    resolve_workflow,
)
from hourglass.cli.common.completion import complete_workflows
from hourglass.cli.common.confirmation import require_consent
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.policy_options import (
    ConnectOption,
    InputOption,
    MaxChangeOption,
    NonPositiveOption,
    PhaseOption,
    PolicyOption,
    StaleAfterOption,
    parse_policy,
    require_policy_for,
)
from hourglass.cli.common.screen import print_note
from hourglass.cli.deploy.adapters import execution_cover, load_pricer
from hourglass.cli.deploy.consumers import ConsumedWorkflow, print_deployment, select_site
from hourglass.cli.deploy.other_chains import remote_deliveries
from hourglass.cli.deploy.policy import deploy_policy
from hourglass.cli.deploy.stream_feed import DecimalsOption, key_adapter, keyed_feed, stream_feed
from hourglass.cli.deploy.upgrade import upgrade
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.operations.deploying.extensions import (
    ExtensionDeployment,
    deploy_deliveries,
    deploy_releases,
    deploy_reports,
    deploy_schedules,
)
from hourglass.operations.feeds.bounds import parse_bound_options, parse_period
from hourglass.operations.feeds.consumers import (
    ConsumerDeployer,
    PolicyOptions,
    check_call_permission,
    check_starter_balance,
)
from hourglass.operations.payer import Payer
from hourglass.operations.project.changes import deploy_project, find_published_policies
from hourglass.operations.project.contracts import DeployOptions
from hourglass.operations.project.settings import require_project
from hourglass.settings.abi_values import build_calldata
from hourglass.settings.usage_errors import invalid_config_error

app = typer.Typer()

ANY_INPUT = "*"

ConsumedWorkflowArgument = Annotated[
    str,
    typer.Argument(
        metavar="WORKFLOW",
        help="The workflow whose results the contract accepts: FILE.py, FILE.py:NAME, or its name. It need not be "
        "registered yet.",
        autocompletion=complete_workflows,
    ),
]


@dataclass(frozen=True, slots=True)
class Placement:
    """The options that say whose results a consumer accepts, and on which chain."""

    creator: Annotated[
        str | None,
        typer.Option(
            help="The account that registers the workflow. Default: the account in the network file."
        ),
    ] = None
    on_chain: DeployOnChain = None
    creator_there: Annotated[
        str | None,
        typer.Option(
            metavar="ADDRESS",
            help="With --chain: the account on the destination chain that may call `ignoreEarlier()`. Required "
            "if the workflow creator is a contract, because someone else may control that address on the "
            "destination chain. Default: the creator.",
        ),
    ] = None


@dataclass(frozen=True, slots=True)
class PolicyArguments:
    """The options that subscribe a consumer to a phase under a trust policy."""

    policy: PolicyOption = None
    phase: PhaseOption = None
    payload: InputOption = ""
    connect: ConnectOption = False

    def require_policy_for(self, **others: object) -> None:
        """Raise ConfigError if one of these options, or of `others`, is set without --policy."""
        require_policy_for(self.policy, phase=self.phase, input=self.payload, connect=self.connect, **others)

    def parse(self, chain_id: int, max_age_s: int | None) -> PolicyOptions | None:
        """Return the options of the operation, or None without --policy. Raises ConfigError."""
        if self.policy is None:
            return None
        address = parse_policy(chain_id, self.policy)
        payload = None if self.payload == ANY_INPUT else parse_payload(self.payload)
        return PolicyOptions(address, self.phase, payload, self.connect, max_age_s)


@app.command(name="price-feed")
async def price_feed(
    context: AccountContext,
    workflow: ConsumedWorkflowArgument,
    decimals: DecimalsOption = 8,
    description: FeedDescription = "",
    *,
    trust: PolicyArguments,
    max_change: MaxChangeOption = None,
    max_age: Annotated[
        str | None,
        typer.Option(
            metavar="DURATION",
            help="With --policy: reject a result whose execution started longer ago. Allow for finality on a "
            "destination chain. Default: a day after the phase's timeout.",
        ),
    ] = None,
    stale_after: StaleAfterOption = None,
    allow_non_positive: NonPositiveOption = False,
    place: Placement,
) -> None:
    """Deploy a price feed that exposes a workflow's results through the Chainlink feed interface.

    With --policy, the feed accepts only versions that the policy trusts and prices within its bounds, and the guardian
    can stop it. The workflow must then be registered already.
    """
    limits = {"max_change": max_change, "max_age": max_age, "stale_after": stale_after}
    trust.require_policy_for(**limits)
    require_policy_for(trust.policy, allow_non_positive=allow_non_positive)
    source = ConsumedWorkflow.from_argument(context, workflow, place.creator, int)
    max_age_s = None if max_age is None else parse_period(max_age, "--max-age")
    bounds = (
        parse_bound_options(max_change, stale_after, allow_non_positive, max_age_s or 0)
        if trust.policy is not None
        else None
    )
    options = trust.parse(place.on_chain or context.network.chain.chain_id, max_age_s)
    deployer = await _consumer_deployer(context, source, place, options)
    if trust.policy is None:
        decimals = await source.choose_decimals(context, decimals)
    feed = await deployer.deploy_price_feed(decimals, description, bounds)
    print_deployment(source, deployer, feed, "", context.output)


@app.command(name="fixed-call")
async def fixed_call(
    context: AccountContext,
    workflow: ConsumedWorkflowArgument,
    target: Annotated[str, typer.Option(help="The contract to call.")],
    call: Annotated[
        str,
        typer.Option(
            help='The function with its argument types, such as "pause()", or complete calldata, such as '
            "0x8456cb59."
        ),
    ],
    args: Annotated[
        str, typer.Option(help="The function's arguments, separated by commas, such as 5,true.")
    ] = "",
    *,
    trust: PolicyArguments,
    max_age: Annotated[
        str | None,
        typer.Option(
            metavar="DURATION",
            help="With --policy: reject a result whose phase started longer ago. Allow for finality on a destination "
            "chain. Default: the phase's timeout plus a day.",
        ),
    ] = None,
    place: Placement,
) -> None:
    """Deploy a guard contract that makes a fixed call whenever the result is True or a non-zero number."""
    target_address = parse_address_argument(target)
    data = build_calldata(call, args)
    source = ConsumedWorkflow.from_argument(context, workflow, place.creator, bool, int)
    trust.require_policy_for(max_age=max_age)
    max_age_s = None if max_age is None else parse_period(max_age, "--max-age")
    options = trust.parse(place.on_chain or context.network.chain.chain_id, max_age_s)
    deployer = await _consumer_deployer(context, source, place, options)
    chain = deployer.payer.chain
    guard = await deployer.deploy_fixed_call(target_address, data)
    missing = await check_call_permission(chain, guard.deployed.address, target_address, data, call)
    print_deployment(source, deployer, guard, missing, context.output)


@app.command(name="workflow-starter")
async def workflow_starter(
    context: AccountContext,
    workflow: ConsumedWorkflowArgument,
    starts: Annotated[
        str,
        typer.Option(
            help="The registered workflow to execute: the name of one of your workflows, or any workflow ID."
        ),
    ],
    machine: Annotated[
        str | None,
        typer.Option(
            help="The state machine on which the --starts workflow is registered. Default: the one in the "
            "network file. Required with --chain."
        ),
    ] = None,
    *,
    place: Placement,
) -> None:
    """Deploy a starter contract that executes another workflow with each result as the payload.

    The started workflow may belong to another AVS.
    """
    source = ConsumedWorkflow.from_argument(context, workflow, place.creator)
    overrides = {} if machine is None else {"state_machine": str(parse_address_argument(machine))}
    network = context.network.chain
    if place.on_chain is not None:
        if machine is None:
            raise invalid_config_error(
                "--chain needs --machine: the address of the destination chain's state machine, on which the "
                "--starts workflow is registered."
            )
        network = context.destination_chain(place.on_chain).to_chain_config()
    deployer = await _consumer_deployer(context, source, place)
    chain = deployer.payer.chain
    account = deployer.payer.address
    async with EvmChain.connect(network.model_copy(update=overrides), monotonic=True) as target_chain:
        started = await resolve_workflow(target_chain, starts, lambda: account)
        starter, fee = await deployer.deploy_starter(target_chain, started)
    missing = await check_starter_balance(chain, starter.deployed.address, fee)
    print_deployment(source, deployer, starter, missing, context.output)


async def _consumer_deployer(
    context: Context, source: ConsumedWorkflow, place: Placement, options: PolicyOptions | None = None
) -> ConsumerDeployer:
    """Create a deployer for the source chain, or for the destination chain of --chain.

    Raises ChainError, or ConfigError if the network has no delivery contract on that chain.
    """
    if options is not None and place.creator_there is not None:
        raise invalid_config_error(
            "--creator-there does not apply with --policy: the policy's owner has that role."
        )
    remote_creator = None if place.creator_there is None else parse_address_argument(place.creator_there)
    site = await select_site(context, place.on_chain)
    if options is None:
        return await ConsumerDeployer.unguarded(site, source.creator, source.name, remote_creator)
    registered = await context.workflow(source.name, str(source.creator))
    return await ConsumerDeployer.guarded(site, registered, options, source.phases)


@app.command()
async def contracts(
    context: AccountContext,
    chain: Annotated[
        int | None,
        typer.Option(help="Deploy `destination_contracts` on the destination chain with this ID instead."),
    ] = None,
    dry_run: Annotated[
        bool,
        typer.Option("--dry-run", help="Show each new contract's address and arguments, and send nothing."),
    ] = False,
) -> None:
    """Deploy the contracts listed in the project's hourglass.yaml, and save their addresses in addresses.json.

    Contracts that already have an address on this chain are skipped. On a local network, changed contracts are
    redeployed. A contract whose constructor depends on msg.sender is refused, because that is the CREATE2 proxy.
    """
    folder = require_project()
    source = await context.chain()
    payer = await context.payer(chain)
    published = await find_published_policies(await context.payer() if chain else payer, folder, payer.chain)
    if chain is None:
        deliveries_contract = await open_deliveries(payer.chain, payer.network.chain)
        deliveries_address = None if deliveries_contract is None else deliveries_contract.address
    else:
        deliveries_address = parse_address_argument(context.destination_chain(chain).deliveries)
    confirm = (lambda question: require_consent(question, yes=False)) if sys.stdin.isatty() else None
    options = DeployOptions(published, shows_terms=True, is_dry_run=dry_run, confirm_doubts=confirm)
    deployed = await deploy_project(payer, source, folder, deliveries_address, options)
    rows = [
        {"contract": contract.name, "address": str(contract.address), "gas used": contract.gas_used}
        for contract in deployed
    ]
    context.print_rows("" if rows else "The project has no contracts.", rows)


@app.command()
async def deliveries(context: AccountContext) -> None:
    """Add result delivery to an existing state machine, without an upgrade.

    Deploys the Deliveries contract and prints the setting to add to your configuration.
    """
    await _deploy_extension(context, "deliveries", deploy_deliveries, "aggregator and agent")


@app.command()
async def schedules(context: AccountContext) -> None:
    """Add schedules to an existing state machine, without an upgrade.

    Deploys the Schedules contract and prints the setting to add to your configuration.
    """
    await _deploy_extension(context, "schedules", deploy_schedules, "aggregator and agent")


@app.command()
async def releases(context: AccountContext) -> None:
    """Add releases to an existing network, without an upgrade.

    Deploys the Releases contract, in which authors announce their code to operators, and prints the setting to add to
    your configuration. The contract has no owner, and its address is the same whoever deploys it.
    """
    await _deploy_extension(context, "releases", deploy_releases, "agent")


async def reports(context: AccountContext) -> None:
    """Enable cross-chain delivery by deploying the Reports contract, which defines the reports that operators sign.

    Prints the setting to add to your configuration. Afterwards, run `hourglass deploy remote-deliveries` for each
    destination chain.
    """
    await _deploy_extension(context, "reports", deploy_reports, "agent and aggregator")


app.command(name="policy")(deploy_policy)
app.command(name="stream-feed")(stream_feed)
app.command(name="keyed-feed")(keyed_feed)
app.command(name="key-adapter")(key_adapter)
app.command()(reports)
app.command(name="remote-deliveries")(remote_deliveries)
app.command(name="load-pricer")(load_pricer)
app.command(name="execution-cover")(execution_cover)
app.command()(upgrade)


async def _deploy_extension(
    context: Context, setting: str, deploy: Callable[[Payer], Awaitable[ExtensionDeployment]], nodes: str
) -> None:
    """Deploy an extension contract, and print the setting that names it for these nodes."""
    file = context.network_file_path
    payer = await context.payer()
    deployed = await deploy(payer)
    if deployed.is_configured:
        print_note(f"{file} already lists this contract. Nothing was sent.")
    # One Releases contract serves every state machine on its chain.
    machine = {} if setting == "releases" else {"state machine": str(payer.chain.state_machine)}
    context.show_record({setting: str(deployed.address), **machine, "gas used": deployed.gas_used})
    if deployed.replaces is not None:
        print_note(
            f"→ {file} lists an earlier contract, {deployed.replaces}. Follow the migration order in "
            "the manual's page upgrade#move-deliveries, or results may be delivered twice."
        )
    elif not deployed.is_configured:
        print_note(
            f'→ Add this to `chain` in {file}, and in the settings of every {nodes}: {setting}: "{deployed.address}"'
        )
