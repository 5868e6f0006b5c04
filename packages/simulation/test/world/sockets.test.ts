import type { InjectableIoPorts, Socket, SocketEvents } from '@relevo/base/ports';
import { SimulationWorld } from '@relevo/simulation/world';
import type { SimulationWorldOptions } from '@relevo/simulation/world';
import { describe, expect, test } from 'vitest';
import { socketsContract } from '../../../base/test/sockets-contract.ts';
import type { SocketsWorld } from '../../../base/test/sockets-contract.ts';

async function bootBoth(
  world: SimulationWorld,
): Promise<{ readonly server: InjectableIoPorts; readonly client: InjectableIoPorts }> {
  const boot = (name: string): Promise<InjectableIoPorts> =>
    new Promise((resolve) => world.process(name).boot(resolve));
  return { server: await boot('server'), client: await boot('client') };
}

function makeWorld(network: NonNullable<SimulationWorldOptions['network']>): SocketsWorld {
  const world = new SimulationWorld({ seed: 'contract', network });
  let ports: Awaited<ReturnType<typeof bootBoth>> | undefined;
  const booted = (): Awaited<ReturnType<typeof bootBoth>> => {
    if (ports === undefined) throw new Error('not booted yet');
    return ports;
  };
  return {
    get server() {
      return booted().server.sockets;
    },
    get client() {
      return booted().client.sockets;
    },
    get timers() {
      return booted().client.timers;
    },
    listenAddress: 'server:0',
    unusedAddress: 'server:9',
    silentAddress: () => {
      world.network.setHostUp('nowhere', false);
      return Promise.resolve('nowhere:9092');
    },
    run: (scenario) =>
      world.run(async () => {
        ports = await bootBoth(world);
        await scenario();
      }),
    dispose: () => undefined,
  };
}

socketsContract('simulated sockets', () => makeWorld({}));
socketsContract('simulated sockets, small windows and several lanes', () =>
  makeWorld({ windowBytes: 5_000, lanes: 4 }),
);

describe('faults of simulated sockets', () => {
  const PORT = 9092;

  /** What has happened at both sides, with the time in ms. */
  class Course {
    readonly world: SimulationWorld;
    readonly lines: string[] = [];
    readonly sockets = new Map<string, Socket>();

    constructor(seed: string) {
      this.world = new SimulationWorld({ seed });
    }

    handler(name: string): (socket: Socket) => SocketEvents {
      return (socket) => {
        this.sockets.set(name, socket);
        this.lines.push(`${name} open`);
        return {
          onBytes: (bytes) => void this.lines.push(`${name} got ${Buffer.from(bytes).toString()}`),
          onEnd: () => void this.lines.push(`${name} ended`),
        };
      };
    }

    async connect(): Promise<void> {
      const { server, client } = await bootBoth(this.world);
      await server.sockets.listen(`server:${PORT}`, this.handler('server'));
      await client.sockets.connect(`server:${PORT}`, 1_000, this.handler('client'));
    }

    send(from: string, text: string): void {
      this.sockets.get(from)?.send([Buffer.from(text)]);
    }

    until(line: string, withinMs = 60_000): Promise<void> {
      const has = (): boolean => this.lines.includes(line);
      return this.world.until(line, has, withinMs, () => this.lines.join('; '));
    }
  }

  const run = async (scenario: (course: Course) => Promise<void>): Promise<Course> => {
    const course = new Course('faults');
    await course.world.run(() => scenario(course));
    return course;
  };

  test('a frozen process accepts connections and data, and learns of them when it goes on', async () => {
    const { lines } = await run(async (course) => {
      const { server, client } = await bootBoth(course.world);
      await server.sockets.listen(`server:${PORT}`, course.handler('server'));
      course.world.process('server').pause();
      await client.sockets.connect(`server:${PORT}`, 1_000, course.handler('client'));
      course.send('client', 'hello');
      await course.world.sleep(5_000);
      expect(course.lines).toEqual(['client open']);
      course.world.process('server').resume();
      await course.until('server got hello');
    });
    expect(lines).toEqual(['client open', 'server open', 'server got hello']);
  });

  test('the connections of a killed process end, and its port is free', async () => {
    const { lines } = await run(async (course) => {
      await course.connect();
      await course.world.process('server').kill({ unsynced: 'keep' });
      await course.until('client ended');
      const refused = new Promise<InjectableIoPorts>((resolve) =>
        course.world.process('other').boot(resolve),
      ).then(({ sockets }) => sockets.connect(`server:${PORT}`, 1_000, course.handler('other')));
      await expect(refused).rejects.toThrow('refused');
    });
    expect(lines).toEqual(['client open', 'server open', 'client ended']);
  });

  test('a dead host is silent, until the connection is given up', async () => {
    await run(async (course) => {
      await course.connect();
      await course.until('server open');
      await course.world.process('server').kill({ unsynced: 'keep', silent: true });
      course.send('client', 'anybody there?');
      await course.world.sleep(2_000);
      expect(course.lines).not.toContain('client ended');
      await course.until('client ended');
    });
  });

  test('a cut in one direction holds back what is sent there, and loses nothing', async () => {
    const { lines } = await run(async (course) => {
      await course.connect();
      course.world.network.setBlocked('client', 'server', true);
      course.send('client', 'a question');
      await course.until('server open');
      course.send('server', 'a greeting');
      await course.until('client got a greeting');
      expect(course.lines).not.toContain('server got a question');
      course.world.network.setBlocked('client', 'server', false);
      await course.until('server got a question');
    });
    expect(lines).not.toContain('server ended');
  });

  test('the same seed gives the same course', async () => {
    const course = async (): Promise<string> => {
      const { world } = await run(async (each) => {
        await each.connect();
        for (let i = 0; i < 100; i++) each.send('client', `${i} `.repeat(i * 50));
        await each.world.sleep(1_000);
      });
      return `${world.trace.hash}-${world.prng.recorder.last}`;
    };
    expect(await course()).toBe(await course());
  });
});
