"""Translates a node's access rights (`messages/node_permissions.py`) into NATS subject permissions.

JetStream API requests also use subjects, so an allowlist of subjects covers every operation.
"""

from dataclasses import dataclass

from hourglass.bus.buckets import ACCOUNT_INFO, Bucket, get_message

INBOX = "_INBOX"
"""The default subject prefix on which NATS clients receive replies."""
ACK_V2_SERVER_VERSION = (2, 16)
"""The first NATS version whose acknowledgement subjects include the account by default. Older versions need a setting
in `feature_flags`.
"""
JS_API_PREFIX = "$JS.API."
"""The subject prefix of a JetStream request, as a client sends it."""
FORWARDED_JS_API_PREFIX = "$JS.hourglass.API."
"""The prefix with which a leaf node forwards the request."""


@dataclass(frozen=True, slots=True)
class Access:
    """The bus operations that a node may perform. Everything else is denied."""

    publishes: tuple[str, ...] = ()
    sends_large_messages: bool = False
    """True if the node's messages may exceed the size limit for an agent's responses."""
    consumers: tuple[tuple[str, str], ...] = ()
    """The node's durable consumers, as (stream, name) pairs."""
    reads: tuple[str, ...] = ()
    """The streams that the node may replay through ephemeral consumers, and whose consumers it may inspect."""
    inspects: tuple[str, ...] = ()
    """The streams whose info the node may read."""
    creates: tuple[str, ...] = ()
    """The streams that the node may create while they are missing."""
    updates: tuple[str, ...] = ()
    """The streams whose settings the node may change, which gives it full control of them."""
    deletes: tuple[str, ...] = ()
    """The streams that the node may delete, which is the only way to move a stream from disk to memory."""
    lists: tuple[str, ...] = ()
    """The streams whose consumers the node may list and inspect, without reading any message."""
    bucket: Bucket | None = None
    """The bucket to which the node may upload releases. Such a node belongs to the bucket's own NATS account."""
    configures_bucket: bool = False
    """True if the node may also create and configure the bucket. Grant this with care, because some bucket options
    bypass the storage limit.
    """


@dataclass(frozen=True, slots=True)
class Permissions:
    """Allowed subjects; all others are forbidden."""

    publish: tuple[str, ...]
    subscribe: tuple[str, ...]


def permissions_for(access: Access, inbox: str) -> Permissions:
    """Return the minimal permissions for `access`, with replies restricted to `inbox`."""
    api_subjects = [stream_info_subject(stream) for stream in access.inspects]
    api_subjects += [stream_create_subject(stream) for stream in access.creates]
    api_subjects += [stream_update_subject(stream) for stream in access.updates]
    api_subjects += [stream_delete_subject(stream) for stream in access.deletes]
    reader = ephemeral_consumer_name(inbox)
    for stream in access.reads:
        api_subjects += [
            reader_create_subject(stream, reader),
            pull_subject(stream, reader),
            reader_delete_subject(stream, reader),
        ]
        api_subjects += [consumer_names_subject(stream), consumer_info_subject(stream, "*")]
    for stream in access.lists:
        api_subjects += [consumer_names_subject(stream), consumer_info_subject(stream, "*")]
    for stream, durable in access.consumers:
        # Also allow the plain durable name, which nodes of the previous release use.
        for name in dict.fromkeys((consumer_name(durable, inbox), durable)):
            api_subjects += [
                durable_create_subject(stream, name),
                pull_subject(stream, name),
                *ack_subjects(stream, name),
            ]
    return Permissions((*access.publishes, *api_subjects), (f"{inbox}.>",))


def bucket_subjects(bucket: Bucket, *, configures: bool) -> tuple[str, ...]:
    """Return the subjects that a node needs in order to use a bucket.

    Allow a node to configure the bucket only if the NATS account contains no other stream.
    """
    stream = bucket.stream
    upload = (*bucket.subjects, stream_info_subject(stream), get_message(stream))
    configure = (ACCOUNT_INFO, stream_create_subject(stream), stream_update_subject(stream))
    return (*upload, *configure) if configures else upload


def node_inbox_prefix(identity: str) -> str:
    """Return a node's inbox prefix. On a secured bus, `identity` is its public key, and no other node may subscribe."""
    return f"{INBOX}.{identity}"


def ephemeral_consumer_name(inbox: str) -> str:
    """Return the name of the ephemeral consumer with which a node replays a stream."""
    return f"reader-{inbox.rpartition('.')[2]}"


def consumer_name(durable: str, inbox: str) -> str:
    """Return the server-side name of a node's durable consumer. Deriving the name requires the node's public key.

    The name must be hard to guess. An attacker who knew it could direct the server's replies to the consumer's pull
    subject. The server would treat those replies as pull requests, and the node would lose messages.
    """
    return durable if inbox == INBOX else f"{durable}-{inbox.rpartition('.')[2]}"


def is_consumer_name_for(name: str, durable: str) -> bool:
    """Return True if `name` is the server-side name of the durable consumer, for any inbox."""
    return name == durable or name.startswith(f"{durable}-")


def stream_info_subject(stream: str) -> str:
    """Return the subject for reading a stream's info."""
    return f"$JS.API.STREAM.INFO.{stream}"


def stream_create_subject(stream: str) -> str:
    """Subject for creating a stream."""
    return f"$JS.API.STREAM.CREATE.{stream}"


def stream_update_subject(stream: str) -> str:
    """Subject for changing a stream's settings."""
    return f"$JS.API.STREAM.UPDATE.{stream}"


def stream_delete_subject(stream: str) -> str:
    """Subject for deleting a stream."""
    return f"$JS.API.STREAM.DELETE.{stream}"


def durable_create_subject(stream: str, durable: str) -> str:
    """Return the subject for creating a durable consumer. Permissions cannot restrict the consumer's filter."""
    return f"$JS.API.CONSUMER.DURABLE.CREATE.{stream}.{durable}"


def consumer_names_subject(stream: str) -> str:
    """Return the subject for listing a stream's consumers."""
    return f"$JS.API.CONSUMER.NAMES.{stream}"


def consumer_info_subject(stream: str, durable: str) -> str:
    """Return the subject for reading a consumer's info."""
    return f"$JS.API.CONSUMER.INFO.{stream}.{durable}"


def reader_create_subject(stream: str, reader: str | None) -> str:
    """Return the subject for creating an ephemeral consumer. If `reader` is None, the server chooses the name."""
    return f"$JS.API.CONSUMER.CREATE.{stream}" + ("" if reader is None else f".{reader}")


def reader_delete_subject(stream: str, reader: str) -> str:
    """Subject for deleting a temporary consumer early."""
    return f"$JS.API.CONSUMER.DELETE.{stream}.{reader}"


def pull_subject(stream: str, durable: str) -> str:
    """Subject for requesting a consumer's messages."""
    return f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{durable}"


def ack_subjects(stream: str, durable: str) -> tuple[str, str]:
    """Return both acknowledgement subjects of a consumer.

    The first format applies up to NATS 2.15. The second, used from `ACK_V2_SERVER_VERSION` on, starts with the server's
    domain and account.
    """
    return f"$JS.ACK.{stream}.{durable}.>", f"$JS.ACK.*.*.{stream}.{durable}.>"


def is_v2_ack_subject(subject: str) -> bool:
    """Return True for an acknowledgement subject in the newer format, which includes the account."""
    return subject.startswith("$JS.ACK.") and subject.count(".") > "$JS.ACK.stream.consumer.0".count(".")


def is_pull_subject(subject: str) -> bool:
    """Return True if the subject is a consumer's pull request subject."""
    return subject.startswith(f"{JS_API_PREFIX}CONSUMER.MSG.NEXT.")


def forwarded_subject(subject: str) -> str:
    """Return the subject under which a leaf node forwards a message to the cluster."""
    return (
        FORWARDED_JS_API_PREFIX + subject.removeprefix(JS_API_PREFIX)
        if subject.startswith(JS_API_PREFIX)
        else subject
    )
