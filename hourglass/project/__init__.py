"""Access to an author's project on disk: workflow files, contract addresses and Foundry output."""
