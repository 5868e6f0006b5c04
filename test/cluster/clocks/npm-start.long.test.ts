/** `npm start` carries a real log file while one broker's clock is a year ahead, and the leader is killed. */
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { START_MS, npmStart } from '../../lib/npm-start.ts';
import { realInput } from '../../lib/real-input.ts';
import { until } from '../../lib/wait.ts';
import { untilHandedBack } from '../../lib/workload.ts';
import { BROKERS_ROOT, ShiftedClocks, YEAR_MS } from './shifted-clocks.ts';

const [LEADER, WRONG] = [1, 2];

test(
  'a log file reads back equal from the broker with the wrong clock',
  async () => {
    const clocks = new ShiftedClocks();
    clocks.set(WRONG, YEAR_MS);
    const { bootstrap, pidOf } = await npmStart(
      { ...clocks.environment, RELEVO_LOG_RETENTION_CHECK_INTERVAL_MS: '1000' },
      BROKERS_ROOT,
    );
    const relevo = await Relevo.connect({ bootstrap });
    onTestFinished(() => relevo.close({ timeoutMs: 0 }));
    const [{ lines, bytes }] = realInput();
    const assignment = [[LEADER, WRONG, 3]];
    await relevo.admin.createTopic({ topic: 'logs', assignment });
    await relevo.admin.createTopic({
      topic: 'brief',
      assignment,
      config: { 'retention.ms': 1000 },
    });
    await untilHandedBack(relevo, 60_000);
    const producer = relevo.producer();
    const send = (part: readonly Buffer[]) =>
      Promise.all(part.map((value) => producer.send({ topic: 'logs', value })));

    const half = Math.floor(lines.length / 2);
    await send(lines.slice(0, half));
    const sending = send(lines.slice(half));
    process.kill(pidOf(LEADER), 'SIGKILL');
    await sending;
    expect((await relevo.admin.describeTopic('logs')).partitions[0].leader).toBe(WRONG);
    // When this record has expired, retention has had its chance to delete the file too.
    await producer.send({ topic: 'brief', value: 'v' });
    const startOf = async (topic: string) =>
      (await relevo.admin.listOffsets({ topic, at: 'earliest' }))[0].offset;
    await until('retention to run', async () => (await startOf('brief')) > 0);

    const [end] = await relevo.admin.listOffsets({ topic: 'logs' });
    expect([await startOf('logs'), end.offset]).toEqual([0, lines.length]);
    const read: string[] = [];
    for await (const { value } of relevo.consumer({ topics: ['logs'], from: 'earliest' }))
      if (read.push(Buffer.from(value ?? []).toString('latin1')) === lines.length) break;
    expect(read.join('\n')).toBe(bytes.toString('latin1').replace(/\n$/, ''));
  },
  START_MS + 120_000,
);
