"""The benchmarks behind `hourglass bench`, one module per measurement."""
