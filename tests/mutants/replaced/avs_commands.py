"""Bugs that the tests of an AVS's commands on real chains used to catch."""

# ruff: noqa: E501 - these are lines of other files, unchanged

from mutants.mutant import Mutant

MUTANTS: tuple[Mutant, ...] = ()
