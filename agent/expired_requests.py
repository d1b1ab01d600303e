"""Decides which messages of a backlog an agent skips without reading the chain. Pure."""

from hourglass.workflow.series import MAX_TICKS
from messages.types import TickCertificate
from messages.wire import Message

EXPIRED_S = 60.0
"""Aggregators repeat a request for as long as they need its answer, by default at least every 16 s. So an older request
has either been repeated or is no longer needed."""


def is_expired(message: Message, backlog_age_s: float) -> bool:
    """Return True if the message has waited too long for this agent to be worth verifying.

    A series' tick certificates never expire: they are sent once, and keep an aggregator from omitting a tick. Only
    streams have more than MAX_TICKS ticks, and they are not signed as a series.
    """
    if isinstance(message, TickCertificate) and message.certified.tick <= MAX_TICKS:
        return False
    return backlog_age_s > EXPIRED_S
