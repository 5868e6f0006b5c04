- name: backup-lacks-tombstones
  why: The backup of a compacted log goes on although a tombstone was removed before its upload.
  edits:
    - file: replicas/src/archive/uploader.ts
      right: |-
        return Math.max(tombstonesRemovedBelow, markersRemovedBelow);
      wrong: |-
        return 0;
        return Math.max(tombstonesRemovedBelow, markersRemovedBelow);
  caughtBy: { scenario: drills, profile: removed-tombstone, seed: 1 }
  says: wrong-upload

- name: compaction-passes-point
  why: Compaction removes values that a restore point has yet to upload.
  edits:
    - file: replicas/src/archive/broker-tiered-storage-manager.ts
      right: |-
        const uploadsTo = this.#find(partition)?.uploader.uploadsTo ?? Infinity;
      wrong: |-
        return Infinity;
        const uploadsTo = this.#find(partition)?.uploader.uploadsTo ?? Infinity;
  caughtBy: { scenario: drills, profile: slow-point, seed: 1 }
  says: wrong-upload

- name: objects-unchecked
  why: Parts of objects are used without a check of their CRC.
  edits:
    - file: archive/src/archive-object-store-client.ts
      right: |-
        if (this.crc32c(bytes) === crc) return bytes;
      wrong: |-
        return bytes;
  caughtBy: { scenario: drills, profile: damaged-range, seed: 1 }
  says: B1

- name: old-leader-commits-upload
  why: The controller accepts a pointer without a check of its version and leader epoch.
  edits:
    - file: controller/src/archive/archive-commands.ts
      right: |-
        if (generation !== image.archive?.generation || round < image.archive.round - 1) return false;
      wrong: |-
        if (generation !== image.archive?.generation || round < image.archive.round - 1) return false;
        return true;
  caughtBy: { scenario: drills, profile: late-pointer, seed: 1 }
  says: B1

- name: pins-ignored
  why: Garbage collection deletes objects that a restored cluster uses.
  edits:
    - file: archive/src/garbage-collection.ts
      right: |-
        for (const [key, head] of pins) {
      wrong: |-
        for (const [key, head] of []) {
  caughtBy: { scenario: swarm, profile: archive, seed: 1 }
  says: B3

- name: points-keep-nothing
  why: Garbage collection deletes objects that only restore points refer to.
  edits:
    - file: archive/src/garbage-collection.ts
      right: |-
        for (const extent of points) await reachable.addPointAt(extent, isErased);
      wrong: |-
        for (const extent of []) await reachable.addPointAt(extent, isErased);
  caughtBy: { scenario: swarm, profile: archive, seed: 1 }
  says: B3

- name: short-log-wins
  why: An unclean leader writes at offsets that are in the store.
  edits:
    - file: replicas/src/archive/replica-log-archive-restorer.ts
      right: |-
        const lacksUploads = (partition: Partition): boolean =>
          partition.pointer.isTiered && !isLogConsistentWithArchive(partition, partition.pointer);
      wrong: |-
        const lacksUploads = (partition: Partition): boolean => false;
  caughtBy: { scenario: drills, profile: short-unclean-leader, seed: 1 }
  says: P6|P4|P1

- name: uploads-pass-stable-offset
  why: Ranges contain transactions whose outcome is not known yet.
  edits:
    - file: replicas/src/archive/broker-tiered-storage-manager.ts
      right: |-
        const stableEndOf = (partition: Partition): number => partition.lastStableOffset;
      wrong: |-
        const stableEndOf = (partition: Partition): number => partition.highWatermark;
  caughtBy: { scenario: swarm, profile: archive, seed: 13 }
  says: B1|B2|G1a

- name: watermarks-not-held
  why: The high watermarks of a restore point are from different moments.
  edits:
    - file: replicas/src/high-watermark-pauses.ts
      right: |-
        return this.#timeouts.size > 0;
      wrong: |-
        return false;
  caughtBy: { scenario: drills, profile: busy-points, seed: 1 }
  says: B2

- name: young-objects-collected
  why: Garbage collection deletes objects whose upload may still be committed.
  edits:
    - file: archive/src/garbage-collection.ts
      right: |-
        const limit = this.#roots.round - 1;
      wrong: |-
        const limit = this.#roots.round + 1;
  caughtBy: { scenario: swarm, profile: archive, seed: 6 }
  says: B3

- name: copy-owns-folder
  why: A cluster deletes in its folder although a copy of its disks has written there.
  edits:
    - file: node/src/archive/folder-history.ts
      right: |-
        const tenure = tenures.at(-1)?.id;
      wrong: |-
        const tenure = tenures.at(-1)?.id;
        verdict = { state: 'proven', dispute: '' };
  caughtBy: { scenario: forks, profile: copy, seed: 1 }
  says: 'B4: (a point|the point|original reads)'

- name: predecessor-taken-for-copy
  why: A new controller takes the entries of the one before it for those of a copy.
  edits:
    - file: node/src/archive/disputes.ts
      right: |-
        const tenure = tenures.find(({ id }) => id === entry.tenure);
      wrong: |-
        const tenure = tenures.slice(-1).find(({ id }) => id === entry.tenure);
  caughtBy: { scenario: forks, profile: no-fork, seed: 1 }
  says: 'B4: a false alarm'
