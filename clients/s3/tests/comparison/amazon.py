"""Corrects the answers of MinIO where it deviates from the documented behaviour of Amazon S3."""

ENCRYPTION = "ServerSideEncryption", "SSEKMSKeyId"


def answer(reference, operation, arguments):
    """Sends a call to the reference, unless Amazon would refuse it and MinIO would not."""
    arguments = dict(arguments)
    # MinIO may end a listing in pages early at a `dir/` key, so it is asked for one page.
    arguments.pop("MaxKeys", None)
    # MinIO may give a copy the tags of the request without this directive.
    if operation == "copy_object" and arguments.get("TaggingDirective") != "REPLACE":
        arguments.pop("Tagging", None)
    found = _refusal(reference, operation, arguments) or reference.call(operation, **arguments)
    # MinIO leaves out a size of 0.
    if found["status"] == 200 and "ObjectSize" in arguments.get("ObjectAttributes", []):
        found.setdefault("ObjectSize", 0)
    return found


def omissions(reference, operation, key):
    """The fields that Amazon would send and MinIO does not. The gateway may follow either."""
    if operation in ("copy_object", "upload_part_copy", "complete_multipart_upload"):
        return set(ENCRYPTION)
    # MinIO does not copy this header.
    return {"expires"} if key in reference.copies else set()


def _refusal(reference, operation, arguments):
    key = arguments.get("Key")
    # MinIO ignores If-Match in a write to a key that does not exist.
    is_write = operation in ("put_object", "complete_multipart_upload")
    if is_write and "IfMatch" in arguments and not reference.stored(key):
        return {"status": 404, "code": "NoSuchKey"}
    # MinIO copies an encrypted object onto itself even if the request changes nothing.
    is_onto_itself = operation == "copy_object" and arguments["CopySource"] == key
    if is_onto_itself and arguments.get("MetadataDirective") != "REPLACE" and reference.stored(key):
        return {"status": 400, "code": "InvalidRequest"}
    return None
