"""What went wrong, as an exit code."""

import pytest

from hourglass.cli.common.exit_codes import Exit, exit_code
from hourglass.errors import (
    BusError,
    ChainError,
    ConfigError,
    DefinitionError,
    HourglassError,
    RevertedError,
    SignerError,
)
from hourglass.reasons import Reason


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (ConfigError(Reason.INVALID_CONFIG), Exit.USAGE),
        (DefinitionError("the phase"), Exit.USAGE),
        (ChainError(Reason.CHAIN_UNREACHABLE), Exit.UNREACHABLE),
        (BusError(Reason.BUS_UNREACHABLE), Exit.UNREACHABLE),
        (SignerError(Reason.SIGNER_UNREACHABLE), Exit.UNREACHABLE),
        (SignerError(Reason.SIGNER_REFUSED), Exit.USAGE),
        (RevertedError(Reason.FEE_NOT_MET, "FeeNotPaid"), Exit.USAGE),
    ],
    ids=lambda error: type(error).__name__,
)
def test_user_errors_and_unreachable_services_have_distinct_exit_codes(
    error: HourglassError, code: Exit
) -> None:
    """A contract that refuses was reached."""
    assert exit_code(error) is code
