"""Keeps two buckets in step: a reference, and one behind a gateway and a mount."""

import os
from pathlib import PurePosixPath

import amazon
from differences import allow, compare_served, compare_stored, request_for
from lake import client, new_bucket
from side import Side
from testbed import Service

KEPT_BY_EDITS = (
    *("CacheControl", "ContentDisposition", "ContentEncoding", "ContentLanguage", "ContentType"),
    *("Expires", "Metadata", "ServerSideEncryption", "SSEKMSKeyId"),
)
TYPES = {".txt": "text/plain", ".json": "application/json"}


def directories_of(key):
    """The `dir/` keys above a key, the deepest first."""
    return [f"{parent}/" for parent in PurePosixPath(key).parents[:-1]]


class Twins:
    """Applies each step to both buckets, and adds it to `steps`."""

    def __init__(self, bed, minio, encryption, sync):
        self.steps = []
        self._bed, self._store = bed, client(Service(minio))
        reference, served = (new_bucket(self._store, encryption) for _ in range(2))
        options = f"endpoint={minio}", "path_style=true", "write=through", f"sync={sync}"
        # With the default, a busy machine would get cached names or an error.
        options += ("sync_timeout=2m",)
        gateway = bed.gateway({served: f"s3://{served}"}, *options, claim="tree")
        self._mount = bed.claims / "tree" / served
        self.reference = Side(self._store, self._store, reference)
        self._gateway = Side(client(gateway), self._store, served)
        self._behind = Side(self._store, self._store, served)
        self.is_always_fresh = sync == "always"
        # The directories that may have a marker in the store although no `dir/` was put: a mount
        # has made or emptied them, or their key was deleted.
        self._implied = set()
        # The key that has changed in the store since the last sync.
        self._unsynced = None
        # The keys that have changed in the store, for which the gateway has not refused yet.
        self._unseen = set()

    def call(self, operation, **arguments):
        """Compares the gateway's answer with that of the reference. Returns the status."""
        self._record("gateway", operation, arguments)
        expected = amazon.answer(self.reference, operation, request_for(self.reference, arguments))
        found = self._gateway.call(operation, **arguments)
        is_stale = "CopySourceRange" in arguments and arguments["CopySource"] == self._unsynced
        if is_stale and found["status"] == 412:
            allow("changed source")
            found = self._gateway.call(operation, **arguments)
        objects = arguments["Delete"]["Objects"] if "Delete" in arguments else [arguments]
        unseen = self._unseen & {one.get("Key") for one in objects}
        if unseen and "OperationAborted" in str(found):
            allow("unseen version")
            self._unseen -= unseen
            found = self._gateway.call(operation, **arguments)
        self.steps[-1] += f" -> {found['status']}"
        for name in amazon.omissions(self.reference, operation, arguments.get("Key")):
            if name not in expected:
                found.pop(name, None)
        compare_served(found, expected, operation, arguments)
        if operation == "put_object":
            self._implied.discard(arguments["Key"])
        elif operation in ("delete_object", "delete_objects"):
            allow("lasting marker")
            self._implied |= {one["Key"] for one in objects if one["Key"].endswith("/")}
        self._hide_markers()
        return found["status"]

    def change_in_store(self, operation, **arguments):
        self._record("store", operation, arguments)
        self._unsynced = arguments["Key"]
        self._unseen.add(arguments["Key"])
        for side in self.reference, self._behind:
            side.call(operation, **arguments)
        # A hidden marker shows again if this has emptied its directory.
        above = directories_of(arguments["Key"])
        for marker in self._implied.intersection(above, self._behind.stored_keys()):
            self.reference.call("put_object", Key=marker)
        self._hide_markers()

    def sync(self):
        allow("stale")
        self.steps.append("forebay fs sync")
        self._bed.forebay("fs", "sync", "--recursive", self._mount)
        self._unsynced = None

    def write(self, key, content, mode):
        """Writes to a file with the mode `wb` or `ab`, and gives it an old time like `cp -p`."""
        self._record("mount", "write", {"key": key, "content": content, "mode": mode})
        with self._path(key).open(mode) as file:
            file.write(bytes(content))
            file.flush()
            os.utime(file.fileno(), (1e9, 1e9))
        place, body = {"Bucket": self.reference.bucket, "Key": key}, bytes(content)
        details, tags = {"ContentType": TYPES[PurePosixPath(key).suffix]}, []
        if old := self.reference.stored(key):
            details = {name: old[name] for name in KEPT_BY_EDITS if name in old}
            # It has a checksum of the old bytes.
            details["Metadata"].pop("s3cmd-attrs", None)
            tags = self._store.get_object_tagging(**place)["TagSet"]
            if mode == "ab":
                body = self._store.get_object(**place)["Body"].read() + body
        self._store.put_object(**place, Body=body, **details)
        if tags:
            self._store.put_object_tagging(**place, Tagging={"TagSet": tags})
        self._hide_markers()

    def rename(self, source, target):
        self._record("mount", "rename", {"source": source, "target": target})
        self._path(source).rename(self._path(target))
        self.reference.call("copy_object", Key=target, CopySource=source)
        self._mirror_removal(source)

    def remove(self, key):
        self._record("mount", "remove", {"key": key})
        self._path(key).unlink()
        self._mirror_removal(key)

    def compare_buckets(self):
        self.steps.append("comparison of the buckets in the store")
        keys, found = self.reference.stored_keys(), self._behind.stored_keys()
        hidden = self._hidden_markers(found)
        found = [key for key in found if key not in hidden]
        assert found == keys, f"the store has {found} instead of {keys}"
        for key in keys:
            for operation in "get_object", "get_object_tagging":
                self._record("store", operation, {"Key": key})
                answer = self._behind.call(operation, Key=key)
                compare_stored(answer, self.reference.call(operation, Key=key), key)

    def uploads(self, key):
        """The unfinished uploads behind the gateway. MinIO finds them only by their whole key."""
        listing = self._store.list_multipart_uploads(Bucket=self._behind.bucket, Prefix=key)
        return listing.get("Uploads", [])

    def _path(self, key):
        """Waits until the mount is current, and creates the directories above the key."""
        os.getxattr(self._mount, "user.forebay.current")
        for directory in reversed(directories_of(key)):
            if not (self._mount / directory).is_dir():
                (self._mount / directory).mkdir()
                self._implied.add(directory)
        return self._mount / key

    def _mirror_removal(self, key):
        """In a mount, a directory outlives its last file."""
        self.reference.call("delete_object", Key=key)
        for directory in directories_of(key)[:1]:
            if not self.reference.stored(directory):
                self.reference.call("put_object", Key=directory)
                self._implied.add(directory)
        self._hide_markers()

    def _hidden_markers(self, keys):
        occupied = {directory for key in keys for directory in directories_of(key)}
        return self._implied.intersection(keys, occupied)

    def _hide_markers(self):
        if self._implied:
            for marker in self._hidden_markers(self.reference.stored_keys()):
                allow("hidden marker")
                self.reference.call("delete_object", Key=marker)

    def _record(self, where, operation, arguments):
        text = ", ".join(f"{name}={value!r}" for name, value in arguments.items())
        self.steps.append(f"{where}: {operation}({text})")
