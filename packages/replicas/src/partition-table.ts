import type { Partition } from './partition.ts';

/** The replicas on this broker, by topic id and partition number. Looked up for every message. */
export class PartitionTable {
  readonly #byTopic = new Map<string, (Partition | undefined)[]>();
  readonly #all = new Set<Partition>();
  readonly #awake = new Set<Partition>();
  /** The replicas that have fallen quiet or were removed since the last `takeChanged`. */
  readonly #left = new Set<Partition>();

  get size(): number {
    return this.#all.size;
  }

  /** All replicas on this broker, in insertion order. */
  values(): Iterable<Partition> {
    return this.#all;
  }

  /** The replicas that periodic loops visit: those that are open or have failed, and are not quiet. */
  awake(): ReadonlySet<Partition> {
    return this.#awake;
  }

  /** The replicas that may have changed since the last call, including removed ones. */
  takeChanged(): Partition[] {
    const changed = [...this.#left, ...this.#awake];
    this.#left.clear();
    return changed;
  }

  woke(partition: Partition): void {
    if (!this.#all.has(partition)) return;
    this.#awake.add(partition);
    this.#left.delete(partition);
  }

  fellQuiet(partition: Partition): void {
    this.#awake.delete(partition);
    this.#left.add(partition);
  }

  find(topicId: string, partition: number): Partition | undefined {
    return this.#byTopic.get(topicId)?.[partition];
  }

  hasTopic(topicId: string): boolean {
    return this.#byTopic.has(topicId);
  }

  add(partition: Partition): void {
    let ofTopic = this.#byTopic.get(partition.topicId);
    if (ofTopic === undefined) this.#byTopic.set(partition.topicId, (ofTopic = []));
    ofTopic[partition.number] = partition;
    this.#all.add(partition);
  }

  remove(partition: Partition): void {
    const ofTopic = this.#byTopic.get(partition.topicId);
    if (ofTopic?.[partition.number] !== partition) return;
    ofTopic[partition.number] = undefined;
    this.#all.delete(partition);
    this.fellQuiet(partition);
    if (ofTopic.every((other) => other === undefined)) this.#byTopic.delete(partition.topicId);
  }
}
