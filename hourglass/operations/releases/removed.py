"""Finds, from the chain alone, the workflows that a project has had and no longer lists."""

from collections.abc import Collection

from hourglass.operations.releases.history import ReleaseHistory
from hourglass.workflow.release import release_of


def find_removed_workflows(
    history: ReleaseHistory, names: Collection[str], label: str, *, is_label_given: bool = False
) -> list[str]:
    """Return the creator's other workflows whose latest version is a release of this project.

    A default label is only the name of a workflow, which another project may have had. The release must therefore
    also have contained one of the project's present workflows, unless the creator has named the label.

    Args:
        history: The creator's releases and versions.
        names: The project's workflows.
        label: The project's label.
        is_label_given: Whether the creator passed the label as an option.
    """
    shared = {release_of(each.definition) for each in history.versions if each.definition.name in names}
    own = {
        entry.digest
        for entry in history.announcements
        if entry.project == label and (is_label_given or entry.digest in shared)
    }
    latest = {each.definition.name: release_of(each.definition) for each in history.versions}
    return [name for name, digest in latest.items() if name not in names and digest in own]
