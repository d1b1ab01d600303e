"""The arguments with which the sandbox applies Landlock. The integration tests pass them to the real kernel."""

import os

import pytest

from agent.sandbox import landlock
from agent.sandbox.confinement import MAX_ABI

LANDLOCK_RESTRICT_SELF_LOG_SAME_EXEC_OFF = 1
"""From linux/landlock.h."""


@pytest.mark.parametrize(("abi", "flags"), [(6, 0), (MAX_ABI, LANDLOCK_RESTRICT_SELF_LOG_SAME_EXEC_OFF)])
def test_denials_stay_out_of_the_audit_log_on_kernels_that_would_record_them(
    monkeypatch: pytest.MonkeyPatch, abi: int, flags: int
) -> None:
    calls = {}

    def record(number: int, *arguments: object) -> int:
        calls[number] = arguments
        return os.open(os.devnull, os.O_RDONLY) if number == landlock.CREATE_RULESET else 0

    monkeypatch.setattr(landlock, "_syscall", record)
    landlock.restrict_files((), (), abi)
    assert calls[landlock.RESTRICT_SELF][1] == flags
