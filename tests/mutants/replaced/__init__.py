"""Bugs that a costly test used to catch, each with the cheaper test that replaced it."""

from mutants.replaced import guides, live_networks, release_commands, slow_tests

MUTANTS = (*guides.MUTANTS, *live_networks.MUTANTS, *release_commands.MUTANTS, *slow_tests.MUTANTS)
