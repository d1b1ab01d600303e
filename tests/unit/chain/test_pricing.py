"""What a transaction offers."""

from hypothesis import given
from hypothesis import strategies as st

from hourglass.chain.calls import FeeQuote
from hourglass.chain.gas_limits import GAS_CAP, MAX_SIMULATION_GAS
from hourglass.chain.transactions.pricing import (
    bump_fees,
    cap_tip_to_refund,
    outbid_fees,
    plan_transaction,
    refunded_tip,
)
from hourglass.chain.transactions.rolling_budget import DAY_S, RollingBudget

WEI = st.integers(0, 10**15)


@given(WEI, WEI, st.integers(1, 10**15))
def test_no_offer_ever_exceeds_the_cap(base: int, priority: int, cap: int) -> None:
    offer = plan_transaction(0, 21_000, FeeQuote(base, priority), cap)
    assert offer.max_priority_fee_per_gas_wei <= offer.max_fee_per_gas_wei <= cap


@given(WEI, WEI)
def test_an_offer_outlasts_a_doubling_of_the_base_fee(base: int, priority: int) -> None:
    offer = plan_transaction(0, 21_000, FeeQuote(base, priority), 10**18)
    assert offer.max_fee_per_gas_wei - offer.max_priority_fee_per_gas_wei >= 2 * base
    assert offer.max_priority_fee_per_gas_wei == priority


@given(st.integers(21_000, MAX_SIMULATION_GAS), st.integers(0, 2**64))
def test_gas_has_a_margin_above_the_estimate_and_the_nonce_is_as_told(gas: int, nonce: int) -> None:
    offer = plan_transaction(nonce, gas, FeeQuote(1, 1), 10**12)
    assert offer.nonce == nonce
    assert offer.gas_limit == min(gas * 5 // 4, GAS_CAP if gas <= GAS_CAP else MAX_SIMULATION_GAS)


def test_the_limit_exceeds_what_may_be_executed_only_for_a_call_that_needs_it() -> None:
    assert plan_transaction(0, GAS_CAP, FeeQuote(1, 1), 10**12).gas_limit == GAS_CAP
    assert plan_transaction(0, 20_000_000, FeeQuote(1, 1), 10**12).gas_limit == 25_000_000


@given(WEI, WEI, WEI, WEI, st.integers(1, 10**15))
def test_a_raised_offer_is_one_that_nodes_take_and_never_above_the_cap(
    base: int, priority: int, later_base: int, later_priority: int, cap: int
) -> None:
    before = plan_transaction(3, 21_000, FeeQuote(base, priority), cap)
    after = bump_fees(before, 21_000, FeeQuote(later_base, later_priority), cap)
    if after is None:
        assert (
            before.max_fee_per_gas_wei * 11 > cap * 10 - 20
            or before.max_priority_fee_per_gas_wei * 11 > cap * 10 - 20
        )
        return
    assert after.nonce == before.nonce
    assert after.max_priority_fee_per_gas_wei <= after.max_fee_per_gas_wei <= cap
    for old, new in (
        (before.max_fee_per_gas_wei, after.max_fee_per_gas_wei),
        (before.max_priority_fee_per_gas_wei, after.max_priority_fee_per_gas_wei),
    ):
        assert new > old
        assert new * 10 >= old * 11


@given(WEI, WEI, st.integers(1, 10**15))
def test_outbidding_rises_to_the_cap_and_then_ends(base: int, priority: int, cap: int) -> None:
    quote = FeeQuote(base, priority)
    offer = plan_transaction(0, 21_000, quote, cap)
    for _ in range(60):
        higher = outbid_fees(offer, 21_000, quote, cap)
        if higher is None:
            break
        assert higher.max_fee_per_gas_wei > offer.max_priority_fee_per_gas_wei
        assert higher.max_priority_fee_per_gas_wei == higher.max_fee_per_gas_wei <= cap
        offer = higher
    assert offer.max_fee_per_gas_wei == cap or offer.max_fee_per_gas_wei == 0


@given(st.lists(st.tuples(st.integers(0, 5), st.integers(0, 100), st.floats(0, DAY_S)), max_size=20))
def test_no_day_costs_more_than_its_budget(wishes: list[tuple[int, int, float]]) -> None:
    budget, now, spent = RollingBudget(250), 0.0, dict[int, tuple[float, int]]()
    for nonce, wei, later_s in wishes:
        now += later_s
        if budget.can_afford(wei, 0, now):
            budget.spend(nonce, wei, now)
            spent[nonce] = (now, wei)
        assert sum(wei for at, wei in spent.values() if at > now - DAY_S) <= 250


def test_without_a_budget_anything_may_be_offered() -> None:
    budget = RollingBudget()
    budget.spend(0, 10**30, 0.0)
    assert budget.can_afford(10**30, 10**30, 1.0)


def test_a_day_of_many_transactions_is_counted_whole_in_little_memory() -> None:
    day, each = 86_400, 5
    budget = RollingBudget(limit_wei=each * day)
    for second in range(day):
        assert budget.can_afford(each, 0, float(second))
        budget.spend(second, each, float(second))
    assert not budget.can_afford(1, 0, day - 1.0)
    assert len(budget._latest) + len(budget._earlier) < 3_000
    budget.spend(day - 1, each, day - 1.0)
    assert not budget.can_afford(1, 0, day - 1.0), "mined again after a reorg"
    budget.spend(day, 0, day + 1.0)
    assert budget.can_afford(0, 0, day + 1.0)
    assert budget.can_afford(each * day, 0, 2.0 * day + 120)


@given(st.integers(0, 10**12), st.integers(0, 10**12))
def test_non_urgent_call_tips_no_more_than_contracts_reimburse(base: int, priority: int) -> None:
    offered = cap_tip_to_refund(FeeQuote(base, priority)).priority_fee_wei
    assert offered == min(priority, refunded_tip(base))
    assert 10**8 <= refunded_tip(base) <= 2 * 10**9
