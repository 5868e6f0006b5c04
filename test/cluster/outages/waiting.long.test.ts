/** Programs that run until they are stopped wait for a cluster that is not there yet. */
import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { streams } from '@relevo/streams';
import { onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { CLI } from '../../lib/paths.ts';
import { until } from '../../lib/wait.ts';

test(
  'they say why they wait, first for a controller and then for a broker',
  { timeout: 180_000 },
  async () => {
    const cluster = await TestCluster.start({
      settings: { ...LONG_TIMEOUTS, 'offsets.topic.num.partitions': 1 },
    });
    onTestFinished(() => cluster.destroy());
    const warnings: string[] = [];
    const quiet = () => undefined;
    const logger = {
      debug: quiet,
      info: quiet,
      error: quiet,
      warn: (event) => void warnings.push(event),
    };
    const client = await Relevo.connect({ bootstrap: cluster.bootstrap, logger });
    onTestFinished(() => client.close());
    for (const topic of ['input', 'output'])
      await client.admin.createTopic({ topic, partitions: 1 });
    await Promise.all([2, 3].map((id) => cluster.broker(id).kill()));

    const start = (...args: string[]) => {
      const child = spawn(process.execPath, [CLI, ...args, '-b', cluster.bootstrap.join()]);
      onTestFinished(() => void child.kill('SIGKILL'));
      let said = '';
      for (const stream of [child.stdout, child.stderr])
        stream.on('data', (text) => (said += text));
      return (text: RegExp) =>
        until(String(text), () => text.test(said), { deadlineMs: 60_000, state: () => said });
    };
    const [lines, pipeline] = ['lines.txt', 'pipeline.yaml'].map((name) =>
      join(cluster.directory, name),
    );
    writeFileSync(lines, '4711\n');
    writeFileSync(
      pipeline,
      `name: lines\ntopic: input\nsource: { kind: files, paths: ['${lines}'] }\n`,
    );
    const workerSays = start('connect', 'run', pipeline);
    const app = streams({ id: 'copy', state: 'memory' });
    app.stream('input').to('output');
    onTestFinished(() => app.close());
    await Promise.race([
      app.run(client),
      until('a warning', () => warnings.includes('waiting for the cluster'), {
        deadlineMs: 60_000,
      }),
    ]);
    await workerSays(/waiting for the cluster.*controller/);

    await cluster.broker(1).kill();
    const standbySays = start('connect', 'run', pipeline);
    const readerSays = start('consume', 'output', '--from', 'earliest', '--follow');
    await start('topic', 'list')(/^relevo: no broker is running/);
    for (const says of [standbySays, readerSays]) await says(/waiting for the cluster: .*refused/);

    for (const broker of cluster.brokers) broker.start();
    await readerSays(/^.*4711.*$/m);
  },
);
