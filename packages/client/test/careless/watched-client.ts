/** A client in a simulated process that counts what it holds. A real process can only exit when it has no timer left. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { LogFields, InjectableIoPorts } from '@relevo/base/ports';
import { Relevo } from '@relevo/client';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import type { SimulationWorld } from '@relevo/simulation/world';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

export function heapBytes(): number {
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

export interface WatchedClient {
  readonly relevo: Relevo;
  /** The open two-way streams. */
  readonly streams: ReadonlySet<object>;
  readonly timers: ReadonlySet<object>;
  /** The fields of the warnings whose text has these words. */
  readonly warnings: (words: string) => LogFields[];
  /** Blocks the event loop. */
  readonly block: (ms: number) => void;
}

export async function watchedClient(
  world: SimulationWorld,
  brokers: readonly string[],
  name = 'app',
): Promise<WatchedClient> {
  const ports = await world.boot(name);
  const [streams, timers] = [new Set<object>(), new Set<object>()];
  const warned: { event: string; fields: LogFields }[] = [];
  world.logListeners.add((line) => {
    if (line.process === name && line.level === 'warn') warned.push(line);
  });
  const after: InjectableIoPorts['timers']['after'] = (ms, run) => {
    const timer = ports.timers.after(ms, () => {
      timers.delete(timer);
      run();
    });
    timers.add(timer);
    return {
      cancel: () => {
        if (timers.delete(timer)) timer.cancel();
      },
    };
  };
  const dial: InjectableIoPorts['transport']['dial'] = (...args) => {
    const channel = ports.transport.dial(...args);
    const open = channel.open.bind(channel);
    channel.open = (method, events) => {
      streams.add(events);
      return open(method, {
        ...events,
        onEnd: (error) => {
          streams.delete(events);
          events.onEnd(error);
        },
      });
    };
    return channel;
  };
  const relevo = await Relevo.over(
    {
      ...ports,
      codecs: simulatedCodecs,
      timers: { after, soon: (run) => ports.timers.soon(run) },
      transport: { dial, probe: (...args) => ports.transport.probe(...args) },
    },
    { brokers, waitForBrokers: true },
  );
  return {
    relevo,
    streams,
    timers,
    warnings: (words) =>
      warned.flatMap(({ event, fields }) => (event.includes(words) ? [fields] : [])),
    block: (ms) => {
      world.process(name).cpuNsPerByte = ms * 1e6;
      ports.crc32c(new Uint8Array(1));
      world.process(name).cpuNsPerByte = 0;
    },
  };
}

/** The work of a handler that hangs. */
export const never = (): Promise<never> => new Promise(() => undefined);

/** The committed values of a topic with one partition. */
export async function valuesIn(relevo: Relevo, topic: string): Promise<string[]> {
  const { offset } = await relevo.producer().send({ topic });
  const values: string[] = [];
  for await (const record of relevo.consumer({ topics: [topic], from: 'earliest' })) {
    if (record.offset === offset) break;
    if (record.value !== null) values.push(String(record.value));
  }
  return values;
}
