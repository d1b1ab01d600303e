"""Support for the vaults before `AtCostVault`: `FeeVault`, and `StreamFeeVault` with its `StreamMeter`."""
