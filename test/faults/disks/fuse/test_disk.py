"""The states that a power cut can leave."""

import random
import unittest

from disk import SECTOR, Directory, Disk, File

A, B, ZEROS = b"a" * SECTOR, b"b" * SECTOR, bytes(SECTOR)


def outcomes(act):
    """What the synced file "f" with the content "old" can contain after `act` and a power cut."""
    found, draws = set(), random.Random(1)
    for _ in range(200):
        disk = Disk()
        file = create(disk.root, "f", b"old")
        file.sync()
        disk.root.sync()
        act(disk.root, file)
        disk.cut(lambda: draws.random() < 0.5)
        found.add(bytes(disk.root.names["f"].data) if "f" in disk.root.names else None)
    return found


def create(directory, name, data):
    file = File(directory.disk, 0)
    directory.disk.change_names({(directory, name): file})
    file.write(0, data)
    return file


def replace(sync_file, sync_directory, elsewhere=False):
    def act(root, _):
        source = Directory(root.disk) if elsewhere else root
        file = create(source, "tmp", b"new")
        if sync_file:
            file.sync()
        root.disk.change_names({(source, "tmp"): None, (root, "f"): file})
        if sync_directory:
            root.sync()

    return act


class PowerCut(unittest.TestCase):
    def test_sectors_are_lost_in_any_order(self):
        found = outcomes(lambda _, file: (file.truncate(0), file.sync(), file.write(0, A + B)))
        self.assertEqual(found, {b"", A, A + B, A + ZEROS, ZEROS + B, ZEROS + ZEROS})

    def test_an_append_does_not_harm_synced_bytes(self):
        self.assertEqual(outcomes(lambda _, file: file.write(3, b"x")), {b"old", b"oldx", b"old\0"})

    def test_a_truncation_can_be_lost(self):
        self.assertEqual(outcomes(lambda _, file: file.truncate(1)), {b"old", b"o"})

    def test_a_removed_file_can_come_back(self):
        found = outcomes(lambda root, _: root.disk.change_names({(root, "f"): None}))
        self.assertEqual(found, {b"old", None})

    def test_a_replacement_needs_both_syncs(self):
        self.assertEqual(outcomes(replace(True, True)), {b"new"})
        self.assertEqual(outcomes(replace(True, True, elsewhere=True)), {b"new"})
        self.assertEqual(outcomes(replace(True, False)), {b"old", b"new"})
        self.assertEqual(outcomes(replace(False, True)), {b"", b"\0\0\0", b"new"})

    def test_a_second_sync_does_not_make_up_for_a_failed_one(self):
        found = outcomes(lambda _, file: (file.write(3, b"x"), file.fail_sync(), file.sync()))
        self.assertEqual(found, {b"old\0"})

    def test_data_that_a_failed_sync_has_dropped_is_found(self):
        root = Disk().root
        create(root, b"synced", A).sync()
        create(root, b"unsynced", A)
        create(root, b"failed", A).fail_sync()
        self.assertEqual(list(root.with_dropped_data("")), ["/failed"])


if __name__ == "__main__":
    unittest.main()
