/** The TCP connections of a broker that can be killed: they break, and nothing arrives any more. */
import type {
  Listener,
  ProtocolMatcher,
  Socket,
  SocketEvents,
  SocketHandler,
  SocketTls,
  Sockets,
  WebSocketOptions,
} from '@relevo/base/ports';
import type { Life } from './life.ts';

export class MortalSockets implements Sockets {
  readonly #sockets: Sockets;
  readonly #life: Life;
  readonly #open = new Set<Socket>();

  constructor(life: Life, sockets: Sockets) {
    this.#life = life;
    this.#sockets = sockets;
    life.atEnd(() => {
      for (const socket of this.#open) socket.destroy();
    });
  }

  async listen(
    address: string,
    accept: SocketHandler,
    matches?: ProtocolMatcher,
    webSocket?: WebSocketOptions,
  ): Promise<Listener> {
    const opening = this.#sockets.listen(address, this.#untilDeath(accept), matches, webSocket);
    this.#life.atEnd(() =>
      opening.then(
        (listener) => listener.close(0),
        () => undefined,
      ),
    );
    const listener = await this.#life.outcome(opening);
    return {
      address: listener.address,
      close: (graceMs) => this.#life.outcome(listener.close(graceMs)),
    };
  }

  connect(
    address: string,
    timeoutMs: number,
    connected: SocketHandler,
    tls?: SocketTls,
  ): Promise<void> {
    return this.#life.outcome(
      this.#sockets.connect(address, timeoutMs, this.#untilDeath(connected), tls),
    );
  }

  #untilDeath(handler: SocketHandler): SocketHandler {
    const life = this.#life;
    return (socket): SocketEvents => {
      if (!life.alive) {
        socket.destroy();
        return { onBytes: () => undefined, onEnd: () => undefined };
      }
      this.#open.add(socket);
      const events = handler({
        origin: socket.origin,
        // These are getters because the socket's addresses may become known later.
        get peer() {
          return socket.peer;
        },
        get local() {
          return socket.local;
        },
        get isProxied() {
          return socket.isProxied;
        },
        send: (parts, onSent) =>
          socket.send(
            parts,
            onSent &&
              ((): void => {
                if (life.alive) onSent();
              }),
          ),
        pause: () => socket.pause(),
        resume: () => socket.resume(),
        end: () => socket.end(),
        destroy: () => socket.destroy(),
      });
      return {
        onBytes: (bytes) => {
          if (life.alive) events.onBytes(bytes);
        },
        onProgress: () => {
          if (life.alive) events.onProgress?.();
        },
        onDrain: () => {
          if (life.alive) events.onDrain?.();
        },
        onEnd: () => {
          this.#open.delete(socket);
          if (life.alive) events.onEnd();
        },
      };
    };
  }
}
