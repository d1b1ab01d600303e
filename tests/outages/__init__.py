"""An outage delays an event, and never loses it in silence. These tests show that on the rig of `tests/life`.

    rig.py         a workflow that an event starts, on production nodes     clock.py     the stretches that are skipped
    actions.py     what operators and the author do                         workflows.py  the manual's forms
    signatures.py  whether an operator has signed twice                     outcomes.py   the assertions

The sweep injects each ordinary fault at each step of the generated workflows of `tests/meaning`. Run it with
`PYTHONPATH=tests python -m outages`. `test_sweep.py` runs a sample.

    plans.py       the workflows, and the calls that are due                faults.py    the faults and their lengths
    sweep.py       one case, and the author's response to a loss            audit.py     the verdict
    planned_service.py   the world outside such a workflow

`TRACE=1 pytest -s` prints a test's blocks, alerts and logs.
"""
