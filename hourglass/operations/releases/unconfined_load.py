"""Loads an unpacked bundle on a system without the sandbox: `python -I -S unconfined_load.py OPTIONS`.

The import path is that of a release's process. A failure is the last line of standard error, with exit code 1.
"""

import json
import sys


def main() -> None:
    """Load the workflows in the options."""
    options = json.loads(sys.argv[1])
    standard_library = sys.path.copy()
    sys.path += [*options["libraries"], options["hourglass"]]
    from hourglass.project.handler_sources import describe_load_error, track_source_hashes
    from hourglass.project.provided_modules import hide_other_modules
    from hourglass.project.workflow_files import load_for_handlers
    from hourglass.workflow.rules import Rules, pin_rules

    pin_rules(Rules(options["rules"]))
    sys.path[:] = [*standard_library, options["packages"], *options["libraries"]]
    if options["provided"] is not None:
        hide_other_modules(options["provided"])
    sources = track_source_hashes(options["specs"], [options["packages"]])
    try:
        for spec in options["specs"]:
            load_for_handlers(spec)
    except Exception as error:
        sys.exit("\n" + " ".join(describe_load_error(error, sources).split()) + ".")


if __name__ == "__main__":
    main()
