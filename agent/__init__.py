"""The operator's node: receives phase requests, verifies them against the chain, runs handlers and signs results.

`duty.py` and `rules/` hold the decision logic and do no I/O. `signer/` is the only code that holds keys, and
`journal/` is its slashing-protection database. `performers/` runs the AVS's code, and `node.py` connects the parts.
Wire messages are defined in `messages`, and signed digests in `hourglass.certificate`.
"""
