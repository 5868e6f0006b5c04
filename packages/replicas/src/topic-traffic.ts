/** Per-topic counters of produced and fetched data. `topic-metrics.ts` exports them as metrics. */
import { recordCountAt, batchSizeAt } from '@relevo/record/batch-header';

export class TrafficCounters {
  producedBytes = 0;
  producedRecords = 0;
  fetchedBytes = 0;
  fetchedRecords = 0;

  add(other: TrafficCounters): void {
    this.producedBytes += other.producedBytes;
    this.producedRecords += other.producedRecords;
    this.fetchedBytes += other.fetchedBytes;
    this.fetchedRecords += other.fetchedRecords;
  }
}

/** Counts what clients write to a topic and read from it, on this broker. */
export class TopicTraffic {
  /** The counters for this topic's traffic. Topics beyond the limit `metrics.topics.max` share one set. */
  into: TrafficCounters = new TrafficCounters();
  /**
   * Whether the topic's traffic is exported under its own metric label. If so, its past traffic
   * must not be added when the topic later moves to the shared label "(other)", or it would count
   * twice.
   */
  isExposed = false;

  /** A batch was appended as leader. */
  produced(bytes: number, records: number): void {
    this.into.producedBytes += bytes;
    this.into.producedRecords += records;
  }

  /** Counts the bytes and records of batches that are sent to a consumer. */
  fetched(batches: Uint8Array): void {
    let records = 0;
    for (let at = 0; at < batches.length; at += batchSizeAt(batches, at)) {
      records += recordCountAt(batches, at);
    }
    this.into.fetchedBytes += batches.length;
    this.into.fetchedRecords += records;
  }
}
