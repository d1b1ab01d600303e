"""Finds the valid but doubtful terms in `hourglass.yaml`. Each keeps its meaning, because addresses follow from it."""

import re
from collections.abc import Iterator
from contextlib import suppress
from difflib import SequenceMatcher, get_close_matches
from itertools import chain
from typing import NamedTuple

from hourglass.common.keccak import keccak
from hourglass.operations.project.allowed_calls import (
    CALLS_KEY,
    explain_open_arguments,
    listed_functions,
    parse_allowed_calls,
)
from hourglass.operations.project.argument_units import takes_bare_seconds
from hourglass.operations.project.feed_settings import HASHED_TEXT, SELECTOR
from hourglass.operations.project.named_arguments import setting_name
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.settings import ProjectConfig
from hourglass.operations.project.target_abis import find_abis
from hourglass.project.contract_addresses import PROJECT, read_all_addresses
from hourglass.settings.doubts import explain_bare_duration, find_doubts
from hourglass.settings.loading import explain_misread_numbers, read_raw_settings
from hourglass.settings.model_fields import SettingPath, annotation_at, format_setting_path
from hourglass.settings.raw_settings import iter_leaves
from hourglass.settings.yaml_text import YamlText
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.encoding.contract_abi import kind_of
from hourglass.workflow.encoding.token_calls import TOKEN_CALLS

OMITTED = {"max_change": "the price may move without limit", "stale_after": "no price is too old to read"}
NOT_PLAIN_TEXT = re.compile(r"""["'`“”„‘’«»]|^\s|\s$|^\$|^0x""")
JSON_WORD = re.compile(r"""["'](inputs|constructor)\\*["']""")


def find_doubtful_terms(project: ResolvedProject) -> Iterator[str]:
    """Yield a warning for each doubtful term. The project's workflows must be loaded, because they supply the ABIs."""
    given = read_raw_settings(project.folder / PROJECT)
    assert given.text is not None
    yield from find_doubts(given, project.config)
    for name in project.config.policies:
        for text in explain_misread_numbers(given, ("policies", name)):
            yield f"`policies.{name}` in {text}"
    for path, problem in _explain_terms(project, given.text):
        if problem:
            yield f"`{format_setting_path(path)}` in {PROJECT} {problem}."


def _explain_terms(resolved: ResolvedProject, text: YamlText) -> Iterator[tuple[SettingPath, str]]:
    folder = resolved.folder
    project = resolved.config
    for path, value in iter_leaves(text.values):
        if path[0] in ("policies", "feeds", "funding"):
            yield path, _explain_setting(path, value)
    known = project.entry_names.union(*read_all_addresses(folder))
    for section in ("contracts", "destination_contracts"):
        for name, spec in getattr(project, section).items():
            for number in text.find_split_numbers((section, name)):
                advice = f"write {number.replace(',', '')}, or `{number.replace(',', ', ')}` to keep them"
                yield (section, name), f"has {number}, in which YAML's comma separates values: {advice}"
            for path, value in iter_leaves(text.raw_value((section, name))):
                names = [setting_name({"name": part}) for part in path]
                is_duration = CALLS_KEY not in path and takes_bare_seconds(names)
                explain = explain_bare_duration if is_duration else _explain_hash
                yield (section, name, *path), explain(str(value))
                if len(path) == 1 and (function := SELECTOR.fullmatch(str(value))):
                    target = spec.get("target") if isinstance(spec, dict) else spec[int(path[0]) - 1]
                    with suppress(ValueError):  # it has no target, or the deployment rejects the signature
                        yield (section, name), explain_mismatch(f"{target}.{function[1]}", resolved, section)
            calls = spec.get(CALLS_KEY, ()) if isinstance(spec, dict) else ()
            for index, entry in enumerate(calls if listed_functions(calls) else ()):
                path = section, name, CALLS_KEY, index
                yield from ((path, problem) for problem in explain_open_arguments(entry, known))
                yield path, explain_mismatch(entry, resolved, section)


def _explain_setting(path: SettingPath, value: object) -> str:
    if value is None:
        meaning = OMITTED.get(str(path[-1]), "its default applies")
        return (
            f"has no value, so {meaning}: write the value that you mean, or remove the setting to keep it so"
        )
    if isinstance(value, bool) and annotation_at(ProjectConfig, path) is not bool:
        return f"is a boolean in YAML, so it counts as {value:d}: write the number that you mean"
    if path[-1] in ("max_change", "stale_after", "max_age"):
        return explain_bare_duration(str(value))
    return _explain_hash(str(value)) if path[-1] == "price_id" else ""


def _explain_hash(text: str) -> str:
    if not ((hashed := HASHED_TEXT.fullmatch(text)) and NOT_PLAIN_TEXT.search(hashed[1])):
        return ""
    return (
        f"is {text}, which hashes every character, including quotes, spaces, `$` and `0x`: write only the text, "
        f'as in keccak(ETH/USD), or write "0x{keccak(hashed[1].encode()).hex()}" to keep this hash'
    )


class _TargetFunctions(NamedTuple):
    """The functions of a call's target, according to the project's ABIs."""

    views: dict[str, bool]
    """Whether each known function is a view, by signature."""
    is_complete: bool
    """True if an ABI would list the called function if the target had it."""
    may_be_declared: bool
    """True if a declaration with unknown parameter types has the called function's name and number of parameters."""


def _survey_target(target: str, signature: str, project: ResolvedProject, section: str) -> _TargetFunctions:
    """Merge the ABIs that the project has for the target of a call with this signature."""
    listed = parse_function_signature(signature).declaration
    views = dict[str, bool]()
    is_complete = False
    may_be_declared = False
    for abi, members, is_mock in find_abis(target, project.folder, project.config, section == "contracts"):
        functions = {func.signature: func.declaration.is_view for func in chain(*members.functions.values())}
        lacks_listed = may_be_declared and listed.name not in members.functions
        if is_mock and (views.keys() - functions.keys() or lacks_listed):
            continue  # It lacks a declared function, so it is a template's leftover.
        # Solidity declarations usually cover only what the handlers use, and a fallback function may accept any call.
        words = set(JSON_WORD.findall(str(abi)))
        views = functions | views
        # Authors list `TOKEN_CALLS` to move a forwarder's tokens, and rarely declare or mock them.
        is_proof = signature not in TOKEN_CALLS or ("constructor" in words and not is_mock)
        is_complete |= is_proof and "inputs" in words and "fallback" not in members.omitted
        for function in (entry for entry in members.unresolved if kind_of(entry) == "function"):
            if any(parameter.unknown for parameter in function.inputs):
                may_be_declared |= function.name == listed.name and len(function.inputs) == len(listed.inputs)
            else:
                views.setdefault(function.signature, function.is_view)
    return _TargetFunctions(views, is_complete, may_be_declared)


def explain_mismatch(entry: object, project: ResolvedProject, section: str) -> str:
    """Return why a valid entry of `calls` probably cannot act, as a sentence without its subject, or ""."""
    ((target, (signature, *_)),) = parse_allowed_calls([entry], CALLS_KEY)
    views, is_complete, may_be_declared = _survey_target(target, signature, project, section)
    if views.get(signature):
        return f"lists the view function {signature}, whose call changes nothing: list the function that acts"
    acting = {name for name, is_view in views.items() if not is_view}
    similar = sorted(candidate for candidate in acting.union(TOKEN_CALLS) if _is_slip(signature, candidate))
    is_returned = any(signature in outline.returned_signatures for outline in project.outlines.loaded)
    is_doubtful = similar or (views and signature not in TOKEN_CALLS and not is_returned)
    if signature in views or not (is_complete or (is_doubtful and not may_be_declared)):
        return ""
    hint = " or ".join(similar or get_close_matches(signature, acting, 1))
    question = f"Did you mean {hint}? " if hint else ""
    advice = "If the contract has this function, declare it in the `abi` of a `contract()`"
    return f"lists {signature}, which no known ABI of {target} has. {question}{advice}"


def _is_slip(listed: str, known: str) -> bool:
    """Return True if two signatures differ only in their types, in letter case or by one letter, unlike `unpause`."""
    first, second = (signature.partition("(")[0].lower() for signature in (listed, known))
    shared = sum(block.size for block in SequenceMatcher(None, first, second).get_matching_blocks())
    return listed != known and max(len(first), len(second)) - shared <= 1
