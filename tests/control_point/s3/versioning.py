"""S3 versioning as boto3 sees it. The checks run in this order."""

from concurrent.futures import ThreadPoolExecutor

from connection import BOARD_URLS, MIB, client, content, expect, keys, outcome, read, run

S3 = client()
UNKNOWN_ID = "0123456789abcdef" * 2


def set_status(bucket, status):
    return outcome(
        S3.put_bucket_versioning, Bucket=bucket, VersioningConfiguration={"Status": status}
    )


def versions(bucket, page_size=1000):
    """Returns the key, the id and the flag IsLatest of all versions, and of all markers."""
    pages = S3.get_paginator("list_object_versions").paginate(
        Bucket=bucket, PaginationConfig={"PageSize": page_size}
    )
    found = pages.build_full_result()
    return [
        [(it["Key"], it["VersionId"], it["IsLatest"]) for it in found.get(kind, [])]
        for kind in ("Versions", "DeleteMarkers")
    ]


def history_alone_is_invisible():
    S3.create_bucket(Bucket="papers")
    S3.put_object(Bucket="papers", Key="a", Body=b"null")
    expect(S3.get_bucket_versioning(Bucket="papers").get("Status"), None)
    expect(S3.put_object(Bucket="papers", Key="a", Body=b"null 2").get("VersionId"), None)
    expect(versions("papers"), [[("a", "null", True)], []])


def versions_are_read_listed_copied_and_deleted():
    at = {"Bucket": "papers", "Key": "a"}
    expect(set_status("papers", "Enabled"), (200, ""))
    bodies = [content(size) for size in (10, MIB, 0)]
    ids = [S3.put_object(**at, Body=body)["VersionId"] for body in bodies]
    marker = S3.delete_object(**at)["VersionId"]
    listed = [[("a", it, False) for it in [*ids[::-1], "null"]], [("a", marker, True)]]
    expect([versions("papers"), versions("papers", 1)], [listed, listed])
    expect(keys(S3, "papers"), [])
    for version, body in zip([*ids, "null"], [*bodies, b"null 2"], strict=True):
        expect(S3.get_object(**at, VersionId=version)["Body"].read(), body)

    expect(outcome(S3.get_object, **at), (404, "NoSuchKey"))
    expect(outcome(S3.get_object, **at, VersionId=marker), (405, "MethodNotAllowed"))
    expect(outcome(S3.get_object, **at, VersionId=UNKNOWN_ID), (404, "NoSuchVersion"))
    expect(outcome(S3.get_object, **at, VersionId="?"), (400, "InvalidArgument"))
    expect(outcome(S3.delete_object, **at, VersionId=UNKNOWN_ID), (204, ""))
    expect(outcome(S3.delete_bucket, Bucket="papers"), (409, "BucketNotEmpty"))

    S3.copy_object(Bucket="papers", Key="b", CopySource={**at, "VersionId": ids[1]})
    expect(read(S3, "papers", "b"), bodies[1])
    expect(S3.delete_object(**at, VersionId=marker)["DeleteMarker"], True)
    S3.delete_object(**at, VersionId=ids[2])
    expect(read(S3, "papers", "a"), bodies[1])


def suspension_replaces_only_the_null_version():
    expect(set_status("papers", "Suspended"), (200, ""))
    S3.put_object(Bucket="papers", Key="a", Body=b"null 3")
    expect([it[1] == "null" for it in versions("papers")[0]], [True, False, False, False])


def concurrent_writers_lose_no_version():
    expect(set_status("papers", "Enabled"), (200, ""))
    boards = [client(url) for url in BOARD_URLS]

    def write(number):
        return boards[number % 3].put_object(Bucket="papers", Key="c", Body=b"c")["VersionId"]

    with ThreadPoolExecutor(6) as pool:
        ids = sorted(pool.map(write, range(30)))
    expect([it[1] for it in versions("papers", 7)[0] if it[0] == "c"], ids)


def key_deletes_all_versions_and_the_bucket():
    objects = [{"Key": it[0], "VersionId": it[1]} for kind in versions("papers") for it in kind]
    deleted = S3.delete_objects(Bucket="papers", Delete={"Objects": objects})
    expect((len(deleted["Deleted"]), versions("papers")), (len(objects), [[], []]))
    rules = {"Rules": [{"Status": "Enabled", "Prefix": "", "Expiration": {"Days": 1}}]}
    refused = outcome(
        S3.put_bucket_lifecycle_configuration, Bucket="papers", LifecycleConfiguration=rules
    )
    expect(refused, (501, "NotImplemented"))
    S3.delete_bucket(Bucket="papers")


if __name__ == "__main__":
    run(
        [
                history_alone_is_invisible,
            versions_are_read_listed_copied_and_deleted,
            suspension_replaces_only_the_null_version,
            concurrent_writers_lose_no_version,
            key_deletes_all_versions_and_the_bucket,
        ]
    )
