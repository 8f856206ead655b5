"""Compares two answers, apart from the differences that the manual states."""

from amazon import ENCRYPTION

# Each difference that the comparison allows, and its phrase in docs/clients/gateway.md.
ALLOWED = {
    "bare marker": "A key that ends in `/` has no headers and no tags",
    "changed source": "`UploadPartCopy` with a range gives `412` if it finds such a change",
    "counts": "no parts and no count of tags",
    "default type": "An object that was put without a type is `application/octet-stream`",
    "head of a range": "`HeadObject` with a range gives `200`",
    "hidden marker": "Any other directory is the object `dir/` only while it is empty",
    "lasting marker": "In the store, its marker stays as long as the directory",
    "marker's ETag": "Its ETag is the MD5 of no bytes",
    "one part": "an object has one part",
    "stale": "Any other known object that is replaced or deleted there shows with the next listing",
    "unseen version": "A change of an object that was replaced unseen gives `409`, once",
    "upload id": "In the store, an upload has the metadata `forebay-upload`",
}


def allow(name):
    """Marks the code that tolerates a difference."""
    assert name in ALLOWED


def request_for(reference, arguments):
    """Returns the arguments for the reference that mean what these mean to the gateway."""
    is_read_of_part = "PartNumber" in arguments and "UploadId" not in arguments
    if is_read_of_part and "-" in reference.stored(arguments["Key"]).get("ETag", ""):
        allow("one part")
        arguments = dict(arguments)
        is_first = arguments.pop("PartNumber") == 1
        return arguments | ({"Range": "bytes=0-"} if is_first else {"PartNumber": 9})
    return arguments


def compare_served(found, expected, operation, arguments):
    """Compares an answer of the gateway."""
    allow("counts")
    ignored = {"x-amz-mp-parts-count", "x-amz-tagging-count"}
    if operation == "head_object" and (found["status"], expected["status"]) == (200, 206):
        allow("head of a range")
        expected = expected | {"status": 200}
    if arguments.get("Key", "").endswith("/"):
        allow("bare marker")
        ignored |= {"content-type", *ENCRYPTION}
    _compare(found, expected, ignored)


def compare_stored(found, expected, key):
    """Compares an answer of the store behind the gateway."""
    allow("upload id")
    ignored = {"x-amz-meta-forebay-upload"}
    if key.endswith("/"):
        allow("bare marker")
        ignored.add("content-type")
    _compare(found, expected, ignored)


def _compare(found, expected, ignored):
    types = found.get("content-type"), expected.get("content-type")
    if types == ("application/octet-stream", "binary/octet-stream"):
        allow("default type")
        ignored = ignored | {"content-type"}
    names = sorted((expected.keys() | found.keys()) - ignored)
    if found["status"] != expected["status"]:
        names = ["status", "code"]
    wrong = [
        f"{name} is {found.get(name)!r} instead of {expected.get(name)!r}"
        for name in names
        if found.get(name) != expected.get(name)
    ]
    assert not wrong, "; ".join(wrong)
