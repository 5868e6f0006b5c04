/** Proxies between the brokers, which can delay all that one broker sends to the others or gets from them. */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';

const HOST = '127.0.0.1';
const portOf = (address: string): number => Number(address.split(':')[1]);

/** The address from which a broker's connections come; see `preload.c`. */
export const sourceOf = (id: number): string => `127.0.0.${10 + id}`;

export class Links {
  slow = { id: 0, delayMs: 0 };
  readonly #servers: Server[] = [];

  /** Passes connections from the address `at` on to the broker `id`, which listens at `to`. */
  async add(id: number, at: string, to: string): Promise<void> {
    const server = createServer({ noDelay: true }, (caller) => {
      const source = caller.remoteAddress;
      const broker = connect({ port: portOf(to), host: HOST, noDelay: true });
      const delayMs = (): number =>
        (id === this.slow.id) === (source === sourceOf(this.slow.id)) ? 0 : this.slow.delayMs;
      forward(caller, broker, delayMs);
      forward(broker, caller, delayMs);
    });
    this.#servers.push(server);
    await once(server.listen(portOf(at), HOST), 'listening');
  }

  close(): void {
    for (const server of this.#servers) server.close();
  }
}

function forward(from: Socket, to: Socket, delayMs: () => number): void {
  let last: Promise<unknown> = Promise.resolve();
  const inTurn = (run: () => void): void => {
    const due = delayMs() > 0 ? delay(delayMs(), undefined, { ref: false }) : Promise.resolve();
    last = Promise.all([last, due]).then(run);
  };
  from.on('data', (bytes) => inTurn(() => to.write(bytes)));
  from.on('close', () => inTurn(() => to.end()));
  // The socket closes after an error, and that is passed on.
  from.on('error', () => undefined);
}
