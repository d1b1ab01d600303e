"""`hourglass evidence signers` and `slashes`: rule on a false result, veto slashes, and execute them."""

from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import typer

from hourglass.avs.exposure import Exposure, read_exposures
from hourglass.avs.networks import stake_settings
from hourglass.avs.offences import rule_of
from hourglass.avs.payouts import Payout, read_payouts
from hourglass.avs.signed_values import CertificateSearch, Findings, SignedValue
from hourglass.avs.slasher import Slash, SlashingScope, Stage
from hourglass.avs.tick_evidence import find_tick_block, with_orphaned_block
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.opening import chain_id_of, open_endpoints
from hourglass.chain.port import Block
from hourglass.chain.tables.core_chain import open_core_endpoint
from hourglass.chain.tick_blocks import TickBlock
from hourglass.cli.common.arguments import parse_operator_set, parse_payload, read_file
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, Output, print_rows, show_record
from hourglass.cli.common.sending import create_payer
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ConfigError, DecodeError, HourglassError, RefusedError, RevertedError
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer
from hourglass.reasons import Reason
from hourglass.settings.hex_text import try_decode_hex
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    BasisPoints,
    OperatorSetId,
    TxHash,
)

MAX_CALLDATA_DIGITS = 2**22


@dataclass(frozen=True, slots=True)
class SlashedSet:
    """An operator set on the stake chain, with its current slasher and any pending one."""

    context: AccountContext
    settings: ChainConfig
    chain: EvmChain
    key: OperatorSetId
    exposures: list[Exposure]

    @property
    def exposure(self) -> Exposure:
        """The exposure to the current slasher."""
        return self.exposures[0]

    @classmethod
    async def open(cls, context: AccountContext, key: OperatorSetId) -> "SlashedSet":
        """Connect to the stake chain. Raises ChainError, or ConfigError if no slasher has terms for the set."""
        source, config = await context.chain(), context.network.chain
        if (tables := source.eigenlayer) is None or config.eigenlayer is None:
            raise invalid_config_error(
                "The network file has no `chain.eigenlayer`: use the AVS's network file."
            )
        stack, settings, chain = await context.enter_resource(AsyncExitStack()), config, source
        core = await open_core_endpoint(config.eigenlayer, config.request_timeout_s, stack)
        if core is not None and (chain_id := await chain_id_of(core)) != source.chain_id:
            settings = stake_settings(config, chain_id)
            chain = EvmChain(
                await open_endpoints(settings, stack, monotonic=True), chain_id, ZERO_ADDRESS, source.machine
            )
        registrar = tables.contracts.key_registrar
        (manager,) = await chain.view(load_contract("LocalKeyRegistrar"), registrar, "allocationManager")
        exposures = await read_exposures(await SlashingScope.find(source, chain, manager, registrar), key)
        if not any(exposure.terms for exposure in exposures):
            raise _no_terms_error(key, exposures[0])
        return cls(context, settings, chain, key, exposures)

    def payer(self, role: str = "", holders: tuple[Address, ...] | None = None) -> Payer:
        """Return the command's account on the stake chain. Raises ConfigError unless it is among `holders`."""
        account = self.context.account
        if holders is not None and account.address not in holders:
            listing = ", ".join(map(str, holders)) or "nobody"
            raise invalid_config_error(
                f"{account.address} is not the {role} of operator set {self.key}, which is {listing}: select that "
                "account with --safe or --key."
            )
        return create_payer(account, self.chain, NetworkConfig(chain=self.settings), self.context.progress)

    async def payouts(self) -> list[Payout]:
        """Return the executed slashes whose stake EigenLayer still holds."""
        return await read_payouts(self.chain, self.exposure.slasher.scope.manager, self.key)

    async def read(self) -> tuple[list[Slash], int]:
        """Return the set's slashes, and the chain's time.

        A pending slasher's slashes are included, because their veto windows run before that slasher takes effect.
        """
        found = [slash for each in self.exposures for slash in await each.slasher.slashes(self.key)]
        return found, (await self.chain.head()).timestamp


def _no_terms_error(key: OperatorSetId, exposure: Exposure) -> ConfigError:
    return invalid_config_error(
        f"The slasher of operator set {key}, {exposure.slasher.address}, has no slashing terms. Add "
        "`slashing` to the AVS file, apply it, and wait until the new slasher takes effect."
    )


async def signers(
    context: AccountContext,
    submission: Annotated[
        str,
        typer.Argument(
            metavar="TRANSACTION|FILE",
            help="The hash of the transaction that submitted the value, or a file with its calldata or with a stream "
            "proof, in hexadecimal.",
        ),
    ],
    on_chain: Annotated[
        int | None, typer.Option("--chain", help="The transaction's chain. Default: the source chain.")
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
    output: Output = Format.table,
) -> None:
    """Verify the certificate of a result, tick or report, and list its signers with the rulings against them.

    For an alarm, the signers are those of the tick that it contains. If that tick is not certified, they are the
    alarm's own. For a tick with a `depth`, the command shows the block by whose state to judge the value.

    The command cannot know whether the value was false. The arbiter decides that, and then adds --accuse and --safe.
    The vetoer runs the command without them to check the ruling.

    Exits with 1 if a pending ruling cites this certificate, but names an operator that did not sign it or a value
    for which nobody can be slashed.
    """
    found = await _find_signed_values(context, submission, on_chain, workflow, creator, payload)
    signed = _select(found, submission, message_hash)
    source = await context.chain()
    if orphaned_block is not None:
        cited = await _read_cited_block(source, "--orphaned-block", orphaned_block)
        child = (
            await _read_cited_block(source, "--orphaned-child", orphaned_child) if orphaned_child else None
        )
        signed = await with_orphaned_block(source, signed, cited, child)
    elif orphaned_child is not None:
        raise invalid_config_error("--orphaned-child needs its parent: also pass --orphaned-block.")
    claim, table = signed.claim, signed.table
    slashed = await SlashedSet.open(context, claim.operator_set)
    citation = f"false {claim.kind} with the message hash 0x{claim.message_hash.hex()}"
    if accuse:
        place = f" in transaction {submission} on chain {on_chain or context.network.chain.chain_id}"
        await _accuse(slashed, signed, citation + place * _is_hash(submission), yes)
    slashes, now = await slashed.read()
    founded = [slash for slash in slashes if _supports(signed, slash, slashed.exposure)]
    rulings = {slash.operator: slash for slash in founded}
    others = [s for s in slashes if s.is_pending(now) and not s.is_proven and s not in founded]
    fields = {
        "kind": claim.kind.value,
        "vouches that": rule_of(claim.kind).vouches,
        "execution": "0x" + claim.execution_id.hex(),
        "phase": claim.phase_index,
        "value": "0x" + claim.value.hex(),
        **({} if claim.time is None else {"value time": format_timestamp(claim.time)}),
        **_block_fields(await find_tick_block(source, claim)),
        "message hash": "0x" + claim.message_hash.hex(),
        "operator set": str(claim.operator_set),
        "table": format_timestamp(table.reference_timestamp),
        "slashable if false": not signed.excuse,
        **({"reason": signed.excuse} if signed.excuse else {}),
    }
    rows = [
        {
            "operator": str(operator),
            "stake": str(table.operator(operator).weights[0]),
            "ruling": _state(rulings[operator], now) if operator in rulings else "none",
            "id": "0x" + signed.ruling_id(operator).hex(),
        }
        for operator in signed.signers
    ]
    unsupported = [_slash_fields(slash, now) for slash in others]
    if output is Format.json:
        show_record(output, fields | {"signers": rows, "unsupported rulings": unsupported})
    else:
        show_record(output, fields)
        print_rows(output, "Signers", rows)
        if unsupported:
            print_rows(output, "Pending rulings that this certificate does not support", unsupported)
    if any(claim.message_hash.hex() in slash.description.lower() for slash in others):
        raise typer.Exit(Exit.FAILED)


async def slashes(
    context: AccountContext,
    operator_set: Annotated[str, typer.Argument(metavar="AVS/NUMBER", help="The operator set.")],
    veto: Annotated[
        list[str] | None,
        typer.Option(metavar="ID", help="As the vetoer, cancel this slash for good. Repeatable."),
    ] = None,
    execute: Annotated[
        bool,
        typer.Option(
            "--execute",
            help="Execute each slash whose veto window has ended, and pay out or burn the stake. Any account may.",
        ),
    ] = False,
    yes: YesOption = False,
    output: Output = Format.table,
) -> None:
    """List an operator set's slashes and its slashing terms, and veto or execute slashes.

    A slash takes nothing unless someone executes it before it expires. With --execute, the command exits with 1 if
    EigenLayer rejected a slash or a payout, which you can then retry. EigenLayer holds slashed stake for about a week:
    the command lists each payout's date, from which --execute pays it out.
    """
    slashed = await SlashedSet.open(context, parse_operator_set(operator_set))
    if veto:
        await _veto(slashed, veto, yes)
    rejections = await _execute(slashed) if execute else []
    found, now = await slashed.read()
    fields = {
        "slasher": str(slashed.exposure.slasher.address),
        "allocated stake": " ".join(exposure.describe() for exposure in slashed.exposures),
    }
    rows = [_slash_fields(slash, now) for slash in found]
    payouts = [_payout_fields(payout) for payout in await slashed.payouts()]
    if output is Format.json:
        show_record(output, fields | {"slashes": rows, "payouts": payouts, "rejected": rejections})
    else:
        show_record(output, fields)
        print_rows(output, "Slashes" if rows else "There are no slashes.", rows)
        print_rows(output, "Payouts: run with --execute once they are due" * bool(payouts), payouts)
        print_rows(output, "Rejected" * bool(rejections), rejections)
    if rejections:
        raise typer.Exit(Exit.FAILED)


def _supports(signed: SignedValue, slash: Slash, current: Exposure) -> bool:
    """Return True if `--accuse` would make this ruling. Another slasher or date could take stake twice, or too late."""
    return (
        not signed.excuse
        and current.terms is not None
        and slash.operator in signed.signers
        and (slash.slasher, slash.id) == (current.slasher.address, signed.ruling_id(slash.operator))
        and slash.expires_at == signed.table.reference_timestamp + current.terms.evidence_lifetime_s
    )


async def _find_signed_values(
    context: AccountContext,
    submission: str,
    on_chain: int | None,
    workflow: str | None,
    creator: str | None,
    payload: str,
) -> Findings:
    source, reports = await context.chain(), context.network.chain.reports

    async def accepted_quorum(chain_id: int) -> tuple[OperatorSetId, BasisPoints]:
        remote = (await context.connect_remote_deliveries(chain_id)).chain
        avs, number, threshold = [
            (await remote.view(load_contract("RemoteDeliveries"), remote.state_machine, getter))[0]
            for getter in ("avs", "operatorSetId", "threshold")
        ]
        return OperatorSetId(avs, number), threshold

    stream = await context.workflow(workflow, creator) if workflow else None
    search = CertificateSearch(
        source, Address.parse(reports) if reports else None, stream, parse_payload(payload), accepted_quorum
    )
    return await search.find(await _read_submission(context, submission, on_chain))


def _select(findings: Findings, submission: str, message_hash: str | None) -> SignedValue:
    """Return the only value, or the one with this hash. An alarm usually shares a transaction with its action."""
    found, failures = list(findings.values.values()), findings.failures
    if failures and not found and isinstance(failures[0], HourglassError):
        raise failures[0]
    by_hash = {"0x" + signed.claim.message_hash.hex(): signed for signed in found}
    if message_hash is None and len(found) == 1 and not failures:
        return found[0]
    if message_hash is not None and message_hash.lower() in by_hash:
        return by_hash[message_hash.lower()]
    detail = f"{submission} holds {len(found)} valid certificates of this network."
    if failures:
        detail += f" Another call in it could not be checked ({failures[0]})."
    hint = (
        "For a tick, check --workflow and --input. A file may hold a single call from a trace, followed by the "
        "`verifyCertificate` call that it made."
    )
    if found:
        hint = "Select one with --message-hash: " + "; ".join(
            f"{text} ({signed.claim.kind} of phase {signed.claim.phase_index} of 0x{signed.claim.execution_id.hex()})"
            for text, signed in by_hash.items()
        )
    raise RefusedError(Reason.EVIDENCE_VOID, f"{detail} {hint.removesuffix('.')}.")


def _block_fields(found: TickBlock | str | None) -> dict[str, Any]:
    if not isinstance(found, TickBlock):
        return {} if found is None else {"block unknown": found}
    header = found.header
    return {"block": header.number, "block hash": "0x" + header.hash.hex(), "read time": found.read_time}


async def _read_cited_block(chain: EvmChain, option: str, text: str) -> Block:
    if (raw := try_decode_hex(text)) is None or len(raw) != WORD_BYTES:
        raise invalid_config_error(f"{option} is {text!r}: pass a block hash of {WORD_BYTES} bytes.")
    if (block := await chain.block_by_hash(raw)) is None:
        raise invalid_config_error(
            f"The endpoint has no block {text}. Nodes soon discard orphaned blocks, so this does not refute the "
            "signers: try another endpoint, or a block explorer's list of forked blocks."
        )
    return block


def _is_hash(text: str) -> bool:
    raw = try_decode_hex(text)
    return raw is not None and len(raw) == WORD_BYTES


async def _read_submission(context: AccountContext, submission: str, on_chain: int | None) -> bytes:
    if not _is_hash(submission):
        return read_file(Path(submission), _decode_calldata, "hexadecimal calldata", MAX_CALLDATA_DIGITS)
    chain = (
        await context.chain()
        if on_chain is None
        else (await context.connect_remote_deliveries(on_chain)).chain
    )
    data = await chain.calldata_of(TxHash(bytes.fromhex(submission.removeprefix("0x"))))
    if data is None:
        raise invalid_config_error(f"Chain {chain.chain_id} has no transaction {submission}: check --chain.")
    return data


def _decode_calldata(text: bytes) -> bytes:
    try:
        return bytes.fromhex(text.decode().strip().removeprefix("0x"))
    except ValueError as error:
        raise DecodeError(Reason.EVIDENCE_VOID, f"{error}.") from error


async def _accuse(slashed: SlashedSet, signed: SignedValue, description: str, yes: bool) -> None:
    exposure, timestamp = slashed.exposure, signed.table.reference_timestamp
    if excuse := signed.excuse:
        raise RefusedError(Reason.EVIDENCE_VOID, f"Nobody can be slashed for this value, because {excuse}.")
    if exposure.terms is None:
        raise _no_terms_error(slashed.key, exposure)
    payer = slashed.payer("arbiter", exposure.powers.arbiters if exposure.powers else None)
    known, now = await slashed.read()
    # The offence is dated by its table, because a signer's stake may have begun to leave at that time.
    if now + exposure.terms.veto_window_s > (expiry := timestamp + exposure.terms.evidence_lifetime_s):
        detail = f"The evidence expires at {format_timestamp(expiry)}, before a veto window would end."
        raise RefusedError(Reason.EVIDENCE_VOID, detail)
    taken = {slash.id for slash in known if slash.slasher == exposure.slasher.address}
    if accused := [operator for operator in signed.signers if signed.ruling_id(operator) not in taken]:
        require_consent(f"Was the value false? This accuses {', '.join(map(str, accused))}.", yes)
    for operator in accused:
        arguments = slashed.key, operator, signed.ruling_id(operator), timestamp, description
        await payer.send(exposure.slasher.call("slash", *arguments), "Accusing a signer")


async def _veto(slashed: SlashedSet, identifiers: list[str], yes: bool) -> None:
    found, _ = await slashed.read()
    wanted = {text.lower() for text in identifiers}
    if unknown := sorted(wanted - {"0x" + slash.id.hex() for slash in found}):
        raise invalid_config_error(
            f"Operator set {slashed.key} has no slash {unknown[0]}: omit --veto to list them."
        )
    # The current and the pending slasher may have different vetoers, and an ID may be used in both.
    account, exposures = (
        slashed.context.account.address,
        {each.slasher.address: each for each in slashed.exposures},
    )
    chosen, vetoers = [], set[Address]()
    for slash in (slash for slash in found if "0x" + slash.id.hex() in wanted):
        powers = exposures[slash.slasher].powers
        vetoers.update(powers.vetoers if powers else [account])
        if powers is None or account in powers.vetoers:
            chosen.append(slash)
    payer = slashed.payer("vetoer", tuple(sorted(vetoers)))
    if remaining := [slash for slash in chosen if slash.stage is not Stage.VETOED]:
        require_consent(f"Veto {len(remaining)} slashes? Their evidence cannot be used again.", yes)
    for slash in remaining:
        await payer.send(exposures[slash.slasher].slasher.call("veto", slash.id), "Vetoing")


async def _execute(slashed: SlashedSet) -> list[dict[str, str]]:
    """Execute the due slashes, and make the due payouts. Return the calls that reverted."""
    payer, slasher, rejections = slashed.payer(), slashed.exposure.slasher, []

    async def send(call: CallContract, label: str) -> None:
        try:
            await payer.send(call, label)
        except RevertedError as error:
            rejections.append({"step": label, "error": str(error)})

    found, now = await slashed.read()
    for slash in found:
        if slash.slasher == slasher.address and slash.is_pending(now) and slash.executable_at <= now:
            await send(slasher.call("execute", slash.id), f"Slashing {slash.operator}")
    for payout in await slashed.payouts():
        if payout.is_due:
            await send(payout.call, f"Releasing the stake of slash {payout.number}")
    return rejections


def _state(slash: Slash, now: int) -> str:
    if slash.stage is not Stage.PENDING:
        return slash.stage.name.lower()
    if not slash.is_pending(now):
        return "expired"
    return "pending" if now < slash.executable_at else "due"


def _slash_fields(slash: Slash, now: int) -> dict[str, Any]:
    return {
        "id": "0x" + slash.id.hex(),
        "operator": str(slash.operator),
        "slasher": str(slash.slasher),
        "basis": "proof" if slash.is_proven else "ruling",
        "state": _state(slash, now),
        "veto until": format_timestamp(slash.executable_at),
        "expires": format_timestamp(slash.expires_at),
        "description": slash.description,
    }


def _payout_fields(payout: Payout) -> dict[str, Any]:
    return {
        "slash": payout.number,
        "state": "due" if payout.is_due else "held",
        "from block": payout.first_block,
        "expected": format_timestamp(payout.expected_at),
    }
