"""The messages between agents and aggregators: their types, bus subjects and wire format.

Messages are immutable values that only `wire` encodes and decodes. `hourglass.bus` transports the bytes, and the
receiver is responsible for verifying each message.
"""
