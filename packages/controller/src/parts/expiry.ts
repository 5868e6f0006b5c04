/** When the cluster last ran, and whether deletion by age is paused; see `expiry-pause.ts`. */
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

export interface ExpiryPauseState {
  /** Undefined until a controller has recorded it. */
  readonly lastRun: ClusterLastRunRecord | undefined;
}

/** All times are in ms since 1970. Without a pause, all but `ranMs` are 0. */
export interface ClusterLastRunRecord {
  readonly kind: 'lastRun';
  /** A time at which the cluster ran. It is renewed every few minutes. */
  readonly ranMs: number;
  /** During the pause, ages are counted up to this time. */
  readonly heldMs: number;
  /** When the pause began. */
  readonly pausedMs: number;
  /** When the latest gap ended. It is after `pausedMs` if there was a gap during the pause. */
  readonly resumedMs: number;
}

export const EXPIRY_PAUSE_METADATA_FIELDS: MetadataFieldDefinitions<
  ExpiryPauseState,
  ClusterLastRunRecord
> = {
  lastRun: {
    empty: undefined,
    snapshot: ({ lastRun }) => (lastRun === undefined ? [] : [lastRun]),
  },
};

export const EXPIRY_PAUSE_METADATA_RECORDS: MetadataRecordDefinitions<
  ClusterLastRunRecord,
  MetadataPartDraft<ExpiryPauseState>
> = {
  lastRun: {
    parse: (fields) => ({ kind: 'lastRun', ...fields }),
    validate: ({ ranMs, heldMs, pausedMs, resumedMs }) =>
      [ranMs, heldMs, pausedMs, resumedMs].every(Number.isSafeInteger)
        ? undefined
        : 'a time is not an integer',
    replay(record, { state }) {
      state.lastRun = record;
    },
  },
};
