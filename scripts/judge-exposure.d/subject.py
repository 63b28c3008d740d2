"""The description of something that a user deploys."""

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Subject:
    """The scripts run in the project's directory. They get $APP, $REPOSITORY, and the marker $SOURCE for their code."""

    # Also the name of the application.
    name: str
    # Requests such as `GET /`, with a text that their response has if the application works.
    pages: Mapping[str, str]
    # Writes the project.
    create: str = ""
    deploy: str = "pm deploy"
    # The files of the project, by their path. `$SOURCE` in their text becomes the marker.
    files: Mapping[str, str] = field(default_factory=dict)
    # A directory of the project whose files the node serves, and which gets the private files too.
    served_directory: str | None = None
    # A page that only the first of two releases has.
    removed_page: str | None = None
    # A page that fails with status 500.
    failing_page: str | None = None
    # Runs in the instance, for a recipe, whose code and files the user does not write.
    plant: str = ""
    # Where the running application stores uploads that only its users may read.
    upload_directory: str | None = None
    # What it needs from other places than the package registries.
    download: str | None = None
