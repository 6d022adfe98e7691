"""usage: tree.py make SEED FOLDER | tree.py compare ZIP FOLDER

Makes a random tree of files, or checks that an archive has exactly what a folder has.
"""

import os
import random
import stat
import struct
import sys
import zipfile

NAMES = [
    b"plain.txt", b"Zo\xc3\xab's 50%", b'"quoted" \\n', b"line\nbreak\t", b"caf\xe9", b"12:30",
    b" .hidden ", b"<img src=x>&\xe2\x80\xa8", b"\xf0\x9f\x98\x80\xc2\xa0", b"e\xcc\x81",
    b"-rf *?", b"x" * 250,
]
SIZES = [0, 1, 100, 4_000, 70_000, 600_000]


def make(rng, folder, depth):
    os.mkdir(folder)
    for name in rng.sample(NAMES, rng.randrange(8) if depth else len(NAMES)):
        path, kind = os.path.join(folder, name), rng.random()
        if kind < 0.3 and depth < 4:
            make(rng, path, depth + 1)
            continue
        if kind < 0.4:
            os.symlink(rng.choice([b"../nowhere", b"/etc", b"plain.txt"]), path)
        else:
            size = rng.choice(SIZES)
            with open(path, "wb") as file:
                file.write(rng.choice([rng.randbytes(size), b"text " * size]))
            os.chmod(path, rng.choice([0o644, 0o755, 0o400]))
        os.utime(path, (0, rng.randrange(2**31)), follow_symlinks=False)
    if depth == 0:
        with open(os.path.join(folder, b"film"), "wb") as file:
            file.write(rng.randbytes(6_000_000) + bytes(3_000_000))
        os.mkfifo(os.path.join(folder, b"pipe"))
    os.utime(folder, (0, rng.randrange(2**31)))


def on_disk(folder, prefix=""):
    for entry in os.scandir(folder):
        name = prefix + os.fsdecode(entry.name)
        status, content = entry.stat(follow_symlinks=False), b""
        if entry.is_symlink():
            content = os.readlink(entry.path)
        elif entry.is_dir():
            name += "/"
            yield from on_disk(entry.path, name)
        elif stat.S_ISREG(status.st_mode):
            with open(entry.path, "rb") as file:
                content = file.read()
        else:
            continue
        yield name, (status.st_mode, int(status.st_mtime), content)


def in_archive(path):
    with zipfile.ZipFile(path) as archive:
        for it in archive.infolist():
            (mtime,) = struct.unpack_from("<I", it.extra, 5)
            name = it.filename.encode("utf-8" if it.flag_bits & 0x800 else "cp437")
            yield os.fsdecode(name), (it.external_attr >> 16, mtime, archive.read(it))


if sys.argv[1] == "make":
    make(random.Random(int(sys.argv[2])), os.fsencode(sys.argv[3]), 0)
else:
    found, wanted = dict(in_archive(sys.argv[2])), dict(on_disk(os.fsencode(sys.argv[3])))
    different = sorted(name for name in found | wanted if found.get(name) != wanted.get(name))
    assert wanted and not different, different
