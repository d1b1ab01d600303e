"""Renders the users, accounts and permissions of a secured NATS server.

A permission restricts the subject on which a node publishes, but not the reply subject. The server publishes replies
with its own privileges, so an empty reply sent to the right subject would delete a stream. Only nodes that create
streams are therefore in the main account. All other nodes are in a guest account, which imports only the subjects that
they may publish on.

Permissions are not enough for a site's leaf node, because NATS (up to at least 2.12) relies on the leaf node to enforce
them. Each site therefore has its own account.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from itertools import chain

from hourglass.bus.permissions import (
    FORWARDED_JS_API_PREFIX,
    JS_API_PREFIX,
    Permissions,
    forwarded_subject,
    is_pull,
)
from hourglass.bus.server_settings import quote, quote_list

CLUSTER = """\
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
{sites}}}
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
GUESTS = "GUESTS"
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
    """True if the node does not create streams, and therefore belongs to the guest account."""


@dataclass(frozen=True, slots=True)
class Site:
    """A site's leaf node, as seen by the cluster."""

    public_key: str
    users: Mapping[str, User]
    """The nodes that connect through the leaf node, by name."""


def render_cluster_users(users: Mapping[str, User], sites: Mapping[str, Site]) -> str:
    """Render `users.conf` for a standalone or clustered server, given the nodes and sites by name."""
    guests = {name: _with_forwarded_subjects(user) for name, user in users.items() if user.is_guest}
    subjects_by_account = {GUESTS: _unique_subjects(users[name].permissions.publish for name in guests)}
    subjects_by_account |= {
        name: _unique_subjects(user.permissions.publish for user in site.users.values())
        for name, site in sites.items()
    }
    accounts_by_subject = {
        subject: [
            name for name, account_subjects in subjects_by_account.items() if subject in account_subjects
        ]
        for subject in _unique_subjects(subjects_by_account.values())
    }
    return CLUSTER.format(
        hosts=_users({name: user for name, user in users.items() if name not in guests}, "      "),
        exports="\n".join(_export(*entry) for entry in accounts_by_subject.items()),
        guests=_users(guests, "      "),
        asked=JS_API_PREFIX,
        passed=FORWARDED_JS_API_PREFIX,
        imports="\n".join(map(_import, subjects_by_account[GUESTS])),
        sites="".join(
            SITE.format(
                name=quote(name),
                key=site.public_key,
                imports="\n".join(map(_import, subjects_by_account[name])),
            )
            for name, site in sorted(sites.items())
        ),
    )


def has_new_accounts(users: str, before: str) -> bool:
    """Return True if `users` defines an account that `before` lacks.

    This requires a restart: nats-server 2.15.1 drops the messages of an account added by a reload until the next
    reload.
    """
    return not set(ACCOUNT.findall(users)) <= set(ACCOUNT.findall(before))


def _unique_subjects(subjects: Iterable[Iterable[str]]) -> tuple[str, ...]:
    """Flatten the subject lists and remove duplicates, preserving order."""
    return tuple(dict.fromkeys(chain.from_iterable(subjects)))


def render_leaf_users(users: Mapping[str, User]) -> str:
    """Render `users.conf` for a leaf node, given the nodes that connect through it."""
    return LEAF.format(
        users=_users({name: _with_forwarded_subjects(user) for name, user in users.items()}, "    ")
    )


def _with_forwarded_subjects(user: User) -> User:
    """Return a copy of the user whose JetStream permissions use the forwarded subject prefix."""
    publish = tuple(map(forwarded_subject, user.permissions.publish))
    return replace(user, permissions=replace(user.permissions, publish=publish))


def _export(subject: str, account_names: Iterable[str]) -> str:
    response_type = "stream" if is_pull(subject) else "singleton"
    accounts = ", ".join(map(quote, account_names))
    return f"      {{ service: {quote(subject)}, response_type: {response_type}, accounts: [{accounts}] }}"


def _import(subject: str) -> str:
    service = f"{{ account: HOURGLASS, subject: {quote(subject)} }}"
    return f"      {{ service: {service}, to: {quote(forwarded_subject(subject))} }}"


def _users(users: Mapping[str, User], indent: str) -> str:
    return "\n".join(f"{indent}# {name}\n{_user(user, indent)}" for name, user in sorted(users.items()))


def _user(user: User, indent: str) -> str:
    """Render one user's entry. The user may not connect as a leaf node, because some NATS releases do not check
    permissions on leaf connections.
    """
    inner_indent = indent + "    "
    return (
        f"{indent}{{ nkey: {user.public_key}, allowed_connection_types: [STANDARD], permissions: {{\n"
        f"{inner_indent}publish: {{ allow: {quote_list(user.permissions.publish, inner_indent)} }}\n"
        f"{inner_indent}subscribe: {{ allow: {quote_list(user.permissions.subscribe, inner_indent)} }} }} }}"
    )
