"""Runs a project for months of ordinary life, on virtual time and the real contracts."""

from hourglass.testing.life.episodes import Episode, Fault
from hourglass.testing.life.living import live
from hourglass.testing.life.report import Report
from hourglass.testing.life.story import Life

__all__ = ["Episode", "Fault", "Life", "Report", "live"]
