"""Runs a template, as its guide sets it up, through a seeded life of ordinary events, and judges only the effects.

Five production agents and two aggregators run on the simulator's virtual time, chain and bus. Every party is honest.

    events.py     what happens, drawn from the seed      launch.py   the template and the AVS file's defaults
    services.py   what each template owes its user       author.py   the guide's set-up, top-ups and releases
    feed.py       a feed and its gas deposit             forwarder.py   the keeper's forwarder
    oracle.py     the verdict on work and alerts         world.py    the clock, which `quiet.py` lets skip
    call_events.py   needs inside faults                 tours.py    short lives with each of these events
    target.py     the contract that is called            responders.py   timers, responses and payouts
    claims.py     the manual's example of a branch       event_faults.py   bursts, private sending, lost events
    bill.py, pay.py   who paid, and who was paid         status.py, money.py   whether `status` was true

Times are seconds since the launch. docs/tested.md says what a life leaves out.

`test_tours.py` takes each path of a call through each of its events once, and `tests/e2e/lives/` does so on real nodes.
`until-keeper`, `slow-keeper`, `timer`, `guard` and `payer` name the forms that no template has. `test_models.py`
compares the models of the feed and its deposit with the real contracts.
"""
