"""Checks the answers that S3 clients depend on, through boto3. Each check has its own keys."""

import base64
import hashlib
import io
import threading
import urllib.request
import zlib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from connection import (
    BOARD_URLS,
    MIB,
    TIMEOUT_S,
    Connection,
    client,
    content,
    expect,
    keys,
    outcome,
    read,
    run,
)

BUCKET = "checks"
NAMES = ["a//b", "a/", "..", ".", "a/../b", "/a", "a+b (1)", "Ünï", "100% <&>?#", "a%2Fb", " a\tb "]
RACES = 5
S3 = client()


def upload_parts(key: str, parts: list[bytes]) -> dict[str, Any]:
    """Uploads parts, and returns the parameters that complete the upload."""
    upload = {"Bucket": BUCKET, "Key": key}
    upload["UploadId"] = S3.create_multipart_upload(**upload)["UploadId"]
    listed = [
        {"PartNumber": number, "ETag": S3.upload_part(**upload, PartNumber=number, Body=it)["ETag"]}
        for number, it in enumerate(parts, 1)
    ]
    return {**upload, "MultipartUpload": {"Parts": listed}}


def managed_transfers_round_trip_with_metadata() -> None:
    data = content(17 * MIB)
    extra = {"ContentType": "video/mp4", "Metadata": {"camera": "front door"}}
    S3.upload_fileobj(io.BytesIO(data), BUCKET, "managed", ExtraArgs=extra)
    head = S3.head_object(Bucket=BUCKET, Key="managed")
    expect({name: head[name] for name in extra}, extra)
    assert head["ETag"].endswith('-3"'), head
    S3.copy({"Bucket": BUCKET, "Key": "managed"}, BUCKET, "managed copy")
    back = io.BytesIO()
    S3.download_fileobj(BUCKET, "managed copy", back)
    assert back.getvalue() == data
    assert read(S3, BUCKET, "managed") == data


def unusual_names_survive_signatures_and_listings() -> None:
    S3.create_bucket(Bucket="names")
    for name in NAMES:
        S3.put_object(Bucket="names", Key=name, Body=name.encode())
    for name in NAMES:
        expect(read(S3, "names", name), name.encode())
        link = S3.generate_presigned_url("get_object", {"Bucket": "names", "Key": name})
        with urllib.request.urlopen(link, timeout=TIMEOUT_S) as response:
            expect(response.read(), name.encode())
        S3.copy_object(Bucket=BUCKET, Key="renamed", CopySource={"Bucket": "names", "Key": name})
        expect(read(S3, BUCKET, "renamed"), name.encode())
    for operation in ["list_objects", "list_objects_v2"]:
        listed = keys(S3, "names", operation, PaginationConfig={"PageSize": 1})
        expect(listed, sorted(NAMES, key=str.encode))
    expect(keys(S3, "names", Prefix="a+"), ["a+b (1)"])
    folder = S3.list_objects_v2(Bucket="names", Prefix="a/", Delimiter="/")
    expect([entry["Key"] for entry in folder["Contents"]], ["a/"])
    expect([entry["Prefix"] for entry in folder["CommonPrefixes"]], ["a/../", "a//"])
    S3.delete_objects(Bucket="names", Delete={"Objects": [{"Key": name} for name in NAMES]})
    expect(keys(S3, "names"), [])
    S3.delete_bucket(Bucket="names")


def ranged_get_carries_no_checksum() -> None:
    data = content(MIB + 1)
    S3.put_object(Bucket=BUCKET, Key="ranged", Body=data)
    whole = S3.get_object(Bucket=BUCKET, Key="ranged")
    expect(base64.b64decode(whole["ChecksumCRC32"]), zlib.crc32(data).to_bytes(4, "big"))
    assert whole["Body"].read() == data
    part = S3.get_object(Bucket=BUCKET, Key="ranged", Range="bytes=524000-524999")
    headers = part["ResponseMetadata"]["HTTPHeaders"]
    expect([name for name in headers if name.startswith("x-amz-checksum")], [])
    expect(part["Body"].read(), data[524000:525000])


def empty_put_with_expect_does_not_stall_the_next_request() -> None:
    # boto3 takes an answer without `100 Continue` for the answer to its next request too.
    def add_expect(params: dict[str, Any], **_: Any) -> None:
        params["headers"]["Expect"] = "100-continue"

    s3 = client()
    s3.meta.events.register_last("before-call.s3.PutObject", add_expect)
    for body in [b"", b"next", b"", b""]:
        etag = s3.put_object(Bucket=BUCKET, Key="empty", Body=body)["ETag"]
        expect(etag, f'"{hashlib.md5(body).hexdigest()}"')
        expect(read(s3, BUCKET, "empty"), body)


def parts_of_unequal_size_complete() -> None:
    parts = [content(size) for size in [5 * MIB + 1, 6 * MIB + 12345, 1]]
    completion = upload_parts("unequal", parts)
    digests = b"".join(hashlib.md5(part).digest() for part in parts)
    for _ in range(2):
        etag = S3.complete_multipart_upload(**completion)["ETag"]
        expect(etag, f'"{hashlib.md5(digests).hexdigest()}-3"')
    data = b"".join(parts)
    assert read(S3, BUCKET, "unequal") == data
    across = S3.get_object(Bucket=BUCKET, Key="unequal", Range=f"bytes={5 * MIB}-{5 * MIB + 9}")
    expect(across["Body"].read(), data[5 * MIB :][:10])


def part_sent_again_during_complete_changes_nothing() -> None:
    first, second = content(2 * MIB, 1), content(2 * MIB, 2)
    completion = upload_parts("resent", [first])
    late = Connection()
    late.begin_put(f"/{BUCKET}/resent?partNumber=1&uploadId={completion['UploadId']}", len(second))
    late.send(second[:-1])
    etag = S3.complete_multipart_upload(**completion)["ETag"]
    status, body = late.finish(second[-1:])
    assert status == 200 or b"NoSuchUpload" in body, (status, body)
    expect(S3.head_object(Bucket=BUCKET, Key="resent")["ETag"], etag)
    assert read(S3, BUCKET, "resent") == first
    expect(S3.list_multipart_uploads(Bucket=BUCKET, Prefix="resent").get("Uploads", []), [])


def race(writers: list[Any], key: str, **condition: str) -> str:
    """Lets all write at once, checks that exactly one wins, and returns the new ETag."""
    barrier = threading.Barrier(len(writers))
    bodies = [f"{number} {condition}".encode() * 500 for number in range(len(writers))]

    def write(s3: Any, body: bytes) -> int:
        barrier.wait(TIMEOUT_S)
        return outcome(s3.put_object, Bucket=BUCKET, Key=key, Body=body, **condition)[0]

    with ThreadPoolExecutor(len(writers)) as pool:
        statuses = list(pool.map(write, writers, bodies))
    assert statuses.count(200) == 1 and set(statuses) <= {200, 409, 412}, statuses
    for s3 in writers:
        expect(read(s3, BUCKET, key), bodies[statuses.index(200)])
    return S3.head_object(Bucket=BUCKET, Key=key)["ETag"]


def racing_conditional_writes_have_one_winner() -> None:
    writers = [client(url) for url in BOARD_URLS * 2]
    lock = {"Bucket": BUCKET, "Key": "lock"}
    for _ in range(RACES):
        old = race(writers, "lock", IfNoneMatch="*")
        new = race(writers, "lock", IfMatch=old)
        expect(outcome(S3.delete_object, **lock, IfMatch=old), (412, "PreconditionFailed"))
        S3.delete_object(**lock, IfMatch=new)
    expect(outcome(S3.put_object, **lock, IfMatch=new), (404, "NoSuchKey"))


def unimplemented_features_answer_501_and_write_nothing() -> None:
    S3.put_object(Bucket=BUCKET, Key="plain", Body=b"kept")
    plain = {"Key": "plain"}
    put = {**plain, "Body": b"replaced"}
    tags = {"TagSet": [{"Key": "a", "Value": "b"}]}
    rule = {"Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 1}}
    calls: list[tuple[Callable[..., Any], dict[str, Any]]] = [
        (S3.put_object, {**put, "ServerSideEncryption": "AES256"}),
        (S3.put_object, {**put, "SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}),
        (S3.put_object, {**put, "Tagging": "a=b"}),
        (S3.put_object, {**put, "ACL": "public-read"}),
        (S3.put_object, {**put, "ObjectLockLegalHoldStatus": "ON"}),
        (S3.put_object, {**put, "WriteOffsetBytes": 4}),
        (S3.create_multipart_upload, {**plain, "ServerSideEncryption": "AES256"}),
        (S3.put_object_tagging, {**plain, "Tagging": tags}),
        (S3.put_bucket_policy, {"Policy": "{}"}),
        (S3.put_bucket_lifecycle_configuration, {"LifecycleConfiguration": {"Rules": [rule]}}),
        (S3.delete_bucket_policy, {}),
    ]
    for call, parameters in calls:
        found = outcome(call, Bucket=BUCKET, **parameters)
        assert found == (501, "NotImplemented"), (call.__name__, parameters, found)
    expect(read(S3, BUCKET, "plain"), b"kept")


S3.create_bucket(Bucket=BUCKET)
run(
    [
        managed_transfers_round_trip_with_metadata,
        unusual_names_survive_signatures_and_listings,
        ranged_get_carries_no_checksum,
        empty_put_with_expect_does_not_stall_the_next_request,
        parts_of_unequal_size_complete,
        part_sent_again_during_complete_changes_nothing,
        racing_conditional_writes_have_one_winner,
        unimplemented_features_answer_501_and_write_nothing,
    ]
)
