"""How `hourglass avs check` grades an account's control over the roles that it holds."""

import pytest

from hourglass.avs.control import Control, Strength
from hourglass.checks.avs.roles import _grade_control


@pytest.mark.parametrize(
    ("strength", "roles", "verdict"),
    [
        (Strength.ONE_KEY, ["admin"], "fails"),
        (Strength.ONE_KEY, ["workflow-creator"], "warns"),
        (Strength.ONE_KEY, ["workflow-creator", "admin"], "fails"),
        (Strength.MULTISIG, ["admin"], "warns"),
        (Strength.MULTISIG, ["workflow-creator"], "passes"),
    ],
)
def test_only_a_single_key_with_an_unlimited_role_fails(
    strength: Strength, roles: list[str], verdict: str
) -> None:
    assert _grade_control(Control(strength, "an account"), roles, "").verdict.value == verdict
