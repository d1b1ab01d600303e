"""The least-privilege bus permissions of each node type.

An agent publishes only under its operator's address and operator sets, and receives only requests. It cannot read other
operators' responses, which it could otherwise copy to earn fees without doing the work.
"""

from enum import Enum, auto

from hourglass.bus.buckets import DEFAULT_BUCKET_BYTES, Bucket
from hourglass.bus.permissions import Access
from hourglass.workflow.identifiers import Address, OperatorSetId
from messages.subjects import (
    PHASES,
    RESPONSE_VERBS,
    RESPONSES,
    STREAMS,
    agent_consumer_name,
    aggregator_consumer_name,
    requests_filter,
    set_token,
)

STREAM_NAMES = tuple(stream.name for stream in STREAMS)


class StreamRights(Enum):
    """An aggregator's rights over the streams that all nodes share. NATS cannot limit the settings that it chooses."""

    NONE = auto()
    CREATE = auto()
    """Create a missing stream. Some node must, because a standalone server loses the response stream at a restart."""
    ADMINISTER = auto()
    """Also reconfigure and replace the streams, which lets the aggregator stop the whole bus."""


def agent_access(operator: Address, operator_sets: tuple[OperatorSetId, ...]) -> Access:
    """Return the bus permissions of an agent.

    An agent may also read requests for other operator sets. This is safe, because requests hold only data that is
    on-chain or agreed by a quorum.
    """
    return Access(
        publishes=tuple(
            f"{verb}.{set_token(operator_set)}.*.*.{operator.hex()}"
            for operator_set in operator_sets
            for verb in RESPONSE_VERBS
        ),
        consumers=((PHASES.name, agent_consumer_name(operator)),),
        inspects=STREAM_NAMES,
    )


def agent_users(operator: Address, operator_sets: tuple[OperatorSetId, ...]) -> dict[str, Access]:
    """Return an operator's users on a secured bus, by name.

    One user covers all the sets. If the sets belong to several AVSs, each AVS also has a user, so that the operator can
    run one agent per AVS. Two agents cannot share a user, because each bus key has only one consumer.
    """
    name = agent_consumer_name(operator)
    users = {name: agent_access(operator, operator_sets)}
    avss = sorted({operator_set.avs for operator_set in operator_sets})
    if len(avss) > 1:
        for avs in avss:
            own_sets = tuple(operator_set for operator_set in operator_sets if operator_set.avs == avs)
            users[f"{name}-{avs.hex()}"] = agent_access(operator, own_sets)
    return users


def aggregator_access(
    aggregator: Address, operator_sets: tuple[OperatorSetId, ...], rights: StreamRights
) -> Access:
    """Return the bus permissions of an aggregator, which sends requests to these sets and receives all responses."""
    is_admin = rights is StreamRights.ADMINISTER
    return Access(
        publishes=requests_filter(operator_sets),
        sends_large_messages=True,
        consumers=((RESPONSES.name, aggregator_consumer_name(aggregator)),),
        inspects=STREAM_NAMES,
        creates=() if rights is StreamRights.NONE else STREAM_NAMES,
        updates=STREAM_NAMES if is_admin else (),
        deletes=tuple(stream.name for stream in STREAMS if stream.in_memory and is_admin),
    )


def author_name(creator: Address) -> str:
    """Return the name under which a workflow's creator is listed as a user of a secured bus."""
    return f"author-{creator.hex()}"


def author_access(creator: Address, bucket_bytes: int = DEFAULT_BUCKET_BYTES) -> Access:
    """Return the bus permissions of a workflow author.

    An author may upload code bundles to the bucket of `creator`, and read which releases are ready on each agent.
    """
    return Access(lists=(PHASES.name,), inspects=(PHASES.name,), bucket=Bucket(creator, bucket_bytes))


def bucket_admin_name(creator: Address) -> str:
    """Return the name under which the bus administrator configures an author's bucket."""
    return f"bucket-{creator.hex()}"


def bucket_admin_access(creator: Address, bucket_bytes: int = DEFAULT_BUCKET_BYTES) -> Access:
    """Return the access with which the bus administrator creates and resizes an author's bucket."""
    return Access(bucket=Bucket(creator, bucket_bytes), configures_bucket=True)


def observer_access(creator: Address | None = None) -> Access:
    """Return bus permissions to read all messages, as the console needs.

    With `creator`, the same key may also create and write that creator's bucket. This suits only a development
    network's user, who is also its administrator.
    """
    return Access(
        reads=STREAM_NAMES,
        inspects=STREAM_NAMES,
        bucket=None if creator is None else Bucket(creator),
        configures_bucket=creator is not None,
    )
