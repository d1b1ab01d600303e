"""Redacts the untrusted errors and tracebacks of a Python worker, before they reach the agent's log or the bus.

A release's text is searched only for the secrets that its `Egress` knows. Other text is searched for all of the agent's
secrets.
"""

import re
from dataclasses import dataclass
from pathlib import Path

from agent.egress.egress import Egress
from agent.sandbox.confinement import Confinement
from agent.sandbox.output import escape
from hourglass.project.tracebacks import library_folders
from hourglass.secrets.host_paths import make_relative
from hourglass.secrets.known import KNOWN, KnownSecrets
from hourglass.secrets.redaction import ConfinedText, redact, shorten_untrusted, truncate

MAX_ERROR_CHARACTERS = 2_000
"""Maximum length of an exception message in the agent's log. Refusals on the bus are truncated further."""
MAX_LOCATION_CHARACTERS = 300
CODE_LOCATION = re.compile(r" \([^()\n]{1,255}, line \d+\)\Z")


@dataclass(frozen=True, slots=True)
class WorkerRedactor:
    """Redacts the text of one performer's workers. The fields are those of `PythonPerformer`."""

    specs: tuple[str, ...]
    confinement: Confinement | None
    release: bytes | None
    egress: Egress | None

    async def redact_lines(self, text: str, limit: int) -> str:
        """Redact, truncate and escape the worker's text, and keep its line breaks."""
        known = KNOWN
        if self.release is not None:
            known = KnownSecrets() if self.egress is None else self.egress.known
        if known.budget is not None:
            text = await shorten_untrusted(text, limit, known, known.budget)
        return "\n".join(map(escape, truncate(text, limit, known).split("\n")))[:limit]

    def hide_folders(self, text: str) -> str:
        """Remove the folders of the code and its libraries from a text that has been redacted."""
        folders = [Path(spec).parent for spec in self.specs if Path(spec).is_absolute()]
        if (confinement := self.confinement) is not None:
            folders = [confinement.directory] if self.release and confinement.directory else folders
            folders += confinement.import_paths
        paths = [str(form) for folder in folders for form in (folder.absolute(), folder.resolve())]
        text = make_relative(text, [*paths, *library_folders()])
        return text if self.release is None else ConfinedText(text)

    async def shorten_error(self, detail: str) -> str:
        """Cut a release's long error in steps, so that the later searches of it are short."""
        if self.egress is None or (budget := self.egress.known.budget) is None:
            return detail
        location = CODE_LOCATION.search(detail, max(len(detail) - MAX_LOCATION_CHARACTERS, 0))
        text, end = (detail, "") if location is None else (detail[: location.start()], location[0])
        return await shorten_untrusted(text, MAX_ERROR_CHARACTERS, self.egress.known, budget) + end

    def redact_error(self, detail: str) -> str:
        """Redact and truncate the worker's error. A confined worker's error is also escaped."""
        if self.release is not None:
            known = KnownSecrets() if self.egress is None else self.egress.known
            return ConfinedText(escape(_truncate_error(detail, known)))
        text = _truncate_error(detail, KNOWN)
        return text if self.confinement is None else escape(text)


def _truncate_error(detail: str, known: KnownSecrets) -> str:
    """Redact and truncate the worker's error, and keep the file and line at its end."""
    location = (
        CODE_LOCATION.search(detail, len(detail) - MAX_LOCATION_CHARACTERS)
        if len(detail) > MAX_ERROR_CHARACTERS
        else None
    )
    if location is None:
        return truncate(detail, MAX_ERROR_CHARACTERS, known)
    return truncate(detail[: location.start()], MAX_ERROR_CHARACTERS, known) + redact(location[0], known)
