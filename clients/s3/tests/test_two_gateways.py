"""Two gateways of one cluster are one service."""

import http.client
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.parse import urlsplit

import pytest
from botocore.exceptions import ClientError
from lake import Lake, client, digest

# More than the buffers of a connection hold, so a gateway has read some of a half-sent part.
PART = 32 << 20


def test_each_change_shows_on_the_other_gateway_at_once(lake: Lake) -> None:
    clients = [client(gateway) for gateway in lake.serve_twice()]
    place = {"Bucket": "events", "Key": "d/k"}
    for turn in range(20):
        writer, reader = clients[:: 1 if turn % 2 else -1]
        for content in b"%d" % turn, b"replaced":
            writer.put_object(**place, Body=content)
            assert reader.get_object(**place)["Body"].read() == content
        assert reader.list_objects_v2(Bucket="events", Prefix="d/")["KeyCount"] == 1
        writer.delete_object(**place)
        with pytest.raises(reader.exceptions.NoSuchKey):
            reader.get_object(**place)


def test_one_of_eight_writers_creates_a_key(lake: Lake) -> None:
    clients = [client(gateway) for gateway in lake.serve_twice()]
    start = threading.Barrier(8)

    def create(key: str, writer: int) -> bool:
        start.wait()
        try:
            # The same bytes from all, which must not pass for a retry.
            clients[writer % 2].put_object(Bucket="events", Key=key, Body=b"1", IfNoneMatch="*")
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] not in (409, 412):
                raise
            return False
        return True

    with ThreadPoolExecutor(8) as threads:
        for key in map(str, range(20)):
            assert sum(threads.map(create, [key] * 8, range(8))) == 1


def test_an_upload_survives_the_gateway_that_started_it(lake: Lake) -> None:
    gateways = lake.serve_twice()
    doomed, survivor = map(client, gateways)
    parts = [random.Random(n).randbytes(PART) for n in range(3)] + [b"end"]
    upload = {"Bucket": "events", "Key": "d/k"}
    upload["UploadId"] = doomed.create_multipart_upload(**upload)["UploadId"]
    etags = {
        n: s3.upload_part(**upload, PartNumber=n, Body=parts[n - 1])["ETag"]
        for n, s3 in ((1, doomed), (2, survivor))
    }

    url = urlsplit(doomed.generate_presigned_url("upload_part", upload | {"PartNumber": 3}))
    with closing(http.client.HTTPConnection(url.netloc)) as connection:
        half = parts[2][: PART // 2]
        connection.request("PUT", f"{url.path}?{url.query}", half, {"Content-Length": PART})
        gateways[0].process.kill()
        with pytest.raises(ConnectionError):
            connection.getresponse()
    assert {
        part["PartNumber"]: part["ETag"] for part in survivor.list_parts(**upload)["Parts"]
    } == etags
    assert lake.keys("d") == []

    for n in 3, 4:
        etags[n] = survivor.upload_part(**upload, PartNumber=n, Body=parts[n - 1])["ETag"]
    listed = [{"PartNumber": n, "ETag": etag} for n, etag in etags.items()]
    survivor.complete_multipart_upload(**upload, MultipartUpload={"Parts": listed})
    served = survivor.get_object(Bucket="events", Key="d/k")["Body"].read()
    assert digest(served) == digest(lake.get("d/k")) == digest(b"".join(parts))
    assert lake.uploads() == []
