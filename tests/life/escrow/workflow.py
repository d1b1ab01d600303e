"""Settle prepaid lots of solar power by the grid's meter. SPEC.md has the business rules."""

from hourglass import (
    Call,
    Condition,
    Context,
    Workflow,
    all_of,
    call_returns_true,
    contract,
    delivered,
    stake_weighted_median,
)

API = "meters.grid.example"
GRID = 1
MIN_VALUE = 500 * 10**6  # 500 dollars
MIN_DELIVERY_BPS = 5_000

escrow = contract("Escrow", abi="out/PowerEscrow.sol/PowerEscrow.json")
service = Workflow(
    "power-escrow",
    operator_set=1,
    threshold="66.67%",
    required_stake="100 ether",
    hosts=[API],
    secrets=["METER_KEY"],
)
service.on_event(escrow, escrow.Invoiced(grid=GRID), at_least=MIN_VALUE)


def lot_id(ctx: Context) -> int:
    return int(ctx.event.args(escrow.Invoiced).id)


def ordered_kwh(ctx: Context) -> int:
    return int(ctx.event.args(escrow.Invoiced).orderedKwh)


# Three executions of eight attempts outlast a meter that answers with errors for four hours.
@service.coordination(timeout="10m", attempts=8, reduce=stake_weighted_median, tolerance=("0.5%", 2))
async def metered(ctx: Context) -> int:
    """Return the kWh that the grid has metered. Its loss factor makes the answers differ a little."""
    response = await ctx.http.get(
        f"https://{API}/lots/{lot_id(ctx)}", headers={"X-API-Key": ctx.secret("METER_KEY")}
    )
    reading = response.raise_for_status().json()
    if reading["status"] != "final" or not reading["kwh"] >= 0:  # a missing reading is not a zero
        raise ValueError(f"{API} has no usable reading: {reading}")
    return round(float(reading["kwh"]))


@service.immediate(after=[metered], timeout="5m")
async def delivery_bps(ctx: Context) -> int:
    return ctx.result(metered) * 10_000 // ordered_kwh(ctx)


@service.when(delivery_bps >= MIN_DELIVERY_BPS, calls_expire="never")
async def propose(ctx: Context) -> Call:
    return escrow.propose(lot_id(ctx), min(ctx.result(metered), ordered_kwh(ctx)))


@service.otherwise(propose, calls_expire="never")
async def refund(ctx: Context) -> Call:
    return escrow.refund(lot_id(ctx))


def is_disputed(ctx: Context) -> Condition:
    return all_of(delivered(propose), call_returns_true(escrow.wasDisputed(lot_id(ctx))))


# Both waits last a little longer than the contract's windows, so that an answer in the last block counts.
@service.when(is_disputed, after=[propose], timeout="1h2m", calls_expire="never")
async def escalate(ctx: Context) -> Call:
    return escrow.escalate(lot_id(ctx))


@service.otherwise(escalate, calls_expire="never")
async def pay_undisputed(ctx: Context) -> Call:
    return escrow.settle(lot_id(ctx))


def is_ruled(ctx: Context) -> Condition:
    return all_of(delivered(escalate), call_returns_true(escrow.wasRuled(lot_id(ctx))))


@service.when(is_ruled, after=[escalate], timeout="2h2m", calls_expire="never")
async def pay_ruling(ctx: Context) -> Call:
    return escrow.settle(lot_id(ctx))


@service.otherwise(pay_ruling, calls_expire="never")
async def pay_unruled(ctx: Context) -> Call:
    return escrow.settle(lot_id(ctx))
