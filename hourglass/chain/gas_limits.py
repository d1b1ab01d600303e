"""Gas limits for transactions and simulations."""

GAS_MARGIN_PERCENT = 25
"""Safety margin added to a gas estimate, in percent.

A transaction can need more gas when it is mined than when it was estimated. For example, the verifier may have to store
another operator that did not sign.
"""
CREDIT_GAS = 15_000
"""The gas of a reimbursement from a stream deposit, without the new storage slot of a first credit. 13,300 measured."""
GAS_CAP = 2**24
"""The maximum gas per transaction (EIP-7825). Simulations also start with this limit, because an invalid certificate
can consume all available gas.
"""
MAX_SIMULATION_GAS = 50_000_000
"""The gas limit for simulating a call that needs more than GAS_CAP. It equals the default maximum of RPC endpoints.
Chains that charge separately for new storage (EIP-8037) allow such large transactions.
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
