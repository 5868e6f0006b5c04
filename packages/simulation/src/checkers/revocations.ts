/**
 * Checks A1 to A3 against a model of what the operator has asked for. The operator makes one change at a time, and
 * version N is the state after N changes. Each request and record is stamped with the version that has taken effect
 * when it is made. It may be served only if that version or a later one allows it.
 */
import { defined } from '@relevo/base/assert';
import type { ClusterImage } from '@relevo/controller/image';

export const ROLE = 'staff';
export const TASKS = ['produce', 'consume', 'group'] as const;
export type Task = (typeof TASKS)[number];

export interface Account {
  readonly username: string;
  readonly password: string;
}

/** One access rule of a user or role: a role membership, a password, or an allowed or denied task. */
export type Fact = `${string} ${'member' | `password ${string}` | `${'allow' | 'deny'} ${Task}`}`;

interface Version {
  readonly facts: ReadonlySet<Fact>;
  committedMs?: number;
}

export class Revocations {
  readonly #boundMs: number;
  readonly #versions: Version[] = [{ facts: new Set(), committedMs: -Infinity }];
  /** The newest version of the access rules that each node has applied. It must not fall behind that. */
  readonly #known = new Map<number, number>();
  /** Brokers that were fenced at some time during the current change. */
  readonly #excused = new Set<number>();

  /** `boundMs` after its commit, an access change must hold even on nodes that have not received it. */
  constructor(boundMs: number) {
    this.#boundMs = boundMs;
  }

  get latest(): number {
    return this.#versions.length - 1;
  }

  get facts(): ReadonlySet<Fact> {
    return defined(this.#versions.at(-1), 'a version').facts;
  }

  /** Adds a version with these facts. Call it before the operator sends the change. */
  begin(facts: Iterable<Fact>, newest: ClusterImage): void {
    this.#versions.push({ facts: new Set(facts) });
    this.#excused.clear();
    this.#excuse(newest);
  }

  /** Checks that all live brokers have the latest change. Call it when the operator's call has succeeded. */
  *answered({ brokers }: ClusterImage): Generator<string> {
    for (const id of brokers.keys()) {
      if (!this.#excused.has(id) && (this.#known.get(id) ?? 0) < this.latest)
        yield `A2: change ${this.latest} has succeeded, but the live broker ${id} lacks it`;
    }
  }

  /** Records which version of the access rules a node has. Call it with each image of each node. */
  applied(id: number, image: ClusterImage, nowMs: number): void {
    const version = new Set(image.appliedChanges).size;
    this.#known.set(id, Math.max(version, this.#known.get(id) ?? 0));
    defined(this.#versions[version], 'A3: a call makes one change').committedMs ??= nowMs;
    this.#excuse(image);
  }

  /** The newest version in effect on all running nodes. Stopped nodes must learn it before they serve again. */
  effective(running: readonly number[], nowMs: number): number {
    const committedBy = (ms: number): number =>
      this.#versions.findLastIndex(({ committedMs = Infinity }) => committedMs <= ms);
    const known = Math.min(committedBy(nowMs), ...running.map((id) => this.#known.get(id) ?? 0));
    return Math.max(known, committedBy(nowMs - this.#boundMs));
  }

  /** Whether the access rules of version `stamp`, or of a later one, allow the account these tasks. */
  allows({ username: user, password }: Account, tasks: readonly Task[], stamp: number): boolean {
    return this.#versions.slice(stamp).some(({ facts }) => {
      const names = facts.has(`${user} member`) ? [user, ROLE] : [user];
      const says = (rule: 'allow' | 'deny', task: Task): boolean =>
        names.some((name) => facts.has(`${name} ${rule} ${task}`));
      return (
        facts.has(`${user} password ${password}`) &&
        tasks.every((task) => says('allow', task) && !says('deny', task))
      );
    });
  }

  #excuse({ brokers }: ClusterImage): void {
    for (const { id, fenced } of brokers.values()) if (fenced) this.#excused.add(id);
  }
}
