"""Steps of a test that leaves every kind of unused block, and then reads the files that stay."""

import base64
import hashlib
from typing import Any

from botocore.awsrequest import AWSRequest
from connection import SIGNER, Connection, client, content, expect, keys, outcome, read, run

BUCKET = "space"
MB = 1_000_000
STAYING = {"copy": content(3 * MB, 1), "finished": content(3 * MB, 2)}
GARBAGE = content(2 * MB)
S3 = client()


def upload_part(key: str, body: bytes) -> tuple[dict[str, Any], dict[str, Any]]:
    """Begins an upload with one part. Returns the upload's parameters and its list of parts."""
    upload = {"Bucket": BUCKET, "Key": key}
    upload["UploadId"] = S3.create_multipart_upload(**upload)["UploadId"]
    etag = S3.upload_part(**upload, PartNumber=1, Body=body)["ETag"]
    return upload, {"Parts": [{"PartNumber": 1, "ETag": etag}]}


def store_files_that_stay() -> None:
    """Each shares its blocks or its name with something that is removed."""
    S3.create_bucket(Bucket=BUCKET)
    S3.put_object(Bucket=BUCKET, Key="original", Body=STAYING["copy"])
    S3.put_object(Bucket=BUCKET, Key="copy", Body=GARBAGE)
    S3.copy_object(Bucket=BUCKET, Key="copy", CopySource={"Bucket": BUCKET, "Key": "original"})
    S3.delete_object(Bucket=BUCKET, Key="original")

    leftover, _ = upload_part("finished", GARBAGE)
    upload, parts = upload_part("finished", STAYING["finished"])
    S3.complete_multipart_upload(**upload, MultipartUpload=parts)
    S3.abort_multipart_upload(**leftover)
    expect(outcome(S3.abort_multipart_upload, **upload), (404, "NoSuchUpload"))


def chunk_signature(request: AWSRequest, previous: str, data: bytes) -> str:
    lines = [
        "AWS4-HMAC-SHA256-PAYLOAD",
        request.context["timestamp"],
        SIGNER.credential_scope(request),
        previous,
        hashlib.sha256().hexdigest(),
        hashlib.sha256(data).hexdigest(),
    ]
    return SIGNER.signature("\n".join(lines), request)


def put_one_chunk(key: str, data: bytes, signed_data: bytes) -> tuple[int, bytes]:
    """Sends `data` as a single aws-chunked chunk, with the signature of `signed_data`."""

    def chunk_head(size: int, signature: str) -> bytes:
        return f"{size:x};chunk-signature={signature}\r\n".encode()

    length = sum(len(chunk_head(size, "0" * 64)) + size + 2 for size in [len(data), 0])
    headers = {
        "X-Amz-Content-SHA256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
        "X-Amz-Decoded-Content-Length": str(len(data)),
        "Content-Encoding": "aws-chunked",
    }
    connection = Connection()
    request = connection.begin_put(f"/{BUCKET}/{key}", length, headers)
    signature = chunk_signature(request, request.headers["Authorization"][-64:], signed_data)
    connection.send(chunk_head(len(data), signature))
    for start in range(0, len(data), MB):
        connection.send(data[start : start + MB])
    last = chunk_head(0, chunk_signature(request, signature, b""))
    return connection.finish(b"\r\n" + last + b"\r\n")


def upload_one_chunk_of_100_mb() -> None:
    data = content(100 * MB)
    expect(put_one_chunk("huge", data, data), (200, b""))
    stored = S3.get_object(Bucket=BUCKET, Key="huge")
    assert "ContentEncoding" not in stored, stored
    assert stored["Body"].read() == data


def leave_garbage() -> None:
    S3.delete_object(Bucket=BUCKET, Key="huge")
    wrong_md5 = base64.b64encode(bytes(16)).decode()
    for key in ["refused", "copy"]:
        put = {"Bucket": BUCKET, "Key": key, "Body": GARBAGE}
        expect(outcome(S3.put_object, **put, ContentMD5=wrong_md5), (400, "BadDigest"))
        expect(outcome(S3.put_object, **put, ChecksumCRC32="AAAAAA=="), (400, "BadDigest"))
        status, body = put_one_chunk(key, GARBAGE, b"other")
        assert status == 403 and b"SignatureDoesNotMatch" in body, (status, body)
        cut = Connection()
        cut.begin_put(f"/{BUCKET}/{key}", len(GARBAGE) + 1)
        cut.send(GARBAGE)
        cut.close()
    taken = outcome(S3.put_object, Bucket=BUCKET, Key="copy", Body=GARBAGE, IfNoneMatch="*")
    expect(taken, (412, "PreconditionFailed"))
    only_the_files_that_stay_are_visible()


def only_the_files_that_stay_are_visible() -> None:
    expect(keys(S3, BUCKET), sorted(STAYING))
    expect(S3.list_multipart_uploads(Bucket=BUCKET).get("Uploads", []), [])
    for key, data in STAYING.items():
        assert read(S3, BUCKET, key) == data, key


run(
    [
        store_files_that_stay,
        upload_one_chunk_of_100_mb,
        leave_garbage,
        only_the_files_that_stay_are_visible,
    ]
)
