"""Warns about calls that can fail without reverting, which a forwarder would count as made. It needs no network.

An ABI gives only a result's type and name, so the name decides. An author ends a false warning by naming the result.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from hourglass.operations.project.allowed_calls import CALLS_KEY, parse_allowed_calls
from hourglass.operations.project.forwarder_checks import (
    consumers_of,
    entries_for,
    find_project_of,
    returned_calls,
    returns_calls,
)
from hourglass.operations.project.settings import ProjectConfig, is_forwarder
from hourglass.operations.project.target_abis import find_abis
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import Consumer
from hourglass.workflow.encoding.abi_declarations import Declaration, Parameter
from hourglass.workflow.encoding.token_calls import TOKEN_CALLS
from hourglass.workflow.review.definition_warnings import Finding, Severity

RESULT_RULE = "unchecked_result"
OUTCOME_WORD = re.compile(
    r"success(es|ful)?|succeeded|ok|okay|fail(ed|ures?)?|errors?|status(es)?|results?|executed|performed|worked|sent"
    r"|paid|transferred|accepted"
)
ERROR_CODE = re.compile(
    r"(err(or)?|failure|status|(err(or)?|failure|status|result|return|response|exit)?code)s?|errno"
)
COMPOUND_ONLY = frozenset(
    ("redeemUnderlying", "repayBorrow", "repayBorrowBehalf", "liquidateBorrow", "enterMarkets", "exitMarket")
)
COMPOUND_FUNCTIONS = COMPOUND_ONLY | {"mint", "redeem", "borrow", "accrueInterest"}
"""Compound v2 and its forks return an error code from these, and their ABIs do not name it."""
COMPOUND_SIGNS = COMPOUND_ONLY | {
    "exchangeRateStored",
    "borrowBalanceCurrent",
    "balanceOfUnderlying",
    "isCToken",
}
WORD = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")


def review_call_results(workflow: Workflow) -> list[Finding]:
    """Return a warning for each function of a forwarder's list whose result the forwarder ignores or misreads."""
    project = find_project_of(workflow)
    texts = list[str]()
    for phase in filter(returns_calls, workflow.phases):
        for consumer in consumers_of(phase):
            listed = list(_explain_listed(consumer, *project)) if project else []
            # Outside a project's list, only the handler's source names the calls.
            texts += listed or (
                explain_result(str(call.target), [function.declaration])
                for call in returned_calls(phase)
                for function in call.functions
            )
    return [Finding(Severity.WARNING, RESULT_RULE, text) for text in dict.fromkeys(texts) if text]


def _explain_listed(consumer: Consumer, folder: Path, project: ProjectConfig) -> Iterator[str]:
    for spec in entries_for(consumer, folder, project).values():
        if isinstance(spec, dict) and is_forwarder(spec):
            with suppress(ValueError):  # `find_call_problems` reports an invalid list.
                listed = parse_allowed_calls(spec[CALLS_KEY], CALLS_KEY)
                for target in dict.fromkeys(target for target, _ in listed):
                    abis = [
                        abi for _, abi, _ in find_abis(target, folder, project, consumer.chain_id is None)
                    ]
                    is_compound = any(COMPOUND_SIGNS.intersection(abi.functions) for abi in abis)
                    for key in {("function", prefix[0]): None for at, prefix in listed if at == target}:
                        known = [declared for abi in abis for declared in abi.declarations.get(key, ())]
                        yield explain_result(target, known, is_compound)


def explain_result(target: str, declarations: Sequence[Declaration], is_compound: bool = False) -> str:
    """Return the warning for one function, or "". The author's declarations precede the compiled one."""
    if not (outputs := _merge_outputs(declarations)) or (function := declarations[0]).is_view:
        return ""
    subject = f"{target}.{function.signature} returns ({', '.join(map(str, outputs))})"
    if function.signature in TOKEN_CALLS:
        if outputs[0].type == "bool":
            return ""
        return (
            f"{subject}, but a forwarder takes it for ERC-20's function, and rejects the call whenever its first word "
            "is zero. If zero can mean success, call the function through a contract of your own."
        )
    is_compound = function.name in (COMPOUND_FUNCTIONS if is_compound else COMPOUND_ONLY)
    is_doubtful = not outputs[0].name and (
        outputs[0].type.startswith("bool") or (is_compound and outputs[0].type.startswith("uint"))
    )
    if not (is_doubtful or any(map(_names_an_outcome, outputs))):
        return ""
    return (
        f"{subject}, which may report a failure. A forwarder ignores that result, so a failed call would count as "
        "made. Call the function through a contract that reverts on failure. If the function itself reverts on every "
        "failure, give the result another name in the `abi` of its `contract()`, such as `ignored`."
    )


def _merge_outputs(declarations: Sequence[Declaration]) -> list[Parameter]:
    """Return the longest list of results. Each has the first name that any declaration gives it."""
    lists = [declaration.outputs for declaration in declarations if declaration.outputs]
    longest: Sequence[Parameter] = max(lists, key=len) if lists else ()
    merged = []
    for position, output in enumerate(longest):
        variants = [outputs[position] for outputs in lists if position < len(outputs)]
        merged.append(replace(output, name=next((variant.name for variant in variants if variant.name), "")))
    return merged


def _names_an_outcome(output: Parameter) -> bool:
    if output.name == "ignored":
        return False
    words = [word.lower() for word in WORD.findall(output.name)]
    innermost = output
    while innermost.item is not None:
        innermost = innermost.item
    if innermost.components:  # as in Multicall3's `(bool success, bytes returnData)[]`
        return any(map(_names_an_outcome, innermost.components))
    if innermost.type == "bool":
        return any(map(OUTCOME_WORD.fullmatch, words))
    return innermost.type.startswith(("uint", "int")) and bool(ERROR_CODE.fullmatch("".join(words)))
