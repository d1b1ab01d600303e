"""An outage delays an event, and never loses it in silence. These tests show that on the rig of `tests/life`.

    rig.py         a workflow that an event starts, on production nodes     clock.py     the stretches that are skipped
    actions.py     what operators and the author do                         workflows.py  the manual's forms
    signatures.py  whether an operator has signed twice                     outcomes.py   the assertions

`TRACE=1 pytest -s` prints a test's blocks, alerts and logs.
"""
