"""Evaluates the trigger conditions of CONDITIONAL phases."""
