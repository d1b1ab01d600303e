"""The aggregator node, which collects operators' signatures and submits quorum certificates to the chain.

`attempt/` holds the pure state machine for one phase attempt, and `node.py` connects it to the message bus and the
chain. The node has no persistent state: after a restart it reads open phases from the chain and requests signatures
from the agents again. Wire messages are defined in `messages`, and certificates in `hourglass.certificate`.
"""
