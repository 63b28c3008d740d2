"""Lists the objects of the bucket, to count the bytes that a backup sends and keeps."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from cluster import exchange
from measuring import BenchmarkError
from storage import BUCKET

# SeaweedFS has the file modes of Go.
FOLDER_MODE = 1 << 31


@dataclass(frozen=True)
class StoredObject:
    path: str
    size: int
    written: str


@dataclass(frozen=True)
class BucketFolder:
    filer_port: int
    name: str

    def entries(self, path: str) -> Iterator[Any]:
        last = ""
        while True:
            request = f"GET {quote(path)}/?limit=1000&lastFileName={quote(last)}"
            status, text = exchange(self.filer_port, request, None, {"Accept": "application/json"})
            # A folder exists only while it has objects.
            if status == 404:
                return
            if status != 200:
                raise BenchmarkError(f"could not list {path} in the bucket: {status} {text}")

            page = json.loads(text)
            if not page["Entries"]:
                return
            yield from page["Entries"]
            last = page["LastFileName"]

    def objects(self) -> set[StoredObject]:
        objects: set[StoredObject] = set()
        pending = [f"/buckets/{BUCKET}/{self.name}"]
        while pending:
            for entry in self.entries(pending.pop()):
                if entry["Mode"] & FOLDER_MODE:
                    pending.append(entry["FullPath"])
                else:
                    objects.add(StoredObject(entry["FullPath"], entry["FileSize"], entry["Mtime"]))
        return objects

    def bytes_since(self, earlier: set[StoredObject]) -> int:
        """The size of the objects that are new, or were written again."""
        return sum(stored.size for stored in self.objects() - earlier)
