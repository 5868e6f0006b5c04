/** The requests and responses of the HTTP clients. Times are simulated milliseconds; Infinity means "not yet". */

export interface RecordAtLogPosition {
  readonly partition: number;
  readonly offset: number;
  readonly value: string;
}

/** A request with an idempotency key, and all its repeats. */
export interface IdempotencyKeyedRequest {
  readonly key: string;
  /** The values of the request's records. Each is unique in the run. */
  readonly values: readonly string[];
  /** The receipts of each attempt that succeeded. */
  readonly answers: (readonly RecordAtLogPosition[])[];
}

export interface LeasedHttpRead {
  readonly id: string;
  readonly records: readonly RecordAtLogPosition[];
  readonly askedMs: number;
  readonly answeredMs: number;
  readonly leaseMs: number;
  /** The leader epoch of the group's coordinator, or undefined if it changed during the request. */
  readonly coordinatorEpoch: number | undefined;
  /** When the first attempt to commit these records was sent. */
  commitSentMs: number;
  commitConfirmedMs: number;
}
