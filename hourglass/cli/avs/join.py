"""`hourglass avs join`: takes a party from an invitation to settings of its own."""

import re
from collections.abc import Mapping
from fractions import Fraction
from pathlib import Path
from typing import Annotated, Any, ClassVar

import typer
from typer._click.core import ParameterSource
from typer._click.globals import get_current_context

from hourglass.avs.config import OperatorSetConfig
from hourglass.avs.membership.invitation import Invitation
from hourglass.avs.membership.roles import Role
from hourglass.cli.common.arguments import KeyPassword, parse_address_argument
from hourglass.cli.common.confirmation import YesOption
from hourglass.cli.common.context import SafeContext, SafeFolderOption, SafeOption
from hourglass.cli.common.output import Format, Output, print_wrapped, show_record
from hourglass.operations.safe_mode import is_for_safe
from hourglass.settings.loading import load_settings
from hourglass.settings.usage_errors import invalid_config_error

MAX_INVITATION_BYTES = 2**20
OPERATOR_OPTIONS = ("operator_sets", "allocate", "strategies", "allocation_delay", "metadata_uri", "admin")
PERCENTAGE = re.compile(r"(\d{1,3}(?:\.\d{1,16})?) ?%")


class OperatorContext(SafeContext):
    """A context that offers --safe without --network, because the operator's own files replace the network file."""

    options: ClassVar[Mapping[str, Any]] = {
        "safe": SafeOption,
        "safe_dir": SafeFolderOption,
        "output": Output,
    }


async def join(
    context: OperatorContext,
    file: Annotated[Path, typer.Argument(metavar="INVITATION", help="The invitation that the AVS sent you.")],
    role: Annotated[
        Role, typer.Option("--as", help="Your role. A consumer that only reads is a payer without a key.")
    ] = Role.operator,
    folder: Annotated[
        Path,
        typer.Option(
            help="The folder for your keys and settings. Each AVS needs its own. Default: your role's name.",
            show_default=False,
        ),
    ] = Path("operator"),
    rpc_url: Annotated[
        str | None,
        typer.Option(help="Your endpoint of the state machine's chain. Required on the first run."),
    ] = None,
    stake_rpc_url: Annotated[
        str | None,
        typer.Option(
            help="Your endpoint of the stake chain. With EigenLayer's tables, a node needs an archive. Default: "
            "--rpc-url."
        ),
    ] = None,
    destination_rpc_urls: Annotated[
        list[str] | None,
        typer.Option(
            "--destination-rpc-url",
            metavar="CHAIN=URL",
            help="Your endpoint of a destination chain. An aggregator, an author and a guardian need one for each. "
            "Repeatable.",
        ),
    ] = None,
    key: Annotated[
        Path | None,
        typer.Option(
            help="Your account's key: a keystore, or a file with 64 hexadecimal digits. An agent does not get "
            "it. Default: the Safe of --safe is your account, or else an operator gets a new key."
        ),
    ] = None,
    password_file: KeyPassword = None,
    operator_sets: Annotated[
        list[int] | None,
        typer.Option("--operator-set", help="A set to join, if the invitation has several. Repeatable."),
    ] = None,
    allocate: Annotated[
        str | None,
        typer.Option(
            metavar="PERCENT",
            help="Raise or lower the stake that each set can slash to this share, such as 10%. Default: no change.",
        ),
    ] = None,
    strategies: Annotated[
        list[str] | None,
        typer.Option(
            "--strategy", help="Allocate only this strategy. Repeatable. Default: those in the invitation."
        ),
    ] = None,
    allocation_delay: Annotated[
        int,
        typer.Option(min=0, max=2**24, help="For a new operator: blocks until an allocation takes effect."),
    ] = 0,
    metadata_uri: Annotated[str, typer.Option(help="For a new operator: the URL of its description.")] = "",
    admin: Annotated[
        str | None,
        typer.Option(
            metavar="ADDRESS", help="Invite a Safe to control the operator. It continues with --safe."
        ),
    ] = None,
    yes: YesOption = False,
) -> None:
    """Join an AVS: write your own settings from its invitation. An operator also registers and allocates stake.

    For an operator, the command creates keys, shows each transaction before sending it, and ends with what you are
    waiting for. Run it again until nothing is left: it reads your endpoints and keys from the folder, and sends only
    what is missing.

    For any other role, the command writes `aggregator.yaml` for an aggregator, and otherwise `network.yaml`.

    If the AVS keeps its own operator tables and a refresh is overdue, any role with a key also sends that refresh. This
    restores the work of an AVS whose tables have expired.
    """
    from hourglass.avs.membership.joining import Choices, check_invitation
    from hourglass.cli.avs.join_run import JoinRun
    from hourglass.cli.avs.party_folder import Given, OperatorFolder

    _reject_options(("destination_rpc_urls",) if role is Role.operator else OPERATOR_OPTIONS, role)
    choices = Choices(
        _parse_share(allocate),
        frozenset(map(parse_address_argument, strategies or ())),
        allocation_delay if _is_given("allocation_delay") else None,
        metadata_uri,
        parse_address_argument(admin) if admin else None,
    )
    if file.is_file() and file.stat().st_size > MAX_INVITATION_BYTES:
        raise invalid_config_error(f"{file} is larger than 1 MiB, which no invitation is.")
    invitation = load_settings(file, Invitation)
    check_invitation(invitation)
    given = Given(rpc_url, stake_rpc_url, key, password_file)
    if role is not Role.operator:
        from hourglass.cli.avs.party_folder import PartyFolder
        from hourglass.cli.avs.party_run import join_as_party

        place = PartyFolder(
            (folder if _is_given("folder") else Path(role.value)).absolute(), invitation, role
        )
        safe = context.account.address if is_for_safe() else None
        urls = dict(map(_parse_endpoint, destination_rpc_urls or ()))
        _show_party(context.output, await join_as_party(place, given, urls, safe, yes, context.progress))
        return
    home = OperatorFolder(folder.absolute(), invitation)
    if is_for_safe() and admin:
        raise invalid_config_error(
            "--admin and --safe exclude each other. Invite a Safe with `--admin SAFE` first, and then run this command "
            "with `--safe SAFE` in its place."
        )
    sets = _choose_sets(invitation, operator_sets or home.joined_sets())
    run = JoinRun(home, sets, choices, context.account if is_for_safe() else None, yes, context.progress)
    _show(context.output, await run.run(given))


def _is_given(name: str) -> bool:
    return get_current_context().get_parameter_source(name) is not ParameterSource.DEFAULT


def _reject_options(names: tuple[str, ...], role: Role) -> None:
    for option in get_current_context().command.params:
        if option.name in names and _is_given(option.name):
            raise invalid_config_error(
                f"{option.opts[0]} does not apply to the {role.value}: omit it, or change --as."
            )


def _parse_endpoint(text: str) -> tuple[int, str]:
    chain, _, url = text.partition("=")
    if not (chain.isascii() and chain.isdigit() and url):
        # The value is not shown, because it may contain an API key.
        raise invalid_config_error(
            "--destination-rpc-url: expected CHAIN=URL, such as 8453=https://base.example.org."
        )
    return int(chain), url


def _parse_share(text: str | None) -> Fraction | None:
    if text is None:
        return None
    if not (matched := PERCENTAGE.fullmatch(text)) or not 0 < (share := Fraction(matched[1]) / 100) <= 1:
        raise invalid_config_error(
            f"--allocate {text}: expected a percentage above 0% and up to 100%, such as 10%."
        )
    return share


def _choose_sets(invitation: Invitation, numbers: list[int]) -> list[OperatorSetConfig]:
    offered = {entry.id: entry for entry in invitation.operator_sets}
    if len(offered) < len(invitation.operator_sets):
        raise invalid_config_error("The invitation lists an operator set twice: ask the AVS for a new one.")
    if not offered.keys() >= set(numbers) or (not numbers and len(offered) > 1):
        listing = ", ".join(map(str, offered))
        raise invalid_config_error(
            f"The invitation has the operator sets {listing}: choose with --operator-set."
        )
    return [offered[number] for number in dict.fromkeys(numbers or offered)]


def _show(output: Format, result: dict[str, Any]) -> None:
    if output is Format.json:
        show_record(output, result)
        return
    waiting = result.pop("waiting")
    show_record(output, result | {"ready": "yes" if result["ready"] else "no", "sent": len(result["sent"])})
    for wait in waiting:
        print_wrapped(f"Waiting for {wait['for']}: {wait['detail']}")
    print_wrapped(
        "→ Then run this command again."
        if waiting
        else "→ Unless the agent is running, start it as a service or with "
        f"`hourglass agent run --config {result['settings']}`. "
        "It runs no release until you accept it with `hourglass agent approve`."
    )


def _show_party(output: Format, result: dict[str, Any]) -> None:
    if output is Format.json:
        show_record(output, result)
        return
    show_record(
        output, {name: result[name] for name in ("role", "account", "avs", "settings") if result[name]}
    )
    for description in result["sent"]:
        print_wrapped(f"Sent: {description.partition('. ')[0]}.")
    for wait in result["waiting"]:
        print_wrapped(f"Waiting for {wait['for']}: {wait['detail']}")
    if request := result["bus request"]:
        print_wrapped(
            f"→ Send the bus administrator `{request}`, to add to `hourglass bus init`. Never send bus.nk."
        )
    print_wrapped(
        f"→ Once the bus has that key, run `hourglass aggregator run --config {result['settings']}`."
        if result["role"] == Role.aggregator.value
        else f"→ Pass `--network {result['settings']}` to other commands, or set HOURGLASS_NETWORK to that file."
    )
