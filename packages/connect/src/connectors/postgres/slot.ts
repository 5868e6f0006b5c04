/** Manages the replication slot, which makes PostgreSQL retain its WAL until Relevo has committed the changes. */
import { randomBytes } from 'node:crypto';
import { FatalError } from '../../errors.ts';
import { parseLsn } from './pgoutput.ts';
import { quoteIdentifier } from './session.ts';
import type { PostgresSession } from './session.ts';

export const POSTGRES_RESET_ADVICE =
  'To begin with a new copy, run "relevo connect reset FILE". Sinks need onTruncate: apply, to remove the rows that went meanwhile';

export interface ReplicationSlot {
  /** The slot's confirmed LSN, or `null` while the slot is being created. */
  readonly confirmed: string | null;
  readonly isLost: boolean;
  readonly logEnd: string;
  readonly retained: string;
}

export async function requireLogicalReplication(session: PostgresSession): Promise<void> {
  const { problem, isStandby } = await session.one<{ problem: string | null; isStandby: boolean }>(
    `SELECT pg_is_in_recovery() AS "isStandby", CASE
       WHEN current_setting('server_version_num')::int < 140000 THEN 'it needs PostgreSQL 14 or later'
       WHEN current_setting('wal_level') <> 'logical'
         THEN 'logical replication is off; restart PostgreSQL after: ALTER SYSTEM SET wal_level = logical'
       WHEN (rolsuper OR rolreplication OR pg_has_role(to_regrole('rds_replication'), 'MEMBER')) IS NOT TRUE
         THEN format('a right is missing; run: ALTER ROLE %I REPLICATION', rolname)
     END AS problem FROM pg_roles WHERE rolname = session_user`,
  );
  // A standby lacks the primary's slots, so judging it would take a slot for lost.
  if (isStandby)
    throw new Error('PostgreSQL is a standby; promote it, or let "url" lead to the primary');
  if (problem !== null) throw new FatalError(problem);
}

export async function describeSlot(
  session: PostgresSession,
  name: string,
): Promise<ReplicationSlot | undefined> {
  const [slot] = await session.query<ReplicationSlot & { isHere: boolean }>(
    `SELECT confirmed_flush_lsn AS confirmed, wal_status = 'lost' AS "isLost", pg_current_wal_lsn() AS "logEnd",
       pg_size_pretty(pg_current_wal_lsn() - restart_lsn) AS retained, database = current_database() AS "isHere"
     FROM pg_replication_slots WHERE slot_name = $1`,
    name,
  );
  if (slot === undefined || slot.isHere) return slot;
  throw new FatalError(
    `the slot ${name} belongs to another database; choose another name with "slot"`,
  );
}

/** Throws unless the slot has all changes from `lsn` on. PostgreSQL would silently begin with later ones. */
export function requireSlotCoversLsn(
  lsn: string,
  name: string,
  slot: ReplicationSlot | undefined,
): void {
  const lost = (why: string, more = ''): Error =>
    new FatalError(
      `the slot ${name} ${why}, so changes after ${lsn} may be lost. ${POSTGRES_RESET_ADVICE}${more}`,
    );
  // Advise deleting the topics after a database restore. New LSNs can then be lower than those in
  // the topics, which would mislead sinks, because they order changes and truncations by LSN.
  const ifRestored =
    '. Make sure that "url" leads to the right database. If that was restored or replaced, first delete the topics and empty their targets';
  if (!slot?.confirmed) throw lost('is gone', ifRestored);
  if (slot.isLost) throw lost('was invalidated (see max_slot_wal_keep_size)');
  if (parseLsn(slot.confirmed) > parseLsn(lsn))
    throw lost(
      `was advanced to ${slot.confirmed} by another program, or by this pipeline before a failover or restore of Relevo`,
      '. The reset needs --drop-unrecorded to drop this slot. If another cluster still runs this pipeline, first choose another name with "slot" instead',
    );
  if (parseLsn(slot.logEnd) < parseLsn(lsn))
    throw lost('is in an older copy of the database', ifRestored);
}

/** Begins a snapshot transaction and returns its LSN. With `name`, also creates a replication slot at that LSN. */
export async function beginPostgresSnapshot(
  replication: PostgresSession,
  name: string | undefined,
): Promise<string> {
  const slot = quoteIdentifier(name ?? `relevo_copy_${randomBytes(8).toString('hex')}`);
  await replication.query('BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ');
  const created = await replication
    .one<{ consistent_point: string }>(
      `CREATE_REPLICATION_SLOT ${slot} ${name ? '' : 'TEMPORARY'} LOGICAL pgoutput USE_SNAPSHOT`,
    )
    .catch((error: Error) => {
      error.message +=
        '; a new slot needs room in max_replication_slots, and waits for open transactions';
      throw error;
    });
  if (name === undefined) await replication.query(`DROP_REPLICATION_SLOT ${slot}`);
  return created.consistent_point;
}
