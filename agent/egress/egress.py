"""Serves the `ctx.http` requests of one release, or of local workflows."""

from collections.abc import Iterable
from typing import Any, Protocol

from agent.egress.requests import Response
from agent.egress.secrets import BoundSecret
from hourglass.errors import ConfigError, RefusedError
from hourglass.secrets.known import KnownSecrets
from hourglass.workflow.handler.permissions import Permissions, overlap


class GatewayPort(Protocol):
    """An author's gateway: a `Gateway` in this process, or a `Host` that runs one."""

    known: KnownSecrets
    secrets: dict[str, BoundSecret]

    def prepare(self) -> None:
        """Get ready for a first request, without waiting."""

    async def perform(self, message: object, permissions: Permissions, deadline: float) -> Response:
        """Validate and perform a handler's request before `deadline`, in event loop time. Raises RefusedError."""


class Egress:
    """An author's gateway, restricted to declared hosts and secrets. It holds no resources of its own.

    Args:
        hosts: The declared hosts. For a release, pass the manifest's.
        secrets: The names of the declared secrets.
        gateway: The author's gateway.

    Raises:
        DefinitionError: A host or a secret's name is invalid.
    """

    def __init__(self, hosts: Iterable[str], secrets: Iterable[str], gateway: GatewayPort) -> None:
        self.permissions = Permissions.parse(hosts, secrets)
        self.known = gateway.known
        """The secrets that the author's code may have seen."""
        self._gateway = gateway

    def for_loaded_code(self, hosts: Iterable[str], secrets: Iterable[str]) -> Egress:
        """Return this object unchanged. A release's hosts and secrets come from its manifest, so the arguments are
        ignored.
        """
        return self

    def prepare(self) -> None:
        """Get ready for a first request, if any host is declared."""
        if self.permissions.hosts:
            self._gateway.prepare()

    def missing_secrets(self) -> tuple[str, ...]:
        """Return the names of the declared secrets that cannot be used now. Safe to publish."""
        return tuple(self.secret_problems())

    def secret_problems(self) -> dict[str, str]:
        """Return the reason why each missing secret is unavailable. Do not publish the reasons: they name the
        operator's files.
        """
        problems = {name: self._problem_with(name) for name in self.permissions.secrets}
        return {name: problem for name, problem in problems.items() if problem}

    async def serve(self, message: object, deadline: float) -> dict[str, Any]:
        """Perform an untrusted request before `deadline`, in event loop time, and return the `HttpChannel` reply."""
        try:
            response = await self._gateway.perform(message, self.permissions, deadline)
        except RefusedError as error:
            return {"reason": error.reason.code, "detail": error.detail}
        headers = [[name.encode("latin-1"), value.encode("latin-1")] for name, value in response.headers]
        return {"status": response.status, "headers": headers, "body": response.body}

    def _problem_with(self, name: str) -> str | None:
        if (secret := self._gateway.secrets.get(name)) is None:
            return "It is not in the settings."
        if not overlap(self.permissions.hosts, secret.binding.hosts):
            return f"It is bound to {', '.join(secret.binding.hosts)}, which the workflow does not declare."
        try:
            secret.wire_forms()
        except ConfigError as error:
            return error.detail
        return None


class LocalEgress(Egress):
    """Serves the HTTP requests of local workflow files, using the hosts and secrets that their code declares."""

    def __init__(self, gateway: GatewayPort) -> None:
        super().__init__((), (), gateway)

    def for_loaded_code(self, hosts: Iterable[str], secrets: Iterable[str]) -> Egress:
        """Return an `Egress` limited to the given hosts and secrets. Raises DefinitionError if one is invalid."""
        return Egress(hosts, secrets, self._gateway)
