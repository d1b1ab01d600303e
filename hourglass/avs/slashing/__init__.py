"""An AVS's slasher: the offences that it punishes, their evidence, and its slashes."""
