"""`hourglass stream`: prints a stream's values after verifying each value's stake quorum."""

import json
import logging
from collections.abc import Mapping
from contextlib import aclosing, suppress
from datetime import UTC, datetime
from typing import Annotated, Any

import typer

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.cli.common.arguments import (
    CreatorOption,
    RegisteredWorkflowArgument,
    StreamInput,
    StreamOption,
    chain_option,
    parse_address_argument,
    parse_payload,
)
from hourglass.cli.common.context import Context
from hourglass.cli.common.log_setup import set_up_lazy_logs
from hourglass.cli.common.output import Format, print_wrapped
from hourglass.cli.common.signals import run_until_signal
from hourglass.errors import DefinitionError
from hourglass.operations.arguments import parse_duration_option, select_stream_phase
from hourglass.operations.connection import Connection
from hourglass.operations.feeds.updating import FeedUpdater
from hourglass.operations.network_config import read_access_token
from hourglass.operations.project.call_names import CallNames
from hourglass.operations.streaming import chosen_keys, verified_proofs
from hourglass.records.result_text import decode_for_display
from hourglass.records.sources import Sources
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.percentages import parse_threshold
from hourglass.workflow.streams.actions import decode_action
from hourglass.workflow.streams.decimals import decimals_of, unscale
from hourglass.workflow.streams.feed_updates import UpdateRule
from hourglass.workflow.streams.keyed.tree import values_to_json
from hourglass.workflow.streams.latest import StreamFormat
from hourglass.workflow.streams.series import keyed_plan_of, sends_calls

POLL_INTERVAL_S = 0.1


async def stream(
    context: Context,
    workflow: RegisteredWorkflowArgument,
    phase: StreamOption = None,
    creator: CreatorOption = None,
    payload: StreamInput = "",
    key: Annotated[
        list[str] | None,
        typer.Option(
            "--key",
            metavar="KEY",
            help="Read and prove only this key of a keyed stream. Repeat for up to 100 keys.",
        ),
    ] = None,
    once: Annotated[
        bool, typer.Option(help="Exit after one value. With --feed, submit that value if an update is due.")
    ] = False,
    feed: Annotated[
        str | None,
        typer.Option(
            metavar="ADDRESS",
            help="Push values to this feed or forwarder, paying the gas. A keyed stream needs --key. "
            "Only the submitted values are printed.",
        ),
    ] = None,
    on_chain: Annotated[
        int | None, chain_option(help="ID of the feed's chain, from `chains` in the network file.")
    ] = None,
    deviation: Annotated[
        str,
        typer.Option(
            help="Update the feed when the new price deviates from the feed's price by at least this much."
        ),
    ] = "0.5%",
    heartbeat: Annotated[
        str, typer.Option(help="Update the feed when its price is older than this, such as 30s or 1h.")
    ] = "1h",
    max_age: Annotated[
        str | None,
        typer.Option(
            help="Skip values older than this, such as 10s or 7d. Default: the stream's interval plus 60s."
        ),
    ] = None,
) -> None:
    """Print each new value of a `keep="latest"` phase until Ctrl-C.

    Values come from the aggregators, which are not trusted: the command verifies that a stake quorum signed each value.
    JSON output has one object per line, including the `proof` that a feed's `update` accepts. The proof of a keyed
    stream covers only the keys chosen with --key. If the phase states `decimals`, text shows decimal numbers, and JSON
    has the signed integers and `decimals`.

    Given a workflow's name, the command switches to each new version without missing a value. Given an ID, it reads
    only that version.

    With --feed, the command also keeps that contract up to date, for readers that do not submit prices themselves.
    """
    set_up_lazy_logs(logging.WARNING)
    max_age_s = None if max_age is None else parse_duration_option(max_age, "--max-age")
    network = context.network
    chain = await context.chain()
    registered = await context.workflow(workflow, creator)
    index = select_stream_phase(registered.definition, phase)
    sources = Sources(network.aggregators, read_access_token(network), network.names)
    connection = Connection(chain, None, POLL_INTERVAL_S, sources=sources)
    keys = chosen_keys(registered.definition.phases[index], key or None)
    updates = None
    decimals = decimals_of(registered.definition.phases[index])
    if feed is not None:
        if keyed_plan_of(registered.definition.phases[index]) is not None and keys is None:
            raise invalid_config_error("Choose the keys to push with --key, because each costs gas.")
        try:
            moved = parse_threshold(deviation, "--deviation")
        except DefinitionError as error:
            raise invalid_config_error(error.detail) from error
        rule = UpdateRule(moved, parse_duration_option(heartbeat, "--heartbeat"))
        updates = FeedUpdater(
            await context.payer(on_chain),
            parse_address_argument(feed),
            rule,
            parse_payload(payload),
            once,
            keys or {},
        )
        await updates.check()

    names = (
        CallNames.of_project(on_chain or chain.chain_id)
        if sends_calls(registered.definition.phases[index])
        else None
    )

    async def follow() -> None:
        is_name = workflow == registered.definition.name
        proofs = verified_proofs(
            connection,
            registered,
            index,
            parse_payload(payload),
            follow=is_name,
            keys=keys,
            chain=None if updates is None else updates.payer.chain.chain_id,
            max_age=max_age_s,
        )
        async with aclosing(proofs) as proven:
            async for proof in proven:
                if updates is None:
                    _print_value(proof, keys, context.output, decimals, names)
                elif (sent := await updates.update_if_due(proof)) is not None:
                    submitted_keys = {value.id: keys[value.id] for value in sent.keyed} if keys else keys
                    _print_value(sent, submitted_keys, context.output, decimals, names)
                if once:
                    return

    await run_until_signal(follow())


def _print_value(
    proof: StreamProof,
    keys: Mapping[bytes, str] | None,
    output: Format,
    decimals: int | None = None,
    names: CallNames | None = None,
) -> None:
    """Print a tick. `names` is given for a `watch`."""
    signed = proof.signed
    calls = None
    if names is not None:
        with suppress(ValueError):
            calls = list(map(names.describe_call, decode_action(signed.value).calls))
    if output is Format.json:
        row = {
            "time": signed.time,
            **(_json_value(proof, keys) if calls is None else {"value": calls}),
            "count": signed.count,
            "raw": "0x" + signed.value.hex(),
            "proof": "0x" + proof.encode().hex(),
        }
        if signed.definition_hash:
            row["definition_hash"] = "0x" + signed.definition_hash.hex()
        if decimals is not None:
            row["decimals"] = decimals
        typer.echo(json.dumps(row))
        return
    for text in _text_lines(proof, keys, decimals) if calls is None else calls or ["no call"]:
        print_wrapped(f"{datetime.fromtimestamp(signed.time, UTC):%Y-%m-%d %H:%M:%S} UTC  {text}")


def _json_value(proof: StreamProof, keys: Mapping[bytes, str] | None) -> dict[str, Any]:
    if proof.signed.format is StreamFormat.KEYED:
        return {"values": values_to_json(proof.values_by_key(keys))}
    value = decode_for_display(proof.signed.value)
    if value.items is not None:
        return {"value": value.items}
    # Numbers are encoded as strings, because they can exceed the precision of JSON numbers.
    return {"value": value.full_text if value.number is None else str(value.number)}


def _text_lines(proof: StreamProof, keys: Mapping[bytes, str] | None, decimals: int | None) -> list[str]:
    def show(number: int) -> str:
        return f"{unscale(number, decimals or 0):,f}"

    if proof.signed.format is not StreamFormat.KEYED:
        raw = proof.signed.value
        return [decode_for_display(raw).text if decimals is None else show(int.from_bytes(raw, signed=True))]
    values = proof.values_by_key(keys)
    return [
        f"{key}  {show(values[key][0])} ± {show(values[key][1])}"
        if key in values
        else f"{key}  no value in this tick"
        for key in (sorted(values) if keys is None else keys.values())
    ]
