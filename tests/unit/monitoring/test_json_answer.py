"""JSON that is written in parts is the same JSON."""

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest

from hourglass.monitoring.status_server import large_json_response

DEEP: dict[str, Any] = {"a": [{"b": {"c": [1, 2]}, "ü": None}, {"d": []}], "e": {}, "f": "\n"}


async def written(data: Any) -> Any:
    body = (await large_json_response(data)).body
    return json.loads(await body.as_bytes())  # type: ignore[union-attr]


@pytest.mark.parametrize("data", [DEEP, [DEEP, DEEP], {}, [], {"a": [{}]}, [{"a": {}}], None])
async def test_data_reads_as_it_was_however_deep_it_is(data: Any) -> None:
    assert await written(data) == data


async def test_an_asynchronous_iterator_is_a_list() -> None:
    async def each(items: list[Any]) -> AsyncIterator[Any]:
        for item in items:
            yield item

    assert await written({"none": each([]), "some": each([1, DEEP])}) == {"none": [], "some": [1, DEEP]}
