"""Transaction handling: pricing, signing, broadcasting, and tracking nonces until each transaction is mined."""
