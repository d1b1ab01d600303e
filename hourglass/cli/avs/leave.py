"""`hourglass avs leave`: takes an operator out of the AVS that one agent serves."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from hourglass.cli.avs.join import OperatorContext
from hourglass.cli.common.arguments import KeyPassword
from hourglass.cli.common.confirmation import YesOption
from hourglass.cli.common.output import Format, print_rows, print_wrapped, show_record
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.safe_mode import add_caveat, is_for_safe
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, OperatorSetId

if TYPE_CHECKING:
    from agent.config import AgentConfig
    from hourglass.avs.membership.leaving import Departure


async def leave(
    context: OperatorContext,
    file: Annotated[
        Path,
        typer.Argument(
            metavar="SETTINGS", help="The settings of the AVS's agent, such as operator/agent.yaml."
        ),
    ],
    operator_sets: Annotated[
        list[int] | None,
        typer.Option(
            "--operator-set", help="Leave only this set. Repeatable. Default: all sets in the settings."
        ),
    ] = None,
    key: Annotated[
        Path | None,
        typer.Option(
            help="The key of the operator or its admin: a keystore, or a file with 64 hexadecimal digits. Default: "
            "the key with which you joined."
        ),
    ] = None,
    password_file: KeyPassword = None,
    yes: YesOption = False,
) -> None:
    """Leave an AVS as an operator: deregister, deallocate the stake, and claim and withdraw the pay.

    Ends with how long the stake stays slashable, and with the running executions and destination chains that still
    need the agent. Run the command again until nothing is left: it sends only what is missing, and collects what was
    earned meanwhile. It needs neither the agent's signing keys nor its journal.
    """
    from agent.config import AgentConfig
    from hourglass.avs.membership.handover_duties import Destinations
    from hourglass.avs.membership.leaving import Leaving
    from hourglass.avs.networks import stake_settings
    from hourglass.chain.client import EvmChain
    from hourglass.chain.contracts.operator_keys import open_operator_keys
    from hourglass.cli.avs.operator_calls import send_with_consent
    from hourglass.cli.common.network import load_paying_account
    from hourglass.cli.common.node_network import network_of_agent
    from hourglass.cli.common.sending import create_payer
    from hourglass.operations.network_config import NetworkConfig
    from hourglass.settings.loading import load_node_settings

    if key and is_for_safe():
        raise invalid_config_error("--safe and --key both select the account: pass only one of them.")
    config = load_node_settings(file, AgentConfig)
    progress = context.progress
    network = network_of_agent(config, file)
    sets = _choose_sets(config, file, operator_sets)
    account = context.account if is_for_safe() else None
    if account is None and (key or network.key):
        account = load_paying_account(network, key, password_file)
    operator = Address.parse(network.operator) if network.operator else load_paying_account(network).address
    source = await context.enter_resource(EvmChain.connect(config.chain, monotonic=True))
    keys = await context.enter_resource(open_operator_keys(config.chain, operator, sets[0]))
    # A Safe's calls are simulated on a fork, where gas is free.
    gas_price_wei = (await source.fees()).price_wei
    leaving = Leaving(source, keys, sets, progress, Destinations(source, config.chain, config.chains))
    sent = []
    if calls := await progress.during("Reading EigenLayer", leaving.next_calls()):
        if account is None:
            raise invalid_config_error(
                f"Leaving needs the account of the operator {operator}: pass --key or --safe."
            )
        await leaving.check_sender(account.address, calls)
        stake = NetworkConfig(chain=stake_settings(config.chain, keys.chain.chain_id))
        sent = await send_with_consent(calls, create_payer(account, keys.chain, stake, progress), yes)
        add_caveat(
            keys.chain.chain_id, "EigenLayer's deallocation delay starts when the Safe executes this batch."
        )
    payer = create_payer(account, source, network, progress) if account else None
    _show(context.output, operator, sent, await leaving.finish(payer, gas_price_wei))


def _choose_sets(config: AgentConfig, file: Path, numbers: list[int] | None) -> list[OperatorSetId]:
    sets = [OperatorSetId(Address.parse(entry.avs), entry.number) for entry in config.operator_sets]
    if unknown := set(numbers or ()) - {key.number for key in sets}:
        listing = ", ".join(str(key.number) for key in sets)
        raise invalid_config_error(
            f"--operator-set {min(unknown)}: {file} has only the operator sets {listing}."
        )
    return [key for key in sets if not numbers or key.number in numbers]


def _format_time(timestamp: int | None) -> str | None:
    return None if timestamp is None else format_timestamp(timestamp)


def _show(output: Format, operator: Address, sent: list[str], departure: Departure) -> None:
    executions = [
        {
            "execution": f"0x{attempt.execution.hex()}",
            "phase": attempt.phase,
            "deadline": format_timestamp(attempt.deadline),
            "quorum without you": attempt.has_quorum_without({operator}),
        }
        for attempt in departure.attempts
    ]
    if output is Format.json:
        result: dict[str, Any] = {
            "operator": str(operator),
            "sent": sent,
            "claimed": departure.claimed,
            "withdrawn": departure.withdrawn,
            "slashable until": departure.slashable_until,
            "slashable until block": departure.slashable_until_block,
            "executions": executions,
            "agent needed": departure.needs_agent,
            "handover expected by": _format_time(departure.handover_expected_at),
            "handover needed until": _format_time(departure.handover_latest_at),
            "complete": not departure.waits,
            "waiting": [{"for": wait.subject, "detail": wait.text} for wait in departure.waits],
        }
        show_record(output, result)
        return
    summary = {
        "operator": str(operator),
        "sent": len(sent),
        "withdrawn": ", ".join(departure.withdrawn) or "nothing",
        "slashable until": departure.slashable_until or "not slashable",
        "complete": "no" if departure.waits else "yes",
    }
    show_record(output, summary)
    if executions:
        print_rows(output, "Running executions that count the operator's stake", executions)
    for wait in departure.waits:
        print_wrapped(f"Waiting for {wait.subject}: {wait.text}")
    if departure.slashable_until:
        print_wrapped(
            f"You can be accused until {departure.slashable_until}. Before you stop the agent and its alerts, run "
            "`hourglass evidence slashes AVS/SET --check --network agent.yaml` from cron."
        )
    agent = (
        "Keep the agent running" if departure.needs_agent else "These operator sets no longer need the agent"
    )
    print_wrapped(f"→ {agent}. Run this command again later." if departure.waits else f"→ {agent}.")
