"""`hourglass dev` and `hourglass demo`: run a local network and display its activity."""
