/** The requests and responses of the HTTP clients. Times are simulated milliseconds; Infinity means "not yet". */

export interface PlacedRecord {
  readonly partition: number;
  readonly offset: number;
  readonly value: string;
}

/** A request with an idempotency key, and all its repeats. */
export interface KeyedRequest {
  readonly key: string;
  /** The values of the request's records. Each is unique in the run. */
  readonly values: readonly string[];
  /** The receipts of each attempt that succeeded. */
  readonly answers: (readonly PlacedRecord[])[];
}

export interface LeasedRead {
  readonly id: string;
  readonly records: readonly PlacedRecord[];
  readonly askedMs: number;
  readonly answeredMs: number;
  readonly leaseMs: number;
  /** The leader epoch of the group's coordinator, or undefined if it changed during the request. */
  readonly coordinatorEpoch: number | undefined;
  /** When the first attempt to commit these records was sent. */
  commitSentMs: number;
  commitConfirmedMs: number;
}
