"""Mutation testing: bugs that are planted into this project's code, one at a time, to check that tests catch them."""
