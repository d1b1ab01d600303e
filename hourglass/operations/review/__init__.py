"""The checks that a workflow passes before its registration is paid for."""
