"""The `policies` of `hourglass.yaml`: trust policies that are deployed before the project's contracts."""

from typing import Annotated, Self

from pydantic import Field, ModelWrapValidatorHandler, PrivateAttr, field_validator, model_validator

from hourglass.settings.doubts import SMALLEST_TOKEN, ends_in_unit
from hourglass.settings.quantities import DurationWithUnit, Share, Stake
from hourglass.settings.types import StrictModel

MAX_DELAY_S = 365 * 86_400


class PolicyConfig(StrictModel):
    """The rules of a trust policy. They cannot be changed after deployment."""

    workflow: str = ""
    """The name of the workflow. Default: the project's only workflow, but the policy of a feed must state the name.
    Any other policy may name a file that `workflows` does not list, such as markets.py.
    """
    operator_sets: tuple[Annotated[int, Field(ge=0, lt=2**32)], ...] | None = Field(
        default=None, min_length=1
    )
    """The numbers of the AVS's operator sets that may execute phases. Without this setting, the policy follows the
    workflow: it takes the sets, and each omitted term below, from the code with which it is first deployed.
    """
    threshold: Share = Field(default="66.67%", validate_default=True)
    """The lowest threshold of any phase. A policy that follows the workflow takes the workflow's lowest instead of the
    default.
    """
    min_stake: Stake | None = None
    """The lowest `required_stake` of any phase, such as 100 ether. Default: the workflow's lowest. On a real network,
    only an explicit 0 accepts any stake, and `deploy contracts` requires the setting beside `operator_sets`.
    """
    delay: DurationWithUnit = Field(default="2d", validate_default=True)
    """The time from a version's proposal to its admission, in which the guardian can veto it. With `deploy
    contracts`, it also applies to the first version, and on a local network it is one second.
    """
    list_starters: bool = False
    """Accept only the schedules and accounts that the policy's owner lists. A consumer that accepts any payload, such
    as that of an event, needs this. On a local network, the creator and its schedules are listed automatically.
    If it is omitted, `deploy contracts` enables it for a policy that follows a workflow with `on_event` or `after`.
    """
    allow_trigger_sources: bool = False
    """Admit phases that the creator's trigger sources fire, with their data."""

    _has_stake_unit: bool = PrivateAttr(default=False)

    @property
    def confirms_tiny_stake(self) -> bool:
        """True if the file leaves no doubt about the stake: `min_stake` is 0 or tiny and with a unit."""
        return self.min_stake == 0 or self._has_stake_unit

    @property
    def follows_workflow(self) -> bool:
        """True if the omitted terms come from the workflow."""
        return self.operator_sets is None

    @property
    def min_threshold(self) -> int | None:
        """The threshold in basis points, or None if it comes from the workflow."""
        return None if self.follows_workflow and "threshold" not in self.model_fields_set else self.threshold

    @model_validator(mode="wrap")
    @classmethod
    def _record_stake_unit(cls, given: object, handler: ModelWrapValidatorHandler[Self]) -> Self:
        policy = handler(given)
        if isinstance(given, dict) and policy.min_stake and policy.min_stake < SMALLEST_TOKEN:
            policy._has_stake_unit = ends_in_unit(given["min_stake"])
        return policy

    @field_validator("delay")
    @classmethod
    def _check_delay(cls, seconds: int) -> int:
        if not 1 <= seconds <= MAX_DELAY_S:
            raise ValueError("expected 1s to 365d")
        return seconds
