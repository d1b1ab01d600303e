"""Commands and nodes recognize by its code whether an account can spend its owner's balance."""

import pytest

from hourglass.chain.contracts.builds import builds_of, released_builds
from hourglass.extensions.schedules.contracts.sponsors import supports_sponsors

FIRST_RELEASE_WITH_SPONSORSHIP = "4362441f"


@pytest.mark.parametrize("factory", ["Schedules", "Renewals"])
def test_only_the_builds_after_release_0_7_0_support_sponsors(factory: str) -> None:
    releases = [*dict.fromkeys(build.release for build in released_builds()), None]
    recent = releases[releases.index(FIRST_RELEASE_WITH_SPONSORSHIP) :]
    # A factory's creation code contains the implementations.
    found = {build.release: supports_sponsors(build.contract.bytecode) for build in builds_of(factory)}
    assert found == {release: release in recent for release in found}
    assert set(found.values()) == {False, True}
