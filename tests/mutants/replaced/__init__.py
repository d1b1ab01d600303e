"""Bugs that a costly test used to catch, each with the cheaper test that replaced it."""

from mutants.replaced import avs_commands, components, guides, live_networks, release_commands, simulations

MUTANTS = (
    *avs_commands.MUTANTS,
    *components.MUTANTS,
    *guides.MUTANTS,
    *live_networks.MUTANTS,
    *release_commands.MUTANTS,
    *simulations.MUTANTS,
)
