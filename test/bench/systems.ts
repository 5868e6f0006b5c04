/** What peers.ts asks of each system that it compares. */
import type { Figures } from '../lib/figures.ts';

export const KIB = 1024;
export const PARTITIONS = 6;
export const LATENCY_RECORD_BYTES = 100;

export interface Load {
  readonly records: number;
  readonly recordBytes: number;
  readonly replicas: number;
}

export interface System {
  /** Writes to a new topic with acks=all, as fast as possible. */
  produce(load: Load): Promise<Figures>;
  /** Reads the same records of 1 KiB in every call. The first call writes them. */
  consume(records: number): Promise<Figures>;
  /** Sends to three replicas with acks=all, each record when the one before has arrived. */
  endToEnd(records: number): Promise<Figures>;
}
