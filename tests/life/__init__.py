"""Runs services through ordinary events on production nodes, and judges only the effects. Every party is honest.

The long lives of `python -m life` are in `real/`, and use the real contracts. Both kinds of life share the checks:

    oracle.py   the verdict on work and alerts      bill.py, pay.py   who paid, and who was paid, from `books.py`
    alerts.py   the shipped rules                   funds.py          when money is really low

The other modules run short scenarios on the in-memory chain, which is two to four times as fast:

    world.py      the clock, which `quiet.py` lets skip   launch.py      the template and the AVS file's defaults
    services.py   what each template owes its user        author.py      the guide's set-up, top-ups and releases
    feed.py       models of a feed and its gas deposit    forwarder.py   a model of the keeper's forwarder
    target.py     the contract that is called             responders.py  timers, responses and payouts
    claims.py     the manual's example of a branch        status.py, money.py   whether `status` was true
    events.py, call_events.py, event_faults.py   what happens, which `tours.py` and `episodes.py` put in order

Times are seconds since the launch. docs/tested.md says what a life leaves out.

`test_tours.py` takes each path of a call through each of its events once, and `tests/e2e/lives/` does so on real nodes.
`until-keeper`, `slow-keeper`, `timer`, `guard` and `payer` name the forms that no template has. `test_models.py`
compares the models of the feed and its deposit with the real contracts.
"""
