"""The audit can read every build of a stream feed, whatever the compiler's settings were."""

import pytest

from aggregator.extensions.delivery.audit.genuine_feeds import STREAM_FEEDS, RuntimeTemplate
from hourglass.chain.contracts.builds import Build, builds_of
from hourglass.chain.contracts.code_identity import PLACEHOLDER, _word_operands


@pytest.mark.parametrize("build", [build for name in STREAM_FEEDS for build in builds_of(name)], ids=str)
def test_a_template_matches_only_whole_code_with_consistent_immutables(build: Build) -> None:
    template = RuntimeTemplate.from_creation_code(build.contract.bytecode)
    placeholders = [
        each.start for each in _word_operands(template.code) if template.code[each] == PLACEHOLDER
    ]
    assert sorted(offset for offsets in template.immutables for offset in offsets) == placeholders

    code = bytearray(template.code)
    for number, offsets in enumerate(template.immutables, 1):
        for offset in offsets:
            code[offset + 31] = number
    assert template.matches(bytes(code))
    assert not template.matches(bytes(code[:-1]))
    code[max(template.immutables, key=len)[-1]] = 1
    assert not template.matches(bytes(code))
