/**
 * Keeps the schema ids that this cluster hands out apart from those of a mirror's source. Copied
 * records name the source's ids, so they must never mean another schema here, even if the source's
 * schemas are not copied.
 */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { SCHEMA_ID_MAX } from '@relevo/controller/schemas/schema-commands';

/** Schema ids that this cluster assigns are at least this far from those of the source. */
export const SCHEMA_ID_GAP = 1_000_000;
const GAPS_MAX = 64;
/** Two clusters that mirror each other leapfrog at each new schema, so their later jumps are short. */
const LATER_GAPS_MAX = 4;

export interface SourceSchemaIds {
  /** The highest id that the source is known to use. */
  readonly highestId: number;
  /** The id after which the source hands out its next one. Only Relevo tells it. */
  readonly lastId?: number;
}

/**
 * Returns the id up to which this cluster must skip, or undefined if `ownLastId` is far enough from
 * the source's ids. The distance is random, because other clusters make such jumps too.
 */
export function schemaIdToSkipTo(
  ownLastId: number,
  { highestId, lastId }: SourceSchemaIds,
  random: InjectableIoPorts['random'],
): number | undefined {
  const isNear = lastId !== undefined && Math.abs(ownLastId - lastId) < SCHEMA_ID_GAP;
  if (ownLastId === SCHEMA_ID_MAX || (ownLastId >= highestId + SCHEMA_ID_GAP && !isNear))
    return undefined;
  const gaps = lastId === undefined || ownLastId < SCHEMA_ID_GAP ? GAPS_MAX : LATER_GAPS_MAX;
  const taken = Math.ceil(Math.max(highestId, lastId ?? 0) / SCHEMA_ID_GAP);
  return Math.min(SCHEMA_ID_MAX, SCHEMA_ID_GAP * (taken + 2 + Math.floor(random.float() * gaps)));
}
