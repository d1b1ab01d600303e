"""contracts/solc, which forge starts, ends with forge: also if forge is killed while it compiles."""

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest
from support.leftover_processes import wait_for_exit

CONTRACTS = Path(__file__).parents[2] / "contracts"
COMPILE = 'exec 3<&0; ./solc --standard-json <&3 >/dev/null & echo "$!"; wait'
FUNCTIONS = 3_000
"""Compiling so many takes minutes; and the text is longer than a pipe holds."""


@pytest.mark.processes
def test_a_compiler_at_work_ends_when_its_parent_is_killed() -> None:
    functions = "".join(
        f"function f{n}(uint a) external returns (uint) {{ for (uint i; i < a; ++i) s += a * {n}; return s; }}\n"
        for n in range(FUNCTIONS)
    )
    asked = {
        "language": "Solidity",
        "sources": {"Large.sol": {"content": f"contract Large {{ uint s; {functions} }}"}},
        "settings": {
            "viaIR": True,
            "optimizer": {"enabled": True},
            "outputSelection": {"*": {"*": ["evm.bytecode"]}},
        },
    }
    with subprocess.Popen(
        ["/bin/sh", "-c", COMPILE], cwd=CONTRACTS, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as parent:
        assert parent.stdin is not None
        assert parent.stdout is not None
        compiler = int(parent.stdout.readline())
        parent.stdin.write(json.dumps(asked))
        parent.stdin.close()
        # It has read most of that, so it runs.
        os.kill(compiler, 0)
        parent.send_signal(signal.SIGKILL)
        parent.wait()
        wait_for_exit(compiler)
