"""No test can overtake anvil's miner by accident. `tests/support/chain/transactions.py` describes the race."""

from pathlib import Path

TESTS = Path(__file__).parents[1]
METHOD = '"eth_sendTransaction'
ALLOWED = {
    "console/test_trading_page.py",  # A fake wallet serves the method.
    "integration/localnet/test_forked_chain.py",  # The relay must reject the method.
    "support/chain/cached_reads.py",  # A proxy recognizes the method.
    "support/chain/transactions.py",
    "unit/devtools/test_bench_throughput.py",  # A fake endpoint serves the method.
    "unit/test_no_raw_transactions.py",
}


def test_only_the_helper_sends_from_unlocked_accounts():
    found = {
        str(path.relative_to(TESTS)) for path in TESTS.rglob("*.py") if METHOD in path.read_text("utf-8")
    }
    unexpected = sorted(found - ALLOWED)
    assert not unexpected, f"Use `transact` or `enqueue` from support.chain.transactions in {unexpected}"
