"""What an agent tells of itself: the answer of GET /status."""

from typing_extensions import TypedDict


class AgentStatus(TypedDict):
    """An operator's agent, as of now."""

    agent: str
    """Its operator's address."""
    chain_id: int
    state_machine: str
    """Its address."""
    duties: int
    """Phase attempts and tasks that it remembers."""
    under_way: int
    """What it has begun and not finished."""
    refused: dict[str, int]
    """How often it did not do what it was asked, by the reason's code."""
    changed_files: list[str]
    """Files of its handlers that have changed since it loaded the code that is at work."""
    operator_sets: dict[str, str]
    """Does it count in each newest table? `counts`, or the reason's code; those not looked at yet are left out."""
