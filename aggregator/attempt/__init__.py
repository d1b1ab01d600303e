"""The aggregator's state machine for one phase attempt: request responses, tally stake, and certify a result.

Start with `session.py`, which consumes events and returns effects. The state machine performs no I/O and never waits;
its caller supplies the time.
"""
