"""The NATS transport. It carries opaque bytes on subjects; the `messages` package defines their format.

`port` defines the interface that other packages use, and `nats` implements it with JetStream.
"""
