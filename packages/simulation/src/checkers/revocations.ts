/**
 * Checks that revoked access really ends (invariants A1 to A3). Each change of the access rules
 * gets the next version number. Each request or record is tagged with the version in effect when it
 * is sent. A broker may serve it only if that version of the rules, or a later one, allows it.
 */
import { defined } from '@relevo/base/assert';
import type { ClusterImage } from '@relevo/controller/image';

export const REVOCATION_TEST_ROLE = 'staff';
export const PERMISSIONED_CLIENT_ACTIONS = ['produce', 'consume', 'group'] as const;
export type PermissionedClientAction = (typeof PERMISSIONED_CLIENT_ACTIONS)[number];

export interface SimulatedUserAccount {
  readonly username: string;
  readonly password: string;
}

/** One access rule of a user or role: a role membership, a password, or an allowed or denied task. */
export type SimulatedAccessFact =
  `${string} ${'member' | `password ${string}` | `${'allow' | 'deny'} ${PermissionedClientAction}`}`;

interface Version {
  readonly facts: ReadonlySet<SimulatedAccessFact>;
  committedMs?: number;
}

export class AccessRevocationChecker {
  readonly #boundMs: number;
  readonly #versions: Version[] = [{ facts: new Set(), committedMs: -Infinity }];
  /** For each node, the newest version of the access rules that it has ever applied. */
  readonly #known = new Map<number, number>();
  /** The brokers that need not have the current change of the access rules yet, since they were fenced during it. */
  readonly #excused = new Set<number>();

  /** `boundMs` is how long a node may keep granting revoked access if it has not heard of the revocation. */
  constructor(boundMs: number) {
    this.#boundMs = boundMs;
  }

  get latest(): number {
    return this.#versions.length - 1;
  }

  get facts(): ReadonlySet<SimulatedAccessFact> {
    return defined(this.#versions.at(-1), 'a version').facts;
  }

  /** Records the next version of the access rules, given as `facts`. Call it before the change is sent. */
  begin(facts: Iterable<SimulatedAccessFact>, newest: ClusterImage): void {
    this.#versions.push({ facts: new Set(facts) });
    this.#excused.clear();
    this.#exemptFencedBrokers(newest);
  }

  /** After a change of the access rules has succeeded, reports each unfenced broker that has not applied it. */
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
    this.#exemptFencedBrokers(image);
  }

  /** The newest version in effect on all running nodes. Stopped nodes must learn it before they serve again. */
  effective(running: readonly number[], nowMs: number): number {
    const committedBy = (ms: number): number =>
      this.#versions.findLastIndex(({ committedMs = Infinity }) => committedMs <= ms);
    const known = Math.min(committedBy(nowMs), ...running.map((id) => this.#known.get(id) ?? 0));
    return Math.max(known, committedBy(nowMs - this.#boundMs));
  }

  /** Whether the access rules of version `stamp`, or of a later one, allow the account these tasks. */
  allows(
    { username: user, password }: SimulatedUserAccount,
    tasks: readonly PermissionedClientAction[],
    stamp: number,
  ): boolean {
    return this.#versions.slice(stamp).some(({ facts }) => {
      const names = facts.has(`${user} member`) ? [user, REVOCATION_TEST_ROLE] : [user];
      const says = (rule: 'allow' | 'deny', task: PermissionedClientAction): boolean =>
        names.some((name) => facts.has(`${name} ${rule} ${task}`));
      return (
        facts.has(`${user} password ${password}`) &&
        tasks.every((task) => says('allow', task) && !says('deny', task))
      );
    });
  }

  #exemptFencedBrokers({ brokers }: ClusterImage): void {
    for (const { id, fenced } of brokers.values()) if (fenced) this.#excused.add(id);
  }
}
