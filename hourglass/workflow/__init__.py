"""The workflow domain model: definitions, phase types, and a mirror of the contract's state machine.

This package contains definitions, value codecs, reducers, trigger conditions, leader rotation, and the execution state
derived from contract events. It performs no I/O, uses no clock or randomness, and does not depend on the cryptography,
messaging or chain packages. Any other package may import it.
"""
