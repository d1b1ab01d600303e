"""A deterministic simulator that runs a whole network in one process, on virtual time, with seeded fault injection.

This package contains the fault plan, crashes and restarts, Byzantine nodes (`adversary`), an independent check of every
honest signature (`oracle`), and the invariants checked after every block. The nodes run production code; the message
bus, chain and disks are in-memory fakes. End-to-end tests cover the behavior of real servers, sockets and disks.
"""
