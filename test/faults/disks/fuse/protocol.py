"""The kernel's FUSE protocol, version 7.22 (linux/fuse.h), on top of the disks of disk.py."""

import errno
import os
import struct
from collections import Counter, namedtuple

from disk import Directory, File

OPERATIONS = {
    1: "lookup", 2: "forget", 3: "getattr", 4: "setattr", 8: "mknod", 9: "mkdir", 10: "unlink",
    11: "rmdir", 12: "rename", 13: "link", 14: "open", 15: "read", 16: "write", 17: "statfs",
    18: "release", 20: "fsync", 26: "init", 27: "opendir", 28: "readdir", 29: "releasedir",
    30: "fsyncdir", 42: "batch_forget",
}  # fmt: skip
HEADER = struct.Struct("IIQQ16x")
WRITE_BYTES_MAX = 128 * 1024
BLOCK = 4096
FREE_BLOCKS = 2**20
CACHE_SECONDS = 3600
ROOT_ID = 1
BIG_WRITES, FATTR_SIZE, FOPEN_DIRECT_IO = 1 << 5, 1 << 3, 1

Request = namedtuple("Request", "id operation node body")


class Connection:
    """Each `_on_…` method returns the body of its reply, or None if the kernel expects no reply."""

    def __init__(self, fd, root):
        self._fd, self._root = fd, root
        self._nodes = {ROOT_ID: root}  # those that the kernel knows
        self._lookups = Counter()
        self._listings = {}  # of open directories
        self._buffer = memoryview(bytearray(WRITE_BYTES_MAX + BLOCK))

    def receive(self):
        """Returns None if the request was withdrawn, because its process was killed."""
        try:
            os.readv(self._fd, [self._buffer])
        except BlockingIOError:
            return None
        length, code, unique, node_id = HEADER.unpack_from(self._buffer)
        body = bytes(self._buffer[HEADER.size : length])
        return Request(unique, OPERATIONS.get(code), self._nodes.get(node_id), body)

    def serve(self, request):
        if request.operation is None:
            return self.reply(request, error=errno.ENOSYS)
        try:
            body = getattr(self, f"_on_{request.operation}")(request.node, request.body)
        except OSError as failure:
            return self.reply(request, error=failure.errno)
        if body is not None:
            self.reply(request, body)

    def reply(self, request, body=b"", error=0):
        try:
            os.write(self._fd, struct.pack("IiQ", 16 + len(body), -error, request.id) + body)
        except FileNotFoundError:
            pass  # The kernel no longer waits for it.

    def _on_init(self, _node, _body):
        return struct.pack("4I2HI", 7, 22, 0, BIG_WRITES, 0, 0, WRITE_BYTES_MAX)

    def _on_statfs(self, _node, _body):
        return struct.pack("5Q3I28x", *[FREE_BLOCKS] * 5, BLOCK, 255, BLOCK)

    def _on_lookup(self, directory, body):
        # The roots of the disks are not cached, because a power cut replaces them.
        seconds = 0 if directory is self._root else CACHE_SECONDS
        return self._entry(child(directory, body[:-1]), seconds)

    def _on_forget(self, node, body):
        self._forget(node.id, *struct.unpack("Q", body))

    def _on_batch_forget(self, _node, body):
        for node_id, count in struct.iter_unpack("QQ", body[8:]):
            self._forget(node_id, count)

    def _on_getattr(self, node, _body):
        return struct.pack("Q8x", CACHE_SECONDS) + attributes(node)

    def _on_setattr(self, node, body):
        valid, size = struct.unpack_from("I12xQ", body)
        if valid & FATTR_SIZE:
            node.truncate(size)
        return self._on_getattr(node, body)

    def _on_mknod(self, directory, body):
        (mode,) = struct.unpack_from("I", body)
        return self._add(directory, body[16:-1], File(directory.disk, mode))

    def _on_mkdir(self, directory, body):
        return self._add(directory, body[8:-1], Directory(directory.disk))

    def _on_link(self, directory, body):
        return self._add(directory, body[8:-1], self._nodes[struct.unpack_from("Q", body)[0]])

    def _on_unlink(self, directory, body):
        check_removable(child(directory, body[:-1]))
        directory.disk.change_names({(directory, body[:-1]): None})
        return b""

    _on_rmdir = _on_unlink

    def _on_rename(self, directory, body):
        target = self._nodes[struct.unpack_from("Q", body)[0]]
        if target.disk is not directory.disk:
            raise OSError(errno.EXDEV, "another disk")
        old, new = body[8:-1].split(b"\0")
        check_removable(target.names.get(new))
        directory.disk.change_names({(directory, old): None, (target, new): child(directory, old)})
        return b""

    def _on_open(self, _file, _body):
        # Without the kernel's page cache, so that each read can fail.
        return struct.pack("QI4x", 0, FOPEN_DIRECT_IO)

    def _on_release(self, _file, _body):
        return b""

    def _on_read(self, file, body):
        position, size = struct.unpack_from("8xQI", body)
        return file.data[position : position + size]

    def _on_write(self, file, body):
        position, size = struct.unpack_from("8xQI", body)
        file.write(position, body[40:])
        return struct.pack("I4x", size)

    def _on_fsync(self, node, _body):
        node.sync()
        return b""

    _on_fsyncdir = _on_fsync

    def _on_opendir(self, directory, _body):
        listing = list(directory.names.items())
        self._listings[id(listing)] = listing
        return struct.pack("Q8x", id(listing))

    def _on_readdir(self, _directory, body):
        handle, start, size = struct.unpack_from("QQI", body)
        entries = b""
        for following, (name, node) in enumerate(self._listings[handle][start:], start + 1):
            entry = struct.pack("QQII", node.id, following, len(name), node.mode >> 12) + name
            entry += bytes(-len(entry) % 8)
            if len(entries) + len(entry) > size:
                break
            entries += entry
        return entries

    def _on_releasedir(self, _directory, body):
        del self._listings[struct.unpack_from("Q", body)[0]]
        return b""

    def _add(self, directory, name, node):
        directory.disk.change_names({(directory, name): node})
        return self._entry(node, CACHE_SECONDS)

    def _entry(self, node, seconds):
        self._nodes[node.id] = node
        self._lookups[node.id] += 1
        return struct.pack("4Q8x", node.id, 0, seconds, CACHE_SECONDS) + attributes(node)

    def _forget(self, node_id, count):
        self._lookups[node_id] -= count
        if self._lookups[node_id] == 0:
            del self._lookups[node_id], self._nodes[node_id]


def attributes(node):
    """All times are zero, the owner is root, and there is one link."""
    size = len(node.data) if isinstance(node, File) else 0
    return struct.pack("3Q36xII12xI4x", node.id, size, (size + 511) // 512, node.mode, 1, BLOCK)


def child(directory, name):
    if name not in directory.names:
        raise OSError(errno.ENOENT, "no such name")
    return directory.names[name]


def check_removable(node):
    if isinstance(node, Directory) and node.names:
        raise OSError(errno.ENOTEMPTY, "not empty")
