/**
 * Tracks the applications' writes, to check which records each of two mirrored clusters must have.
 * Each write has a unique id, which is its record key in all topics except the compacted TABLE.
 */
import { FailoverAtomicityModel } from './failover-atomicity-model.ts';

/** The main topic of the test applications. Each of their writes puts a record here. */
export const ORDERS_TOPIC = 'orders';
/** Every transaction also writes to this topic. Its single partition shows the order of the transactions. */
export const PAYMENTS_TOPIC = 'payments';
export const SITE_COMPACTED_TOPIC = 'table';
/** The output topic of the read-process-write application, which copies each record of ORDERS. */
export const INVOICES_TOPIC = 'invoices';
/** The topic of the clients that never change clusters. Their long transactions would block other topics' readers. */
export const SITE_LOCAL_CLIENTS_TOPIC = 'ledger';
/** The `delete.retention.ms` of the test applications' compacted topic. */
export const SITE_TOMBSTONE_RETENTION_MS = 600_000;

export interface SiteTopicRecord {
  readonly partition: number;
  readonly offset: number;
  readonly key: string;
  readonly value: string | null;
}

/** The committed records of each topic, by partition and offset. */
export type SiteRecordsByTopic = ReadonlyMap<string, readonly SiteTopicRecord[]>;

export interface SiteApplicationWrite {
  readonly topics: readonly string[];
  readonly entry?: Pick<SiteTopicRecord, 'key' | 'value'> | undefined;
  readonly schema: { readonly id: number; readonly field: string } | undefined;
}

export type SiteConsumerKind = 'group' | 'queue';

/** The ids of the records with one kind of acknowledgement: of their write, offset commit, or job completion. */
class Acknowledgements {
  /** The record ids that were acknowledged before the last change of clusters, and must have survived it. */
  readonly kept: Set<string> = new Set();
  /** The record ids that the active cluster has acknowledged since it took over, each with its wall-clock time. */
  readonly recent: Map<string, number> = new Map();

  before(timeMs: number): string[] {
    return [...this.kept, ...[...this.recent].flatMap(([id, atMs]) => (atMs < timeMs ? id : []))];
  }

  handOver(timeMs: number): void {
    for (const id of this.before(timeMs)) this.kept.add(id);
    this.recent.clear();
  }
}

export class SiteFailoverDataModel {
  readonly ledger: FailoverAtomicityModel = new FailoverAtomicityModel();
  readonly writes: Map<string, SiteApplicationWrite> = new Map();
  /** The ids of writes that must not be visible: they were aborted, or not yet mirrored at a failover. */
  readonly gone: Set<string> = new Set();
  readonly seen: Readonly<Record<SiteConsumerKind, Set<string>>> = {
    group: new Set(),
    queue: new Set(),
  };
  readonly acknowledged: Readonly<Record<SiteConsumerKind | 'write', Acknowledgements>> = {
    write: new Acknowledgements(),
    group: new Acknowledgements(),
    queue: new Acknowledgements(),
  };

  /** Checks an idle site's records, which must include all writes that were acknowledged before `timeMs`. */
  *check(contents: SiteRecordsByTopic, timeMs: number): Generator<string> {
    const [orders, payments] = [
      siteTopicRecordKeys(contents, ORDERS_TOPIC),
      siteTopicRecordKeys(contents, PAYMENTS_TOPIC),
    ];
    for (const topic of [ORDERS_TOPIC, PAYMENTS_TOPIC, INVOICES_TOPIC]) {
      for (const [at, id] of siteTopicRecordKeys(contents, topic).entries()) {
        if (contents.get(topic)?.findIndex(({ key }) => key === id) !== at)
          yield `duplicate: ${topic} has ${id} twice`;
        if (!this.writes.has(id) || this.gone.has(id))
          yield `aborted-read: ${topic} has ${id}, which was aborted or left behind`;
      }
    }
    for (const id of this.acknowledged.write.before(timeMs))
      if (!orders.includes(id)) yield `lost-write: ${id} was acknowledged in time, but is missing`;
    for (const [id, { topics }] of this.writes)
      if (topics.includes(PAYMENTS_TOPIC) && orders.includes(id) !== payments.includes(id))
        yield `torn-transaction: ${id} is only in ${orders.includes(id) ? ORDERS_TOPIC : PAYMENTS_TOPIC}`;
    for (const id of siteTopicRecordKeys(contents, INVOICES_TOPIC))
      if (!orders.includes(id)) yield `pipeline: ${id} has an invoice, but no order`;
    const found = tableOf(contents.get(SITE_COMPACTED_TOPIC) ?? []);
    const expected = tableOf(payments.flatMap((id) => this.writes.get(id)?.entry ?? []));
    if (found !== expected) yield `wrong-table: it has ${found} in place of ${expected}`;
  }

  /** Notes that a cluster with these records has taken over. Returns the acknowledged writes that it lacks. */
  handOver(contents: SiteRecordsByTopic, timeMs: number): string[] {
    const { kept, recent } = this.acknowledged.write;
    const orders = new Set(siteTopicRecordKeys(contents, ORDERS_TOPIC));
    for (const id of this.writes.keys()) (orders.has(id) ? kept : this.gone).add(id);
    const stranded = [...recent.keys()].filter((id) => !orders.has(id));
    for (const one of Object.values(this.acknowledged)) one.handOver(timeMs);
    return stranded;
  }

  /** Checks that `rows` has each key of the compacted topic that survived the last handover and was never deleted. */
  *checkKeys(rows: readonly SiteTopicRecord[]): Generator<string> {
    const keys = new Set(
      [...this.acknowledged.write.kept].flatMap((id) => this.writes.get(id)?.entry?.key ?? []),
    );
    for (const { entry } of this.writes.values()) if (entry?.value === null) keys.delete(entry.key);
    for (const { key } of rows) keys.delete(key);
    for (const key of keys)
      yield `emptied: the old site had ${key}, which is now neither in its table nor saved`;
  }

  /** Checks that each acknowledged write that a failover lost (`stranded`) is in the backup topics (`saved`). */
  *checkSaved(stranded: readonly string[], saved: SiteRecordsByTopic): Generator<string> {
    for (const topic of [ORDERS_TOPIC, PAYMENTS_TOPIC]) {
      const ids = siteTopicRecordKeys(saved, topic);
      for (const id of stranded)
        if (this.writes.get(id)?.topics.includes(topic) === true && !ids.includes(id))
          yield `unsaved: ${id} was acknowledged, but is neither in ${topic} nor among its saved records`;
      for (const [at, id] of ids.entries())
        if (ids.indexOf(id) !== at || !this.gone.has(id))
          yield `saved-twice: ${id} of ${topic} is saved, and also exists elsewhere`;
    }
  }
}

export const siteTopicRecordKeys = (contents: SiteRecordsByTopic, topic: string): string[] =>
  contents.get(topic)?.map(({ key }) => key) ?? [];

/** Checks that each mirrored partition is a prefix of its source. The compacted topic is not compared. */
export function* checkMirrorIsPrefixOfSource(
  copy: SiteRecordsByTopic,
  source: SiteRecordsByTopic,
): Generator<string> {
  for (const topic of [ORDERS_TOPIC, PAYMENTS_TOPIC, INVOICES_TOPIC, SITE_LOCAL_CLIENTS_TOPIC]) {
    const rows = copy.get(topic) ?? [];
    const last = new Map(rows.map(({ partition, offset }) => [partition, offset]));
    const wanted = source
      .get(topic)
      ?.filter(({ partition, offset }) => offset <= (last.get(partition) ?? -1));
    for (const [at, row] of rows.entries()) {
      const [own, other] = [row, wanted?.[at]].map((one) => JSON.stringify(one));
      if (own !== other) yield `X1: the copy of ${topic} has ${own} in place of ${other}`;
    }
  }
}

const tableOf = (rows: readonly Pick<SiteTopicRecord, 'key' | 'value'>[]): string =>
  [...new Map(rows.map(({ key, value }) => [key, value]))]
    .flatMap(([key, value]) => (value === null ? [] : `${key}=${value}`))
    .sort()
    .join();
