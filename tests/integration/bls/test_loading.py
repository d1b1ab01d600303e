"""What loading a backend rejects, and how it affects the process."""

import subprocess
import sys

import pytest
from support.nodes.bls_backends import needs_native

pytestmark = pytest.mark.processes


def python(code: str) -> str:
    """What a fresh interpreter prints."""
    run = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    return run.stdout.strip()


@needs_native
def test_a_library_initialised_for_the_wheels_own_curve_is_rejected() -> None:
    answer = python(
        "from hourglass.bls import mcl, signatures\n"
        "mcl.LIBRARY.mclBn_init(0, 44)\n"
        "try:\n"
        "    mcl.MclBackend()\n"
        "except ImportError as error:\n"
        "    print(error)\n"
        "print(signatures.default_backend().name)"
    )
    refusal, fallback = answer.splitlines()
    assert "self-test" in refusal
    assert fallback == "mcl-wasm"


def test_loading_the_reference_leaves_the_recursion_limit_as_it_was() -> None:
    assert (
        python(
            "import sys\n"
            "before = sys.getrecursionlimit()\n"
            "import hourglass.bls.reference\n"
            "print(sys.getrecursionlimit() - before)"
        )
        == "0"
    ), "or nested JSON from outside ends the interpreter"
