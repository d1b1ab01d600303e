"""`hourglass deploy policy`: deploys a trust policy for a registered workflow."""

from typing import Annotated

import typer

from hourglass.cli.common.arguments import (
    CreatorOption,
    DeployOnChain,
    RegisteredWorkflowArgument,
    parse_address_argument,
    parse_operator_set,
)
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.policy_fields import describe_policy
from hourglass.cli.common.policy_options import parse_release, warn_without_unit
from hourglass.cli.deploy.consumers import select_site
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.feeds.bounds import parse_period
from hourglass.operations.feeds.policy import PolicyTerms, deploy_trust_policy
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.percentages import parse_threshold


async def deploy_policy(
    context: AccountContext,
    workflow: RegisteredWorkflowArgument,
    owner: Annotated[
        str,
        typer.Option(
            metavar="ADDRESS",
            help="The account on the policy's chain that manages its proposer and starters. Use a multisig or a "
            "timelock.",
        ),
    ],
    delay: Annotated[
        str | None,
        typer.Option(
            metavar="DURATION", help="Admit new versions this long after their proposal, such as 2d."
        ),
    ] = None,
    release: Annotated[
        str | None,
        typer.Option(
            metavar="DIGEST", help="Trust only the registered version that runs this release, for ever."
        ),
    ] = None,
    operator_set: Annotated[
        list[str] | None,
        typer.Option(
            help="An allowed operator set, as NUMBER or AVS/NUMBER. Repeatable. Default: the workflow's."
        ),
    ] = None,
    threshold: Annotated[
        str | None, typer.Option(help="The lowest threshold of any phase. Default: the workflow's lowest.")
    ] = None,
    min_stake: Annotated[
        int | None,
        typer.Option(
            min=0,
            max=2**256 - 1,
            help="The lowest `required_stake` of any phase. Default: the workflow's lowest.",
        ),
    ] = None,
    overlap: Annotated[
        str | None,
        typer.Option(
            metavar="DURATION",
            help="How long a version stays trusted after its successor is admitted. Default: --delay plus 7d.",
        ),
    ] = None,
    proposer: Annotated[
        str | None,
        typer.Option(
            metavar="ADDRESS",
            help="The account on the policy's chain that may propose, or `none`. Default: the workflow's creator.",
        ),
    ] = None,
    starter: Annotated[
        list[str] | None,
        typer.Option(
            metavar="ADDRESS",
            help="Accept only the executions of this account or schedule. Repeatable. Default: the creator decides.",
        ),
    ] = None,
    allow_trigger_sources: Annotated[
        bool,
        typer.Option(
            "--allow-trigger-sources",
            help="Admit phases that the creator's trigger sources fire, with their data.",
        ),
    ] = False,
    creator: CreatorOption = None,
    on_chain: DeployOnChain = None,
) -> None:
    """Deploy a trust policy, with which consumers accept only the versions of a workflow that meet its rules.

    Pass --delay to trust the given version now and later ones after a delay in which the guardian can veto, or
    --release to trust one release only. The rules are immutable. Deploy one policy per chain, and pass it to
    `hourglass deploy price-feed` or another consumer with --policy.
    """
    if (delay is None) == (release is None):
        raise invalid_config_error("Pass either --delay, such as --delay 2d, or --release DIGEST.")
    if release is not None and (overlap or proposer):
        raise invalid_config_error(
            "--overlap and --proposer need --delay: a pinned policy admits no new version."
        )
    warn_without_unit(delay=delay, overlap=overlap)
    delay_s = 0 if delay is None else parse_period(delay, "--delay")
    digest = parse_release(release)
    registered = await context.workflow(workflow, creator)
    terms = PolicyTerms(
        owner=parse_address_argument(owner),
        delay_s=delay_s,
        release=digest,
        operator_sets=[parse_operator_set(text, str(registered.avs)) for text in operator_set or ()],
        threshold=parse_threshold(threshold, "--threshold") if threshold else None,
        min_stake=min_stake,
        overlap_s=parse_period(overlap, "--overlap") if overlap else None,
        proposer=None if proposer is None else _parse_proposer(proposer),
        starters=[parse_address_argument(text) for text in starter or ()],
        allows_trigger_sources=allow_trigger_sources,
    )
    site = await select_site(context, on_chain)
    deployed, first = await deploy_trust_policy(site, registered, terms)
    fields = await describe_policy(TrustPolicy(site.target.chain, deployed.address))
    context.show_record(
        fields | {"chain id": deployed.chain_id, "version": first.version, "gas used": deployed.gas_used},
    )


def _parse_proposer(text: str) -> Address:
    return ZERO_ADDRESS if text == "none" else parse_address_argument(text)
