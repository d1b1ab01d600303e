"""Tests of the workflow definition. They need no network."""

from workflow import oracle


def test_the_update_follows_the_agreement() -> None:
    """DevKit registers this compiled definition."""
    definition = oracle.compile()
    assert [phase.name for phase in definition.phases] == ["agree", "update"]
    assert definition.phases[1].dependencies == (0,)
