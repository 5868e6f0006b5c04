/**
 * Seeded programs that create, forget and close clients, producers and readers, block, throw, and shut down at any point.
 * Every call must end, every outcome must be true, a closed client must hold nothing, and a successor must miss no record.
 */
import type { Producer, Relevo, RelevoError } from '@relevo/client';
import { ioPortsOfClient } from '@relevo/client/internal';
import { Prng } from '@relevo/simulation/prng';
import { expect, test } from 'vitest';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { upTo } from '../group/group-world.ts';
import { queueScenario } from '../queue/queue-world.ts';
import type { QueueWorld } from '../queue/queue-world.ts';
import { never, valuesIn, watchedClient } from './watched-client.ts';

const INPUTS = 40;
const OPTIONS = [{}, {}, {}, { lingerMs: 200 }, { transactionalId: 'stable' }];
const inputOf = (group: string) => ({ group, topics: ['jobs'], from: 'earliest' }) as const;

type Work = (kind: string, value: unknown) => Promise<void>;
const READERS = [
  (relevo: Relevo, work: Work) => {
    const reader = relevo.consumer(inputOf('group'));
    return { reader, ended: reader.run({ handler: ({ value }) => work('group', value) }) };
  },
  (relevo: Relevo, work: Work) => {
    const reader = relevo.queue({ ...inputOf('queue'), retry: { attempts: 100, initialMs: 100 } });
    return { reader, ended: reader.run({ handler: ({ value }) => work('queue', value) }) };
  },
  (relevo: Relevo, work: Work) => {
    const reader = relevo.processor(inputOf('processor'));
    return {
      reader,
      ended: reader.run({
        handler: async ({ value }, { send }) => {
          await work('processor', value);
          send({ topic: 'copies', value });
        },
      }),
    };
  },
];

interface History {
  /** By the value of the record. */
  readonly sends: ('pending' | 'written' | 'unwritten' | 'unknown')[];
  readonly handled: Set<string>;
}

async function runProgram(
  { world, cluster }: QueueWorld,
  name: string,
  random: Prng,
  { sends, handled }: History,
): Promise<void> {
  const { relevo, streams, timers, block } = await watchedClient(world, cluster.addresses, name);
  const producers = [relevo.producer()];
  const readers: { close(): Promise<void> }[] = [];
  const calls: Promise<unknown>[] = [];
  const forget = (call: Promise<unknown>): void => void calls.push(call.catch(() => undefined));
  const send = async (producer: Producer, isAtomic = false): Promise<void> => {
    const id = sends.push('pending') - 1;
    const record = { topic: 'failed', value: String(id) };
    const sent = isAtomic ? producer.transaction((tx) => tx.send(record)) : producer.send(record);
    sends[id] = await sent.then(
      () => 'written' as const,
      ({ outcomeUnknown }: RelevoError) => (outcomeUnknown ? 'unknown' : 'unwritten'),
    );
  };
  const work: Work = async (kind, value) => {
    await world.sleep(random.pick([1, 100, 700]));
    if (random.chance(0.1)) throw new Error('a bug');
    if (random.chance(0.05)) await never();
    await send(relevo.producer());
    handled.add(`${kind} ${String(value)}`);
  };
  const actions: (() => unknown)[] = [
    () => upTo(5).map(() => send(relevo.producer(random.pick(OPTIONS)))),
    () => upTo(5).map(() => send(random.pick(producers))),
    () => void send(random.pick(producers), true),
    () => producers.push(relevo.producer(random.pick(OPTIONS))),
    () => forget(random.pick(producers).flush()),
    () => forget(random.pick(producers).close({ timeoutMs: random.pick([0, 1, 60_000]) })),
    () => {
      const { reader, ended } = random.pick(READERS)(relevo, work);
      readers.push(reader);
      forget(ended);
    },
    () => readers.splice(0, Number(random.chance(0.3))).map((reader) => forget(reader.close())),
    () => {
      const dropped = random.chance(0.5)
        ? relevo.consumer(inputOf(name))
        : relevo.consumer({ topics: ['failed'] });
      forget(dropped[Symbol.asyncIterator]().next());
    },
    () => block(random.pick([10, 100, 2_000])),
    () => world.network.breakConnections(name, random.pick(cluster.hosts)),
  ];
  for (let left = random.pick([3, 20, 60]); left > 0; left--) {
    random.pick(actions)();
    if (random.chance(0.5)) await world.sleep(random.pick([0, 1, 300]));
  }
  // The limit cannot hold while the event loop is blocked.
  await new Promise<void>((resolve) => ioPortsOfClient(relevo).timers.after(0, resolve));
  if (random.chance(0.3)) world.cut(name, cluster.hosts);
  if (random.chance(0.3)) forget(relevo.close());
  const timeoutMs = random.pick([0, 2, 500, 5_000]);
  await world.within('close', timeoutMs + 50, relevo.close({ timeoutMs }));
  await world.within('all calls', 3_000, Promise.all(calls));
  await world.until('the process can exit', () => timers.size + streams.size === 0, 3_000);
  expect(sends).not.toContain('pending');
}

test.each(historySeeds(3))('careless programs, seed %i', (seed) =>
  queueScenario(async (scene) => {
    const { world, client } = scene;
    const random = new Prng(String(seed));
    const history: History = { sends: [], handled: new Set() };
    await client.admin.createTopic({ topic: 'copies', partitions: 1 });
    await scene.write(INPUTS);
    for (const n of upTo(4)) await runProgram(scene, `app-${n}`, random, history);

    const { sends, handled } = history;
    for (const start of READERS)
      start(client, async (kind, value) => void handled.add(`${kind} ${String(value)}`));
    await world.until('all is handled', () => handled.size === READERS.length * INPUTS, 120_000);
    // The world's time limit ends this wait.
    while ((await valuesIn(client, 'copies')).length < INPUTS) await world.sleep(2_000);
    const copies = (await valuesIn(client, 'copies')).map(Number);
    expect(copies.toSorted((a, b) => a - b)).toEqual(upTo(INPUTS));
    const log = (await valuesIn(client, 'failed')).map(Number).toSorted((a, b) => a - b);
    const isDue = (id: number): boolean =>
      sends[id] === 'written' || (sends[id] === 'unknown' && log.includes(id));
    expect(log).toEqual(upTo(sends.length).filter(isDue));
  })(),
);
