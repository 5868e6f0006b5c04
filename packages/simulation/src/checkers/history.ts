/**
 * What producers sent and consumers read in a run, and the anomalies in it. The anomalies have the
 * names of Jepsen's Kafka workload. Values are unique: each identifies one send.
 */

export type SendOutcome = 'pending' | 'acknowledged' | 'unknown' | 'failed';

export interface SentRecord {
  readonly producer: string;
  readonly partition: number;
  /** The position of this send among its producer's sends to the partition. */
  readonly sequence: number;
  readonly value: string;
  outcome: SendOutcome;
  /** The acknowledged offset. -1 before the acknowledgement, or if it has no offset. */
  offset: number;
  /** The leader epoch in the acknowledgement, or -1 if it is unknown. */
  leaderEpoch: number;
  /** Why the send failed, or why its outcome is unknown. */
  reason: string;
}

export interface RecordSeenByConsumer {
  readonly partition: number;
  readonly offset: number;
  readonly value: string;
}

export interface OffsetGap {
  readonly partition: number;
  readonly from: number;
  readonly to: number;
}

export type ClientHistoryAnomalyKind =
  /** Acknowledged, but not in the log. */
  | 'lost-write'
  /** Acknowledged, but a consumer that read past it did not get it. */
  | 'unseen'
  /** The same record was read at two different offsets. */
  | 'duplicate'
  /** One offset has two values, or a value is not at its acknowledged offset. */
  | 'inconsistent-offsets'
  /** Read, but never sent. */
  | 'phantom'
  /** A consumer read a record whose send was reported as failed. */
  | 'failed-yet-read'
  /** A producer's later send comes before an earlier one. */
  | 'nonmonotonic-send'
  /** A consumer got an offset again, or a lower one. */
  | 'nonmonotonic-poll'
  /** A consumer got an offset without the one before it. */
  | 'poll-skip'
  /** A send never got an outcome. */
  | 'unsettled'
  /** A later offset was acknowledged under an earlier leader epoch. */
  | 'epoch-regression';

export interface ClientHistoryAnomaly {
  readonly kind: ClientHistoryAnomalyKind;
  readonly text: string;
}

export class ClientHistory {
  readonly #sent: Map<string, SentRecord> = new Map();
  readonly #sequences: Map<string, number> = new Map();
  readonly #reads: Map<string, RecordSeenByConsumer[]> = new Map();
  readonly #gaps: Map<string, OffsetGap[]> = new Map();

  /** Call this when sending, before the outcome is known. */
  send(producer: string, partition: number, value: string): SentRecord {
    if (this.#sent.has(value)) throw new Error(`the value "${value}" was already sent`);
    const key = `${producer} ${partition}`;
    const sequence = this.#sequences.get(key) ?? 0;
    this.#sequences.set(key, sequence + 1);
    const sent: SentRecord = {
      producer,
      partition,
      sequence,
      value,
      outcome: 'pending',
      offset: -1,
      leaderEpoch: -1,
      reason: '',
    };
    this.#sent.set(value, sent);
    return sent;
  }

  read(consumer: string, read: RecordSeenByConsumer): void {
    this.#reads.getOrInsert(consumer, []).push(read);
  }

  /**
   * A consumer was told that the offsets from `from` up to `to` were deleted before it read them.
   */
  gap(consumer: string, gap: OffsetGap): void {
    this.#gaps.getOrInsert(consumer, []).push(gap);
  }

  get sent(): readonly SentRecord[] {
    return [...this.#sent.values()];
  }

  count(outcome: SendOutcome): number {
    return this.sent.filter((sent) => sent.outcome === outcome).length;
  }

  readsOf(consumer: string): readonly RecordSeenByConsumer[] {
    return this.#reads.get(consumer) ?? [];
  }

  /**
   * Returns all anomalies. `complete` names the consumers that read the whole log after the last
   * write, and `running` those that followed it during the writes. `startOf` gives the log start
   * offset.
   */
  check(
    complete: readonly string[],
    running: readonly string[] = [],
    startOf: (partition: number) => number = () => 0,
  ): ClientHistoryAnomaly[] {
    const anomalies: ClientHistoryAnomaly[] = [];
    const found = (kind: ClientHistoryAnomalyKind, text: string): unknown =>
      anomalies.push({ kind, text });
    this.#checkSettled(found);
    const values = this.#checkReads(found);
    this.#checkPolls(found);
    for (const consumer of complete) this.#checkComplete(consumer, 'lost-write', startOf, found);
    for (const consumer of running) this.#checkComplete(consumer, 'unseen', startOf, found);
    this.#checkOrder(values, found);
    this.#checkEpochs(found);
    return anomalies;
  }

  #checkSettled(found: Found): void {
    for (const sent of this.#sent.values()) {
      if (sent.outcome === 'pending') found('unsettled', describe(sent));
    }
  }

  /** Compares the reads of all consumers with each other and with the sends. */
  #checkReads(found: Found): Map<string, RecordSeenByConsumer> {
    const byOffset = new Map<string, string>();
    const byValue = new Map<string, RecordSeenByConsumer>();
    for (const [consumer, reads] of this.#reads) {
      for (const read of reads) {
        const place = `${read.partition}@${read.offset}`;
        const other = byOffset.get(place);
        if (other === undefined) byOffset.set(place, read.value);
        else if (other !== read.value) {
          found(
            'inconsistent-offsets',
            `${place} is "${other}", but ${consumer} read "${read.value}"`,
          );
        }
        const before = byValue.get(read.value);
        if (before === undefined) {
          byValue.set(read.value, read);
          this.#checkRead(read, consumer, found);
        } else if (before.offset !== read.offset || before.partition !== read.partition) {
          found(
            'duplicate',
            `"${read.value}" at ${place} and ${before.partition}@${before.offset}`,
          );
        }
      }
    }
    return byValue;
  }

  #checkRead(read: RecordSeenByConsumer, consumer: string, found: Found): void {
    const sent = this.#sent.get(read.value);
    const where = `read at ${read.partition}@${read.offset} by ${consumer}`;
    if (sent === undefined) found('phantom', `"${read.value}" ${where}`);
    else if (sent.outcome === 'failed') found('failed-yet-read', `${describe(sent)}, ${where}`);
    else if (sent.partition !== read.partition) {
      found('inconsistent-offsets', `${describe(sent)}, ${where}`);
    } else if (sent.offset >= 0 && sent.offset !== read.offset) {
      found('inconsistent-offsets', `${describe(sent)}, ${where}`);
    }
  }

  #checkPolls(found: Found): void {
    for (const [consumer, reads] of this.#reads) {
      const last = new Map<number, number>();
      for (const { partition, offset } of reads) {
        const before = last.get(partition);
        last.set(partition, offset);
        if (before === undefined || offset === before + 1) continue;
        if (offset > before && this.#knowsGap(consumer, partition, before + 1, offset)) continue;
        const kind = offset <= before ? 'nonmonotonic-poll' : 'poll-skip';
        found(kind, `${consumer} got ${partition}@${offset} after ${partition}@${before}`);
      }
    }
  }

  #knowsGap(consumer: string, partition: number, from: number, to: number): boolean {
    const gaps = this.#gaps.get(consumer) ?? [];
    return gaps.some((gap) => gap.partition === partition && gap.from === from && gap.to <= to);
  }

  #checkComplete(
    consumer: string,
    kind: ClientHistoryAnomalyKind,
    startOf: (partition: number) => number,
    found: Found,
  ): void {
    const values = new Set(this.readsOf(consumer).map((read) => read.value));
    for (const sent of this.#sent.values()) {
      if (sent.offset < startOf(sent.partition)) continue;
      if (sent.outcome === 'acknowledged' && !values.has(sent.value)) {
        found(kind, `${describe(sent)}, not read by ${consumer}`);
      }
    }
  }

  #checkOrder(values: ReadonlyMap<string, RecordSeenByConsumer>, found: Found): void {
    const last = new Map<string, { sent: SentRecord; offset: number }>();
    for (const sent of this.#sent.values()) {
      const read = values.get(sent.value);
      if (read === undefined) continue;
      const key = `${sent.producer} ${sent.partition}`;
      const before = last.get(key);
      if (before !== undefined && before.offset >= read.offset) {
        found(
          'nonmonotonic-send',
          `${describe(sent)} at ${read.offset}, sent after "${before.sent.value}" at ${before.offset}`,
        );
      }
      last.set(key, { sent, offset: read.offset });
    }
  }

  #checkEpochs(found: Found): void {
    const written = this.#sent.values().filter(({ offset }) => offset >= 0);
    const partitions = Map.groupBy(written, ({ partition }) => partition);
    for (const list of partitions.values()) {
      list.sort((a, b) => a.offset - b.offset);
      let latest: SentRecord | undefined;
      for (const [at, sent] of list.entries()) {
        const before = list[at - 1];
        if (before?.offset === sent.offset) {
          found('inconsistent-offsets', `${describe(sent)} and ${describe(before)}`);
        }
        if (sent.leaderEpoch < 0) continue;
        if (latest !== undefined && latest.leaderEpoch > sent.leaderEpoch) {
          found('epoch-regression', `${describe(sent)} after ${describe(latest)}`);
        }
        latest = sent;
      }
    }
  }
}

type Found = (kind: ClientHistoryAnomalyKind, text: string) => void;

function describe(sent: SentRecord): string {
  const { value, producer, partition, sequence, outcome, offset, leaderEpoch, reason } = sent;
  const place = offset >= 0 ? ` at ${partition}@${offset} in epoch ${leaderEpoch}` : '';
  const why = reason === '' ? '' : ` (${reason})`;
  return `"${value}" (${producer} #${sequence} to ${partition}) ${outcome}${place}${why}`;
}

export const describeAnomaly = ({ kind, text }: ClientHistoryAnomaly): string => `${kind}: ${text}`;
