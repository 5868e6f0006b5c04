/** A `Writable` for records, so that `pipeline` can end in a topic. */
import { Writable } from 'node:stream';
import type { RelevoError } from '@relevo/client-connection/errors';
import type { ProducerRecord, Receipt } from './producer-options.ts';

interface Sender<Key, Value> {
  send(record: ProducerRecord<Key, Value>): Promise<Receipt>;
  drained(options: { readonly topic: string }): Promise<void>;
}

class ProducerWritable extends Writable {}

/** Whether this is a stream of `producer.stream()`, which calls back for a write before the record is acknowledged. */
export const isProducerWritable = (stream: Writable): boolean => stream instanceof ProducerWritable;

/** Creates a `Writable` that produces records. It finishes once all are acknowledged; a failure destroys it. */
export function producerWritable<Key, Value>(
  producer: Sender<Key, Value>,
  highWaterMark: number,
): Writable {
  let unsettled = 0;
  let finish: (() => void) | undefined;
  const stream = new ProducerWritable({
    objectMode: true,
    highWaterMark,
    write: (record: ProducerRecord<Key, Value>, _encoding, done) => {
      unsettled++;
      producer.send(record).then(
        () => {
          unsettled--;
          if (unsettled === 0) finish?.();
        },
        (error: RelevoError) => stream.destroy(error),
      );
      // Without this wait, the records would pile up in the producer instead of slowing down the source.
      void producer.drained({ topic: record?.topic }).finally(done);
    },
    final: (done) => {
      finish = done;
      if (unsettled === 0) done();
    },
  });
  return stream;
}
