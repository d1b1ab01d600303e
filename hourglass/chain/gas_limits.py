"""Gas limits for transactions and simulations."""

GAS_MARGIN_PERCENT = 25
"""Margin added to a gas estimate. Before the transaction is mined, state may grow or a non-signer may need a first
proof.
"""
GAS_CAP = 2**24
"""The per-transaction gas cap (EIP-7825), also the initial limit for simulations. A limit is needed because a
certificate with a point off the curve consumes all available gas.
"""
MAX_SIMULATION_GAS = 50_000_000
"""Gas limit for a simulation when GAS_CAP is not enough; the default maximum of RPC endpoints. Chains that meter new
storage separately (EIP-8037) also allow transactions to exceed GAS_CAP.
"""
OUT_OF_GAS_FRACTION = 7 / 8
"""A call that fails after using this fraction of GAS_CAP is treated as out of gas. The fraction is below 1 because each
calling frame retains 1/64 of its gas (EIP-150).
"""


def ran_out_of_gas(gas_used: int) -> bool:
    """Return True if a failed call with a limit of at least GAS_CAP ran out of gas.

    The comparison uses GAS_CAP and not the limit, because separately metered storage gas is refunded on failure.
    """
    return gas_used > OUT_OF_GAS_FRACTION * GAS_CAP
