"""The operations that commands and the Python client share, such as registering a workflow or publishing a release.

An operation takes a `Payer`, reports its progress to `payer.progress`, and returns a dataclass. It never prints,
prompts or exits. All of its state is on the chains, so a second run continues where the first stopped.
"""
