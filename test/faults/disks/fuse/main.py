"""`main.py DIRECTORY DISKS SEED` mounts disks that can fail, at DIRECTORY/1, DIRECTORY/2 and so on.

Each line of the input calls a command of `Server`: ["name", argument, …]. The answer is a line of
JSON. The program unmounts the disks when its input ends. See ../README.md.
"""

import ctypes
import errno
import heapq
import json
import os
import random
import select
import sys
import time
from collections import Counter

from disk import Directory, Disk
from protocol import Connection

SYNCS = {"fsync", "fsyncdir"}
CHANGES = {"write", "setattr", "mknod", "mkdir", "link", "unlink", "rmdir", "rename"}
IO = SYNCS | CHANGES | {"read"}
HANG, IGNORE = None, 0
# The calls that each fault affects, the share of them, and what they return.
FAULTS = {
    "none": (set(), 0, IGNORE),
    "write-errors": ({"write"}, 1, errno.EIO),
    "sync-errors": (SYNCS, 1, errno.EIO),
    "read-errors": ({"read"}, 1, errno.EIO),
    "read-only": (CHANGES | SYNCS, 1, errno.EROFS),
    "flaky": (IO, 0.02, errno.EIO),
    "hanging": (SYNCS, 1, HANG),
    "ignored-syncs": (SYNCS, 1, IGNORE),
}
# Syncs take time, so that a power cut finds unsynced writes.
SYNC_SECONDS_MAX = 0.006
MNT_DETACH = 2


class Server:
    def __init__(self, fd, count, seed):
        self._fd = fd
        self._random = random.Random(seed)
        self._disks = {number: Disk() for number in range(1, count + 1)}
        self._root = Directory(None)
        self._connection = Connection(fd, self._root)
        self._syncing = []  # a heap of (end time, request)
        self._held = []  # requests that hang
        self._power = "on"
        self._trigger, self._countdown = set(), 0
        self._show_disks()

    def run(self):
        while True:
            timeout = max(0, self._syncing[0][0] - time.monotonic()) if self._syncing else None
            ready, _, _ = select.select([self._fd, sys.stdin], [], [], timeout)
            if sys.stdin in ready:
                line = sys.stdin.readline()
                if not line:
                    return
                name, *arguments = json.loads(line)
                print(json.dumps(getattr(self, name)(*arguments)), flush=True)
            if self._fd in ready and (request := self._connection.receive()):
                self._handle(request)
            while self._syncing and self._syncing[0][0] <= time.monotonic():
                self._connection.serve(heapq.heappop(self._syncing)[1])

    # Commands. The caller sends one at a time.

    def fail(self, numbers, fault):
        for number in numbers:
            self._disks[number].fault, self._disks[number].hits = fault, 0
        self._retry_held()

    def hits(self, number):
        return self._disks[number].hits

    def with_dropped_data(self, number):
        return list(self._disks[number].root.with_dropped_data(""))

    def sizes(self):
        """The size of each file in the page cache, by its path below the mount."""
        return dict(self._root.sizes(""))

    def stop_after(self, operation, count):
        """Calls `stop` after that many calls of an operation, or of any "change"."""
        self._trigger = CHANGES | SYNCS if operation == "change" else {operation}
        self._countdown = count

    def has_power(self):
        return self._power == "on"

    def stop(self):
        """All disks stop at the same instant. Calls hang from now on, and so do running syncs."""
        self._power, self._trigger = "stopped", set()
        self._held += [request for _, request in self._syncing]
        self._syncing = []

    def release(self):
        """Calls fail instead of hanging: a killed process cannot end while it waits for one."""
        self._power = "released"
        self._retry_held()

    def restore(self, shares):
        """The power is back. Each disk keeps about its share of the unsynced changes."""
        losses = Counter()
        for disk, share in zip(self._disks.values(), shares):
            losses += disk.cut(lambda: self._random.random() < share)
            disk.fault = "none"
        self._show_disks()
        self._power = "on"
        return losses

    def _handle(self, request):
        if request.operation not in IO:
            self._connection.serve(request)
        elif request.node is self._root:
            self._connection.reply(request, error=errno.EPERM)
        elif self._power == "stopped":
            self._held.append(request)
        elif self._power == "released":
            self._connection.reply(request, error=errno.EIO)
        elif not self._inject_fault(request):
            self._perform(request)

    def _inject_fault(self, request):
        disk = request.node.disk
        operations, share, outcome = FAULTS[disk.fault]
        if request.operation not in operations or self._random.random() >= share:
            return False
        disk.hits += 1
        if outcome is HANG:
            self._held.append(request)
            return True
        if request.operation in SYNCS and outcome != IGNORE:
            request.node.fail_sync()
        self._connection.reply(request, error=outcome)
        return True

    def _perform(self, request):
        if request.operation in SYNCS:
            # The kernel locks the node during the sync, so it cannot change meanwhile.
            end = time.monotonic() + self._random.uniform(0, SYNC_SECONDS_MAX)
            heapq.heappush(self._syncing, (end, request))
        else:
            self._connection.serve(request)
        if request.operation in self._trigger:
            self._countdown -= 1
            if self._countdown == 0:
                self.stop()

    def _retry_held(self):
        held, self._held = self._held, []
        for request in held:
            self._handle(request)

    def _show_disks(self):
        self._root.names = {b"%d" % number: disk.root for number, disk in self._disks.items()}


def main(directory, count, seed):
    libc = ctypes.CDLL(None, use_errno=True)
    fd = os.open("/dev/fuse", os.O_RDWR | os.O_NONBLOCK)
    options = f"fd={fd},rootmode=40000,user_id={os.getuid()},group_id={os.getgid()}"
    path = os.fsencode(directory)
    if libc.mount(b"relevo-disks", path, b"fuse", ctypes.c_ulong(0), options.encode()) != 0:
        reason = os.strerror(ctypes.get_errno())
        sys.exit(f"cannot mount {directory}: {reason}; run this with `npm run suite -- disks`")
    try:
        Server(fd, int(count), seed).run()
    finally:
        os.close(fd)
        libc.umount2(path, MNT_DETACH)


if __name__ == "__main__":
    main(*sys.argv[1:])
