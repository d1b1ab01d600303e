"""The shared data model of a phase attempt: its on-chain parameters, the operators' responses, and its outcome.

`attempt` and `answers` define the model. `attempt_events`, `event_log` and `chain` populate it from the chain, and
other modules from the bus and from nodes. Verdicts, scores, timelines, replays and the web console all read this model.
"""
