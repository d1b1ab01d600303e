"""The jobs for `StreamFeeVault` and its `StreamMeter`, which preceded `AtCostVault`."""
