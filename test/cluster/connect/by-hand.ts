/** Calls a connector without a worker, so that a test decides when each call happens, and when it arrives. */
import { connect, createServer } from 'node:net';
import { encode } from '@relevo/connect/values';
import { onTestFinished } from 'vitest';
import { freePorts } from '../../lib/ports.ts';
import { until } from '../../lib/wait.ts';

export async function connectorOf(stage, document) {
  const { connector } = await stage.pipeline(document);
  onTestFinished(() => connector.close?.());
  return connector;
}

export const checkOf = async (stage, document) =>
  (await (await connectorOf(stage, document)).check(AbortSignal.timeout(60_000))).join('\n');

/** Its `write` takes pairs of key and value, as the records after its offset. */
export async function writerOf(stage, document) {
  const sink = await connectorOf(stage, document);
  const { signal } = new AbortController();
  const partition = { topic: document.topics, topicId: 'id', partition: 0, offset: 0 };
  const writer = await sink.open({ ...partition, checkpoint: '', signal });
  let { offset } = writer;
  const write = async (...pairs) => {
    const rows = pairs.map(([key, value]) =>
      sink.convert({ ...partition, key: encode(key), value: encode(value) }),
    );
    await writer.write(rows, offset + rows.length);
    offset += rows.length;
  };
  return { sink, offset, write };
}

/** A proxy to a local port. It holds a connection back from the request that contains `text`, until `release`. */
export async function holdingProxy(target: number, text: string) {
  const [port] = await freePorts(1);
  const held = [];
  let isReleased = false;
  const server = createServer((near) => {
    const far = connect(target, '127.0.0.1');
    far.on('error', () => near.destroy()).pipe(near);
    near.on('error', () => undefined).on('close', () => far.destroy());
    near.on('data', (chunk) => {
      if (!isReleased && chunk.includes(text)) {
        far.cork();
        held.push(far);
      }
      far.write(chunk);
    });
  }).listen(port, '127.0.0.1');
  onTestFinished(() => void server.close());
  return {
    host: `127.0.0.1:${port}`,
    holds: () => until(`a request with "${text}"`, () => held.length > 0),
    release() {
      isReleased = true;
      for (const far of held) far.uncork();
    },
  };
}
