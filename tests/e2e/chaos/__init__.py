"""Chaos: a whole network of real processes in a storm of real faults, and what must be true all the same.

    plan ──▶ schedule of faults ──▶ strikes ──▶ stage (agents, aggregators, signer, NATS, anvil, and the wires between)
                                                  │ what everybody said, signed, logged, and what the chain holds
                                                  ▼
                                    report ◀── judge ◀── facts

`plan`, `story`, `facts` and `judge` are pure: the schedule follows from the seed, the verdict from the facts. The
simulator (`hourglass.devtools.simulator`) checks the same promises over thousands of seeds on virtual time; here they
are checked on the programs as they are run.

python -m e2e.chaos --seconds 600 --seed 0 --report FILE
"""
