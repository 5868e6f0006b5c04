/** Which nodes' data the faults have destroyed. The checkers expect nothing of that data. */
import { utf8Decode } from '@relevo/base/bytes';
import { defined } from '@relevo/base/assert';
import type { ReplicaOnDisk } from './replica-checker.ts';

export class Damage {
  /** The damaged nodes that run on an older copy of their disk. */
  readonly olderCopies: Set<number> = new Set();
  readonly #nodes: number[] = [];
  readonly #nodesMax: number;
  readonly #injured: Set<number>;

  /** `injured` is kept up to date: the nodes whose files may be damaged. */
  constructor(injured: Set<number>, nodesMax: number) {
    this.#injured = injured;
    this.#nodesMax = nodesMax;
  }

  has(id: number): boolean {
    return this.#nodes.includes(id);
  }

  /** The node that a fault may damage: `wanted`, unless enough others are damaged. */
  target(wanted: number): number {
    if (this.has(wanted) || this.#nodes.length < this.#nodesMax) return wanted;
    return defined(this.#nodes[wanted % this.#nodesMax], 'a damaged node');
  }

  add(id: number): void {
    if (!this.has(id)) this.#nodes.push(id);
  }

  injured(id: number): void {
    this.add(id);
    this.#injured.add(id);
  }

  wiped(id: number): void {
    this.add(id);
    this.olderCopies.delete(id);
  }

  /** A wiped broker is checked again once it is registered with its new directory. */
  excuses({ broker, disk, dataDir }: ReplicaOnDisk, registeredDirectory: string): boolean {
    if (!this.has(broker)) return false;
    const file = disk.lookup(`${dataDir}/meta.properties`);
    if (this.#injured.has(broker) || file?.kind !== 'file') return true;
    return !utf8Decode(file.visible.view()).includes(registeredDirectory);
  }
}
