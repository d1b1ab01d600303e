"""A bundle's manifest: its workflows, the permissions they request, and their locked dependencies.

The constructors validate every field, so an instance is safe to print and to use in paths and URLs.
"""

import json
import re
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, replace
from itertools import pairwise
from pathlib import Path
from typing import Any

from hourglass.common.bounded_json import parse_json
from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases import limits
from hourglass.releases.paths import check_path
from hourglass.releases.text import quoted
from hourglass.workflow.handler.declarations import is_chain_id, is_host, is_secret_name
from hourglass.workflow.rules import LATEST_RULES, STATED_RULES, Rules

FIRST_FORMAT = 1
SECOND_FORMAT = 2
"""The second format marks a bundle that earlier agents cannot run, and must therefore reject. It declares `chains`, or
its code imports from the project folder or `src`, although the workflow's file is not directly below it.
"""
THIRD_FORMAT = 3
"""The format of a bundle that states its `rules`. Earlier agents would run it by their own."""
MANIFEST_PATH = "hourglass-release.json"

_SPEC = re.compile(r"[^:]+\.py(:[A-Za-z_][A-Za-z0-9_]{0,99})?")
_WORKFLOW_NAME = re.compile(
    r"[^\x00-\x1f\x7f-\x9f\u061c\u200b-\u200f\u2028-\u202e\u2060-\u2069\ud800-\udfff]{1,256}"
)
_PACKAGE = re.compile(r"(?=.{1,100}$)[a-z0-9]+(-[a-z0-9]+)*")
"""A normalized project name (PEP 503)."""
_VERSION = re.compile(
    r"(?=.{1,64}$)([0-9]+!)?[0-9]+(\.[0-9]+)*((a|b|rc)[0-9]+)?(\.post[0-9]+)?(\.dev[0-9]+)?"
    r"(\+[a-z0-9]+(\.[a-z0-9]+)*)?"
)
"""A version in the normal form of PEP 440."""
_SHA256 = re.compile(r"[0-9a-f]{64}")
_MARKER = re.compile(rf"""[A-Za-z0-9_ .,*+'"()<>=!~-]{{0,{limits.MAX_MARKER_LENGTH}}}""")


@dataclass(frozen=True, slots=True, order=True)
class WorkflowEntry:
    """A workflow in a bundle."""

    name: str
    spec: str
    """FILE.py or FILE.py:NAME, relative to the bundle's root."""
    definition: str = ""
    """The hash, in hex, of the definition that the author compiled, without a release. Empty if there is none."""

    def __post_init__(self) -> None:
        _check("workflow name", self.name, _WORKFLOW_NAME.fullmatch)
        _check("workflow file", self.spec, _SPEC.fullmatch)
        check_path(self.path)
        if self.definition != "":
            _check("definition hash", self.definition, _SHA256.fullmatch)

    @property
    def path(self) -> str:
        """The file that defines the workflow."""
        return self.spec.partition(":")[0]


@dataclass(frozen=True, slots=True, order=True)
class Dependency:
    """A Python package, pinned to one version and to the hashes of its files."""

    name: str
    version: str
    hashes: tuple[str, ...]
    """The SHA-256 of each acceptable file, in hex and sorted."""
    marker: str = ""
    """The environment marker (PEP 508) under which the package is installed. Empty means always."""

    def __post_init__(self) -> None:
        _check("package name", self.name, _PACKAGE.fullmatch)
        _check(f"version of {self.name}", self.version, _VERSION.fullmatch)
        _check(f"marker of {self.name}", self.marker, _MARKER.fullmatch)
        for sha256 in self.hashes:
            _check(f"SHA-256 of {self.name}", sha256, _SHA256.fullmatch)
        _check_list(f"hashes of {self.name}", self.hashes, limits.MAX_HASHES, minimum=1)

    def __str__(self) -> str:
        return f"{self.name}=={self.version}" + (f" ; {self.marker}" if self.marker else "")


@dataclass(frozen=True, slots=True)
class Manifest:
    """The description of a release. Every list is sorted and has no duplicates."""

    workflows: tuple[WorkflowEntry, ...]
    hosts: tuple[str, ...] = ()
    """The hosts that handlers may reach through `ctx.http`."""
    secrets: tuple[str, ...] = ()
    """The names of the secrets that operators must supply."""
    dependencies: tuple[Dependency, ...] = ()
    format: int = FIRST_FORMAT
    chains: tuple[int, ...] = ()
    """The IDs of the chains that handlers may read through `ctx.chain.on`."""
    rules: Rules = Rules.UNSTATED
    """The rules by which agents run the code. Nothing else decides them, not even the bundled `hourglass.yaml`."""

    def __post_init__(self) -> None:
        if type(self.format) is not int or not FIRST_FORMAT <= self.format <= THIRD_FORMAT:
            raise _invalid(f"{quoted(self.format)} is not a valid format.")
        if self.format < THIRD_FORMAT and self.rules is not Rules.UNSTATED:
            raise _invalid(f"A bundle that states its rules must have format {THIRD_FORMAT}.")
        for host in self.hosts:
            _check("host", host, is_host)
        for secret in self.secrets:
            _check("secret name", secret, is_secret_name)
        _check_list("workflows", self.names, limits.MAX_WORKFLOWS, minimum=1)
        _check_list("hosts", self.hosts, limits.MAX_HOSTS)
        _check_list("secrets", self.secrets, limits.MAX_SECRETS)
        if self.chains and self.format == FIRST_FORMAT:
            raise _invalid(f"Format {FIRST_FORMAT} has no chains.")
        if not all(map(is_chain_id, self.chains)):
            raise _invalid("The chains must be positive integers below 2**53.")
        _check_list("chains", self.chains, limits.MAX_CHAINS)
        pins = [(dependency.name, dependency.marker) for dependency in self.dependencies]
        _check_list("dependencies", pins, limits.MAX_DEPENDENCIES)

    @property
    def names(self) -> tuple[str, ...]:
        """The workflows' names."""
        return tuple(workflow.name for workflow in self.workflows)

    @property
    def applied_rules(self) -> Rules:
        """The rules by which agents load the code. An earlier format keeps the faults of the release that built it."""
        return self.rules if self.format == THIRD_FORMAT else Rules.AS_PUBLISHED

    def with_rules(self, rules: Rules, is_corrected: bool = False) -> Manifest:
        """Return the manifest with these rules, and the format that they need.

        `is_corrected` is True for code that release 0.9.0 would run differently, whose agents must reject it.
        """
        is_stated = is_corrected or rules is not Rules.UNSTATED
        return replace(
            self, rules=rules, format=THIRD_FORMAT if is_stated else min(self.format, SECOND_FORMAT)
        )

    def specs(self, folder: Path) -> tuple[str, ...]:
        """Return the workflow specs for a bundle that is unpacked in `folder`."""
        return tuple(str(folder / workflow.spec) for workflow in self.workflows)

    def encode(self) -> bytes:
        """Return the canonical JSON: ASCII, with sorted keys and no whitespace."""
        fields = asdict(self)
        for entry in fields["workflows"]:
            if not entry["definition"]:
                del entry["definition"]
        if not self.chains:
            del fields["chains"]  # so that earlier bundles keep their digests
        if self.format < THIRD_FORMAT:
            del fields["rules"]
        return json.dumps(fields, sort_keys=True, separators=(",", ":")).encode()

    @classmethod
    def decode(cls, data: bytes) -> Manifest:
        """Parse an untrusted manifest. Raises ReleaseError if the bytes are not valid, canonical JSON as written by
        `encode`.
        """
        if len(data) > limits.MAX_MANIFEST_BYTES:
            raise ReleaseError(
                Reason.BUNDLE_TOO_LARGE,
                f"The manifest has {len(data):,} bytes, and the limit is {limits.MAX_MANIFEST_BYTES:,}.",
            )
        try:
            fields = parse_json(data.decode("ascii"))
            if type(fields["format"]) is int and fields["format"] > THIRD_FORMAT:
                raise ReleaseError(
                    Reason.BUNDLE_FORMAT_UNSUPPORTED,
                    f"The bundle has format {quoted(fields['format'])}, and this program reads formats up to "
                    f"{THIRD_FORMAT}.",
                )
            manifest = cls(
                tuple(WorkflowEntry(**entry) for entry in fields["workflows"]),
                tuple(fields["hosts"]),
                tuple(fields["secrets"]),
                tuple(
                    Dependency(**{**entry, "hashes": tuple(entry["hashes"])})
                    for entry in fields["dependencies"]
                ),
                format=fields["format"],
                chains=tuple(fields.get("chains", ())),
                rules=_decode_rules(fields.get("rules", Rules.UNSTATED)),
            )
        except ValueError, TypeError, KeyError, RecursionError:
            raise _invalid("It is not a JSON object with the documented fields.") from None
        if manifest.encode() != data:
            raise _invalid("It has unknown fields, or is not canonical JSON.")
        return manifest


def _decode_rules(stated: object) -> Rules:
    """Raises ReleaseError for a later version's rules, and ValueError for any other unknown value."""
    if type(stated) is int and stated > LATEST_RULES:
        raise ReleaseError(
            Reason.BUNDLE_FORMAT_UNSUPPORTED,
            f"The bundle follows the rules {quoted(stated)}, and this program knows rules up to {LATEST_RULES:d}.",
        )
    if not isinstance(stated, int) or stated not in STATED_RULES:
        raise ValueError(stated)
    return Rules(stated)


def _check(label: str, value: object, is_valid: Callable[[str], object]) -> None:
    if not isinstance(value, str):
        raise _invalid(f"The {label} must be a string, not {type(value).__name__}.")
    if not is_valid(value):
        raise _invalid(f"{quoted(value)} is not a valid {label}.")


def _check_list(label: str, values: Sequence[Any], maximum: int, minimum: int = 0) -> None:
    if not minimum <= len(values) <= maximum:
        raise _invalid(f"There are {len(values)} {label}, but there must be {minimum} to {maximum}.")
    for earlier, later in pairwise(values):
        if earlier >= later:
            problem = "occurs twice" if earlier == later else "is out of order"
            raise _invalid(f"{quoted(later)} {problem} in the {label}.")


def _invalid(detail: str) -> ReleaseError:
    return ReleaseError(Reason.MANIFEST_INVALID, detail)
