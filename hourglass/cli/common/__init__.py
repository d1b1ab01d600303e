"""Options, arguments, output and error handling shared by all commands."""
