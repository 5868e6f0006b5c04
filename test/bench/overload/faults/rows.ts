/** The faults that the benchmark gives to one of three brokers. */

/** The broker leads none of the canaries' partitions, or all. As the active controller, it leads one in three. */
export type Role = 'follower' | 'leader' | 'controller';

export interface Fault {
  readonly syncMs?: number;
  /** Delays each write, open and rename. */
  readonly writeMs?: number;
  /** Delays each direction between this broker and the others. Clients still reach it at once. */
  readonly linkMs?: number;
  readonly pauses?: { readonly forMs: number; readonly everyMs: number };
}

export interface FaultRow extends Fault {
  readonly name: string;
  readonly role: Role;
}

const ROLES = ['follower', 'leader', 'controller'] as const;

/** Each fault has the roles that run by default. */
const FAULTS: Record<string, [Fault, readonly Role[]]> = {
  'sync-50': [{ syncMs: 50 }, ROLES],
  'sync-400': [{ syncMs: 400 }, ROLES],
  'sync-5000': [{ syncMs: 5000 }, ROLES],
  'link-100': [{ linkMs: 100 }, ROLES],
  'link-cut': [{ linkMs: 60_000 }, ['leader']],
  'write-500': [{ writeMs: 500 }, ['leader']],
  'write-5000': [{ writeMs: 5000 }, ['leader']],
  pauses: [{ pauses: { forMs: 2500, everyMs: 7500 } }, ['leader']],
};

const rowsOf = (name: string, roles = FAULTS[name][1]): FaultRow[] =>
  roles.map((role) => ({ ...FAULTS[name][0], name, role }));

/** By the names for `--only`: `faults`, one such as `sync-400`, or one such as `sync-400-leader`. */
export const FAULT_ROWS: Record<string, FaultRow[]> = Object.fromEntries([
  ['faults', Object.keys(FAULTS).flatMap((name) => rowsOf(name))],
  ...Object.keys(FAULTS).flatMap((name) => [
    [name, rowsOf(name)],
    ...ROLES.map((role) => [`${name}-${role}`, rowsOf(name, [role])]),
  ]),
]);

export const faultRowsOf = ({ only, quick }: { only?: string; quick: boolean }): FaultRow[] =>
  (only ?? (quick ? 'write-5000' : 'faults')).split(',').flatMap((name) => FAULT_ROWS[name] ?? []);
