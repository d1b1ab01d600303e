"""Gas limits for transactions and simulations."""

GAS_MARGIN_PERCENT = 25
"""Safety margin added to a gas estimate, in percent.

The gas can rise before the transaction is mined, for example if the verifier must cache another non-signer.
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
    """Return True if a failed call ran out of gas. The call's gas limit must have been at least GAS_CAP.

    The gas used is compared with GAS_CAP instead of the call's own limit. On chains that meter storage separately, a
    failed call gets its storage gas back, and so appears to use less than its limit.
    """
    return gas_used > OUT_OF_GAS_FRACTION * GAS_CAP
