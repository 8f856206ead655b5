"""Chooses random steps. They depend only on the seed and on the keys of the reference bucket.

S3 does not say which error a request with two faults gets, so the steps avoid such requests.
"""

import random

from side import Content, ETagOf, Parts, TimeOf

MIB = 1 << 20
# Few keys, so that steps meet. `-` and `0` are the neighbours of `/` in a listing.
FILES = "a.txt", "d-x.json", "d/a.txt", "d/größe +%&.json", "d/e/a.txt", "d0.txt", "f/a.json"
DIRECTORIES = "d/", "d/e/", "f/", "g/"
LONG_AGO = "2010-01-01T00:00:00Z"
OTHER_ETAG = '"0123456789abcdef0123456789abcdef"'
DETAILS = {
    "CacheControl": ["no-cache", "max-age=60, public"],
    "ContentDisposition": ["inline", 'attachment; filename="a b.txt"'],
    "ContentEncoding": ["gzip", "br"],
    "ContentLanguage": ["de", "en-GB"],
    "ContentType": ["text/csv; charset=utf-8", "image/png"],
    "Expires": ["2040-01-01T00:00:00Z"],
    "Metadata": [{"owner": "me"}, {"Mixed-Case": "a, b=c", "n_1": "1"}, {"s3cmd-attrs": "md5:0"}],
    "Tagging": ["team=a", "path=a%2Fb%20c%2B&empty="],
}
RANGES = "0-0", "1-", "5-50", "-7", "-9999999", "0-9999999", f"{MIB - 3}-{MIB + 3}", "9999999-"


def starts_beyond(header, size):
    first = (header or "").removeprefix("bytes=").partition("-")[0]
    return bool(first) and int(first) >= size


class Steps:
    def __init__(self, twins, seed):
        self._twins, self._random = twins, random.Random(seed)
        self._choice = self._random.choice

    def take_one(self):
        weights = {
            self._put: 5,
            self._read: 10,
            self._copy: 4,
            self._multipart: 2,
            self._delete: 2,
            self._delete_several: 1,
            self._tags: 3,
            self._attributes: 1,
            self._list: 4,
            self._directory: 3,
            self._change_in_mount: 5,
            self._change_in_store: 3,
        }
        (step,) = self._random.choices(list(weights), list(weights.values()))
        step(self._choice((self._existing() or FILES) if self._chance(0.7) else FILES))

    def read_everything(self):
        self._twins.call("get_bucket_versioning")
        self._twins.call("list_objects_v2")
        for key in FILES + DIRECTORIES:
            self._twins.call("get_object", Key=key)

    def _put(self, key):
        arguments = self._details() | self._write_condition(key)
        self._twins.call("put_object", Key=key, Body=self._content(0), **arguments)

    def _read(self, key):
        extent = {"Range": [f"bytes={text}" for text in RANGES], "PartNumber": [1, 1, 2, 3]}
        overrides = {"ResponseContentType": ["a/b"], "ResponseCacheControl": ["private"]}
        arguments = self._one_of(extent, 0.5) | self._one_of(overrides, 0.1)
        size = self._size(key)
        # MinIO answers these with 206 and no valid Content-Range for an empty object.
        if size == 0 and (arguments.get("PartNumber") == 1 or "=-" in arguments.get("Range", "")):
            arguments = {}
        if arguments.get("PartNumber", 1) == 1 and not starts_beyond(arguments.get("Range"), size):
            arguments |= self._read_condition(key)
        self._twins.call(self._choice(["get_object", "head_object"]), Key=key, **arguments)

    def _copy(self, source, target=None):
        target = target or self._choice(FILES)
        arguments = self._details()
        for directive in "MetadataDirective", "TaggingDirective":
            arguments |= self._one_of({directive: ["COPY", "REPLACE", "REPLACE"]}, 0.6)
        if source == target and source not in self._existing():
            arguments["MetadataDirective"] = "REPLACE"
        if source != target or arguments.get("MetadataDirective") == "REPLACE":
            arguments |= self._read_condition(source, "CopySource")
        self._twins.call("copy_object", Key=target, CopySource=source, **arguments)

    def _copy_onto(self, target):
        self._copy(self._choice(self._existing() or FILES), target)

    def _multipart(self, source):
        call, key = self._twins.call, self._choice(FILES)
        call("create_multipart_upload", Key=key, **self._details())
        upload, numbers = {"Key": key, "UploadId": "current"}, self._choice([(1,), (1, 2)])
        is_valid = True
        for number in numbers:
            part = upload | {"PartNumber": number}
            if number != numbers[-1] and self._chance(0.8):
                call("upload_part", **part, Body=Content(self._random.getrandbits(32), 5 * MIB))
                continue
            if self._chance(0.6):
                if self._size(source) > 9:
                    part |= self._one_of({"CopySourceRange": ["bytes=0-0", "bytes=2-9"]}, 0.5)
                part |= self._read_condition(source, "CopySource")
                status = call("upload_part_copy", **part, CopySource=source)
            else:
                status = call("upload_part", **part, Body=self._content())
            is_valid &= number == numbers[-1] and status == 200
        call("list_parts", **upload)
        end = upload | {"MultipartUpload": Parts(numbers)}
        if is_valid:
            end |= self._write_condition(key)
        if self._chance(0.1) or call("complete_multipart_upload", **end) != 200:
            call("abort_multipart_upload", **upload)
        assert self._twins.uploads(key) == [], "the upload is still in the store"

    def _delete(self, key):
        self._twins.call("delete_object", Key=key)

    def _delete_several(self, key):
        keys = dict.fromkeys([key, *self._random.sample(FILES + DIRECTORIES, 2)])
        request = {"Objects": [{"Key": key} for key in keys], "Quiet": self._chance(0.3)}
        self._twins.call("delete_objects", Delete=request)

    def _tags(self, key):
        if self._chance(0.4):
            tags = [{"Key": "a b", "Value": "c+d=e"}, {"Key": "year", "Value": "2026"}]
            tagging = {"TagSet": self._random.sample(tags, self._choice([1, 2]))}
            self._twins.call("put_object_tagging", Key=key, Tagging=tagging)
        elif self._chance(0.3):
            self._twins.call("delete_object_tagging", Key=key)
        self._twins.call("get_object_tagging", Key=key)

    def _attributes(self, key):
        names = self._choice([["ETag"], ["ObjectSize"], ["ETag", "ObjectSize"]])
        self._twins.call("get_object_attributes", Key=key, ObjectAttributes=names)

    def _list(self, key):
        operation, start = self._choice(
            [("list_objects", "Marker"), ("list_objects_v2", "StartAfter")]
        )
        where = {"Prefix": ["d", "d/a", "none/", key, *DIRECTORIES], start: FILES}
        arguments = self._one_of(where, 0.7) | self._one_of({"Delimiter": ["/"]}, 0.5)
        self._twins.call(operation, **arguments | self._one_of({"MaxKeys": [1, 2, 3]}, 0.5))

    def _directory(self, _):
        key = self._choice(DIRECTORIES)
        operation = self._choice(["put_object", "head_object", "get_object", "delete_object"])
        self._twins.call(operation, Key=key)
        self._twins.call("head_object", Key=self._choice([key, key.rstrip("/")]))

    def _change_in_mount(self, key):
        if key not in self._existing() or self._chance(0.5):
            self._twins.write(key, self._content(), self._choice(["wb", "ab"]))
        elif self._chance(0.7):
            self._twins.rename(key, self._choice([other for other in FILES if other != key]))
        else:
            self._twins.remove(key)

    def _change_in_store(self, key):
        """Reads may be stale until the sync, but no change through the gateway may be."""
        self._twins.call("get_object", Key=key)
        if self._chance(0.7):
            details = self._details()
            self._twins.change_in_store("put_object", Key=key, Body=self._content(), **details)
        else:
            self._twins.change_in_store("delete_object", Key=key)
        if self._twins.is_always_fresh and self._chance(0.5):
            self._choice([self._read, self._list])(key)
        elif self._chance(0.7):
            changes = [self._put, self._copy, self._copy_onto, self._multipart, self._tags]
            self._choice([*changes, self._delete, self._delete_several])(key)
        self._twins.sync()

    def _read_condition(self, key, prefix=""):
        # The time of a copy's source may be stale, and then depends on the speed of the machine.
        etags, times = [ETagOf(key), OTHER_ETAG], [LONG_AGO] if prefix else [LONG_AGO, TimeOf(key)]
        conditions = {"IfMatch": etags, "IfNoneMatch": etags}
        conditions |= {"IfModifiedSince": times, "IfUnmodifiedSince": times}
        return {prefix + name: value for name, value in self._one_of(conditions, 0.3).items()}

    def _write_condition(self, key):
        return self._one_of({"IfNoneMatch": ["*"], "IfMatch": [ETagOf(key), OTHER_ETAG]}, 0.3)

    def _details(self):
        return {name: self._choice(values) for name, values in DETAILS.items() if self._chance(0.4)}

    def _content(self, *more_sizes):
        size = self._choice([8, 100, 100, 70_000, MIB + 9, *more_sizes])
        return Content(self._random.getrandbits(32), size)

    def _size(self, key):
        return self._twins.reference.stored(key).get("ContentLength", 0)

    def _existing(self):
        return [key for key in self._twins.reference.stored_keys() if key in FILES]

    def _one_of(self, arguments, probability):
        """Returns one of the arguments with one of its values, or none."""
        name = self._choice(list(arguments))
        return {name: self._choice(arguments[name])} if self._chance(probability) else {}

    def _chance(self, probability):
        return self._random.random() < probability
