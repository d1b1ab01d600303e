"""Small workflows in the forms that the manual gives. Each function builds one under the rules that are pinned."""

from life.launch import HOUR

from hourglass import (
    Call,
    Context,
    PermanentError,
    Workflow,
    any_of,
    at_time,
    call_returns_true,
    chain_event,
    delivered,
    stake_weighted_median,
)
from outages.rig import COVER, FORWARDER, cover

OWED = {"deliver_to": FORWARDER, "calls_expire": "never"}


def on_opened(name):
    workflow = Workflow(name, operator_set=1, threshold="66.67%")
    workflow.on_event(cover, cover.Opened)
    return workflow


def id_of(ctx):
    return ctx.event.args(cover.Opened).id


def accept(_id):
    """Let a handler succeed for every event."""


class Bug:
    """A check that raises until it is fixed, and counts how often it has."""

    def __init__(self, error=PermanentError):
        self.error, self.is_fixed, self.raised = error, False, 0

    def __call__(self, _id):
        if not self.is_fixed:
            self.raised += 1
            raise self.error("unknown customer")


def payer(check=accept):
    """See "A call for each event" in docs/reference/forwarders.md."""
    workflow = on_opened("payer")

    @workflow.immediate(timeout="5m", **OWED)
    async def pay(ctx: Context) -> Call:
        check(id_of(ctx))
        return cover.pay(id_of(ctx))

    return workflow


def claims(check=accept, **first_phase):
    """See "Branch" in docs/developers/conditions.md."""
    workflow = on_opened("claims")

    @workflow.coordination(timeout="2m", reduce=stake_weighted_median, tolerance=2, **first_phase)
    async def rain(ctx: Context) -> int:
        return 80

    @workflow.when(rain > 50, **OWED)
    async def pay(ctx: Context) -> Call:
        check(id_of(ctx))
        return cover.pay(id_of(ctx))

    @workflow.otherwise(pay, **OWED)
    async def reject(ctx: Context) -> Call:
        return cover.reject(id_of(ctx))

    return workflow


def two_steps(check=accept):
    """See "Let a phase wait for `delivered(…)`" in docs/reference/forwarders.md."""
    workflow = on_opened("two-steps")

    @workflow.immediate(timeout="5m", **OWED)
    async def approve(ctx: Context) -> Call:
        return cover.approve(id_of(ctx))

    @workflow.when(delivered(approve), timeout="10m", **OWED)
    async def pay(ctx: Context) -> Call:
        check(id_of(ctx))
        return cover.pay(id_of(ctx))

    return workflow


def answered():
    """Pay if an answer comes within five minutes, and reject otherwise."""
    workflow = on_opened("answered")

    @workflow.immediate(timeout="2m")
    async def amount(ctx: Context) -> int:
        return 1

    @workflow.when(chain_event(COVER, "Answered(uint256)", 1), after=[amount], timeout="5m", **OWED)
    async def pay(ctx: Context) -> Call:
        return cover.pay(id_of(ctx))

    @workflow.otherwise(pay, **OWED)
    async def reject(ctx: Context) -> Call:
        return cover.reject(id_of(ctx))

    return workflow


def guard(calls_expire):
    workflow = on_opened("guard")

    @workflow.immediate(timeout="5m", deliver_to=FORWARDER, calls_expire=calls_expire)
    async def pause(ctx: Context) -> Call | None:
        return cover.pause() if await ctx.chain.read(cover.isOpen()) else None

    return workflow


def responder(timeout):
    """Pause a market, wait for a council or an hour, and then pay or resume."""
    workflow = on_opened("responder")

    @workflow.immediate(timeout="2m", deliver_to=FORWARDER, calls_expire="5m")
    async def freeze(ctx: Context) -> Call:
        return cover.pause()

    @workflow.when(
        lambda ctx: any_of(call_returns_true(cover.isApproved(id_of(ctx))), at_time(ctx.chain.time + HOUR)),
        after=[freeze],
        timeout=timeout,
    )
    async def verdict(ctx: Context) -> bool:
        return bool(await ctx.chain.read(cover.isApproved(id_of(ctx))))

    @workflow.when(verdict, timeout="3m", **OWED)
    async def pay(ctx: Context) -> Call:
        return cover.pay(id_of(ctx))

    @workflow.otherwise(pay, timeout="3m", deliver_to=FORWARDER, calls_expire="1h")
    async def unfreeze(ctx: Context) -> Call:
        return cover.resume()

    return workflow
