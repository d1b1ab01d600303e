"""The fees of a new AVS file. `hourglass bench gas` shows what each party earns with them.

Payers are charged for gas at cost, so the fees pay only for work, and do not depend on the gas price.
"""

DEFAULT_FEES = {
    "at_cost": True,
    "phase_fee": "0.00002 ether",
    "stream_fee_per_tick": "0.0000004 ether",
    "stream_fee_per_second": "0.000000002 ether",
    "protocol_bps": 1_000,
}
TESTNET_FEES = DEFAULT_FEES | {
    "phase_fee": "0.0000002 ether",
    "stream_fee_per_tick": "0.000000004 ether",
    "stream_fee_per_second": "0.00000000002 ether",
}
"""A hundredth of the default prices, because faucets ration test ether. Payouts still take the same path."""
