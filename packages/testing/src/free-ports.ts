import { randomInt } from 'node:crypto';
import { createServer } from 'node:net';

/** The range lies below the ephemeral ports (32768 and up), so no connection takes a stopped broker's port. */
const FIRST = 20_000;
const LAST = 32_767;
const ATTEMPTS_MAX = 1000;

/** `count` different ports of 127.0.0.1 on which nobody listens now, and which are not in `taken`. */
export async function findFreePorts(
  count: number,
  taken: readonly number[] = [],
): Promise<readonly number[]> {
  const found = new Set<number>();
  for (let attempt = 0; found.size < count; attempt++) {
    if (attempt === ATTEMPTS_MAX) {
      throw new Error(
        `no free ports between ${FIRST} and ${LAST} of 127.0.0.1: stop the programs that use them`,
      );
    }
    // Not Math.random, which tests like to mock.
    const port = randomInt(FIRST, LAST + 1);
    if (!found.has(port) && !taken.includes(port) && (await isFree(port))) found.add(port);
  }
  return [...found];
}

const isFree = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
