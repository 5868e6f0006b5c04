import { randomInt } from 'node:crypto';
import { createServer, type Server } from 'node:net';

/**
 * The system hands out ports from 32768 on, so any process could take one while its broker starts or is down.
 * `@relevo/testing` uses those from 20000 on, and the compose file some from 19000 on.
 */
const FIRST = 10_000;
const BLOCKS = 280;
const BLOCK_PORTS = 32;
const ATTEMPTS_MAX = 1000;

/**
 * `count` consecutive loopback ports that are free. No other caller gets them while this process lives, because it
 * listens on the first port of their block.
 */
export async function freePorts(count: number): Promise<number[]> {
  if (count >= BLOCK_PORTS)
    throw new Error(`ask for fewer than ${BLOCK_PORTS} ports, not ${count}`);
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const block = FIRST + randomInt(BLOCKS) * BLOCK_PORTS;
    const lock = await listenOn(block);
    if (lock === undefined) continue;
    const ports = Array.from({ length: count }, (_, at) => block + 1 + at);
    const servers = (await Promise.all(ports.map(listenOn))).filter((each) => each !== undefined);
    await Promise.all(servers.map(close));
    if (servers.length === count) {
      lock.unref();
      return ports;
    }
    await close(lock);
  }
  throw new Error(`no ${count} free ports from ${FIRST} on: stop the programs that use them`);
}

/** A value for `relevo start --port`. Each broker uses a port and its two neighbours, ten above those of the previous one. */
export async function freeStartPort(brokers: number): Promise<number> {
  const [, port = 0] = await freePorts(10 * (brokers - 1) + 3);
  return port;
}

/** Undefined: the port is in use. */
const listenOn = (port: number): Promise<Server | undefined> =>
  new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(undefined));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });

const close = (server: Server): Promise<unknown> => new Promise((done) => server.close(done));
