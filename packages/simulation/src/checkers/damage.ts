/** Which nodes' data the faults have destroyed. The checkers expect nothing of that data. */
import { defined } from '@relevo/base/assert';
import { utf8Decode } from '@relevo/base/bytes';
import type { ReplicaOnDisk } from './replica-checker.ts';

export class NodeDiskDamageTracker {
  /** The damaged nodes that run on an older copy of their disk. */
  readonly olderCopies: Set<number> = new Set();
  /** The ids of nodes whose files may be corrupt, as opposed to nodes that were wiped or only got I/O errors. */
  readonly corruptedNodes: Set<number> = new Set();
  readonly #nodes: number[] = [];

  has(id: number): boolean {
    return this.#nodes.includes(id);
  }

  /** Picks the node to damage: `wanted`, or an already damaged one if `nodesMax` nodes are damaged. */
  pickNode(wanted: number, nodesMax = 1): number {
    if (this.has(wanted) || this.#nodes.length < nodesMax) return wanted;
    return defined(this.#nodes[wanted % nodesMax], 'a damaged node');
  }

  add(id: number): void {
    if (!this.has(id)) this.#nodes.push(id);
  }

  markCorrupted(id: number): void {
    this.add(id);
    this.corruptedNodes.add(id);
  }

  wiped(id: number): void {
    this.add(id);
    this.olderCopies.delete(id);
  }

  /** Whether the checks skip a replica because its disk was damaged, or was wiped and is not registered again yet. */
  isExempt({ broker, disk, dataDir }: ReplicaOnDisk, registeredDirectory: string): boolean {
    if (!this.has(broker)) return false;
    const file = disk.lookup(`${dataDir}/meta.properties`);
    if (this.corruptedNodes.has(broker) || file?.kind !== 'file') return true;
    return !utf8Decode(file.visible.view()).includes(registeredDirectory);
  }
}
