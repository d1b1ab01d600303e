"""Renders the users, accounts and permissions of a secured NATS server.

A permission restricts the subject on which a node publishes, but not the reply subject. The server publishes replies
with its own privileges, so an empty reply sent to the right subject would delete a stream. Only nodes that
administer the streams are therefore in the main account. All other nodes are in a guest account, which imports only the
subjects that they may publish on. Aggregators have a second guest account, because their messages are larger.

Permissions are not enough for a site's leaf node, because NATS (up to at least 2.12) relies on the leaf node to enforce
them. Each site therefore has its own account.

Permissions cannot restrict a stream's configuration either, and some options, such as atomic batches, use disk space
beyond every limit. An author therefore only writes to a bucket, which the administrator creates with a separate key.
Both keys belong to an account of the author's own, with a storage limit and room for one stream. The account exports a
single subject, on which agents and aggregators read the bucket.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain

from hourglass.bus.buckets import HEADROOM_BYTES, MAX_MESSAGE_BYTES, Bucket, get_message
from hourglass.bus.permissions import (
    FORWARDED_JS_API_PREFIX,
    JS_API_PREFIX,
    Permissions,
    bucket_subjects,
    forwarded_subject,
    is_pull_subject,
)
from hourglass.bus.server_settings import quote, quote_list

CLUSTER_USERS = """\
# Written by `hourglass bus init`: change the operator set, not this file.
# Only the users below may connect, and only with the permissions below.
accounts {{
  HOURGLASS {{
    jetstream: enabled
    users: [
{hosts}
    ]
    exports: [
{exports}
    ]
    mappings {{
{download_mappings}
    }}
    imports: [
{bucket_imports}
    ]
  }}

  # Replies to guest users stay inside this account.
  GUESTS {{
    # Per-connection limits. An agent's largest response is 132 KiB, and a node has about ten subscriptions.
    limits: {{ max_payload: 262144, max_subscriptions: 100 }}
    users: [
{guests}
    ]
    # Remap JetStream requests, which would otherwise go to this account's own JetStream.
    mappings {{ "{asked}>": "{passed}>" }}
    imports: [
{imports}
    ]
  }}
{aggregators}{sites}{authors}}}
"""
AGGREGATOR_ACCOUNT = """\

  # Replies to the aggregators that do not administer the streams stay inside this account.
  AGGREGATORS {{
    users: [
{users}
    ]
    mappings {{ "{asked}>": "{passed}>" }}
    imports: [
{imports}
    ]
  }}
"""
SITE = """\

  # Messages from this site's leaf node stay inside this account, except for the imports below.

  {name} {{
    users: [ {{ nkey: {key}, allowed_connection_types: [LEAFNODE] }} ]
    imports: [
{imports}
    ]
  }}
"""
AUTHOR = """\

  # This author's bucket and replies stay inside this account.
  {name} {{
    # `max_file` counts every replica, and leaves room for the write that makes a full bucket evict.
    jetstream {{ max_mem: 0, max_file: {account_bytes}, max_streams: 1, max_consumers: 1, max_bytes_required: true }}
    limits: {{ max_payload: {max_payload}, max_subscriptions: 100, max_connections: 16 }}
    users: [
{users}
    ]
    mappings {{
{mappings}
    }}
    exports: [
{export}
    ]
    imports: [
{imports}
    ]
  }}
"""
GUESTS = "GUESTS"
AGGREGATORS = "AGGREGATORS"
ACCOUNT = re.compile(r'^  "?([\w-]+)"? \{$', re.MULTILINE)
LEAF = """\
# Written by `hourglass bus init`: change the operator set, not this file.
# Only the users below may connect, and only with the permissions below.
authorization {{
  users: [
{users}
  ]
}}
"""


@dataclass(frozen=True, slots=True)
class User:
    """A node that connects to the server."""

    public_key: str
    permissions: Permissions
    is_guest: bool = True
    """True if the node does not administer the streams, and therefore belongs to a guest account."""
    sends_large_messages: bool = False
    bucket: Bucket | None = None
    """An author's bucket. An author belongs to the bucket's account instead of the guest account."""
    configures_bucket: bool = False


@dataclass(frozen=True, slots=True)
class LeafNodeSite:
    """A site's leaf node, as seen by the cluster."""

    public_key: str
    users: Mapping[str, User]
    """The nodes that connect through the leaf node, by name."""


def render_cluster_users(
    users: Mapping[str, User], sites: Mapping[str, LeafNodeSite], replicas: int = 1
) -> str:
    """Render `users.conf` for a standalone or clustered server, given the nodes and sites by name.

    `replicas` is the number of copies of each bucket.
    """
    accounts = _assign_accounts(users)
    downloads = tuple(get_message(bucket.stream) for bucket in accounts.authors)
    bucket_imports = [_render_import(get_message(bucket.stream), bucket.name) for bucket in accounts.authors]
    hosts = {
        name: _also_publishing(user, map(forwarded_subject, downloads))
        for name, user in accounts.hosts.items()
    }
    aggregators = {
        name: _with_forwarded_subjects(user, downloads) for name, user in accounts.aggregators.items()
    }
    guests = {name: _with_forwarded_subjects(user, downloads) for name, user in accounts.guests.items()}
    subjects_by_account = _subjects_by_account(accounts, sites)
    readers = (GUESTS, *sites, "HOURGLASS", *([AGGREGATORS] if aggregators else []))
    return CLUSTER_USERS.format(
        hosts=_render_users(hosts, "      "),
        exports=_render_exports(subjects_by_account),
        download_mappings=_render_mappings(downloads),
        bucket_imports="\n".join(bucket_imports),
        guests=_render_users(guests, "      "),
        asked=JS_API_PREFIX,
        passed=FORWARDED_JS_API_PREFIX,
        imports="\n".join([*map(_render_import, subjects_by_account[GUESTS]), *bucket_imports]),
        aggregators=_aggregator_account(aggregators, subjects_by_account[AGGREGATORS], bucket_imports),
        sites="".join(
            SITE.format(
                name=quote(name),
                key=site.public_key,
                imports="\n".join([*map(_render_import, subjects_by_account[name]), *bucket_imports]),
            )
            for name, site in sorted(sites.items())
        ),
        authors="".join(
            _author_account(bucket, owners, subjects_by_account[bucket.name], readers, replicas)
            for bucket, owners in accounts.authors.items()
        ),
    )


@dataclass(frozen=True, slots=True)
class _Accounts:
    """The users of each kind of account, by name."""

    hosts: dict[str, User] = field(default_factory=dict)
    """The users of the main account, who administer the streams."""
    aggregators: dict[str, User] = field(default_factory=dict)
    guests: dict[str, User] = field(default_factory=dict)
    authors: dict[Bucket, dict[str, User]] = field(default_factory=dict)
    """Each bucket has an account of its own."""


def _assign_accounts(users: Mapping[str, User]) -> _Accounts:
    accounts = _Accounts()
    for name, user in sorted(users.items()):
        if user.bucket is not None:
            accounts.authors.setdefault(user.bucket, {})[name] = user
    for name, user in users.items():
        if user.bucket is not None:
            continue
        if not user.is_guest:
            accounts.hosts[name] = user
        elif user.sends_large_messages:
            accounts.aggregators[name] = user
        else:
            accounts.guests[name] = user
    return accounts


def _subjects_by_account(
    accounts: _Accounts, sites: Mapping[str, LeafNodeSite]
) -> dict[str, tuple[str, ...]]:
    """Return the subjects on which the users of each account outside the main account may publish."""
    users_by_account = {
        GUESTS: accounts.guests,
        **{name: site.users for name, site in sites.items()},
        AGGREGATORS: accounts.aggregators,
        **{bucket.name: owners for bucket, owners in accounts.authors.items()},
    }
    return {
        account: _unique_subjects(user.permissions.publish for user in users.values())
        for account, users in users_by_account.items()
    }


def _render_exports(subjects_by_account: Mapping[str, Sequence[str]]) -> str:
    """Render the main account's exports. Each subject is exported only to the accounts that may publish on it."""
    exports = []
    for subject in _unique_subjects(subjects_by_account.values()):
        importers = [account for account, subjects in subjects_by_account.items() if subject in subjects]
        exports.append(_render_export(subject, importers))
    return "\n".join(exports)


def _aggregator_account(users: Mapping[str, User], imported: tuple[str, ...], buckets: list[str]) -> str:
    """Render the aggregators' guest account. It is omitted without users, because a new account needs a restart."""
    if not users:
        return ""
    return AGGREGATOR_ACCOUNT.format(
        users=_render_users(users, "      "),
        asked=JS_API_PREFIX,
        passed=FORWARDED_JS_API_PREFIX,
        imports="\n".join([*map(_render_import, imported), *buckets]),
    )


def _author_account(
    bucket: Bucket,
    owners: Mapping[str, User],
    imported: tuple[str, ...],
    readers: Iterable[str],
    replicas: int,
) -> str:
    """Render an author's NATS account. Only requests on the `imported` subjects are forwarded to the main account."""
    users = {}
    for name, user in owners.items():
        own_subjects = bucket_subjects(bucket, configures=user.configures_bucket)
        users[name] = _also_publishing(_with_forwarded_subjects(user, ()), own_subjects)
    # A mapping carries over a trailing `>`, but not a `*`.
    mapped = (re.sub(r"\*$", ">", subject) for subject in imported)
    return AUTHOR.format(
        name=quote(bucket.name),
        account_bytes=(bucket.max_bytes + HEADROOM_BYTES) * replicas,
        max_payload=MAX_MESSAGE_BYTES,
        users=_render_users(users, "      "),
        mappings=_render_mappings(mapped),
        export=_render_export(get_message(bucket.stream), readers),
        imports="\n".join(map(_render_import, imported)),
    )


def has_new_accounts(users: str, before: str) -> bool:
    """Return True if `users` defines an account that `before` lacks.

    A new account needs a server restart. After only a reload, nats-server 2.15.1 drops the new account's messages.
    """
    return not set(ACCOUNT.findall(users)) <= set(ACCOUNT.findall(before))


def _unique_subjects(subjects: Iterable[Iterable[str]]) -> tuple[str, ...]:
    """Flatten the subject lists and remove duplicates, preserving order."""
    return tuple(dict.fromkeys(chain.from_iterable(subjects)))


def render_leaf_users(users: Mapping[str, User]) -> str:
    """Render `users.conf` for a leaf node, given the nodes that connect through it."""
    # The site's account imports only buckets under this wildcard, so a new author needs no change at the site.
    downloads = (get_message("*"),)
    return LEAF.format(
        users=_render_users(
            {name: _with_forwarded_subjects(user, downloads) for name, user in users.items()}, "    "
        )
    )


def _with_forwarded_subjects(user: User, downloads: tuple[str, ...]) -> User:
    """Return a copy of the user with the permissions needed behind a leaf node.

    The copy may also read buckets. Its JetStream permissions use the subject prefix under which a leaf node forwards
    requests.
    """
    publish = tuple(map(forwarded_subject, (*user.permissions.publish, *downloads)))
    return replace(user, permissions=replace(user.permissions, publish=publish))


def _also_publishing(user: User, subjects: Iterable[str]) -> User:
    publish = (*user.permissions.publish, *subjects)
    return replace(user, permissions=replace(user.permissions, publish=publish))


def _render_mappings(subjects: Iterable[str]) -> str:
    return "\n".join(f"      {quote(subject)}: {quote(forwarded_subject(subject))}" for subject in subjects)


def _render_export(subject: str, account_names: Iterable[str]) -> str:
    response_type = "stream" if is_pull_subject(subject) else "singleton"
    accounts = ", ".join(map(quote, account_names))
    return f"      {{ service: {quote(subject)}, response_type: {response_type}, accounts: [{accounts}] }}"


def _render_import(subject: str, account: str = "HOURGLASS") -> str:
    service = f"{{ account: {account}, subject: {quote(subject)} }}"
    return f"      {{ service: {service}, to: {quote(forwarded_subject(subject))} }}"


def _render_users(users: Mapping[str, User], indent: str) -> str:
    return "\n".join(
        f"{indent}# {name}\n{_render_user(user, indent)}" for name, user in sorted(users.items())
    )


def _render_user(user: User, indent: str) -> str:
    """Render one user's entry. The user may not connect as a leaf node, because some NATS releases do not check
    permissions on leaf connections.
    """
    inner_indent = indent + "    "
    return (
        f"{indent}{{ nkey: {user.public_key}, allowed_connection_types: [STANDARD], permissions: {{\n"
        f"{inner_indent}publish: {{ allow: {quote_list(user.permissions.publish, inner_indent)} }}\n"
        f"{inner_indent}subscribe: {{ allow: {quote_list(user.permissions.subscribe, inner_indent)} }} }} }}"
    )
