/** Implements `consumer.writeTo`: a record is processed when the `Writable` has called back for it. */
import { Duplex, Writable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { RelevoError } from '@relevo/client-connection/errors';
import { invalidArgument } from '@relevo/client-connection/options';
import { isProducerWritable } from '../producer/record-stream.ts';
import { BATCH_RECORDS_MAX } from './run-options.ts';
import type { BatchRunOptions } from './run-options.ts';

interface Source<Key, Value> {
  run(options: BatchRunOptions<Key, Value>): Promise<void>;
  close(): Promise<void>;
}

export async function writeTo<Key, Value>(
  consumer: Source<Key, Value>,
  destination: Writable,
): Promise<void> {
  checkDestination(destination);
  let failWrite: ((error: unknown) => void) | undefined;
  const ended = finished(destination);
  // A destination that is destroyed may never call back for the write in progress.
  void ended.catch((error: unknown) => failWrite?.(error)).then(() => consumer.close());
  const batchHandler = (records: readonly unknown[]): Promise<void> =>
    new Promise((resolve, reject) => {
      failWrite = reject;
      destination.cork();
      for (const record of records.slice(0, -1)) destination.write(record);
      // After a failure, all later writes fail too, so the last callback speaks for all of them.
      destination.write(records.at(-1), (error) => (error ? reject(error) : resolve()));
      destination.uncork();
    });
  const batchRecords = Math.min(BATCH_RECORDS_MAX, Math.max(1, destination.writableHighWaterMark));
  // A `Writable` that has failed takes no more writes, so a retry would be in vain.
  await consumer.run({ batchHandler, batchRecords, retry: { attempts: 1 } }).then(
    () => destination.end(),
    (error: Error) => destination.destroy(error),
  );
  await ended;
}

function checkDestination(destination: Writable): void {
  if (!(destination instanceof Writable) || !destination.writableObjectMode)
    throw invalidArgument('the destination', 'a Writable in object mode', destination);
  if (isProducerWritable(destination)) {
    const message =
      'producer.stream() calls back before a record is acknowledged, so a commit could lose records; to copy records to a topic, use relevo.processor';
    throw new RelevoError('INVALID_ARGUMENT', message);
  }
  if (destination instanceof Duplex) {
    const message =
      'a Transform or Duplex calls back before the streams behind it have finished, so a commit could lose records; do its work in the last Writable, or use consumer.run';
    throw new RelevoError('INVALID_ARGUMENT', message);
  }
}
