"""Reducers, which combine operators' observations into one value, and the tolerance of their results."""
