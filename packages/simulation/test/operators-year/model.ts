/** What the topics of an operator's year must hold. Each has one partition, and each value is unique. */
export interface ModelRecord {
  readonly offset: number;
  readonly key: string;
  /** Such as `<17>`; null for a tombstone. */
  readonly value: string | null;
}

export interface ModelTopic {
  readonly name: string;
  readonly isTable: boolean;
  isTiered: boolean;
  /** The committed records from the log's start on. A table may have compacted some of them away. */
  records: ModelRecord[];
  /** All values that were committed to it or to the topic that it was restored from. */
  readonly written: string[];
}

export interface ModelPoint {
  readonly id: string;
  readonly madeMs: number;
  readonly secret: number;
  topics: ModelTopic[];
}

/** What an application makes of these records: all of a log, or the last value of each key of a table. */
export function visible({ isTable, records }: Pick<ModelTopic, 'isTable' | 'records'>) {
  if (!isTable) return records;
  const last = new Map(records.map((record) => [record.key, record]));
  return records.filter((record) => record.value !== null && last.get(record.key) === record);
}

export function dropBelow(topic: ModelTopic, start: number) {
  topic.records = topic.records.filter(({ offset }) => offset >= start);
}

export const padded = (value: string) => value.padEnd(400, '~');

/** The values that occur in a file or an object. */
export const valuesIn = (bytes: Uint8Array): string[] =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
    .toString('latin1')
    .match(/<\d+>(?=~~~~)/g) ?? [];
