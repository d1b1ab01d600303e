"""The commands of `hourglass policy`."""

from typing import Annotated

import typer

from hourglass.cli.common.arguments import CreatorOption, chain_option, parse_address_argument
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.pending_check import CheckOption, require_complete_view
from hourglass.cli.common.policy_fields import describe_policy
from hourglass.cli.common.policy_options import ReleaseOption, parse_release, require_policy
from hourglass.cli.common.progress import await_with_progress
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.policies.governing import propose_definition, set_policy_starter, set_proposer
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS
from hourglass.workflow.release import release_of, with_release

app = typer.Typer()

PolicyArgument = Annotated[
    str,
    typer.Argument(
        metavar="POLICY",
        help="The address of a policy or of its consumer, or a name from `policies` in hourglass.yaml.",
    ),
]
ChainOption = Annotated[
    int | None,
    chain_option(
        help="The policy's chain ID, from `chains` in the network file. Default: the state machine's chain."
    ),
]


@app.command()
async def show(
    context: Context,
    address: PolicyArgument,
    workflow: Annotated[
        str | None,
        typer.Option(help="Also say whether the policy trusts this registered workflow: a name or an ID."),
    ] = None,
    creator: CreatorOption = None,
    on_chain: ChainOption = None,
    check: CheckOption = False,
) -> None:
    """Show a policy's rules, its current and pending definitions, and the state of its guard."""
    chain = await context.chain(on_chain)
    policy = await require_policy(chain, address)
    fields = await await_with_progress("Reading the policy", describe_policy(policy))
    if workflow is not None:
        registered = await context.workflow(workflow, creator)
        release = release_of(registered.definition)
        fields |= {
            "version": registered.version,
            "release": "" if release is None else "0x" + release.hex(),
            "trusted": await policy.read_one("isTrusted", registered.definition_hash),
        }
    context.show_record(fields)
    if check:
        if fields["pending definition"]:
            raise typer.Exit(Exit.PENDING)
        await require_complete_view(chain)


@app.command()
async def propose(
    context: AccountContext,
    address: PolicyArgument,
    workflow: Annotated[
        str,
        typer.Argument(
            metavar="WORKFLOW",
            help="A registered workflow's name or ID, or FILE.py or FILE.py:NAME, which is imported and so runs.",
        ),
    ],
    release: ReleaseOption = None,
    creator: CreatorOption = None,
    allow_interval_change: Annotated[
        bool,
        typer.Option(
            "--allow-interval-change",
            help="Propose a keyed stream with another interval, which breaks its feeds' parsePriceFeedUpdatesUnique.",
        ),
    ] = False,
    on_chain: ChainOption = None,
) -> None:
    """Propose a definition to one policy, as its proposer or owner. It replaces any pending proposal.

    `release publish` and `workflow register` propose by themselves. Use this command for a policy that the workflow
    does not name, such as a pull feed's, or in which only the owner proposes.
    """
    definition = await _definition_to_propose(context, workflow, creator, parse_release(release))
    payer = await context.payer(on_chain)
    policy = await require_policy(payer.chain, address)
    proposed = await propose_definition(
        payer,
        policy,
        definition,
        context.address(creator),
        context.chain,
        allows_interval_change=allow_interval_change,
    )
    fields = {"policy": str(policy.address), "definition": "0x" + proposed.digest.hex()}
    if proposed.delayed is not None:
        fields |= proposed.delayed.fields()
    elif proposed.admitted_at is not None:
        fields |= {"state": "pending", "admitted at": format_timestamp(proposed.admitted_at)}
    else:
        fields |= {"state": "admitted", "admitted at": ""}
    context.show_record(fields)


@app.command(name="allow-proposals")
async def allow_proposals(
    context: AccountContext,
    address: PolicyArgument,
    proposer: Annotated[
        str, typer.Option(help="The account that may propose, or `none` to leave proposals to the owner.")
    ],
    on_chain: ChainOption = None,
) -> None:
    """Set a policy's proposer and lift the block of a veto, as the policy's owner.

    If the veto answered a stolen key, name another account. With a timelock as the owner, run the command again after
    the timelock's delay.
    """
    account = ZERO_ADDRESS if proposer == "none" else parse_address_argument(proposer)
    payer = await context.payer(on_chain)
    policy = await require_policy(payer.chain, address)
    step = await set_proposer(payer, policy, account)
    context.show_record({"policy": str(policy.address), "proposer": str(account)} | step.fields())


@app.command(name="allow-starter")
async def allow_starter(
    context: AccountContext,
    address: PolicyArgument,
    starter: Annotated[
        str, typer.Argument(metavar="STARTER", help="An account or a schedule on the state machine's chain.")
    ],
    remove: Annotated[bool, typer.Option("--remove", help="Remove the starter instead.")] = False,
    on_chain: ChainOption = None,
) -> None:
    """Let a policy's consumers accept a starter's executions, as the policy's owner.

    Once a policy has listed a starter, its consumers accept only listed starters, and no longer the creator's. The
    command refuses a starter that passes on the results of every version of another workflow.
    """
    account = parse_address_argument(starter)
    payer = await context.payer(on_chain)
    policy = await require_policy(payer.chain, address)
    step = await set_policy_starter(payer, policy, account, context.chain, allowed=not remove)
    fields = {"policy": str(policy.address), "starter": str(account), "allowed": not remove}
    context.show_record(fields | step.fields())


async def _definition_to_propose(
    context: Context, workflow: str, creator: str | None, release: bytes | None
) -> WorkflowDefinition:
    if ":" in workflow or workflow.endswith(".py"):
        # Load the network first, so that the workflow's contract addresses resolve on the network's chain.
        await context.chain()
        return with_release(load_workflow(workflow).compile(), release)
    definition = (await context.workflow(workflow, creator)).definition
    return definition if release is None else with_release(definition, release)
