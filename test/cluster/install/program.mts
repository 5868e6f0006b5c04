/** A user's first program. main.ts checks its types and runs it as an ES module and as CommonJS. */
import { Relevo, RelevoError, serializers } from '@relevo/client';
import type { Receipt } from '@relevo/client';

const CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const;

/** Writes a record with each codec and returns what a consumer reads. */
export async function roundTrip(broker: string, topic: string): Promise<string[]> {
  const relevo = await Relevo.connect({ brokers: [broker] });
  try {
    await relevo.admin.createTopic({ topic, partitions: 1 });
    for (const compression of CODECS) {
      const producer = relevo.producer({ compression });
      // Long enough to become shorter; otherwise it is sent as it is.
      const value = `${compression} `.repeat(100);
      const receipt: Receipt = await producer.send({ topic, key: 'k1', value });
      if (receipt.topic !== topic) throw new Error(`written to ${receipt.topic}`);
    }
    const read: string[] = [];
    const consumer = relevo.consumer({
      topics: [topic],
      from: 'earliest',
      value: serializers.string,
    });
    for await (const { value } of consumer) {
      read.push(value?.split(' ', 1)[0] ?? 'null');
      if (read.length === CODECS.length) break;
    }
    return read;
  } finally {
    await relevo.close();
  }
}

/** The code of the error that a wrong option gives. */
export async function refusal(): Promise<string> {
  try {
    await Relevo.connect({ brokers: [] });
    return 'none';
  } catch (error) {
    return error instanceof RelevoError ? error.code : 'another class';
  }
}
