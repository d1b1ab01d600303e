"""The `policies` of `hourglass.yaml`: trust policies that are deployed before the project's contracts."""

from pydantic import Field, field_validator

from hourglass.errors import DefinitionError
from hourglass.settings.types import StrictModel
from hourglass.workflow.durations import whole_seconds
from hourglass.workflow.phase_arguments import parse_threshold

MAX_DELAY_S = 365 * 86_400
FULL_STAKE_BPS = 10_000


class PolicyConfig(StrictModel):
    """The rules of a trust policy. They cannot be changed after deployment."""

    workflow: str
    """The name of the workflow."""
    operator_sets: tuple[int, ...] = Field(min_length=1)
    """The numbers of the AVS's operator sets that may execute phases."""
    threshold: str = "66.67%"
    """The lowest threshold of any phase."""
    min_stake: int | None = Field(default=None, ge=0, lt=2**256)
    """The lowest `required_stake` of any phase. On a real network, 0 explicitly accepts any stake. `deploy contracts`
    requires the setting there, and `release publish` defaults to the workflow's lowest.
    """
    delay: str = "2d"
    """The time from a version's proposal to its admission, in which the guardian can veto it. With `deploy
    contracts`, it also applies to the first version, and on a local network it is one second.
    """
    list_starters: bool = False
    """Accept only the schedules and accounts that the policy's owner lists. A consumer that accepts any payload, such
    as that of an event, needs this. On a local network, the creator and its schedules are listed automatically.
    """
    allow_trigger_sources: bool = False
    """Admit phases that the creator's trigger sources fire, with their data."""

    @field_validator("threshold")
    @classmethod
    def _check_threshold(cls, text: str) -> str:
        try:
            is_valid = 1 <= parse_threshold(text, "threshold") <= FULL_STAKE_BPS
        except DefinitionError:
            is_valid = False
        if not is_valid:
            raise ValueError("expected 0.01% to 100%")
        return text

    @field_validator("delay")
    @classmethod
    def _check_delay(cls, text: str) -> str:
        if not 1 <= whole_seconds(text) <= MAX_DELAY_S:
            raise ValueError("expected 1s to 365d")
        return text
