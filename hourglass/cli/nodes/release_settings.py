"""Re-reads a running agent's `releases` setting when its settings file changes."""

from dataclasses import dataclass
from pathlib import Path

from agent.config import AgentConfig
from agent.releases.config import ReleasesConfig
from hourglass.cli.nodes.node_start import register_secrets_for_redaction
from hourglass.settings.loading import load_node_settings


@dataclass(slots=True)
class SettingsFile:
    """The settings file of a running agent."""

    path: Path | None
    latest: ReleasesConfig | None
    _previous: bytes | None = None
    _applied: bytes | None = None
    _failed: bytes | None = None

    def changed_releases(self) -> ReleasesConfig | None:
        """Return the new `releases` setting if the settings file has changed, and otherwise None.

        Each change is returned only once. Raises ConfigError, also once, if the new settings are invalid. Later calls
        try them again, because the cause may be temporary.
        """
        if self.path is None or self.latest is None or not self.path.is_file():
            return None
        try:
            content = self.path.read_bytes()
        except OSError:
            return None
        previous, self._previous = self._previous, content
        # Wait until the file is stable for one poll: half of `delay_s: 24h` is also valid.
        if content != previous or content == self._applied:
            return None
        try:
            config = load_node_settings(self.path, AgentConfig)
        except Exception:
            if content == self._failed:
                return None
            self._applied, self._failed = None, content
            raise
        self._applied, self._failed = content, None
        self.latest = config.releases or self.latest.model_copy(update={"creators": ()})
        register_secrets_for_redaction(self.latest)
        return self.latest
