/** Applications whose event loops stand still for longer than a broker waits for the answer to a ping. */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { pause, until } from '../../lib/wait.ts';

const PROGRAM = fileURLToPath(new URL('program.mjs', import.meta.url));
const LAMBDA_LIMIT_MS = 3000;
/** The first block makes parallel handlers queue up. Together, the blocks are longer than the session timeout of 45 s. */
const BLOCKS_MS = ['50', '20000', '27000', '1'];

let cluster: TestCluster;
let relevo: Relevo;
const programs: LineProcess[] = [];
const translated: Socket[] = [];
const nat = createServer((inner) => {
  const outer = connect(Number(cluster.addressOf(1, 'nat').split(':')[1]), '127.0.0.1');
  inner.pipe(outer).pipe(inner);
  for (const socket of [inner, outer]) translated.push(socket.on('error', () => undefined));
});
const natAddress = (): string => `127.0.0.1:${(nat.address() as AddressInfo).port}`;

beforeAll(async () => {
  await once(nat.listen(0, '127.0.0.1'), 'listening');
  cluster = await TestCluster.start({
    brokers: 1,
    settings: {
      ...LONG_TIMEOUTS,
      'default.replication.factor': 1,
      'offsets.topic.num.partitions': 1,
    },
    listeners: ['nat'],
    settingsOf: (id, at) => ({
      'listener.grpc': `${at(id)},nat://${at(id, 'nat')}`,
      'advertised.grpc': `${at(id)},nat://${natAddress()}`,
    }),
  });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'warn' });
});

afterAll(async () => {
  for (const program of programs) program.signal('SIGKILL');
  for (const socket of translated) socket.destroy();
  nat.close();
  await relevo.close();
  await cluster.destroy();
});

async function start(kind: string, address = cluster.addressOf(1)) {
  for (const topic of [kind, `${kind}-out`])
    await relevo.admin.createTopic({ topic, partitions: 1 });
  const lines: string[] = [];
  const args = [PROGRAM, address, kind, join(cluster.directory, 'state')];
  const program = new LineProcess(process.execPath, args, { onLine: (line) => lines.push(line) });
  programs.push(program);
  return { program, lines };
}

test.concurrent.each(['group', 'queue', 'processor', 'parallel-processor', 'stream'])(
  'a %s whose handler blocks the event loop handles each record once',
  async (kind) => {
    const { lines } = await start(kind);
    await relevo.producer().send(BLOCKS_MS.map((value) => ({ topic: kind, value })));
    // Handlers that run side by side may change the order.
    const inOrder = (values: string[]): string[] =>
      /queue|parallel/.test(kind) ? values.toSorted() : values;
    const handled = (): string[] => inOrder(lines.filter((line) => line.startsWith('handled')));
    await until('all calls', () => handled().length >= BLOCKS_MS.length, {
      deadlineMs: 100_000,
      state: () => lines,
    });
    const expected = inOrder(BLOCKS_MS).map((value) => `handled ${value}`);
    expect(handled(), lines.join('\n')).toEqual(expected);
    const output: string[] = [];
    for await (const { value } of relevo.consumer({ topics: [`${kind}-out`], from: 'earliest' }))
      if (output.push(String(value)) === BLOCKS_MS.length) break;
    expect(inOrder(output)).toEqual(inOrder(BLOCKS_MS));
    expect(handled(), lines.join('\n')).toEqual(expected);
    expect(lines.filter((line) => /lost|reached|failed|trying/.test(line))).toEqual([]);
  },
);

test.concurrent('a send is quick after a freeze in which a NAT forgot the connection', async () => {
  const { program, lines } = await start('function', natAddress());
  const send = async (offset: number): Promise<void> => {
    program.tell('event');
    await until('the receipt', () => lines.includes(`sent ${offset}`), { state: () => lines });
  };
  await send(0);
  for (const [index, frozenMs] of [20_000, 4000].entries()) {
    program.signal('SIGSTOP');
    // What the broker sends until the NAT forgets is read later, and proves nothing.
    await pause(frozenMs / 2);
    for (const socket of translated) socket.unpipe().pause();
    await pause(frozenMs / 2);
    const thawedMs = performance.now();
    program.signal('SIGCONT');
    await send(index + 1);
    expect(performance.now() - thawedMs).toBeLessThan(LAMBDA_LIMIT_MS);
  }
});
