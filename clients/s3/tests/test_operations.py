"""Every operation of botocore's model of S3 is one that the gateway has, or is refused."""

import http.client
from contextlib import closing
from urllib.parse import urlsplit

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.session import Session
from lake import client

IMPLEMENTED = {
    *("AbortMultipartUpload", "CompleteMultipartUpload", "CopyObject", "CreateBucket"),
    *("CreateMultipartUpload", "DeleteBucket", "DeleteObject", "DeleteObjects", "GetObject"),
    *("GetBucketLocation", "HeadBucket", "HeadObject", "ListBuckets", "ListMultipartUploads"),
    *("ListObjectVersions", "ListObjects", "ListObjectsV2", "ListParts", "PutObject"),
    *("UploadPart", "UploadPartCopy", "GetBucketVersioning", "GetObjectAttributes"),
    *("DeleteObjectTagging", "GetObjectTagging", "PutObjectTagging"),
    # The request of ListBuckets, to another host.
    "ListDirectoryBuckets",
}


def status(s3, operation):
    """Sends the method and the URI of an operation, with its required parameters."""
    uri = operation.http["requestUri"].replace("{Bucket}", "events").replace("{Key+}", "kept")
    for name in operation.input_shape.required_members:
        place = operation.input_shape.members[name].serialization
        if place.get("location") == "querystring":
            uri += f"&{place['name']}=1"
    request = AWSRequest(operation.http["method"], s3.meta.endpoint_url + uri, data=b"")
    S3SigV4Auth(s3._get_credentials(), "s3", s3.meta.region_name).add_auth(request)
    with closing(http.client.HTTPConnection(urlsplit(request.url).netloc)) as connection:
        connection.request(request.method, uri, b"", dict(request.headers))
        return connection.getresponse().status


def test_other_operations_are_refused_and_change_nothing(lake):
    s3 = client(lake.serve())
    s3.put_object(Bucket="events", Key="kept", Body=b"content")
    # A client removes the bucket from the URI of each operation that it has sent.
    model = Session().get_service_model("s3")
    others = set(model.operation_names) - IMPLEMENTED
    assert {"RenameObject", "UpdateObjectEncryption"} <= others
    found = {name: status(s3, model.operation_model(name)) for name in others}
    assert {name: code for name, code in found.items() if code != 501} == {}
    assert s3.get_object(Bucket="events", Key="kept")["Body"].read() == b"content"
