"""A disk in memory: what programs see, and what a power cut leaves of it.

A sync of a file makes its bytes and its size durable, but not its name. A sync of a directory makes
its names durable. This model is written apart from the simulator's, so that they share no mistake.
"""

import itertools
import stat
from collections import Counter

SECTOR = 512
_ids = itertools.count(2)  # 1 is the root of the mount


class File:
    def __init__(self, disk, mode, data=b""):
        self.id, self.disk, self.mode = next(_ids), disk, mode
        self.data, self.durable = bytearray(data), bytearray(data)
        self.dirty = set()  # positions of the sectors that were written since the last sync
        self.shortest = len(data)  # the smallest size since the last sync

    def write(self, position, data):
        end = position + len(data)
        resize(self.data, max(position, len(self.data)))
        self.data[position:end] = data
        self.dirty.update(range(position - position % SECTOR, end, SECTOR))

    def truncate(self, size):
        resize(self.data, size)
        self.shortest = min(self.shortest, size)

    def sync(self):
        self._store(len(self.data), self.dirty)
        self.dirty, self.shortest = set(), len(self.data)

    def fail_sync(self):
        """As in Linux, the pages count as clean: they can be read, but no later sync writes them."""
        self.dirty = set()

    def with_dropped_data(self, path):
        """Yields the path if a sector can be read, but is neither durable nor going to be."""
        clean = (at for at in range(0, len(self.data), SECTOR) if at not in self.dirty)
        sectors = ((at, self.data[at : at + SECTOR].rstrip(b"\0")) for at in clean)
        if any(self.durable[at : at + len(data)] != data for at, data in sectors):
            yield path

    def sizes(self, path):
        yield path, len(self.data)

    def after_cut(self, survives, losses):
        kept = [at for at in sorted(self.dirty) if survives()]
        if self.shortest < len(self.durable) and not survives():
            losses["lostTruncations"] += 1
            kept = []
        else:
            # The size may reach the disk without the data.
            reached = max([self.shortest, *(at + SECTOR for at in kept)])
            self._store(len(self.data) if survives() else min(reached, len(self.data)), kept)
        losses["lostSectors"] += len(self.dirty) - len(kept)
        losses["tornFiles"] += 0 < len(kept) < len(self.dirty)
        return File(self.disk, self.mode, self.durable)

    def _store(self, size, sectors):
        del self.durable[self.shortest :]
        resize(self.durable, size)
        for at in sectors:
            end = min(at + SECTOR, size)
            self.durable[at:end] = self.data[at:end]


class Directory:
    mode = stat.S_IFDIR | 0o755

    def __init__(self, disk, names=()):
        self.id, self.disk = next(_ids), disk
        self.names, self.durable = dict(names), dict(names)

    def sync(self):
        self.disk.sync_names(self)

    def fail_sync(self):
        """The changes stay unsynced."""

    def with_dropped_data(self, path):
        for name, node in self.names.items():
            yield from node.with_dropped_data(f"{path}/{name.decode()}")

    def sizes(self, path):
        for name, node in self.names.items():
            yield from node.sizes(f"{path}/{name.decode()}")

    def after_cut(self, survives, losses):
        """Hard links become separate files."""
        names = {name: node.after_cut(survives, losses) for name, node in self.durable.items()}
        return Directory(self.disk, names)


class Disk:
    def __init__(self):
        self.root = Directory(self)
        self.unsynced = []  # changes of names, oldest first
        self.fault = "none"
        self.hits = 0  # calls that the fault has affected

    def change_names(self, change):
        """One atomic change: {(directory, name): node, or None to remove the name}."""
        for (directory, name), node in change.items():
            assign(directory.names, name, node)
        self.unsynced.append(change)

    def sync_names(self, directory):
        """A rename from another directory also needs the earlier changes of its old name."""
        needed, synced, rest = set(), [], []
        for change in reversed(self.unsynced):
            if any(place[0] is directory or place in needed for place in change):
                needed.update(change)
                synced.append(change)
            else:
                rest.append(change)
        for change in reversed(synced):
            store_names(change)
        self.unsynced = rest[::-1]

    def cut(self, survives):
        """A power cut. `survives()` decides about each unsynced change. Returns what was lost.

        All nodes get new ids, so the kernel drops what it has cached.
        """
        losses, lost = Counter(), set()
        for change in self.unsynced:
            if lost.isdisjoint(change) and survives():
                store_names(change)
            else:
                lost.update(change)
                losses["lostNameChanges"] += 1
        self.unsynced = []
        self.root = self.root.after_cut(survives, losses)
        return losses


def store_names(change):
    for (directory, name), node in change.items():
        assign(directory.durable, name, node)


def assign(names, name, node):
    if node is None:
        del names[name]
    else:
        names[name] = node


def resize(data, size):
    del data[size:]
    data.extend(bytes(size - len(data)))
