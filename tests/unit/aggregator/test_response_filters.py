"""While one operator is throttled, an aggregator still hears the signers of reports and handovers."""

import asyncio
from types import SimpleNamespace

from aggregator.operator_intake import BACKLOG_THRESHOLD
from aggregator.responses import ResponseRouter

FLOODER, STAYER, LEAVER = (bytes([number]) * 20 for number in range(1, 4))


async def test_a_flood_does_not_filter_out_an_operator_that_is_in_no_running_phase():
    terms = SimpleNamespace(table=SimpleNamespace(members=[FLOODER, STAYER]))
    work = SimpleNamespace(all_drivers=lambda: [SimpleNamespace(session=SimpleNamespace(terms=terms))])
    earlier = SimpleNamespace(members=[FLOODER, LEAVER])
    router = ResponseRouter(None, None, None, {"phase": work}, list_other_tables=lambda: [earlier])
    now = asyncio.get_running_loop().time()
    for _ in range(600):
        router.intake.count_message(f"attest.s.e.0.{FLOODER.hex()}", 100, now)
    heard = {subject.rpartition(".")[2] for subject in router._subject_filters(BACKLOG_THRESHOLD + 1)}
    assert heard == {STAYER.hex(), LEAVER.hex()}
