"""Runs a template, as its guide sets it up, through a seeded life of ordinary events, and judges only the effects.

Five production agents and two aggregators run on the simulator's virtual time, chain and bus. Every party is honest.

    events.py     what happens, drawn from the seed      launch.py   the template and the AVS file's defaults
    services.py   what each template owes its user       author.py   the guide's set-up, top-ups and releases
    feed.py       a feed and its gas deposit             forwarder.py   the keeper's forwarder
    oracle.py     the verdict on work and alerts         world.py    the clock, which `quiet.py` lets skip
    call_events.py   needs inside faults                 tours.py    short lives with each of these events
    target.py     the contract that is called            responders.py   timers, responses and payouts
    bill.py, pay.py   who paid, and who was paid         status.py, money.py   whether `status` was true

Times are seconds since the launch. docs/tested.md says what a life leaves out.
"""
