"""The bound on the simulations that diagnose a lack of gas."""

import asyncio

from support.waiting import on_virtual_time

from hourglass.extensions.delivery.contracts.gas_needs import MAX_DIAGNOSES, WINDOW_S, GasDiagnoses


@on_virtual_time
async def test_a_consumer_gets_few_diagnoses_in_a_window_and_takes_none_from_another() -> None:
    diagnoses, runs = GasDiagnoses(), []

    async def explain(consumer: str, failure: int) -> str:
        async def run() -> str:
            runs.append(failure)
            await asyncio.sleep(1)
            return f"need {failure}"

        return await diagnoses.explain(consumer, failure, run)

    for _ in range(3):
        texts = await asyncio.gather(*(explain("busy", failure) for failure in range(50)))
        assert texts == [f"need {failure}" if failure in runs else "" for failure in range(50)]
        assert len(runs) == MAX_DIAGNOSES
    assert await explain("busy", 50) == ""
    assert await explain("other", 50) == "need 50"
    await asyncio.sleep(WINDOW_S)
    assert await explain("busy", 50) == "need 50"
