"""The simulator: a whole network in one process, on one virtual clock, with every kind of fault, from one seed.

This package has the plan of faults, crashes and restarts, Byzantine nodes (`adversary`), the judge of every honest
signature (`oracle`), and the checks after every block. The nodes are the production ones; bus, chain and disks are
in-memory versions. End-to-end tests show what real servers, sockets and disks do differently.
"""
