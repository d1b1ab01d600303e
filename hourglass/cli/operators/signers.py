"""`hourglass evidence signers`: list a certificate's signers, and rule on a false result."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from hourglass.avs.slashing.enforcing import Accusation
from hourglass.avs.slashing.handovers import find_false_handovers, find_handovers
from hourglass.avs.slashing.offences import Kind, rule_of
from hourglass.avs.slashing.rulings import is_founded
from hourglass.avs.slashing.signed_values import CertificateSearch, Findings, Signable, SignedValue
from hourglass.avs.slashing.slashed_set import slash_state
from hourglass.avs.slashing.slasher import Slash
from hourglass.avs.slashing.tick_evidence import find_tick_block, with_orphaned_block
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Block
from hourglass.chain.reading.tick_blocks import TickBlock
from hourglass.cli.common.arguments import parse_address_argument, parse_payload, read_file
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format
from hourglass.cli.operators.slashed_set import connect_slashed_set, slash_fields, stake_payer
from hourglass.common.amounts import format_units
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import DecodeError, HourglassError, RefusedError
from hourglass.extensions.delivery.contracts.feed_events import FeedIdentity, decode_feed_value, read_identity
from hourglass.reasons import Reason
from hourglass.settings.hex_text import try_decode_word
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    BasisPoints,
    OperatorSetId,
    TxHash,
)
from hourglass.workflow.streams.actions import Action, decode_action, decode_calls
from hourglass.workflow.streams.decimals import decimals_of

MAX_CALLDATA_DIGITS = 2**22


async def signers(
    context: AccountContext,
    submission: Annotated[
        str,
        typer.Argument(
            metavar="TRANSACTION|FILE|BLOCK",
            help="The hash of the transaction that submitted the value, or a file with its calldata or with a stream "
            "proof, in hexadecimal. With --chain, the number of a block selects the false handovers that led to it.",
        ),
    ],
    on_chain: Annotated[
        int | None, typer.Option("--chain", help="The transaction's chain. Default: the source chain.")
    ] = None,
    feed: Annotated[
        str | None,
        typer.Option(
            metavar="ADDRESS",
            help="For a tick: the feed or forwarder that accepted it, in place of --workflow and --input.",
        ),
    ] = None,
    value: Annotated[
        int | None,
        typer.Option(
            help="For a tick: select the certificate by this value, as the integer that the feed stores."
        ),
    ] = None,
    workflow: Annotated[str | None, typer.Option(help="For a tick: its workflow's name or ID.")] = None,
    creator: Annotated[str | None, typer.Option(help="The creator of the workflow with that name.")] = None,
    payload: Annotated[
        str, typer.Option("--input", help="For a tick: its execution's input, as text, 0x… or @FILE.")
    ] = "",
    message_hash: Annotated[
        str | None,
        typer.Option(metavar="HASH", help="The certificate to select, if the transaction holds several."),
    ] = None,
    orphaned_block: Annotated[
        str | None,
        typer.Option(
            metavar="HASH",
            help="For a tick or an alarm: the block that its signers claim to have read. It excuses them if a reorg "
            "has removed it, and if its time fits the tick.",
        ),
    ] = None,
    orphaned_child: Annotated[
        str | None,
        typer.Option(
            metavar="HASH",
            help="The child of --orphaned-block. A tick with a `depth` needs it, unless it read the start block.",
        ),
    ] = None,
    accuse: Annotated[
        bool,
        typer.Option(
            "--accuse", help="As the arbiter, rule that the value was false, and accuse each signer."
        ),
    ] = False,
    yes: YesOption = False,
) -> None:
    """Verify the certificate of a result, tick, report or handover, and list its signers and the rulings against them.

    For an alarm, the signers are those of the tick that it contains. If that tick is not certified, they are the
    alarm's own. For a tick with a `depth`, the command shows the block by whose state to judge the value. For a
    forwarder's value, it shows each call's target and calldata.

    The command compares a report or a handover with the source chain, but cannot know whether another value was false.
    The arbiter decides that, and then adds --accuse and --safe. The vetoer runs the command without them to check the
    ruling.

    Exits with 1 if a pending ruling cites this certificate, but names an operator that did not sign it or a value
    for which nobody can be slashed.
    """
    source = await context.chain()
    chain = await context.chain(on_chain)
    if feed and (workflow or creator or payload):
        raise invalid_config_error("--feed identifies the stream: omit --workflow, --creator and --input.")
    address = parse_address_argument(feed) if feed else None
    identity = await _read_feed(source, chain, address) if address else None
    search = replace(await _build_search(context, workflow, creator, payload), feed=identity)
    signed = _select(
        await _search_submission(search, chain, submission, address, value), submission, message_hash
    )
    signed = await _cite_orphaned_block(source, signed, orphaned_block, orphaned_child)
    slashed = await connect_slashed_set(context, signed.claim.operator_set)
    await slashed.require_current_powers()
    if accuse:
        citation = _build_citation(signed.claim, submission, chain.chain_id, address)
        accusation = Accusation.prepare(slashed, signed, citation)
        await accusation.submit(stake_payer(context, slashed), partial(require_consent, yes=yes))
    slashes, now = await slashed.read()
    founded = [slash for slash in slashes if is_founded(slash, signed, slashed.exposure)]
    others = [
        slash for slash in slashes if slash.is_pending(now) and not slash.is_proven and slash not in founded
    ]
    fields = await _certificate_fields(source, signed, identity)
    _show(context, fields, _signer_rows(signed, founded, now), [slash_fields(slash, now) for slash in others])
    if any(signed.claim.message_hash.hex() in slash.description.lower() for slash in others):
        raise typer.Exit(Exit.FAILED)


async def _cite_orphaned_block(
    source: EvmChain, signed: SignedValue, block: str | None, child: str | None
) -> SignedValue:
    """Apply `--orphaned-block` and `--orphaned-child` to the value. Raises ConfigError."""
    if block is None:
        if child is not None:
            raise invalid_config_error("--orphaned-child needs its parent: also pass --orphaned-block.")
        return signed
    cited = await _read_cited_block(source, "--orphaned-block", block)
    cited_child = await _read_cited_block(source, "--orphaned-child", child) if child else None
    return await with_orphaned_block(source, signed, cited, cited_child)


def _build_citation(claim: Signable, submission: str, chain_id: int, feed: Address | None) -> str:
    """Return the text of a ruling, from which the vetoer finds the certificate."""
    citation = f"false {claim.kind} with the message hash 0x{claim.message_hash.hex()}"
    transaction = claim.transaction or try_decode_word(submission)
    if not transaction:
        return citation
    to_feed = f" to feed {feed}" if feed else ""
    return f"{citation} in transaction 0x{transaction.hex()} on chain {chain_id}{to_feed}"


async def _certificate_fields(
    source: EvmChain, signed: SignedValue, identity: FeedIdentity | None
) -> dict[str, Any]:
    claim = signed.claim
    return {
        "kind": claim.kind.value,
        "vouches that": rule_of(claim.kind).vouches,
        **await _value_fields(source, claim, identity),
        "message hash": "0x" + claim.message_hash.hex(),
        "operator set": str(claim.operator_set),
        "table": format_timestamp(signed.table.reference_timestamp),
        "slashable if false": not signed.excuse,
        **({"reason": signed.excuse} if signed.excuse else {}),
    }


def _signer_rows(signed: SignedValue, founded: Sequence[Slash], now: int) -> list[dict[str, Any]]:
    rulings = {slash.operator: slash for slash in founded}
    return [
        {
            "operator": str(operator),
            "stake": str(signed.table.operator(operator).weights[0]),
            "ruling": slash_state(rulings[operator], now) if operator in rulings else "none",
            "id": "0x" + signed.ruling_id(operator).hex(),
        }
        for operator in signed.signers
    ]


def _show(
    context: AccountContext,
    fields: dict[str, Any],
    rows: list[dict[str, Any]],
    unsupported: list[dict[str, Any]],
) -> None:
    if context.output is Format.json:
        context.show_record(fields | {"signers": rows, "unsupported rulings": unsupported})
    else:
        context.show_record(fields)
        context.print_rows("Signers", rows)
        if unsupported:
            context.print_rows("Pending rulings that this certificate does not support", unsupported)


async def _value_fields(source: EvmChain, claim: Signable, feed: FeedIdentity | None) -> dict[str, Any]:
    if claim.kind is Kind.HANDOVER:
        return {
            **({"transaction": "0x" + claim.transaction.hex()} if claim.transaction else {}),
            "value": "0x" + claim.value.hex(),
            "new table": format_timestamp(claim.time or 0),
            "matches the stake chain": claim.is_confirmed,
        }
    return {
        "execution": "0x" + claim.execution_id.hex(),
        "phase": claim.phase_index,
        "value": "0x" + claim.value.hex(),
        **_decoded_fields(claim, await _find_definition(source, claim), feed),
        **({} if claim.time is None else {"value time": format_timestamp(claim.time)}),
        **_block_fields(await find_tick_block(source, claim)),
    }


async def _build_search(
    context: AccountContext, workflow: str | None, creator: str | None, payload: str
) -> CertificateSearch:
    source = await context.chain()
    reports = context.network.chain.reports

    async def accepted_quorum(chain_id: int) -> tuple[OperatorSetId, BasisPoints]:
        remote = await context.chain(chain_id)
        avs, number, threshold = [
            (await remote.view(load_contract("RemoteDeliveries"), remote.state_machine, getter))[0]
            for getter in ("avs", "operatorSetId", "threshold")
        ]
        return OperatorSetId(avs, number), threshold

    stream = await context.workflow(workflow, creator) if workflow else None
    return CertificateSearch(
        source, Address.parse(reports) if reports else None, stream, parse_payload(payload), accepted_quorum
    )


async def _read_feed(source: EvmChain, chain: EvmChain, feed: Address) -> FeedIdentity:
    identity = await read_identity(chain, feed)
    if identity is None or identity.source[:2] != (source.chain_id, source.state_machine):
        raise invalid_config_error(
            f"{feed} on chain {chain.chain_id} is no stream feed of this network: check --feed and --chain."
        )
    return identity


async def _search_submission(
    search: CertificateSearch, chain: EvmChain, submission: str, feed: Address | None, price: int | None
) -> Findings:
    """Search a file, a block or a transaction. Of a transaction's ticks, keep those whose values the feed emitted."""
    word = try_decode_word(submission)
    if word is None and _is_block_number(submission):
        return await _search_handovers_until(search.chain, chain, int(submission))
    if word is None:
        calldata = read_file(Path(submission), _decode_calldata, "hexadecimal calldata", MAX_CALLDATA_DIGITS)
        findings = await search.find(calldata)
        if feed is None:
            findings = findings.merge(await find_handovers(search.chain, chain, (), calldata))
        return findings.narrow(price, set())
    transaction = TxHash(word)
    if (data := await chain.calldata_of(transaction)) is None:
        raise invalid_config_error(f"Chain {chain.chain_id} has no transaction {submission}: check --chain.")
    logs = await chain.transaction_logs(transaction) if feed or chain is not search.chain else ()
    emitted = {value for log in logs if log.emitter == feed and (value := decode_feed_value(log))}
    # The calldata may hold only an honest decoy, while a contract builds the forged call.
    traced = (call for to, call in await chain.isolated().calls_of(transaction) if feed in (None, to))
    findings = await search.find(*dict.fromkeys((data, *traced)))
    if feed is None:
        findings = findings.merge(await find_handovers(search.chain, chain, logs, data))
    return findings.narrow(price, emitted)


def _is_block_number(submission: str) -> bool:
    return submission.isascii() and submission.isdigit() and not Path(submission).exists()


async def _search_handovers_until(source: EvmChain, chain: EvmChain, block: int) -> Findings:
    if chain.chain_id == source.chain_id:
        raise invalid_config_error(
            f"There is no file {block}. To search for false handovers up to that block, pass its --chain."
        )
    findings = await find_false_handovers(source, chain, block)
    if not findings.values and not findings.failures:
        raise RefusedError(
            Reason.EVIDENCE_VOID,
            f"No operator signed a false handover that chain {chain.chain_id} accepted in the 30 days up to block "
            f"{block}. If that block has a false table, the timelock installed it or its predecessor with a reset, or "
            "the endpoint lacks logs.",
        )
    return findings


async def _find_definition(source: EvmChain, claim: Signable) -> PhaseDefinition | None:
    """Return the definition of a value's phase. A report has none if its signers invented the execution."""
    if claim.kind is not Kind.REPORT:
        return claim.phase
    view = await source.phase(claim.execution_id, claim.phase_index)
    workflow = None if view is None else await source.workflow(view.workflow_id)
    return None if workflow is None else workflow.definition.phases[claim.phase_index]


def _decoded_fields(
    claim: Signable, phase: PhaseDefinition | None, feed: FeedIdentity | None
) -> dict[str, Any]:
    """Return the value as a number, or the proven keys' numbers, and the stream that the value belongs to."""
    # Anyone can deploy a feed whose decimals make a true value look false, so the definition's come first.
    decimals = decimals_of(phase) if phase else None
    if decimals is None and feed:
        decimals = feed.decimals
    fields: dict[str, Any] = {}
    if calls := _call_fields(claim):
        fields |= calls
        decimals = None
    elif prices := sorted({(value.key, value.price) for value in claim.feed_values if value.key}):
        fields["decoded value"] = ", ".join(
            f"0x{key.hex()}: {format_units(price, decimals or 0)}" for key, price in prices
        )
    elif claim.feed_values or (len(claim.value) == WORD_BYTES and not claim.definition_hash):
        fields["decoded value"] = format_units(int.from_bytes(claim.value, signed=True), decimals or 0)
    if fields and decimals is not None:
        fields["decimals"] = decimals
    if claim.definition_hash:
        fields["definition hash"] = "0x" + claim.definition_hash.hex()
    if feed:
        fields |= {"creator": str(feed.source.creator), "input hash": "0x" + feed.source.payload_hash.hex()}
    return fields


def _call_fields(claim: Signable) -> dict[str, Any]:
    """Return the calls in a value that a forwarder could accept. The calldata is shown whole, and without ABIs."""
    try:
        action = decode_action(claim.value) if claim.feed_values else Action(tuple(decode_calls(claim.value)))
    except ValueError:
        return {}
    if not action:
        return {}
    fields: dict[str, Any] = {"calls": "\n".join(f"{call.to} 0x{call.data.hex()}" for call in action.calls)}
    if (chain_id := action.calls[0].chain_id) is not None:
        fields["chain of the calls"] = chain_id
    if claim.feed_values:
        # The forwarder compares this block with its chain. The signers chose it, so it may differ from the tick's.
        fields |= {
            "forwarder": str(action.forwarder),
            "claimed block": action.block,
            "claimed block hash": "0x" + action.block_hash.hex(),
            "gas limit": action.gas_limit,
        }
    return fields


def _select(findings: Findings, submission: str, message_hash: str | None) -> SignedValue:
    """Return the only value, or the one with this hash. An alarm usually shares a transaction with its action."""
    values = list(findings.values.values())
    failures = findings.failures
    if failures and not values and isinstance(failures[0], HourglassError):
        raise failures[0]
    by_hash = {"0x" + signed.claim.message_hash.hex(): signed for signed in values}
    if message_hash is None and len(values) == 1 and not failures:
        return values[0]
    if message_hash is not None and message_hash.lower() in by_hash:
        return by_hash[message_hash.lower()]
    detail = f"{submission} holds {len(values)} valid certificates of this network."
    if failures:
        detail += f" Another call in it could not be checked ({failures[0]})."
    hint = (
        "For a tick, check --feed, or --workflow and --input. If a contract built the call, use an endpoint with "
        "`debug_traceTransaction`. A file may also hold a single call from a trace, followed by the "
        "`verifyCertificate` call that it made."
    )
    if values:
        hint = "Select one with --message-hash: " + "; ".join(
            f"{text} ({_describe(signed)})" for text, signed in by_hash.items()
        )
    raise RefusedError(Reason.EVIDENCE_VOID, f"{detail} {hint.removesuffix('.')}.")


def _describe(signed: SignedValue) -> str:
    claim = signed.claim
    if claim.kind is not Kind.HANDOVER:
        return f"{claim.kind} of phase {claim.phase_index} of 0x{claim.execution_id.hex()}"
    verdict = "true" if claim.is_confirmed else "false"
    date = format_timestamp(signed.table.reference_timestamp)
    return f"{verdict} handover of {claim.operator_set} from the table of {date}"


def _block_fields(block: TickBlock | str | None) -> dict[str, Any]:
    if not isinstance(block, TickBlock):
        return {} if block is None else {"block unknown": block}
    header = block.header
    return {"block": header.number, "block hash": "0x" + header.hash.hex(), "read time": block.read_time}


async def _read_cited_block(chain: EvmChain, option: str, text: str) -> Block:
    if (raw := try_decode_word(text)) is None:
        raise invalid_config_error(f"{option} is {text!r}: pass a block hash of {WORD_BYTES} bytes.")
    if (block := await chain.block_by_hash(raw)) is None:
        raise invalid_config_error(
            f"The endpoint has no block {text}. Nodes soon discard orphaned blocks, so this does not refute the "
            "signers: try another endpoint, or a block explorer's list of forked blocks."
        )
    return block


def _decode_calldata(text: bytes) -> bytes:
    try:
        return bytes.fromhex(text.decode().strip().removeprefix("0x"))
    except ValueError as error:
        raise DecodeError(Reason.EVIDENCE_VOID, f"{error}.") from error
