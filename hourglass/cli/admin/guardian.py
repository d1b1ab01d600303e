"""`hourglass guardian`: stops and resumes deliveries and feeds, and vetoes new versions."""

from typing import Annotated

import typer

from hourglass.avs.history import LogHistory
from hourglass.avs.log_cache import LogCache
from hourglass.avs.proposals import find_proposals
from hourglass.chain.block_time import first_block_since
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.timelock import Timelock
from hourglass.cli.admin.every_chain import AdminSite, ChainsOption, Row, finish, on_every_chain, payer_on
from hourglass.cli.common.arguments import parse_address_argument, parse_since
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.output import Format
from hourglass.cli.common.pending_check import CheckOption, IgnoreOption, parse_ignored, require_complete_view
from hourglass.cli.common.screen import print_note
from hourglass.common.amounts import ETHER_DECIMALS, format_units
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.admin.guard import (
    replace_guardian,
    require_guard,
    resume_guard,
    stop_guard,
    veto_policy,
)
from hourglass.settings.hex_text import parse_hex_option
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import WORD_BYTES, Address

app = typer.Typer()
NO_POLICY = "no such policy"


@app.command()
async def stop(context: AccountContext, chain: ChainsOption = None) -> None:
    """Stop all guarded deliveries and feeds, on every chain at once. Only the owner can resume them.

    The command does not ask for confirmation. A chain that fails does not delay the others. Exits with 1 if a chain
    could not be stopped or has no guard.
    """
    _ = context.account  # ask for a keystore's password once, before the chains start

    async def step(site: AdminSite) -> Row:
        guard, was_stopped = await stop_guard(payer_on(site), site.config)
        return {"state": "already stopped" if was_stopped else "stopped", "guard": str(guard)}

    finish(await on_every_chain(context, chain, step), context.output)


@app.command()
async def resume(context: AccountContext, chain: ChainsOption = None) -> None:
    """Resume deliveries and feeds, as the guard's owner.

    If the owner is a timelock, the first run schedules the call, and a run after the delay executes it. Values and
    executions from before the resumption stay unusable. If you ejected operators, resume only once each chain has an
    operator table without them. With the AVS's own tables, a chain stays stopped while it has a false table, or while
    forgers or former members could sign there. That check reads every chain of the network file. Exits with 1 if a
    chain fails.
    """
    _ = context.account

    async def connect() -> tuple[EvmChain, list[EvmChain]]:
        sites = [await AdminSite.connect(context, other.chain_id) for other in context.network.chains]
        return await context.chain(), [site.chain for site in sites]

    async def step(site: AdminSite) -> Row:
        if (taken := await resume_guard(payer_on(site), site.config, connect)) is None:
            return {"state": "already running"}
        return taken.fields() | ({"state": "running"} if taken.is_done else {})

    finish(await on_every_chain(context, chain, step), context.output)


@app.command()
async def replace(
    context: AccountContext,
    guardian: Annotated[str, typer.Argument(metavar="ADDRESS", help="The new guardian.")],
    chain: ChainsOption = None,
) -> None:
    """Replace the guardian, as the guard's owner. With a timelock, run the command again after the delay."""
    address = parse_address_argument(guardian)
    _ = context.account

    async def step(site: AdminSite) -> Row:
        taken = await replace_guardian(payer_on(site), site.config, address)
        return {"state": "unchanged"} if taken is None else taken.fields()

    finish(await on_every_chain(context, chain, step), context.output)


@app.command()
async def veto(
    context: AccountContext,
    policy: Annotated[
        str, typer.Argument(metavar="ADDRESS", help="A trust policy, or a consumer or feed that has one.")
    ],
    revoke: Annotated[
        str | None,
        typer.Option(
            metavar="HASH", help="Also stop trusting this definition hash, whether it is pending or in use."
        ),
    ] = None,
    chain: ChainsOption = None,
) -> None:
    """Drop a trust policy's pending version, and block proposals until the policy's owner allows them again.

    Acts on every chain that has a policy or a consumer at this address. Exits with 1 if a chain fails, or if the
    policy admitted the version before the veto was mined.
    """
    address = parse_address_argument(policy)
    _ = context.account
    revoked = None if revoke is None else parse_hex_option(revoke, "--revoke")
    if revoked is not None and len(revoked) != WORD_BYTES:
        raise invalid_config_error(f"--revoke {revoke}: expected 0x and 64 hexadecimal digits.")

    async def step(site: AdminSite) -> Row:
        if (done := await veto_policy(payer_on(site), address, revoked)) is None:
            return {"state": NO_POLICY}
        return {
            "state": "revoked" if done.has_revoked else "vetoed",
            "policy": str(done.policy),
            "dropped": "" if done.dropped is None else "0x" + done.dropped.hex(),
        }

    rows = await on_every_chain(context, chain, step)
    if all(row["state"] == NO_POLICY for row in rows):
        raise invalid_config_error(
            f"{address} is neither a trust policy nor a consumer with one, on any chain."
        )
    finish(rows, context.output)


@app.command()
async def status(
    context: Context,
    chain: ChainsOption = None,
    check: CheckOption = False,
    ignore: IgnoreOption = None,
    since: Annotated[
        str,
        typer.Option(
            help="With --check, find proposals made after this time. Cover your policies' longest delay."
        ),
    ] = "30d",
) -> None:
    """Show each chain's guard: its state, guardian and owner. Exits with 1 if a chain fails or has no guard.

    With --check, the command also lists the pending proposals of every trust policy that the guardian can veto. Anyone
    can deploy a policy that names the guard. To watch a single policy, use `hourglass policy show --check`.
    """
    cache = LogCache.of_user(print_note)
    ignored = parse_ignored(ignore)

    async def step(site: AdminSite) -> Row:
        guard = await require_guard(site.chain, site.config)
        stopped, guardian, owner, resumed_at = [
            await guard.read_one(view) for view in ("stopped", "guardian", "owner", "resumedAt")
        ]
        timelock = await Timelock.find(site.chain, owner)
        resumes_at = timelock and (await timelock.operation([guard.build_call("resume")])).ready_at
        return {
            "state": "stopped" if stopped else "running",
            "guard": str(guard.address),
            "guardian": str(guardian),
            "guardian's ether": format_units(await site.chain.balance(guardian), ETHER_DECIMALS),
            "owner": str(owner),
            "owner's delay": "none" if timelock is None else f"{await timelock.delay_s()} s",
            "last resumed": format_timestamp(resumed_at) if resumed_at else "",
            "can resume at": format_timestamp(resumes_at) if resumes_at else "",
            **(
                {"proposals": await _read_proposals(LogHistory(site.chain, cache), guardian, since, ignored)}
                if check
                else {}
            ),
        }

    rows = await on_every_chain(context, chain, step)
    proposals = [{"chain": row["chain"], **proposal} for row in rows for proposal in row.get("proposals", ())]
    if context.output is not Format.json:
        title = "Pending proposals: veto with `hourglass guardian veto POLICY`"
        context.print_rows(title if proposals else "", proposals)
        rows = [row | {"proposals": len(row["proposals"])} if "proposals" in row else row for row in rows]
    finish(rows, context.output, is_pending=bool(proposals))


async def _read_proposals(history: LogHistory, guardian: Address, since: str, ignored: set[str]) -> list[Row]:
    head = await history.chain.head()
    first = await first_block_since(history.chain, head, parse_since(since, head.timestamp))
    all_proposals = await find_proposals(history, guardian, first, head.timestamp)
    if not (proposals := [candidate for candidate in all_proposals if str(candidate.policy) not in ignored]):
        await require_complete_view(history.chain, first)
    return [
        {
            "policy": str(proposal.policy),
            "definition": "0x" + proposal.definition.hex(),
            "veto until": format_timestamp(proposal.admitted_at),
        }
        for proposal in proposals
    ]
