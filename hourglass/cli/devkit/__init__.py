"""Implements the scripts of a DevKit project.

The project template is in `deploy/devkit/`, and its scripts only call `hourglass devkit`. A project from the stock
Hourglass template adopts three of them. DevKit runs each script in the project folder and passes its context as JSON in
the first argument. A script reports progress on stderr and prints only JSON on stdout. All DevKit-specific code is in
this package.
"""
