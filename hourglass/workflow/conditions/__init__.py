"""The trigger conditions of CONDITIONAL phases: their values, encoding, evaluation and description."""
