/** The PostgreSQL source. It copies tables and then streams their changes. It can also read an outbox table. */
import { setTimeout as sleep } from 'node:timers/promises';
import { onAbort } from '@relevo/client/internal';
import { z } from 'zod';
import type {
  CheckWarning,
  ConnectorContext,
  Source,
  SourceBatch,
  SourceRecord,
  SourceTopics,
  SourceVerification,
} from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import {
  parseConnectorSettings,
  booleanSetting,
  oneOrMoreSetting,
} from '../../pipeline/settings.ts';
import { pipelineResourcesOf } from '../../targets/targets.ts';
import type { PipelineResetPlan, ConnectorWithResources } from '../../targets/targets.ts';
import { PostgresCapture, STANDBY_STATUS_INTERVAL_MS } from './capture.ts';
import { describeTable, normalizeTableName } from './catalog.ts';
import type { Table } from './catalog.ts';
import { TABLE_COMPARE_TIMEOUT_FACTOR, compareTableWithRowEdits } from './compare.ts';
import { copyTable, estimateRows } from './copy.ts';
import { debeziumRowFormatter, tableTopicName } from './envelope.ts';
import { keyNormalizersOf, tableNeedsSinglePartition } from './equal-keys.ts';
import { DdlMonitor } from './ddl-monitor.ts';
import { outboxRowFormatter, requireOutboxColumns } from './outbox.ts';
import { NO_LSN, WAL_POSITION_KEY, PostgresPositionTracker } from './positions.ts';
import type { PostgresPosition } from './positions.ts';
import {
  dropPublication,
  replicaIdentityWarning,
  ensurePublication,
  requireChildTablesCaptured,
  requireTablePublishable,
} from './publication.ts';
import { replayChangesAsRowEdits } from './replay.ts';
import { sampleRowHashUpdater } from './row-sample.ts';
import type { PostgresCapturedTables } from './selection.ts';
import { POSTGRES_CONNECTION_SETTINGS, SQLSTATE, PostgresSession, sqlStateOf } from './session.ts';
import type { PostgresSessionOptions } from './session.ts';
import {
  idleSlotWarnings,
  isReadElsewhere,
  recordedReplicationSlot,
  requireOwnReplicationSlot,
  replicationSlotNotOwnedError,
} from './slot-owner.ts';
import {
  POSTGRES_RESET_ADVICE,
  describeSlot,
  requireLogicalReplication,
  requireSlotCoversLsn,
} from './slot.ts';

export const TEMPLATE = `# Copies tables, then follows their changes. PostgreSQL needs wal_level = logical.
name: shop
source:
  kind: postgres
  url: \${POSTGRES_URL} # postgres://USER:PASSWORD@HOST:5432/DATABASE?sslmode=verify-full
  tables: [public.orders] # goes to the topic shop.public.orders
  # copy: false # only changes, without the rows that exist
  # onAlter: copy # copy a table again if ALTER changes its rows; the default is to stop
  # outboxTable: public.outbox # its new rows go to outbox.event.AGGREGATETYPE
  # outboxPrefix: outbox # the same for pg_logical_emit_message(true, 'outbox', JSON)
  # slot: relevo_shop # the name of the replication slot and of the publication
`;

const SETTINGS = z
  .strictObject({
    ...POSTGRES_CONNECTION_SETTINGS,
    tables: oneOrMoreSetting(z.string().min(1)).default([]),
    copy: booleanSetting.default(true),
    onAlter: z.enum(['stop', 'copy', 'ignore']).optional(),
    outboxTable: z.string().min(1).optional(),
    outboxPrefix: z.string().min(1).optional(),
    slot: z.string().regex(/^[a-z0-9_]{1,63}$/, 'use up to 63 small letters, digits and "_"'),
  })
  .refine(
    ({ tables, outboxTable, outboxPrefix }) => tables[0] ?? outboxTable ?? outboxPrefix,
    'set tables, outboxTable or outboxPrefix',
  )
  .refine(({ copy, onAlter }) => copy || onAlter !== 'copy', 'onAlter: copy needs copy: true');

const ONLY = /^only\s+/i;

/** How long to wait before trying again to drop a replication slot that a stopped worker still seems to hold. */
const RELEASE_MS = 2_000;

export function create(
  settings: Readonly<Record<string, unknown>>,
  context: ConnectorContext,
): Source<PostgresPosition> {
  const slot = `relevo_${context.name.toLowerCase().replaceAll('-', '_')}`;
  return new PostgresSource(parseConnectorSettings(SETTINGS, { slot, ...settings }), context);
}

class PostgresSource implements Source<PostgresPosition>, ConnectorWithResources {
  readonly targets: ConnectorWithResources['targets'];
  readonly pollIntervalMs = STANDBY_STATUS_INTERVAL_MS;
  readonly #settings: z.infer<typeof SETTINGS>;
  readonly #context: ConnectorContext;

  constructor(settings: z.infer<typeof SETTINGS>, context: ConnectorContext) {
    this.#settings = settings;
    this.#context = context;
    const tables = settings.tables.concat(settings.outboxTable ?? []);
    const names = tables.map((name) => normalizeTableName(name.replace(ONLY, '')));
    this.targets = [
      ...pipelineResourcesOf('reads', 'table', names),
      ...pipelineResourcesOf('reads', 'outbox prefix', [settings.outboxPrefix ?? []].flat()),
    ];
  }

  async *read(
    stored: ReadonlyMap<string, PostgresPosition>,
    signal: AbortSignal,
    topics?: SourceTopics,
  ): AsyncIterable<SourceBatch<PostgresPosition>> {
    for (const positions = new PostgresPositionTracker(stored); ;)
      yield* this.#capture(positions, signal, topics);
  }

  async *#capture(
    positions: PostgresPositionTracker,
    signal: AbortSignal,
    topics: SourceTopics | undefined,
  ): AsyncIterable<SourceBatch<PostgresPosition>> {
    const sessions = {
      session: this.#session(),
      snapshot: this.#session({ replication: 'database' }),
      replication: this.#session({ replication: 'database' }),
    };
    const close = (): void => Object.values(sessions).forEach((each) => each.close());
    const stopListening = onAbort(signal, close);
    try {
      signal.throwIfAborted();
      const { name: pipeline, logger } = this.#context;
      const options = {
        ...this.#settings,
        ...(await this.#select(sessions.session, positions)),
        pipeline,
      };
      for (const warning of await warningsOf(sessions.session, options)) logger.warn(warning, {});
      yield* new PostgresCapture(options, { ...sessions, positions, topics, signal, logger }).run();
    } finally {
      stopListening();
      close();
    }
  }

  check(
    signal: AbortSignal,
    stored?: ReadonlyMap<string, PostgresPosition>,
  ): Promise<(string | CheckWarning)[]> {
    const { slot: name } = this.#settings;
    return this.#session().use(signal, async (session) => {
      const selection = await this.#select(session);
      const { tables } = selection;
      await this.#session({ replication: 'database' }).use(signal, (each) =>
        each.query('IDENTIFY_SYSTEM'),
      );
      await ensurePublication(session, name, tables, 'ROLLBACK');
      const slot = await describeSlot(session, name);
      if (slot?.isLost)
        throw new FatalError(`the slot ${name} was invalidated. ${POSTGRES_RESET_ADVICE}`);
      if (stored !== undefined)
        await requireOwnReplicationSlot(session, name, stored.get(WAL_POSITION_KEY));
      const found = [
        `the slot ${name} ${slot ? `keeps ${slot.retained} of the log` : 'does not exist; the first run creates it'}`,
      ];
      for (const table of tables)
        found.push(
          `${table.sql}: about ${await estimateRows(session, [table])} rows, key: ${table.key.join(', ') || 'none'}`,
        );
      const { logger } = this.#context;
      const inspector = new DdlMonitor(selection, {
        session,
        positions: new PostgresPositionTracker(stored ?? new Map()),
        logger,
      });
      if (stored?.has(WAL_POSITION_KEY)) await inspector.inspect();
      const warnings = [
        ...(await warningsOf(session, { ...selection, slot: name })),
        ...[...inspector.pending].map(
          ([{ sql }, { cause }]) => `${sql} may need a new copy: ${cause}`,
        ),
        ...tables
          .filter(tableNeedsSinglePartition)
          .map(
            ({ sql }) =>
              `the records of ${sql} go to one partition, because only PostgreSQL can tell which of its keys are equal`,
          ),
      ];
      return [...found, ...warnings.map((warning) => ({ warning }))];
    });
  }

  sample(count: number, signal: AbortSignal): Promise<SourceRecord[]> {
    return this.#session().use(signal, async (session) => {
      const { tables, formatOf } = await this.#select(session);
      const sample: SourceRecord[] = [];
      for (const table of tables)
        for await (const { records } of copyTable(session, table, formatOf(table), {
          limit: count - sample.length,
        }))
          sample.push(...records);
      return sample;
    });
  }

  reset(): Promise<void> {
    return this.#drop(this.#settings.slot);
  }

  slotOf(
    positions: ReadonlyMap<string, PostgresPosition>,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const [{ slot }, log] = [this.#settings, positions.get(WAL_POSITION_KEY)];
    return this.#session().use(signal, async (session) => {
      await requireLogicalReplication(session);
      await requireOwnReplicationSlot(session, slot, log);
      if (log === undefined) return undefined;
      if (log.lsn !== NO_LSN)
        requireSlotCoversLsn(log.lsn, slot, await describeSlot(session, slot));
      return slot;
    });
  }

  planReset(
    positions: ReadonlyMap<string, PostgresPosition>,
    { dropUnrecorded }: { readonly dropUnrecorded: boolean },
  ): Promise<PipelineResetPlan> {
    const { slot } = this.#settings;
    return this.#session().use(undefined, async (session) => {
      const log = positions.get(WAL_POSITION_KEY);
      const recorded = await recordedReplicationSlot(session, slot, log);
      const former = recorded === undefined ? undefined : await describeSlot(session, recorded);
      const own = former && isReadElsewhere(former, log) ? undefined : recorded;
      const names = [...new Set([own ?? slot, slot])];
      const deletes: string[] = [];
      for (const name of names) {
        if (!(await describeSlot(session, name))) continue;
        if (name !== own && !dropUnrecorded) throw replicationSlotNotOwnedError(name);
        deletes.push(`replication slot ${name}`);
      }
      const execute = async (): Promise<void> => {
        for (const name of names) await this.#drop(name);
      };
      return { deletes, execute };
    });
  }

  /** Drops a slot and its publication. */
  #drop(slot: string): Promise<void> {
    return this.#session().use(undefined, async (session) => {
      const drop = (): Promise<unknown> =>
        session.query('SELECT pg_drop_replication_slot($1)', slot);
      if (await describeSlot(session, slot))
        await drop().catch((error: unknown) => {
          if (sqlStateOf(error) !== SQLSTATE.objectInUse) throw error;
          return sleep(RELEASE_MS).then(drop);
        });
      await dropPublication(session, slot);
    });
  }

  verify(verification: SourceVerification): Promise<void> {
    const { tables, timeout } = this.#settings;
    if (tables.length === 0) throw new FatalError('an outbox keeps no rows to compare');
    // `compareTableWithRowEdits` reports how the table differs from the topic. A source needs the opposite view, so
    // swap the kinds: an extra row in the table is missing from the topic.
    const kinds = {
      missing: 'extra',
      extra: 'missing',
      duplicate: 'missing',
      different: 'different',
    } as const;
    const differs: SourceVerification['differs'] = (kind, what) =>
      verification.differs(kinds[kind], what);
    return this.#session({ timeout: timeout * TABLE_COMPARE_TIMEOUT_FACTOR }).use(
      verification.signal,
      async (session) => {
        for (const table of (await describeAll(session, tables)).tables) {
          const edits = replayChangesAsRowEdits(table, () =>
            verification.read(tableTopicName(this.#context.name, table)),
          );
          for (const column of await compareTableWithRowEdits(session, table, edits, {
            ...verification,
            differs,
          }))
            differs('different', `${table.sql}: no record has ${JSON.stringify(column.name)}`);
        }
      },
    );
  }

  #session(options: Partial<PostgresSessionOptions> = {}): PostgresSession {
    return new PostgresSession({ ...this.#settings, ...options }, this.#context);
  }

  async #select(
    session: PostgresSession,
    positions?: PostgresPositionTracker,
  ): Promise<PostgresCapturedTables> {
    const { outboxTable, outboxPrefix, copy, onAlter = copy ? 'stop' : 'ignore' } = this.#settings;
    const { name: pipeline, encodesKeys = false } = this.#context;
    await requireLogicalReplication(session);
    const { tables, childless } = await describeAll(
      session,
      this.#settings.tables.concat(outboxTable ?? []),
    );
    for (const table of tables) {
      await requireTablePublishable(session, table);
      const twin = tables.find(
        (each) => tableTopicName(pipeline, each) === tableTopicName(pipeline, table),
      );
      if (twin && twin !== table)
        throw new FatalError(
          `${twin.sql} and ${table.sql} would have the same topic; remove one, or give it its own pipeline`,
        );
    }
    const outbox = outboxTable === undefined ? undefined : tables.at(-1);
    if (outbox) requireOutboxColumns(outbox);
    const formatOf: PostgresCapturedTables['formatOf'] = (table, layout = table) => {
      if (table.oid === outbox?.oid) return outboxRowFormatter(layout);
      const isByValue = positions?.get(table.sql).isPartitionedByValue;
      const format = debeziumRowFormatter(
        pipeline,
        layout,
        isByValue ? keyNormalizersOf(table) : undefined,
      );
      if (positions === undefined) return format;
      const keepSample = sampleRowHashUpdater(layout, positions);
      return (change, origin, into) => {
        keepSample(change);
        format(change, origin, into);
      };
    };
    return { tables, childless, outbox, outboxPrefix, copy, encodesKeys, onAlter, formatOf };
  }
}

async function warningsOf(
  session: PostgresSession,
  { tables, outbox, slot }: PostgresCapturedTables & { readonly slot: string },
): Promise<string[]> {
  const warnings = await idleSlotWarnings(session, slot, tables);
  for (const table of tables.filter((each) => each !== outbox)) {
    const { sql, generated } = table;
    if (generated.length > 0)
      warnings.push(
        `the records lack the generated columns of ${sql}: ${generated.join(', ')}. Let the target generate them too, or compute them in a transform`,
      );
    const warning = await replicaIdentityWarning(session, table);
    if (warning !== undefined) warnings.push(warning);
  }
  return warnings;
}

async function describeAll(
  session: PostgresSession,
  names: readonly string[],
): Promise<Pick<PostgresCapturedTables, 'tables' | 'childless'>> {
  const tables: Table[] = [];
  for (const name of names) tables.push(await describeTable(session, name.replace(ONLY, '')));
  const described = { tables, childless: tables.filter((_, at) => ONLY.test(names[at] ?? '')) };
  await requireChildTablesCaptured(session, described);
  return described;
}
