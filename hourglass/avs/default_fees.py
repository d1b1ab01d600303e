"""The fees of a new AVS file. `hourglass bench gas` shows what each party earns with them.

They are sized for 20 gwei after the Amsterdam fork. The bounty then covers the gas that is not reimbursed in a day of
the `price-oracle` template, the phase fee covers the bounty and a result, and the allowance covers a settlement.
"""

DEFAULT_FEES = {
    "phase_fee": "0.05 ether",
    "submitter_bounty": "0.03 ether",
    "protocol_bps": 1_000,
    "stream_fee_per_tick": "0.00000099 ether",
    "stream_fee_per_second": "0.00000001 ether",
    "stream_gas_allowance": "0.02 ether",
}
