"""Steps of a test that lists a bucket while boards are killed."""

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from botocore.exceptions import ClientError
from connection import BOARD_URLS, Connection, client, expect, keys, run

BUCKET = "many"
KEYS = sorted(f"{number % 7}/{number}" for number in range(2500))
WRITERS = 8
LIST_TIME_MAX_S = 240


def create_bucket() -> None:
    client().create_bucket(Bucket=BUCKET)
    client(BOARD_URLS[1]).head_bucket(Bucket=BUCKET)


def fill_through_second_board() -> None:
    def write(first: int) -> None:
        connection = Connection(BOARD_URLS[1])
        for key in KEYS[first::WRITERS]:
            connection.begin_put(f"/{BUCKET}/{key}", 1)
            expect(connection.finish(b"x"), (200, b""))

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(WRITERS)))


def list_until_stopped() -> None:
    """Prints `whole` or `503` for each listing until the file `stop` exists. All else fails."""
    s3 = client()
    deadline = time.monotonic() + LIST_TIME_MAX_S
    while not Path("stop").exists():
        assert time.monotonic() < deadline, "the test did not stop the listings"
        try:
            listed = keys(s3, BUCKET)
            assert listed == KEYS, f"the listing has {len(listed)} of {len(KEYS)} keys"
            print("whole")
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] != 503:
                raise
            print("503")
            time.sleep(0.1)


run([create_bucket, fill_through_second_board, list_until_stopped])
