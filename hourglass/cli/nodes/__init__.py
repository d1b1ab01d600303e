"""Commands that run and maintain agents, aggregators, signers and performers."""
