"""Settings that no bucket has, other host names, pages of other sites, and unfinished uploads."""

import http.client
from urllib.parse import urlsplit

from connection import BOARD_URLS, MIB, client, content, expect, outcome, run

S3 = client()


def send(method, url, body=None, **headers):
    """Sends a request to the first board, whatever host its URL names."""
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(urlsplit(BOARD_URLS[0]).netloc, timeout=60)
    fields = {name.replace("_", "-"): value for name, value in headers.items()}
    target = f"{parts.path}?{parts.query}"
    connection.request(method, target, body, {"Host": parts.netloc, **fields})
    return connection.getresponse()


def settings():
    for call, code in [
        (S3.get_bucket_lifecycle_configuration, "NoSuchLifecycleConfiguration"),
        (S3.get_bucket_policy, "NoSuchBucketPolicy"),
        (S3.get_bucket_cors, "NoSuchCORSConfiguration"),
        (S3.get_bucket_encryption, "ServerSideEncryptionConfigurationNotFoundError"),
        (S3.get_object_lock_configuration, "ObjectLockConfigurationNotFoundError"),
    ]:
        expect(outcome(call, Bucket="films"), (404, code))
        expect(outcome(call, Bucket="missing"), (404, "NoSuchBucket"))
    expect(outcome(S3.get_bucket_logging, Bucket="films"), (200, ""))
    expect(len(S3.list_buckets(BucketRegion="roundel")["Buckets"]), 1)
    for call in [S3.put_object, S3.create_multipart_upload]:
        expect(outcome(call, Bucket="films", Key="a", ACL="private"), (501, "NotImplemented"))


def other_site():
    s3 = client("http://nas.example")

    def add_placeholder(request, **_):
        request.url += "?x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32"

    # As AWS's JavaScript SDK does.
    s3.meta.events.register("before-sign.s3.PutObject", add_placeholder)
    url = s3.generate_presigned_url("put_object", {"Bucket": "films", "Key": "sent"})
    origin = "https://app.example"
    asked = send("OPTIONS", url, Origin=origin, Access_Control_Request_Method="PUT")
    expect((asked.status, asked.headers["access-control-allow-methods"]), (204, "PUT"))
    sent = send("PUT", url, b"hello", Origin=origin)
    expect((sent.status, sent.headers["access-control-allow-origin"]), (200, "*"))
    assert "ETag" in sent.headers["access-control-expose-headers"]
    expect(sent.headers["access-control-allow-credentials"], None)
    forged = send("PUT", url.replace("/sent", "/other"), b"", Origin=origin)
    expect((forged.status, forged.headers["access-control-allow-origin"]), (403, None))


def television():
    url = f"{BOARD_URLS[0]}/files/films/a.ts"
    expect(send("HEAD", url).headers["content-type"], "video/mp2t")
    fields = dict(send("GET", url, **{"getcontentFeatures.dlna.org": "1"}).getheaders())
    expect((fields["Content-Type"], fields["transferMode.dlna.org"]), ("video/mpeg", "Streaming"))
    assert "DLNA.ORG_FLAGS=0170" in fields["contentFeatures.dlna.org"]
    for time, status in [("npt=00:00:00.000-", 200), ("npt=30-", 406)]:
        expect(send("HEAD", url, **{"TimeSeekRange.dlna.org": time}).status, status)
    service = "urn:schemas-upnp-org:service:ContentDirectory:1"
    browse = (
        '<s:Envelope xmlns:s="http://schemas.xmlsoap.org/soap/envelope/"><s:Body>'
        f'<u:Browse xmlns:u="{service}"><ObjectID>ZmlsbXMv</ObjectID>'
        "<BrowseFlag>BrowseDirectChildren</BrowseFlag></u:Browse></s:Body></s:Envelope>"
    )
    control = f"{BOARD_URLS[0]}/media/directory/control"
    action = f'"{service}#Browse"'
    listed = send("POST", control, browse, Content_Type="text/xml", SOAPAction=action)
    text = listed.read().decode()
    assert "2019-05-06T07:08:09" in text and "._a" not in text, text


def abandon_upload():
    upload = S3.create_multipart_upload(Bucket="films", Key="cut")["UploadId"]
    S3.upload_part(Bucket="films", Key="cut", UploadId=upload, PartNumber=1, Body=content(5 * MIB))


run([settings, other_site, television, abandon_upload])
