"""usage: unpack.py make SEED FOLDER bucket|backup | unpack.py check FOLDER EXACT_ZIP WINDOWS_ZIP

Makes a random tree with odd names and dates, or checks that every reader gets it back from its two
archives. Both must have been made for the time zone of Berlin.
"""

import hashlib
import os
import random
import re
import subprocess
import sys
import tempfile
import time
import unicodedata
import zipfile
from pathlib import Path
from typing import NamedTuple

NAMES = [
    "plain.txt", "PLAIN.txt", "plain (2).txt", "What now?.txt", "aux.c", "Nul", "last.", "last ",
    "...", " ", "Invoice 3:2026.pdf", "a:b", "a%3Ab", "C:x", "Zoë\\back", '<"|*>', "line\nfeed",
    "cafe\u0301", "😀", "-rf", "v;1", "?" * 255, "?" * 254 + "*", "!FILES THAT ARE MISSING.txt",
]
# A key is Unicode, but a backup of Linux can have any bytes.
BACKUP_NAMES = ["caf\udce9", "caf%E9"]
# Around the length of a block of Deflate, and of a block of the ring.
SIZES = [0, 0, 20, 20, 20, 4_000, 65_534, 65_535, 65_536, 131_070, 600_000]
# 1965, 1975, noon in Berlin in summer and in winter, 2040 and 2100.
DATES = [-152_391_233, 163_000_001, 1_782_900_000, 1_798_801_200, 2_220_000_001, 4_110_000_000]
INVALID = re.compile(r'(?i)[<>:"\\|?*\0-\x1f]|[. ]$|^(con|prn|aux|nul|com\d|lpt\d) *(\.|$)')
BERLIN = "CET-1CEST,M3.5.0,M10.5.0/3"
# The readers run in another zone, so only the dates in UTC give them the right result.
READER_VARIABLES = {**os.environ, "TZ": "UTC0", "LC_ALL": "C.UTF-8"}


class File(NamedTuple):
    """A file, or a link with its target as the content."""

    sha256: str
    seconds: int
    is_link: bool


Files = dict[str, File]


def make(rng: random.Random, folder: Path, is_backup: bool, depth: int) -> None:
    folder.mkdir()
    names = NAMES + BACKUP_NAMES * is_backup
    for name in rng.sample(names, rng.randrange(1, 8) if depth else len(names)):
        path, kind = folder / name, rng.random()
        if kind < 0.25 and depth < 2:
            make(rng, path, is_backup, depth + 1)
            continue
        # A link is left out if some system could take its name for that of a folder.
        if kind < 0.35 and is_backup and not re.search(r"(?i)plain|[. ]$", name):
            path.symlink_to("../nowhere")
        else:
            path.write_bytes(rng.randbytes(rng.choice(SIZES)))
        date = rng.choice([*DATES, rng.randrange(2**31)])
        os.utime(path, (0, date), follow_symlinks=False)


def on_disk(root: Path) -> Files:
    files = {}
    for path in root.rglob("*"):
        if path.is_symlink() or path.is_file():
            content = os.fsencode(path.readlink()) if path.is_symlink() else path.read_bytes()
            seconds = path.lstat().st_mtime_ns // 10**9
            file = File(hashlib.sha256(content).hexdigest(), seconds, path.is_symlink())
            files[str(path.relative_to(root))] = file
    return files


def assert_equal(reader: str, found: Files, wanted: Files) -> None:
    pairs = {name: (found.get(name), wanted.get(name)) for name in found | wanted}
    different = {name: pair for name, pair in pairs.items() if pair[0] != pair[1]}
    assert wanted and not different, f"{reader}: {different!a}"


def unpacked(command: str, archive: str) -> Files:
    with tempfile.TemporaryDirectory(dir=".") as folder:
        variables = {**READER_VARIABLES, "ZIP": os.path.abspath(archive)}
        subprocess.run(["sh", "-c", command], cwd=folder, env=variables, check=True)
        return on_disk(Path(folder))


def check_programs(archive: str, wanted: Files) -> None:
    """Neither program reads the field with a date before 1970."""
    wanted = {name: it._replace(seconds=max(it.seconds, 0)) for name, it in wanted.items()}

    # unzip does not set the date of a link.
    def undated(files: Files) -> Files:
        return {name: it._replace(seconds=0) if it.is_link else it for name, it in files.items()}

    assert_equal("unzip", undated(unpacked('unzip -q -V -^ "$ZIP"', archive)), undated(wanted))
    # libarchive composes the accents in UTF-8, and finds in a stream only the target of a link.
    wanted = {
        name if "\udce9" in name else unicodedata.normalize("NFC", name): it
        for name, it in wanted.items()
    }
    assert_equal("bsdtar", unpacked('bsdtar -xPf "$ZIP"', archive), wanted)
    wanted = {name: it._replace(is_link=False) for name, it in wanted.items()}
    assert_equal("bsdtar from a pipe", unpacked('cat "$ZIP" | bsdtar -xPf -', archive), wanted)


def read_streams(archives: list[str]) -> dict[str, Files]:
    command = ["java", str(Path(__file__).with_name("StreamReader.java")), *archives]
    found: dict[str, Files] = {archive: {} for archive in archives}
    for line in subprocess.check_output(command, env=READER_VARIABLES, text=True).splitlines():
        archive, seconds, sha256, digits = line.split()
        name = bytes.fromhex(digits).decode()
        # Java has read a path that is not UTF-8 as Latin-1.
        if "caf\xe9" in name:
            name = os.fsdecode(name.encode("latin-1"))
        assert name not in found[archive], name
        if not name.endswith("/"):
            found[archive][name] = File(sha256, int(seconds), is_link=False)
    return found


def check_for_windows(archive: str, streamed: Files, source: Files) -> Files:
    """Returns the files of the archive, which must be those of `source` under valid names."""
    files, spellings = {}, {}
    for it in zipfile.ZipFile(archive).infolist():
        segments = it.filename.removesuffix("/").split("/")
        for at, segment in enumerate(segments, 1):
            assert not INVALID.search(segment) and 0 < len(segment) <= 255, it.filename
            spelling = (segments[:at], at < len(segments) or it.is_dir())
            assert spellings.setdefault("/".join(segments[:at]).upper(), spelling) == spelling
        if not it.is_dir():
            file = streamed[it.filename]
            files[it.filename] = file._replace(is_link=it.external_attr >> 28 == 0o12)
            local = max(time.localtime(file.seconds)[:6], (1980, 1, 1, 0, 0, 0))
            assert it.date_time == (*local[:5], local[5] & ~1), (it, local)
    assert {"WHAT NOW%3F.TXT", "_AUX.C", "LAST%2E", "A%3AB", "A%3AB (2)"} <= spellings.keys()
    assert sorted(files.values()) == sorted(source.values())
    valid = [it for it in source if not re.search(r"(?i)plain|\udce9", it)]
    valid = [it for it in valid if not any(map(INVALID.search, it.split("/")))]
    assert_equal("valid names", {it: files[it] for it in valid}, {it: source[it] for it in valid})
    return files


def check(folder: str, exact: str, windows: str) -> None:
    os.environ["TZ"] = BERLIN
    time.tzset()
    source, streams = on_disk(Path(folder)), read_streams([exact, windows])
    without_links = {name: it._replace(is_link=False) for name, it in source.items()}
    assert_equal("Java", streams[exact], without_links)
    check_programs(exact, source)
    check_programs(windows, check_for_windows(windows, streams[windows], source))


if sys.argv[1] == "make":
    make(random.Random(int(sys.argv[2])), Path(sys.argv[3]), sys.argv[4] == "backup", 0)
else:
    check(*sys.argv[2:])
