"""The demo scenario that `hourglass dev` runs on the local network."""

from hourglass.testing.story import LocalChain


async def play(chain: LocalChain) -> None:
    """Send transactions here to simulate the service's users."""
    chain.say("The demo scenario is empty. Edit story.py to add transactions.")
