"""The aggregator's core jobs: phases, speculative execution and timeouts. `base.py` has their shared scheduler."""
