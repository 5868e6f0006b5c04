/**
 * Tells whose a replication slot is. PostgreSQL does not know, and the same file names the same slot
 * from any cluster, so a slot is a pipeline's own only if its positions record it.
 */
import { FatalError } from '../../errors.ts';
import { databaseId } from './catalog.ts';
import type { Table } from './catalog.ts';
import { parseLsn } from './pgoutput.ts';
import { NO_LSN } from './positions.ts';
import type { PostgresPosition } from './positions.ts';
import type { PostgresSession } from './session.ts';
import { describeSlot } from './slot.ts';
import type { ReplicationSlot } from './slot.ts';

/** Returns the name of the pipeline's own slot in this database, if `log`, its position in the WAL, records one. */
export async function recordedReplicationSlot(
  session: PostgresSession,
  configured: string,
  log: PostgresPosition | undefined,
): Promise<string | undefined> {
  if (log === undefined) return undefined;
  if (log.slot !== undefined)
    return log.slot.database === (await databaseId(session)) ? log.slot.name : undefined;
  // A position of an older release names no slot, so go by whether it could be read from this one.
  const slot = await describeSlot(session, configured);
  return slot === undefined || log.lsn === NO_LSN || fits(log, slot) ? configured : undefined;
}

/** Throws if the pipeline would read a slot that is not its own, or leave its own behind. */
export async function requireOwnReplicationSlot(
  session: PostgresSession,
  name: string,
  log: PostgresPosition | undefined,
): Promise<void> {
  const recorded = log?.slot?.name ?? name;
  if (recorded !== name)
    throw new FatalError(
      `its positions were taken in the slot ${recorded}, not in ${name}. To go on, set "slot: ${recorded}". To drop that slot and start again, run "relevo connect reset FILE"`,
    );
  // An upgrade of PostgreSQL can give the database a new id. The slot then still fits the position.
  const slot = await describeSlot(session, name);
  if (slot === undefined || (await recordedReplicationSlot(session, name, log)) === name) return;
  if (log === undefined || (log.slot !== undefined && !fits(log, slot)))
    throw replicationSlotNotOwnedError(name);
}

/** Whether the slot has the changes from this position on. */
const fits = ({ lsn }: PostgresPosition, { confirmed, logEnd }: ReplicationSlot): boolean =>
  parseLsn(confirmed ?? NO_LSN) <= parseLsn(lsn) && parseLsn(lsn) <= parseLsn(logEnd);

/** Whether the slot has passed the pipeline's position. A source confirms only what it has stored, so another has read on. */
export const isReadElsewhere = (
  { confirmed }: ReplicationSlot,
  log: PostgresPosition | undefined,
): boolean =>
  log !== undefined && log.lsn !== NO_LSN && parseLsn(confirmed ?? NO_LSN) > parseLsn(log.lsn);

export const replicationSlotNotOwnedError = (slot: string): FatalError =>
  new FatalError(
    `the slot ${slot} exists, but this pipeline has not created it from this cluster, or was not the last to read it. It may belong to a pipeline of another cluster, which would lose changes without it. Check the cluster and "url", or choose another name with "slot". If no pipeline needs the slot, run "relevo connect reset FILE --drop-unrecorded"`,
  );

/** Warns of idle slots that were made for the same tables, as a renamed pipeline leaves one behind. */
export async function idleSlotWarnings(
  session: PostgresSession,
  own: string,
  tables: readonly Table[],
): Promise<string[]> {
  const slots = await session.query<{ name: string; retained: string | null }>(
    `SELECT slot_name AS name, pg_size_pretty(pg_current_wal_lsn() - restart_lsn) AS retained
     FROM pg_replication_slots JOIN pg_publication p ON pubname = slot_name,
       LATERAL (SELECT ARRAY(SELECT prrelid FROM pg_publication_rel WHERE prpubid = p.oid) AS tables) published
     WHERE database = current_database() AND NOT active AND slot_name <> $1 AND (tables && $2::oid[] OR tables = $2::oid[])
     ORDER BY 1`,
    own,
    tables.map(({ oid }) => oid),
  );
  return slots.map(
    ({ name, retained }) =>
      `the slot ${name} is for the same tables, is not being read, and keeps ${retained ?? 'none'} of the log, which grows until it is read or dropped. If this pipeline was renamed, make a copy of its file with the old "name" and "slot", and run "relevo connect reset COPY". Leave the slot if its pipeline is only stopped`,
  );
}
