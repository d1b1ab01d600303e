"""Checks that BN254 signatures are computed by the native library."""

from collections.abc import AsyncIterator

from hourglass.bls.signatures import SLOW_BACKEND_ADVICE, slow_backend_warning
from hourglass.cli.doctor.resources import NodeResources
from hourglass.cli.doctor.results import CheckResult, warns


async def bls_backend_is_native(_: NodeResources) -> AsyncIterator[CheckResult]:
    """Warn if the pure-Python fallback is in use."""
    if (warning := slow_backend_warning()) is not None:
        yield warns(warning, advice=SLOW_BACKEND_ADVICE)
