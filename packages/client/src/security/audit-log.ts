/** Reads the audit log. */
import { sleep } from '@relevo/base/sleep';
import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import type { AuditEvent } from '@relevo/domain/audit-event';
import { RelevoError } from '@relevo/client-connection/errors';
import { checkOptionNames, checkedBoolean, checkedNumber } from '@relevo/client-connection/options';
import type { AdminCallOptions } from '../admin-options.ts';
import { readOffsetRange } from '../queue/job-records.ts';
import type { RecordReadingDeps } from '../queue/job-records.ts';

export interface AuditQuery extends AdminCallOptions {
  /** Only events from this time on, in ms since 1970. Default: all. */
  readonly fromMs?: number;
  /** Waits for new events, also through outages, until `signal` is aborted. Default: false. */
  readonly follow?: boolean;
}

export type AuditLogReaderDeps = RecordReadingDeps;

const POLL_MS = 250;
/** How many recent event ids are remembered to drop duplicates. A duplicate follows soon after its original. */
const IDS_KEPT = 100_000;

export async function* readAuditLog(
  deps: AuditLogReaderDeps,
  query: AuditQuery,
): AsyncGenerator<AuditEvent, void> {
  checkOptionNames('call of security.audit', query, {
    fromMs: true,
    follow: true,
    timeoutMs: true,
    signal: true,
  });
  const { fromMs = 0, follow = false, ...call } = query;
  checkedNumber('fromMs', fromMs, 0, Number.MAX_SAFE_INTEGER);
  checkedBoolean('follow', follow);
  const offsetAt = async (at: number | 'latest'): Promise<number> =>
    (await deps.listOffsets({ ...call, topic: AUDIT_TOPIC, at }))[0]?.offset ?? -1;
  const isNew = withoutRepeats();
  let offset: number | undefined;
  for (;;) {
    try {
      // Describe the topic first: unlike `listOffsets`, that distinguishes "denied" from "not
      // found".
      if (offset === undefined) await deps.describeTopic(AUDIT_TOPIC, call);
      const until = await offsetAt('latest');
      offset ??= await offsetAt(Math.floor(fromMs));
      if (offset < 0) offset = until;
      const range = { topic: AUDIT_TOPIC, partition: 0, offset, until };
      for await (const records of readOffsetRange(deps, range, {
        ...call,
        isolation: 'read_uncommitted',
      })) {
        for (const record of records) {
          offset = record.offset + 1;
          // The JSON needs no validation, because only brokers can write to the audit topic.
          const event = JSON.parse(String(record.value)) as AuditEvent;
          if (event.timeMs >= fromMs && isNew(event.id)) yield event;
        }
      }
    } catch (error) {
      if (follow && call.signal?.aborted === true) return;
      if (!(error instanceof RelevoError)) throw error;
      if (error.code === 'TOPIC_AUTHORIZATION_FAILED') {
        throw new RelevoError(
          error.code,
          `the audit log needs a rule of its own: relevo acl allow USER --consume ${AUDIT_TOPIC}`,
          { cause: error },
        );
      }
      // A missing topic is no error: the audit topic is created only when the first event is
      // logged.
      if (error.code === 'UNKNOWN_TOPIC_OR_PARTITION') offset = undefined;
      else if (!follow || error.code !== 'TIMED_OUT') throw error;
    }
    if (!follow || call.signal?.aborted === true) return;
    await sleep(deps.ports.timers, POLL_MS);
  }
}

/** Returns a function that is true for a new event id, and false for one that it has recently seen. */
function withoutRepeats(): (id: string) => boolean {
  let [older, recent] = [new Set<string>(), new Set<string>()];
  return (id) => {
    if (older.has(id) || recent.has(id)) return false;
    if (recent.size === IDS_KEPT) [older, recent] = [recent, new Set()];
    recent.add(id);
    return true;
  };
}
