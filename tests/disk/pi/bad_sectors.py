"""Shows the file IMAGE as MOUNT/disk, with the faults that IMAGE.faults lists.

A number there is a block of 4 KiB that cannot be read, and `read-only` makes all writes fail.
"""

import errno
import os
import stat
import sys
from pathlib import Path

from fusepy import FUSE, FuseOSError, Operations

BLOCK_BYTES = 4096


class Disk(Operations):
    def __init__(self, image):
        self.file = os.open(image, os.O_RDWR)
        self.faults = Path(f"{image}.faults")

    def getattr(self, path, _handle=None):
        kind = stat.S_IFDIR if path == "/" else stat.S_IFREG
        return {"st_mode": kind | 0o700, "st_nlink": 1, "st_size": os.fstat(self.file).st_size}

    def read(self, _path, size, offset, _handle):
        blocks = range(offset // BLOCK_BYTES, (offset + size - 1) // BLOCK_BYTES + 1)
        if any(it.isdigit() and int(it) in blocks for it in self.faults.read_text().split()):
            raise FuseOSError(errno.EIO)
        return os.pread(self.file, size, offset)

    def write(self, _path, data, offset, _handle):
        if "read-only" in self.faults.read_text():
            raise FuseOSError(errno.EIO)
        return os.pwrite(self.file, data, offset)


disk = Disk(sys.argv[1])
FUSE(disk, sys.argv[2], foreground=True, nothreads=True, direct_io=True, big_writes=True)
