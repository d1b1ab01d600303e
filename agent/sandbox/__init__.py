"""Confines the processes that run workflow authors' code.

`confinement` says what a process may read, and builds its command line. That command runs `launcher`, which applies
`landlock` and `seccomp` to itself before it starts the worker. The agent enforces `quota` from outside.
"""
