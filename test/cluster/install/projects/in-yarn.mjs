/** Uses each library, above all where it syncs files. `program.mjs` is compiled from `../program.mts`. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Relevo, serializers } from '@relevo/client';
import { createPipeline, runPipeline } from '@relevo/connect';
import { streams } from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { roundTrip } from './program.mjs';

const [bootstrap] = process.argv.slice(2);
console.log(...(await roundTrip(bootstrap, 'codecs')));

const cluster = await startCluster({ brokers: 1, flush: true, logLevel: 'error' });
console.log(...(await roundTrip(cluster.bootstrap[0], 'codecs')));
await cluster.stop();

const relevo = await Relevo.connect({ bootstrap });
await relevo.admin.createTopic({ topic: 'copies', partitions: 1 });
const app = streams({ id: 'copy', state: 'disk' });
app.stream('codecs', { value: serializers.string }).to('copies');
const sink = { kind: 'files', path: 'out', format: 'lines', maxAge: '1s' };
const pipeline = await createPipeline({ name: 'files', topics: 'copies', sink }, '.');
const stopping = new AbortController();
const running = [app.run(relevo), runPipeline(relevo, pipeline, { signal: stopping.signal })];

const hasCommitted = async () =>
  (await relevo.admin.describeGroup('files.connect').catch(() => undefined))?.partitions.some(
    ({ offset }) => offset > 0,
  );
for (let attempt = 0; !(await hasCommitted()); attempt++) {
  if (attempt === 300) throw new Error('the connector has committed nothing');
  await sleep(100);
}
stopping.abort();
await Promise.all([app.close(), ...running]);
await relevo.close();
