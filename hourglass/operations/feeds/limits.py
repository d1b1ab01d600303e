"""Validates `--min-stake` and `--max-table-age`, for contracts that verify certificates."""

from hourglass.certificate.operator_set_checks import OperatorSetState
from hourglass.chain.quorum_limits import MAX_TABLE_AGE_S, default_min_stake
from hourglass.operations.arguments import parse_duration_option
from hourglass.settings.usage_errors import invalid_config_error

MIN_TABLE_AGE_S = 60
"""The smallest accepted `--max-table-age`, in seconds.

A smaller value is probably a mistake, such as typing "10" when "10d" was meant.
"""
LOW_STAKE_DIVISOR = 10
"""A default minimum gets a warning if it is below the set's stake divided by this number."""


def choose_min_stake(given: int | None, state: OperatorSetState, required: int = 0) -> int:
    """Return the minimum stake that a contract will require of an operator table.

    A value given by the user takes priority. The default is `required`, so that the contract accepts every table under
    which the phase runs. Without that, it is half of the operator set's stake.

    Raises:
        ConfigError: The operator set's total stake is below the minimum.
    """
    total = state.total_weights[0]
    minimum = given or required or max(default_min_stake(total), 1)
    if minimum > total:
        raise invalid_config_error(
            f"The minimum stake is {minimum:,}, but operator set {state.operator_set} holds {total:,}: the contract "
            "would reject every certificate. Lower --min-stake, or have more stake allocated."
        )
    return minimum


def low_stake_warning(given: int | None, total: int, required: int) -> str:
    """Return a warning if a new feed's default minimum is far below half of the set's stake, or an empty string."""
    if given or not 0 < required * LOW_STAKE_DIVISOR < total:
        return ""
    return (
        f"The feed's minimum stake is the phase's {required:,}, but the operator set holds {total:,}. If most stake "
        "leaves, the remaining operators can still set its value. The minimum is immutable: choose a higher one with "
        "the feed's `min_stake` or with --min-stake."
    )


def avs_table_age(state: OperatorSetState) -> int:
    """Return the age up to which the AVS uses tables, or 0 if it has set none that ends while stake is slashable."""
    return state.lifetime_s if 0 < state.max_staleness_s <= MAX_TABLE_AGE_S else 0


def parse_table_age(text: str) -> int:
    """Parse `--max-table-age` into seconds. Raises ConfigError if the age is outside 1 minute to 13 days."""
    age_s = parse_duration_option(text, "--max-table-age")
    if not MIN_TABLE_AGE_S <= age_s <= MAX_TABLE_AGE_S:
        raise invalid_config_error(
            f"--max-table-age {text}: choose 1m to 13d. Stake stops being slashable 14 days after an operator leaves."
        )
    return age_s
