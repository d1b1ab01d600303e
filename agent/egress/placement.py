"""Replaces placeholders with secrets, in the places that the operator allows.

A secret must be the whole value of its header or parameter. A server's error message may quote a short excerpt of the
value. By adding padding, a handler could otherwise choose the excerpt and read the secret piece by piece.
The rest of a URL can still serve as padding, so a secret is allowed in URLs only if the operator says so.
"""

import re
from base64 import b64decode
from collections.abc import Callable
from dataclasses import replace
from urllib.parse import unquote

from yarl import URL

from agent.egress.requests import Request, canonical_name
from agent.egress.secret_history import WireForm, decoded_credentials
from agent.egress.secrets import BoundSecret
from hourglass.errors import ConfigError, RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.handler.permissions import PLACEHOLDER

SCHEME = re.compile(r"(?:(?:bearer|token|basic|key|apikey|api-key|bot) )?", re.IGNORECASE)
Lookup = Callable[[str], BoundSecret]
"""Returns the named secret if the request may use it. Raises RefusedError otherwise."""


def insert_secrets(request: Request, lookup: Lookup) -> Request:
    """Return the request with secrets in place of the placeholders in its headers and URL. Raises RefusedError."""
    names = [canonical_name(name) for name, _ in request.headers]
    headers = tuple(
        (name, _in_header(name, value, names.count(canonical_name(name)) == 1, lookup))
        for name, value in request.headers
    )
    url = request.url
    if PLACEHOLDER.search(url.raw_path_qs):
        url = URL.build(
            scheme=url.scheme,
            authority=url.raw_authority,
            path=_in_path(url.raw_path, lookup),
            query_string=_in_query(url.raw_query_string, lookup),
            encoded=True,
        )
    return replace(request, url=url, headers=headers, has_secret_in_url=url is not request.url)


def _in_header(name: str, value: str, is_unique: bool, lookup: Lookup) -> str:
    credentials = _basic_credentials(value)
    match = PLACEHOLDER.search(value if credentials is None else credentials)
    if match is None:
        return value
    secret = lookup(match[1])
    if name.lower() not in map(str.lower, secret.binding.headers):
        raise _misplaced(secret, f"in the header {name[:64]!a}")
    before = match.string[: match.start()]
    after = match.string[match.end() :]
    if is_unique and credentials is None and SCHEME.fullmatch(before) and not after:
        text = _wire_text(secret, WireForm.HEADER)
        # A server decodes whatever follows `Basic`, and may repeat it in a form that the scrubber does not know.
        if before.lower() == "basic " and secret.is_real and decoded_credentials(text) is None:
            raise _misplaced(secret, "after `Basic`, because it is not the base64 of `user:password`")
        return before + text
    is_password = secret.binding.basic_user is not None and (before, after) == (
        f"{secret.binding.basic_user}:",
        "",
    )
    is_user = credentials is not None and (before, after) == ("", ":")
    # A server cuts the user name at its first colon, and may repeat that part, which the scrubber does not know.
    if is_user and secret.is_real and ":" in _wire_text(secret, WireForm.HEADER):
        raise _misplaced(secret, "as a Basic user name, because it contains a colon")
    if is_unique and credentials is not None and (is_password or is_user):
        return "Basic " + _wire_text(secret, WireForm.BASIC_PASSWORD if is_password else WireForm.BASIC_USER)
    raise _misplaced(secret, "next to other text, except a scheme such as `Bearer`, or in a repeated header")


def _basic_credentials(value: str) -> str | None:
    """Return the `user:password` of HTTP Basic authentication, or None for any other header value."""
    scheme, _, encoded = value.partition(" ")
    try:
        return b64decode(encoded, validate=True).decode() if scheme.lower() == "basic" else None
    except ValueError:
        return None


def _in_path(path: str, lookup: Lookup) -> str:
    match = PLACEHOLDER.search(path)
    if match is None:
        return path
    secret = lookup(match[1])
    before = path[: match.start()]
    after = path[match.end() :]
    if before != secret.binding.path_prefix or after[:1] not in ("", "/") or PLACEHOLDER.search(after):
        raise _misplaced(secret, "at this place in the path")
    return before + _wire_text(secret, WireForm.PATH) + after


def _in_query(query: str, lookup: Lookup) -> str:
    parameters = query.split("&")
    names = [unquote(parameter.partition("=")[0]) for parameter in parameters]
    for index, parameter in enumerate(parameters):
        if (match := PLACEHOLDER.search(parameter)) is not None:
            secret = lookup(match[1])
            (name, _, value) = parameter.partition("=")
            if name not in secret.binding.query or value != match[0] or names.count(name) > 1:
                raise _misplaced(secret, f"at this place in the query parameter {name[:64]!a}")
            parameters[index] = f"{name}={_wire_text(secret, WireForm.QUERY)}"
    return "&".join(parameters)


def _wire_text(secret: BoundSecret, form: WireForm) -> str:
    try:
        return secret.wire_forms()[form]
    except ConfigError:
        # The cause names the operator's file, and the author reads this message.
        raise RefusedError(
            Reason.SECRET_MISSING, f"The operator's file for {secret.name} is unusable."
        ) from None


def _misplaced(secret: BoundSecret, place: str) -> RefusedError:
    binding = secret.binding
    allowed = [f"header {name}" for name in binding.headers] + [f"parameter {name}" for name in binding.query]
    allowed += [] if binding.basic_user is None else ["the password of the configured Basic user"]
    allowed += [f"the path after {binding.path_prefix}"] if binding.path_prefix else []
    return RefusedError(
        Reason.SECRET_NOT_ALLOWED,
        f"{secret.name} may not appear {place}. Allowed: {', '.join(allowed) or 'nowhere'}.",
    )
