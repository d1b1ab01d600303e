"""`hourglass dev`, `demo` and `network init`: set up development networks and display their activity."""
