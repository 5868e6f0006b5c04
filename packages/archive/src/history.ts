/**
 * The entries by which a cluster shows that it writes to its folder. All that they say is in their
 * keys, so one listing reads them:
 *
 *     GENERATION/history/CLAIM-SERIAL-TENURE-DISPUTED
 *
 * The key has no `-ROUND-RANDOM` suffix, so no version's garbage collection takes it for garbage.
 */
import type { ArchiveObjectStoreClient } from './archive-object-store-client.ts';

/** The claim of a cluster whose folder no operator has had to decide about. */
export const FIRST_CLAIM = 1;

export interface HistoryEntry {
  /** Rises each time that an operator says who keeps the folder. The highest claim keeps it. */
  readonly claim: number;
  readonly serial: number;
  /** The id of the writer's tenure: the time in which one controller process was in charge. */
  readonly tenure: string;
  /** Whether the writer knew of another history. */
  readonly isDisputed: boolean;
}

const NAME = /^(\d+)-(\d+)-([\da-f]{16})-([01])$/;

const historyFolder = (generation: string): string => `${generation}/history/`;

export const historyEntryKey = (generation: string, entry: HistoryEntry): string =>
  `${historyFolder(generation)}${entry.claim}-${entry.serial}-${entry.tenure}-${Number(entry.isDisputed)}`;

/** Lists the entries of a folder, with the highest claim and serial last. */
export async function listHistory(
  objects: ArchiveObjectStoreClient,
  generation: string,
): Promise<HistoryEntry[]> {
  const entries = (await objects.names(historyFolder(generation))).flatMap((name) => {
    const [, claim, serial, tenure, flag] = NAME.exec(name) ?? [];
    if (tenure === undefined) return [];
    return { claim: Number(claim), serial: Number(serial), tenure, isDisputed: flag === '1' };
  });
  return entries.sort((a, b) => a.claim - b.claim || a.serial - b.serial);
}

export const highestClaim = (entries: readonly HistoryEntry[]): number =>
  entries.at(-1)?.claim ?? FIRST_CLAIM;

/** Whether two histories have met, and no operator has chosen between them. */
export const isFolderDisputed = (entries: readonly HistoryEntry[]): boolean =>
  entries.some(({ claim, isDisputed }) => isDisputed && claim === highestClaim(entries));

/** Whether a point with this claim may be from another cluster than the one that keeps its folder. */
export const isClaimInDoubt = (entries: readonly HistoryEntry[], claim: number): boolean =>
  Math.max(claim, FIRST_CLAIM) < highestClaim(entries) || isFolderDisputed(entries);
