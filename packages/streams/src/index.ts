/** The public API of the library. */
export { streams } from './app.ts';
export type { StreamsApp } from './app.ts';
export type {
  Aggregator,
  AsyncCall,
  GlobalTable,
  GlobalTableOptions,
  Grouped,
  GroupedInSessions,
  GroupedInWindows,
  KeyBounds,
  KeyLocation,
  KeyValueStore,
  KeyedProcessor,
  KeyedStep,
  Queryable,
  RecordInfo,
  SinkOptions,
  StateSerializer,
  StoredTable,
  Stream,
  StreamOptions,
  Table,
  TableOptions,
  TimeBounds,
  WindowStore,
  Windowed,
  WindowedStream,
} from './api.ts';
export type { FaultCounts } from './driver/faults.ts';
export { testDriver } from './driver/test-driver.ts';
export type { TestDriver, TestDriverOptions, TestInput, TestOutput } from './driver/test-driver.ts';
export type { Duration } from './durations.ts';
export { bigintJson } from './output-format.ts';
export type { StreamsMetrics } from './metrics.ts';
export type { ErrorPolicy, FailedRecord, StreamsOptions } from './options.ts';
export { hopping, session, tumbling, within } from './windows.ts';
export type {
  JoinWindow,
  LatenessOptions,
  SessionWindows,
  TimeWindows,
  WindowOptions,
} from './windows.ts';
