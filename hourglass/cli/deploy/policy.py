"""`hourglass deploy policy`: deploys a trust policy for a registered workflow."""

from typing import Annotated

import typer

from hourglass.certificate.digests import workflow_id
from hourglass.chain.account_code import is_contract_account
from hourglass.chain.client import EvmChain
from hourglass.cli.common.arguments import (
    CreatorOption,
    DeployOnChain,
    RegisteredWorkflowArgument,
    parse_address_argument,
    parse_operator_set,
)
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.output import Format, Output, show_record
from hourglass.cli.common.policy_fields import describe_policy
from hourglass.cli.common.policy_options import MAX_SECONDS, parse_period, parse_release
from hourglass.cli.common.screen import print_note
from hourglass.extensions.delivery.contracts.guards import read_guard_address
from hourglass.extensions.delivery.contracts.trust_policy import (
    PolicyAccounts,
    PolicyRules,
    TrustPolicy,
    default_overlap_s,
    policy_creation_code,
)
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.definition import RegisteredWorkflow, TriggerMode
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, PhaseIndex
from hourglass.workflow.phase_arguments import parse_threshold
from hourglass.workflow.release import release_of

FULL_STAKE_BPS = 10_000
MAX_SEARCHED_VERSIONS = 256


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
    output: Output = Format.table,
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
    delay_s, digest = 0 if delay is None else parse_period(delay, "--delay"), parse_release(release)
    source, first = await context.chain(), await context.workflow(workflow, creator)
    if digest is not None:
        first = await _version_with_release(source, first, digest)
    phases = first.definition.phases
    used = (first.operator_set(PhaseIndex(index)) for index in range(len(phases)))
    named = [parse_operator_set(text, str(first.avs)) for text in operator_set or ()]
    rules = PolicyRules(
        first.avs,
        tuple(dict.fromkeys(named or used)),
        parse_threshold(threshold, "--threshold")
        if threshold
        else min(p.consensus_threshold for p in phases),
        min(phase.required_stake for phase in phases) if min_stake is None else min_stake,
        delay_s,
        parse_period(overlap, "--overlap") if overlap else min(default_overlap_s(delay_s), MAX_SECONDS),
        allow_trigger_sources,
    )
    _check_rules(rules, first)
    payer = await context.payer(on_chain)
    accounts = PolicyAccounts(
        await _require_guard(payer, on_chain),
        parse_address_argument(owner),
        await _choose_proposer(source, first.creator, proposer, on_chain) if delay_s else ZERO_ADDRESS,
        [parse_address_argument(text) for text in starter or ()],
    )
    if accounts.owner == ZERO_ADDRESS:
        raise invalid_config_error(f"--owner {owner}: name an account that you control.")
    if accounts.owner == first.creator and not await is_contract_account(source, first.creator):
        print_note("! The owner is the creator's own key, so a thief of that key could override every veto.")
    if not rules.min_stake:
        print_note("! The policy has no minimum stake. Set `required_stake` on every phase to give it one.")
    address, gas_used = await payer.deploy(
        "TrustPolicy", policy_creation_code(accounts, rules, first.definition)
    )
    fields = await describe_policy(TrustPolicy(payer.chain, address))
    show_record(
        output, fields | {"chain id": payer.chain.chain_id, "version": first.version, "gas used": gas_used}
    )


def _check_rules(rules: PolicyRules, first: RegisteredWorkflow) -> None:
    """Raise ConfigError if the constructor would revert. The CREATE2 factory would hide its reason."""
    if not 1 <= rules.min_threshold <= FULL_STAKE_BPS:
        raise invalid_config_error(
            f"The policy's threshold would be {rules.min_threshold / 100:g} %: it and every phase need a threshold of "
            "0.01% to 100%."
        )
    for index, phase in enumerate(first.definition.phases):
        operator_set = first.operator_set(PhaseIndex(index))
        has_sources = phase.options.trigger_mode is TriggerMode.SOURCE
        for is_broken, text in (
            (operator_set not in rules.operator_sets, f"uses {operator_set}, which --operator-set omits"),
            (
                phase.consensus_threshold < rules.min_threshold,
                f"has a threshold of {phase.consensus_threshold / 100:g} %, below --threshold",
            ),
            (
                phase.required_stake < rules.min_stake,
                f"has a `required_stake` of {phase.required_stake}, below --min-stake",
            ),
            (has_sources and not rules.allows_trigger_sources, "needs --allow-trigger-sources"),
        ):
            if is_broken:
                raise invalid_config_error(
                    f"Phase {phase.name!r} of version {first.version} {text}. Change the option or the workflow."
                )


async def _version_with_release(
    chain: EvmChain, latest: RegisteredWorkflow, digest: bytes
) -> RegisteredWorkflow:
    """Return the only definition up to `latest` that names the release. Raises ConfigError.

    Anybody with the creator's key can register other phases under the same digest, so a conflict is not guessed at.
    """
    name, found = latest.definition.name, dict[bytes, RegisteredWorkflow]()
    for version in range(latest.version, max(0, latest.version - MAX_SEARCHED_VERSIONS), -1):
        each = await chain.workflow(
            workflow_id(chain.chain_id, chain.state_machine, latest.creator, name, version)
        )
        if each is not None and release_of(each.definition) == digest:
            found.setdefault(each.definition_hash, each)
    if not found:
        raise unknown_name_error(
            f"No recent version of {name!r} runs release 0x{digest.hex()}: see `hourglass release list`."
        )
    if len(found) > 1:
        *_, oldest = found.values()
        raise invalid_config_error(
            f"Different definitions of {name!r} name release 0x{digest.hex()}, and operators serve only one of them. "
            f"To trust the oldest, pass its ID as WORKFLOW: 0x{oldest.workflow_id.hex()}."
        )
    return next(iter(found.values()))


async def _require_guard(payer: Payer, on_chain: int | None) -> Address:
    """Return the guard of the deliveries contract on the payer's chain. Raises ConfigError if it has none."""
    config = payer.network.chain
    deliveries = config.deliveries if on_chain is None else config.state_machine
    guard = None if deliveries is None else await read_guard_address(payer.chain, Address.parse(deliveries))
    if guard is None:
        raise invalid_config_error(
            f"The network's deliveries contract on chain {payer.chain.chain_id} has no guard, which a policy needs. "
            "The AVS adds one with `hourglass avs apply`."
        )
    return guard


async def _choose_proposer(
    source: EvmChain, creator: Address, given: str | None, on_chain: int | None
) -> Address:
    if given is not None:
        return ZERO_ADDRESS if given == "none" else parse_address_argument(given)
    if on_chain is not None and await is_contract_account(source, creator):
        raise invalid_config_error(
            f"The workflow's creator {creator} is a contract, and someone else may control that address on chain "
            f"{on_chain}. Pass an account that you control there with --proposer."
        )
    return creator
