"""`make surface` records additions to the public surface. It never removes or changes an entry."""

import argparse
import sys
from pathlib import Path

from surface.entries import breaks, collect, read_snapshot, write_snapshot


def main() -> int:
    """Return 1 if an entry is missing or has changed."""
    parser = argparse.ArgumentParser(prog="python -m surface", description=__doc__)
    parser.add_argument(
        "--against", type=Path, metavar="FOLDER", help="compare with another release's files; record nothing"
    )
    release = parser.parse_args().against
    current = collect()
    recorded = read_snapshot() if release is None else collect(release)
    broken = []
    for name in sorted(current.keys() | recorded.keys()):
        before, now = recorded.get(name, {}), current.get(name, {})
        found = breaks(before, now)
        broken += [f"{name}: {line}\n" for line in found]
        added = len(now.keys() - before.keys())
        sys.stdout.write(f"{name}: {len(before)} entries, {added} added, {len(found)} removed or changed\n")
        if release is None:
            write_snapshot({name: now | before})
    sys.stdout.writelines(broken)
    return 1 if broken else 0


if __name__ == "__main__":
    sys.exit(main())
