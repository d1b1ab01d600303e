"""Stories of the service, played on the real contracts while ordinary faults happen."""

from hourglass.testing.life import Life, live


async def two_hours_pass(life: Life) -> None:
    """Replace this with what your users do, and `life.expect` what the service must then do."""
    await life.sleep("2h")


def test_five_days() -> None:
    live([two_hours_pass], days=5)
