/** Which node's data the faults have destroyed. The checkers expect nothing of that data. */
import { utf8Decode } from '@relevo/base/bytes';
import type { ReplicaOnDisk } from '../../replica-checker.ts';

export class Damage {
  /** The only node that faults may damage. Undefined: none was damaged yet. */
  node: number | undefined;
  /** The damaged node runs on an older copy of its disk. */
  isOlderCopy = false;
  readonly #injured: Set<number>;

  /** `injured` is kept up to date: the nodes whose files may be damaged. */
  constructor(injured: Set<number>) {
    this.#injured = injured;
  }

  injured(id: number): void {
    this.node = id;
    this.#injured.add(id);
  }

  wiped(id: number): void {
    this.node = id;
    this.isOlderCopy = false;
  }

  /** A wiped broker is checked again once it is registered with its new directory. */
  excuses({ broker, disk, dataDir }: ReplicaOnDisk, registeredDirectory: string): boolean {
    if (broker !== this.node) return false;
    const file = disk.lookup(`${dataDir}/meta.properties`);
    if (this.#injured.has(broker) || file?.kind !== 'file') return true;
    return !utf8Decode(file.visible.view()).includes(registeredDirectory);
  }
}
