import type { Partition } from './partition.ts';

/** The replicas on this broker, by topic id and partition number. Looked up for every message. */
export class LocalReplicaRegistry {
  readonly #byTopic = new Map<string, (Partition | undefined)[]>();
  readonly #all = new Set<Partition>();
  readonly #active = new Set<Partition>();
  readonly #inactive = new Set<Partition>();
  /** The replicas that have become idle or were removed since the last `takeChanged`. */
  readonly #deactivated = new Set<Partition>();

  get size(): number {
    return this.#all.size;
  }

  /** All replicas on this broker, in insertion order. */
  values(): Iterable<Partition> {
    return this.#all;
  }

  /** The replicas that are not idle, and so need periodic checks such as for timeouts; see `idle-replica-suspender.ts`. */
  active(): ReadonlySet<Partition> {
    return this.#active;
  }

  /** The idle replicas that background work such as retention still visits, the longest idle first. */
  inactive(): ReadonlySet<Partition> {
    return this.#inactive;
  }

  /** All replicas except those that are suspended because they have long been idle. */
  awake(): Partition[] {
    return [...this.#active, ...this.#inactive];
  }

  /** The replicas that may have changed since the last call, including removed ones. */
  takeChanged(): Partition[] {
    const changed = [...this.#deactivated, ...this.#active];
    this.#deactivated.clear();
    return changed;
  }

  activityChanged(partition: Partition): void {
    const activity = this.#all.has(partition) ? partition.activity : 'quiet';
    this.#inactive.delete(partition);
    if (activity === 'active') this.#active.add(partition);
    else {
      this.#active.delete(partition);
      this.#deactivated.add(partition);
      if (activity === 'resting') this.#inactive.add(partition);
    }
  }

  find(topicId: string, partition: number): Partition | undefined {
    return this.#byTopic.get(topicId)?.[partition];
  }

  hasTopic(topicId: string): boolean {
    return this.#byTopic.has(topicId);
  }

  add(partition: Partition): void {
    const ofTopic = this.#byTopic.getOrInsert(partition.topicId, []);
    ofTopic[partition.number] = partition;
    this.#all.add(partition);
  }

  remove(partition: Partition): void {
    const ofTopic = this.#byTopic.get(partition.topicId);
    if (ofTopic?.[partition.number] !== partition) return;
    ofTopic[partition.number] = undefined;
    this.#all.delete(partition);
    this.activityChanged(partition);
    while (ofTopic.length > 0 && ofTopic.at(-1) === undefined) ofTopic.pop();
    if (ofTopic.length === 0) this.#byTopic.delete(partition.topicId);
  }
}
