"""How much gas transactions and simulations are given."""

GAS_MARGIN_PERCENT = 25
"""Above the estimate: a non-signer may be proven for the first time, or state grow, before it is mined."""
GAS_CAP = 2**24
"""What a transaction may execute (EIP-7825), and what a simulation is given at first: a certificate with a point off
the curve would burn any amount."""
MOST_SIMULATED = 50_000_000
"""What a simulation is given if GAS_CAP does not suffice: endpoints take no more by default. Chains that charge for new
storage apart (EIP-8037) allow it to a transaction, too."""
SPENT_SHARE = 7 / 8
"""A call that fails after this share of GAS_CAP has run out of gas. Each caller above it keeps a 64th (EIP-150)."""


def has_run_out(gas_used: int) -> bool:
    """Did a call that failed with GAS_CAP or more lack gas? What is charged for storage apart is given back then."""
    return gas_used > SPENT_SHARE * GAS_CAP
