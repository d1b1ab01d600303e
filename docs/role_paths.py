"""Counts the words of prose on each role's path through the manual: `python docs/role_paths.py` prints the table."""

import re
import sys
from dataclasses import dataclass
from pathlib import Path

from generators.prose import table

DOCS = Path(__file__).parent
CODE_BLOCK = re.compile(r"^ *```.*?^ *```$", re.MULTILINE | re.DOTALL)
LINK_TARGET = re.compile(r"(?<=\])\([^)\s]*\)")
TEST_NAME = re.compile(r"`[^`\n]*\btest_[^`\n]*`")


@dataclass(frozen=True, slots=True)
class RolePath:
    """The pages that a reader must read to reach a role's result, and the most words that they may have."""

    name: str
    goal: int
    pages: tuple[str, ...]

    def count_words(self) -> int:
        """Count the words of prose on all pages of the path."""
        return sum(count_prose(read_page(page)) for page in self.pages)


def count_prose(markdown: str) -> int:
    """Count the words outside code blocks, link targets and test names. Headings, tables and inline code count."""
    for pattern in (CODE_BLOCK, LINK_TARGET, TEST_NAME):
        markdown = pattern.sub("", markdown)
    return sum(any(map(str.isalnum, word)) for word in markdown.split())


def read_page(reference: str) -> str:
    """Return a page, or only one of its sections if the reference has the form `PAGE#HEADING`."""
    page, _, heading = reference.partition("#")
    text = (DOCS / page).read_text("utf-8")
    if not heading:
        return text
    return text[text.index(f"\n## {heading}\n") + 1 :].partition("\n## ")[0]


INSTALLATION = "tutorial.md#1. Install Hourglass Workflow"
SAFE_BATCHES = "developers/safe-and-guardian.md#Write transactions for a Safe"
# A path has the pages of its tab's "Path to production", and what those pages require their reader to read.
# The threat model is counted once, as a path of its own.
PATHS = (
    RolePath("First keeper, running locally", 1_500, ("tutorial.md",)),
    RolePath(
        "Author, to production",
        4_500,
        (
            "tutorial.md",
            "developers/write-a-workflow.md",
            "developers/test-a-workflow.md",
            "developers/releases.md",
            "developers/run-a-service.md",
            "developers/safe-and-guardian.md",
        ),
    ),
    RolePath(
        "Contract integrator", 2_500, (INSTALLATION, "developers/act-on-results.md", "developers/streams.md")
    ),
    RolePath(
        "Operator",
        3_000,
        ("operators.md", "operators/join-an-avs.md", SAFE_BATCHES, "concepts/slashing-protection.md"),
    ),
    RolePath(
        "AVS owner",
        5_000,
        (
            INSTALLATION,
            "developers/launch.md",
            "reference/avs-file.md",
            "developers/safe-and-guardian.md",
            "operators/secure-the-bus.md",
            "operators/run-an-aggregator.md",
            "developers/check-an-avs.md",
        ),
    ),
    RolePath(
        "Keeper of an existing contract, to a rehearsal",
        4_000,
        ("../README.md", "tutorial.md", "developers/keepers.md", "developers/rehearse-a-release.md"),
    ),
    RolePath(
        "Workflow of several phases, to a rehearsal",
        2_000,
        (
            "../README.md#A workflow of several phases",
            INSTALLATION,
            "developers/depeg-guard.md",
            "../hourglass/templates/depeg-guard/README.md",
            "../hourglass/templates/README.md",
        ),
    ),
    RolePath("Hourglass project, to a first workflow", 1_100, ("from-hourglass.md",)),
    RolePath("First keeper on Sepolia", 1_000, (INSTALLATION, "developers/sepolia.md")),
    RolePath("Threat model and guarantees", 4_000, ("security.md", "guarantees.md")),
)

if __name__ == "__main__":
    rows = ((path.name, f"{path.count_words():,}", f"{path.goal:,}", ", ".join(path.pages)) for path in PATHS)
    sys.stdout.write("\n".join(table(("Path", "Words of prose", "Goal", "Pages"), rows)))
