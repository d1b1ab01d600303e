"""`deliver_when` with a list of rules or an absolute distance."""

import json
import re
from decimal import Decimal
from itertools import product
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from support.released_code import run_released, unpack_release

from hourglass import Context, Workflow, key_id, moved_by
from hourglass.errors import DefinitionError
from hourglass.operations.declared.connected import describe_late_updates
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.release import with_release
from hourglass.workflow.streams.feed_updates import TimedPrice, UpdateRule
from hourglass.workflow.streams.series import decode_continuous_metadata

KEYED = dict[str, int]
TIERS = [
    moved_by("1%", or_older_than="30m", keys=["BTC", "ETH"]),
    moved_by("0.5%", or_older_than="1h", keys=["USDC"]),
    moved_by(("2%", 50), or_older_than="1d", keys=["RATE"]),
]


def define(deliver_when: Any, returns: Any = KEYED, **options: Any) -> WorkflowDefinition:
    async def prices(ctx: Context) -> Any: ...

    prices.__annotations__["return"] = returns
    workflow = Workflow("oracle")
    options |= {"operator_set": 1, "threshold": "67%", "timeout": "1h", "interval": "1s", "keep": "latest"}
    workflow.continuous(deliver_when=deliver_when, **options)(prices)
    return workflow.compile()


def published(definition: WorkflowDefinition) -> bytes:
    return with_release(definition, bytes(32)).phases[0].metadata


def rule_in(definition: WorkflowDefinition) -> UpdateRule:
    plan = decode_continuous_metadata(published(definition))
    assert plan.deliver_when is not None
    assert plan.reducer.startswith("stake_weighted_median")
    return plan.deliver_when


def is_due(rule: UpdateRule, key: str, known: int, new: int, age_s: int = 1) -> bool:
    id = key_id(key)
    return bool(rule.due_keys({id: TimedPrice(new, 1 + age_s)}, {id: TimedPrice(known, 1)}))


def hourly(share: Any = "1%", *keys: object) -> UpdateRule:
    return moved_by(share, or_older_than="1h", keys=[*map(str, keys)] or None)


@pytest.mark.parametrize(
    ("key", "move", "heartbeat_s"),
    [("BTC", 10, 1_800), ("ETH", 10, 1_800), ("USDC", 5, 3_600), ("RATE", 50, 86_400)],
)
def test_each_key_follows_only_its_own_rule(key: str, move: int, heartbeat_s: int) -> None:
    rule = rule_in(define(TIERS))
    assert [is_due(rule, key, 1_000, 1_000 + step) for step in (move - 1, move)] == [False, True]
    assert [is_due(rule, key, 1_000, 1_000, age_s) for age_s in (heartbeat_s - 1, heartbeat_s)] == [
        False,
        True,
    ]


@pytest.mark.parametrize(
    ("share", "known", "move"),
    [(50, 0, 50), (50, 10**9, 50), (("1%", 50), 3, 50), (("1%", 50), -10_000, 100), ("0%", 7, 1), (0, 7, 1)],
)
def test_a_move_must_reach_the_greater_of_the_share_and_the_distance(
    share: Any, known: int, move: int
) -> None:
    rule = rule_in(define(hourly(share), int, tolerance="1%"))
    steps = -move, 1 - move, move - 1, move
    assert [is_due(rule, "any", known, known + step) for step in steps] == [True, False, False, True]


@pytest.mark.parametrize(
    "share",
    [-1, True, 2**255, (50, "1%"), ("1%", 0.5), ("1%",), "50", Decimal("NaN"), Decimal("1e999999999")],
)
def test_a_malformed_distance_is_rejected_by_both_options(share: Any) -> None:
    with pytest.raises(DefinitionError, match="a distance such as"):
        hourly(share)
    with pytest.raises(DefinitionError, match="a distance such as"):
        define(None, int, tolerance=share)


@pytest.mark.parametrize(
    ("rules", "returns", "words"),
    [
        ([], KEYED, r"`deliver_when` is \[\]"),
        ([TIERS[0], "1%"], KEYED, "a list of such rules"),
        ([*TIERS, hourly("3%", "ETH")], KEYED, "'ETH' in rules 1 and 4"),
        ([TIERS[0], hourly("3%", f"0x{key_id('ETH').hex()}")], KEYED, "in rules 1 and 2"),
        ([TIERS[0], hourly()], KEYED, "rule 2 has no `keys`"),
        ([hourly(), hourly(5)], int, "takes one rule"),
        (TIERS, int, "`keys` is for streams"),
        ([hourly("1%", key) for key in range(17)], KEYED, "17 rules, but at most 16"),
        ([*TIERS, hourly("1%", *range(97))], KEYED, "101 keys, but at most 100"),
        (hourly(Decimal("0.5")), int, "has no `decimals`"),
    ],
)
def test_rules_that_cannot_work_are_rejected(rules: Any, returns: Any, words: str) -> None:
    with pytest.raises(DefinitionError, match=words):
        define(rules, returns)


def test_a_distance_on_a_phase_with_decimals_is_in_the_units_of_the_handler() -> None:
    rules = [hourly("1%", "BTC"), hourly(Decimal("0.0001"), "RATE")]
    rule = rule_in(define(rules, dict[str, Decimal], decimals=8, tolerance="1%"))
    assert [is_due(rule, "RATE", 0, new) for new in (9_999, 10_000)] == [False, True]
    for share, words in ((50, "ambiguous"), (Decimal("1e-9"), "8 decimals"), (Decimal("1e70"), "int256")):
        with pytest.raises(DefinitionError, match=words):
            define(hourly(share), Decimal, decimals=8)


def test_two_rules_with_100_keys_fit_beside_a_tolerance_and_decimals() -> None:
    rules = [hourly("1%", *range(50)), hourly("0.5%", *range(50, 100))]
    definition = define(rules, dict[str, Decimal], decimals=8, tolerance="1%", max_keys=1_000)
    assert rule_in(definition).tiers == tuple(rules)


def test_the_advice_for_rules_that_exceed_the_metadata_makes_a_release_fit() -> None:
    def rules(keys: int) -> list[UpdateRule]:
        return [hourly(("1%", 10**9), *range(start, keys, 16)) for start in range(16)]

    with pytest.raises(DefinitionError) as error:
        define(rules(100))
    (excess,) = map(int, re.findall(r"move (\d+) of its 100 keys", str(error.value)))
    assert rule_in(define(rules(100 - excess))).tiers == tuple(rules(100 - excess))


@pytest.mark.parametrize(
    "details",
    ["1,50,60", "1,50,60;2,50,60", "0,50,60;2,70,90", "1,50,0;1,50,60", "2,51,60", "2,50,60,", "2,50,6"],
)
def test_handmade_details_that_contradict_the_other_markers_are_ignored(details: str) -> None:
    name = f"keep=latest deliver=50,60 values=keyed deliver_keys=YWFhYWFiYmJiYg== rules={details} x"
    plan = decode_continuous_metadata(abi.encode(["uint256", "uint256", "string"], [1, 1, name]))
    assert plan.deliver_when == UpdateRule(50, 60, frozenset({b"aaaaa", b"bbbbb"}))
    assert plan.reducer == f"rules={details} x"


def test_the_slowest_rule_decides_whether_a_feed_goes_stale() -> None:
    feed: Any = SimpleNamespace(name="Prices", config=SimpleNamespace(stale_after="2h"))
    assert not describe_late_updates(feed, define(TIERS[:2]).phases[0])
    assert "only every 1d" in describe_late_updates(feed, define(TIERS).phases[0])


RELEASED_READER = """
import json, sys
from hourglass import key_id, moved_by
from hourglass.workflow.feed_updates import TimedPrice
from hourglass.workflow.series import decode_continuous_metadata, encode_continuous_metadata

keyed, single = (decode_continuous_metadata(bytes.fromhex(text)) for text in sys.argv[1:3])
due = [
    bool(keyed.deliver_when.select([key_id(key)]))
    and keyed.deliver_when.is_update_due(TimedPrice(new, 1 + age_s), TimedPrice(known, 1))
    for key, known, new, age_s in json.loads(sys.argv[3])
]
rule = moved_by("1%", or_older_than="30m", keys=["BTC", "ETH"])
plain = encode_continuous_metadata(1, 0, "stake_weighted_median", True, rule, format=keyed.format)
print(json.dumps([due, plain.hex(), [single.format.name, single.tolerance, single.deliver_when.deviation]]))
"""


@pytest.mark.processes
def test_release_070_updates_no_key_late_and_its_rules_keep_their_bytes(tmp_path: Path) -> None:
    cases = list(
        product(("BTC", "ETH", "USDC", "RATE"), [1_000], (1_000, 1_005, 1_010, 950), (1, 1_800, 86_400))
    )
    keyed, single = define(TIERS), define(hourly(("0.5%", 50)), int, tolerance="1%", sign_definition=True)
    arguments = published(keyed).hex(), published(single).hex(), json.dumps(cases)
    due, plain, read = json.loads(
        run_released(unpack_release("2766dd98", tmp_path), RELEASED_READER, *arguments)
    )
    outcomes = {(is_due(rule_in(keyed), *case), old) for case, old in zip(cases, due, strict=True)}
    assert outcomes == {(True, True), (False, True), (False, False)}
    assert {define(rule).phases[0].metadata.hex() for rule in (TIERS[0], TIERS[:1])} == {plain}
    assert read == ["WITH_DEFINITION", "int256:1%/0", 50]
