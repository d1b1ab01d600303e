"""EVM access: reading contracts, watching their events and sending transactions.

This package contains the `Chain` interface that other packages use, the JSON-RPC client that implements it, the block
watcher and the transaction sender. It does not depend on the message bus and contains no protocol rules, which live in
lower layers.
"""
