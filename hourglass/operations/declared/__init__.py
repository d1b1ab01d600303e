"""Plans and applies the `feeds` and `funding` of `hourglass.yaml`. The chains are the only record of what exists."""
