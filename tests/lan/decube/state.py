"""The state of one key and its join: the section "Deltas" of docs/reference/decube.md."""

import base64
import json
from dataclasses import dataclass, field
from typing import NamedTuple

from text import Raw, elements, members

# Clients see the first of these that has a lane.
MERGED_TYPES = ("lwwmap", "orset", "pncounter")


class Lane(NamedTuple):
    """A range of one actor's changes. The order of the fields decides between two lanes."""

    actor: str
    start: int
    to: int
    plus: int
    minus: int
    born: int
    last: int

    def includes(self, entry: "Entry") -> bool:
        return self.actor == entry.actor and self.start <= entry.number <= self.to

    def spans(self, other: "Lane") -> bool:
        return self.actor == other.actor and self.start <= other.start and other.to <= self.to


class Entry(NamedTuple):
    """An element or a field. Python orders text by code points, as UTF-8 orders its bytes."""

    actor: str
    number: int
    name: str
    timestamp: int = 0
    value: str = ""


@dataclass(frozen=True)
class Merged:
    """The lanes and entries of one type."""

    lanes: frozenset[Lane] = frozenset()
    entries: frozenset[Entry] = frozenset()

    @staticmethod
    def parse(data: str) -> "Merged":
        """Reads the `data` of a board, which sends every member that applies to the type."""
        parts = members(data)
        names = ("actor", "from", "to", "plus", "minus", "born", "last")
        lanes = [{"plus": 0, "minus": 0} | lane for lane in json.loads(parts["lanes"])]
        entries = []
        for text in elements(parts.get("entries", "[]")):
            entry = json.loads(text)
            content = entry["name"], entry.get("timestamp", 0), members(text).get("value", "")
            entries.append(Entry(entry["actor"], entry["number"], *content))
        return Merged(
            frozenset(Lane(*(lane[name] for name in names)) for lane in lanes), frozenset(entries)
        )

    def data(self, kind: str) -> dict[str, object]:
        lanes, entries = [], []
        for lane in sorted(self.lanes):
            span = {"actor": lane.actor, "from": lane.start, "to": lane.to}
            sums = {"plus": lane.plus, "minus": lane.minus} if kind == "pncounter" else {}
            lanes.append(span | sums | {"born": lane.born, "last": lane.last})
        for entry in sorted(self.entries):
            element = {"actor": entry.actor, "number": entry.number, "name": entry.name}
            content = {"timestamp": entry.timestamp, "value": Raw(entry.value)}
            entries.append(element | content if kind == "lwwmap" else element)
        return {"lanes": lanes} if kind == "pncounter" else {"lanes": lanes, "entries": entries}

    def has_seen(self, entry: Entry) -> bool:
        return any(lane.includes(entry) for lane in self.lanes)

    def after(self, since: int) -> "Merged":
        ended = Merged(frozenset(lane for lane in self.lanes if lane.born <= since))
        entries = frozenset(entry for entry in self.entries if not ended.has_seen(entry))
        return Merged(self.lanes - ended.lanes, entries)

    def join(self, other: "Merged") -> "Merged":
        ours, theirs = ({entry[:2]: entry for entry in side.entries} for side in (self, other))
        entries = {max(ours[change], theirs[change]) for change in ours.keys() & theirs.keys()}
        entries |= {entry for entry in self.entries if not other.has_seen(entry)}
        entries |= {entry for entry in other.entries if not self.has_seen(entry)}
        greatest = {lane[:2]: lane for lane in sorted(self.lanes | other.lanes)}.values()
        spanned = {a for a in greatest for b in greatest if a != b and b.spans(a)}
        return Merged(frozenset(greatest) - spanned, frozenset(entries))

    def value(self, kind: str) -> object:
        if kind == "pncounter":
            return sum(lane.plus - lane.minus for lane in self.lanes)
        if kind == "orset":
            return sorted({entry.name for entry in self.entries})
        latest_last = sorted(self.entries, key=lambda entry: (entry.timestamp, entry.value))
        return {entry.name: json.loads(entry.value) for entry in latest_last}


@dataclass(frozen=True)
class State:
    """All that is known of a key. `plain` is the value that was put at `since`, if any."""

    since: int = 0
    plain: Raw | bytes | None = None
    merged: dict[str, Merged] = field(default_factory=dict)

    @staticmethod
    def parse(kind: str, timestamp: int, data: str) -> "State":
        parts = members(data)
        if kind != "lww":
            return State(int(parts["since"]), None, {kind: Merged.parse(data)})
        if "value_base64" in parts:
            return State(timestamp, base64.b64decode(json.loads(parts["value_base64"])))
        return State(timestamp, parts.get("value"))

    def join(self, board: "State") -> "State":
        """Joins a board's state. Of two plain values with one timestamp, the board's stays."""
        since = max(self.since, board.since)
        merged = {}
        for kind in MERGED_TYPES:
            ours, theirs = (side.merged.get(kind, Merged()).after(since) for side in (self, board))
            if ours.lanes or theirs.lanes:
                merged[kind] = ours.join(theirs)
        latest = board if board.since == since else self
        return State(since, None if merged else latest.plain, merged)

    def latest(self) -> int:
        """Returns the timestamp of the latest change."""
        lanes = (lane for merged in self.merged.values() for lane in merged.lanes)
        return max([self.since, *(lane.last for lane in lanes)])

    def kind(self) -> str | None:
        """Returns the type that clients see, or None if the key has no value."""
        plain = None if self.plain is None else "lww"
        return next((kind for kind in MERGED_TYPES if kind in self.merged), plain)

    def value(self) -> object:
        kind = self.kind()
        if kind is not None and kind in self.merged:
            return self.merged[kind].value(kind)
        return json.loads(self.plain) if isinstance(self.plain, Raw) else self.plain

    def data_by_type(self) -> dict[str, dict[str, object]]:
        """Returns the `data` of each delta that is needed to send this state."""
        if self.merged:
            since = {"since": self.since}
            return {kind: merged.data(kind) | since for kind, merged in self.merged.items()}
        if self.plain is None:
            return {"lww": {"removed": True}}
        return {"lww": {"value" if isinstance(self.plain, Raw) else "value_base64": self.plain}}
