"""Raises this process's limit on open files. Child processes inherit the limit."""

import resource

NODE_FILES = 1_024
"""The open files that a node needs. This is the default limit of Linux, whereas that of macOS is 256."""


def raise_open_file_limit(needed: int = NODE_FILES) -> int:
    """Raise the soft limit towards `needed`, and return how many of those files the process may now open."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    allowed = needed if hard == resource.RLIM_INFINITY else min(needed, hard)
    if soft == resource.RLIM_INFINITY or soft >= allowed:
        return allowed
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, hard))
    except OSError, ValueError:  # macOS reports no hard limit, but can enforce kern.maxfilesperproc
        return soft
    return allowed
