/**
 * The settings of a node name the addresses of the founding voters, and usually win over the log: if all voters
 * change their addresses at once, they must reach each other before they can update it. But when one machine is
 * replaced, nobody edits the settings of the others. So the log says which addresses a member has left. Only those
 * are redirected: a copy of the cluster, whose settings name other addresses, is never led to its original.
 */

/** Says that the controller `id` has left its `former` addresses for `address`. */
export interface Relocation {
  readonly id: number;
  readonly address: string;
  /** The oldest is first. */
  readonly former: readonly string[];
  /** How often this controller has relocated. Of two relocations, the one with the higher count is the newer. */
  readonly count: number;
}

const RELOCATIONS_MAX = 100;
const FORMER_MAX = 16;

/** Returns where the controller `id` is now, given an address that it has or had. */
export function relocated(relocations: readonly Relocation[], id: number, address: string): string {
  const found = relocations.find((one) => one.id === id);
  return found?.former.includes(address) === true ? found.address : address;
}

/** Keeps the newest relocation of each controller, and of two with one count the earlier in the list. */
export const newestRelocations = (all: readonly Relocation[]): Relocation[] =>
  [...Map.groupBy(all, ({ id }) => id).values()]
    .map((some) => some.reduce((one, other) => (other.count > one.count ? other : one)))
    .slice(-RELOCATIONS_MAX);

/** Notes that a controller is at `address`, and at none of the `others`. Changes nothing if that is no news. */
export function withRelocation(
  relocations: readonly Relocation[],
  { id, address }: Pick<Relocation, 'id' | 'address'>,
  others: readonly string[],
): readonly Relocation[] {
  const before = relocations.find((one) => one.id === id);
  const all = before === undefined ? others : [...before.former, before.address, ...others];
  if (all.every((one) => relocated(relocations, id, one) === address)) return relocations;
  const left = [...new Set(all)].filter((one) => one !== address);
  // The oldest address always stays, because settings most likely name it.
  const former = left.toSpliced(1, Math.max(0, left.length - FORMER_MAX));
  const next = { id, address, former, count: (before?.count ?? 0) + 1 };
  return newestRelocations([...relocations.filter((one) => one !== before), next]);
}
