/** The TCP connections of a broker that can be killed: they break, and nothing arrives any more. */
import type {
  Listener,
  ProtocolMatcher,
  Socket,
  SocketEvents,
  NewConnectionHandler,
  SocketTls,
  Sockets,
  WebSocketOptions,
} from '@relevo/base/ports';
import type { KillableBrokerIncarnation } from './killable-broker-incarnation.ts';

export class KillableSockets implements Sockets {
  readonly #sockets: Sockets;
  readonly #lifetime: KillableBrokerIncarnation;
  readonly #open = new Set<Socket>();

  constructor(life: KillableBrokerIncarnation, sockets: Sockets) {
    this.#lifetime = life;
    this.#sockets = sockets;
    life.onEnd(() => {
      for (const socket of this.#open) socket.destroy();
    });
  }

  async listen(
    address: string,
    accept: NewConnectionHandler,
    matches?: ProtocolMatcher,
    webSocket?: WebSocketOptions,
  ): Promise<Listener> {
    const opening = this.#sockets.listen(address, this.#untilKilled(accept), matches, webSocket);
    this.#lifetime.onEnd(() =>
      opening.then(
        (listener) => listener.close(0),
        () => undefined,
      ),
    );
    const listener = await this.#lifetime.unlessKilled(opening);
    return {
      address: listener.address,
      close: (graceMs) => this.#lifetime.unlessKilled(listener.close(graceMs)),
    };
  }

  connect(
    address: string,
    timeoutMs: number,
    connected: NewConnectionHandler,
    tls?: SocketTls,
  ): Promise<void> {
    return this.#lifetime.unlessKilled(
      this.#sockets.connect(address, timeoutMs, this.#untilKilled(connected), tls),
    );
  }

  #untilKilled(handler: NewConnectionHandler): NewConnectionHandler {
    const life = this.#lifetime;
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
