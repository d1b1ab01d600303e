"""Reads the workflow argument of the commands that deploy a consumer, and prints the remaining setup steps."""

from dataclasses import dataclass, replace
from shlex import quote

from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.feeds.consumers import STARTER_GAS, ConsumerDeployer, DeployedConsumer
from hourglass.operations.feeds.decimals import DEFAULT_DECIMALS
from hourglass.operations.feeds.site import DeploymentSite, open_site
from hourglass.project.workflow_files import load_workflow
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.decimals import decimals_of


@dataclass(frozen=True, slots=True)
class ConsumedWorkflow:
    """The workflow whose results a consumer accepts."""

    name: str
    creator: Address
    spec: str
    """The workflow file as the user typed it, or empty if the user gave only a workflow name."""
    phases: tuple[str, ...]
    """The names of the phases whose result type the consumer accepts. Empty if no workflow file was given."""

    @classmethod
    def from_argument(
        cls, context: Context, workflow: str, creator: str | None, *types: type
    ) -> ConsumedWorkflow:
        """Create an instance from the WORKFLOW argument, which is either a file or a workflow name.

        `types` lists the result types that the consumer accepts. An empty list accepts every type.

        Raises:
            ConfigError: No phase in the file returns an accepted type.
        """
        creator_address = context.address(creator)
        if ":" not in workflow and not workflow.endswith(".py"):
            return cls(workflow, creator_address, "", ())
        loaded = load_workflow(workflow)
        phases = [
            phase.name for phase in loaded.phases if not types or phase.result_type.python_type in types
        ]
        if not phases:
            wanted = " or ".join(result_type.__name__ for result_type in types)
            raise invalid_config_error(
                f"The contract accepts results of type {wanted}, which no phase of {loaded.name!r} returns."
            )
        return cls(loaded.name, creator_address, workflow, tuple(phases))

    async def choose_decimals(self, context: Context, given: int) -> int:
        """Return the decimals of a feed without a policy, which accepts any phase. Raises ConfigError, ChainError."""
        if self.spec:
            phase_decimals = {
                phase.decimals for phase in load_workflow(self.spec).phases if phase.name in self.phases
            }
        else:
            latest = await (await context.chain()).latest_workflow(self.creator, self.name)
            phase_decimals = set(map(decimals_of, latest.definition.phases if latest else ()))
        stated = sorted(decimals for decimals in phase_decimals if decimals is not None)
        if not stated or (given is not DEFAULT_DECIMALS and phase_decimals & {given, None}):
            return given
        if given is DEFAULT_DECIMALS and len(stated) == 1:
            return stated[0]
        raise invalid_config_error(
            f"The phases of {self.name!r} state {' or '.join(map(str, stated))} decimals. Pass those of the feed's "
            "phase with --decimals."
        )

    def setup_steps(self, argument: str) -> list[str]:
        """Return the instructions for connecting the workflow to the consumer contract."""
        phase = (
            f"the phase {' or '.join(self.phases)}" if self.phases else "the phase whose result it accepts"
        )
        where = f" in {self.spec.partition(':')[0]}" if self.spec else ""
        return [
            f"Give {phase}{where} this argument: {argument}",
            f"hourglass workflow register {quote(self.spec) if self.spec else 'FILE.py'}",
        ]


def print_deployment(
    source: ConsumedWorkflow,
    deployer: ConsumerDeployer,
    outcome: DeployedConsumer,
    missing: str,
    output: Format,
) -> None:
    """Print the deployment and the remaining steps. `missing` is an additional setup step, or empty."""
    deployed = outcome.deployed
    chain_id = deployer.site.destination_id
    if (subscription := deployer.subscription) is not None:
        source = replace(source, phases=(subscription.workflow.definition.phases[subscription.phase].name,))
    if not deployed.gas_used:
        # The address is deterministic, so a third party may have deployed the contract earlier.
        print_note(
            "The contract already exists. Nothing was sent. It accepts results of executions started since "
            f"{format_timestamp(outcome.not_before)}; to exclude all executions so far, call its "
            "`ignoreEarlier()`."
        )
    for other in outcome.previous_consumers:
        print_warning(
            f"{other} currently receives the results, and will until you register the workflow with the new "
            "address. Its ether and permissions are not transferred."
        )
    consumer = f'"{deployed.address}"'
    options = []
    if deployed.contract.endswith("WorkflowStarter"):
        options.append(f"gas_limit={STARTER_GAS:_}")
    if chain_id is not None:
        options.append(f"chain_id={chain_id}")
    if options:
        consumer = f"Consumer({', '.join((consumer, *options))})"
    argument = f"deliver_to={consumer}"
    steps = [*source.setup_steps(argument), *([missing] if missing else [])]
    fields = {
        "contract": deployed.contract,
        "consumer": str(deployed.address),
        "workflow": source.name,
        "creator": str(source.creator),
        "gas used": deployed.gas_used,
    }
    is_table = output is Format.table
    show_record(
        output,
        fields | ({"to do": "\n".join(steps)} if is_table else {"argument": argument, "to do": steps}),
    )


async def select_site(context: Context, on_chain: int | None) -> DeploymentSite:
    """Return the command's account on the chain where it deploys. Raises ConfigError or ChainError."""
    if on_chain is not None:
        context.destination_chain(on_chain)  # its error names the network file
    return await context.enter_resource(open_site(await context.payer(), on_chain))
