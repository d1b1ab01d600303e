"""Which losses a life excuses, and what it prints."""

import pytest

from hourglass.reasons import Reason
from hourglass.testing.life import Episode, Report
from hourglass.testing.life.caretaker import is_unavoidable_loss
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.running import Failure
from hourglass.testing.life.telling import tell_failure
from hourglass.testing.life.units import HOUR, MINUTE
from hourglass.testing.mock_http import MockSecret


@pytest.mark.parametrize(
    ("reason", "outage_s", "owes_calls", "is_excused"),
    [
        (Reason.CALL_EXPIRED, MINUTE, True, True),
        (Reason.CALL_EXPIRED, 0, False, False),
        (Reason.QUORUM_NOT_REACHED, 6 * HOUR, False, True),
        (Reason.QUORUM_NOT_REACHED, 20 * MINUTE, False, False),
        (Reason.QUORUM_NOT_REACHED, 6 * HOUR, True, False),
    ],
)
def test_no_outage_excuses_the_loss_of_an_owed_call(reason, outage_s, owes_calls, is_excused):
    assert is_unavoidable_loss(reason, outage_s, owes_calls) == is_excused


def test_the_usual_delay_is_one_that_has_occurred():
    assert "usually 1h, at most 1h" in str(Report(delays_s={"Escrow.isClosed in settle": [0, HOUR]}))


def test_the_report_names_what_the_life_has_not_tried():
    text = str(Report(untried_stories=["refund"], untried_faults=["the bus is down"]))
    assert "These stories met no fault: refund." in text
    assert "These faults did not happen: the bus is down." in text
    assert "untried" not in str(Report())


def test_the_printed_test_defines_its_secrets():
    async def depeg(life):
        pass

    secrets, calls = {"KEY": "test", "TOKEN": MockSecret("other", query=["token"])}, []
    failure = Failure(CheckError("lost", "An event is lost."), 0, [Episode(depeg)], True, [], [])
    source = tell_failure(failure, 0, {"secrets": repr(secrets)}).partition("This test repeats it:")[2]
    namespace = {"depeg": depeg}
    exec(source, namespace)
    namespace["live"] = lambda _episodes, **options: calls.append(options)
    namespace["test_the_failure"]()
    assert calls == [{"secrets": secrets}]
