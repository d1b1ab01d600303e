"""The journal, an operator's slashing-protection database. Every signature is stored here before it is released."""
