/** Presents WebSocket connections (RFC 6455) as `Socket`s, by treating their binary messages as one byte stream. */
import { createServer } from 'node:http';
import type { IncomingMessage } from 'node:http';
import type { Socket as NetSocket } from 'node:net';
import { PartialRequestBudget } from '@relevo/base/partial-request-budget';
import type {
  ProtocolMatcher,
  Socket,
  NewConnectionHandler,
  WebSocketOptions,
} from '@relevo/base/ports';
import type { WebSocket } from 'ws';

const HEAD_BYTES_MAX = 16 * 1024;
/** A ping or pong has a header of 2 bytes, a mask of 4, and a payload of up to 125. */
const CONTROL_FRAME_BYTES_MAX = 131;
const CLOSE_CODES = { normal: 1000, unsupportedData: 1003 };

export type WebSocketAddresses = Pick<Socket, 'peer' | 'local' | 'isProxied' | 'origin'>;

/** Takes a paused connection that `matchesWebSocketRequest` has matched. */
export type WebSocketUpgradeHandler = (socket: NetSocket, addresses: WebSocketAddresses) => void;

/** Recognises a WebSocket request for one of `subprotocols`. If that is undefined, any GET request matches. */
export const matchesWebSocketRequest =
  (subprotocols: readonly string[] | undefined): ProtocolMatcher =>
  (bytes) => {
    if (!'GET '.startsWith(String.fromCharCode(...bytes.subarray(0, 4)))) return false;
    const text = Buffer.from(bytes.subarray(0, HEAD_BYTES_MAX)).toString('latin1');
    const end = text.search(/\n\r?\n/);
    if (end < 0) return bytes.length < HEAD_BYTES_MAX ? undefined : false;
    const lines = [...text.slice(0, end).matchAll(/^sec-websocket-protocol:(.*)/gim)];
    return subprotocols === undefined || lines.some(([, list]) => offers(list, subprotocols));
  };

const offers = (list: string | undefined, subprotocols: readonly string[]): boolean =>
  list?.split(',').some((one) => subprotocols.includes(one.trim())) === true;

/** Creates the WebSocket server. It loads the `ws` library, so call it only for the first such connection. */
export async function createWebSocketServer(
  { subprotocols, messageBytesMax, refusal }: WebSocketOptions,
  accept: NewConnectionHandler,
): Promise<WebSocketUpgradeHandler> {
  const { WebSocketServer } = await import('ws');
  const [subprotocol] = subprotocols;
  const usage = `this port serves ${subprotocol}, directly or over a WebSocket with the subprotocol "${subprotocol}"\n`;
  const asText = { 'Content-Type': 'text/plain' };
  const upgrades = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    autoPong: false,
    maxPayload: messageBytesMax,
    handleProtocols: (offered) => subprotocols.find((one) => offered.has(one)) ?? false,
    verifyClient: ({ req: { headers }, origin }, done) => {
      const why = refusal({ origin, host: headers.host });
      if (why !== undefined) done(false, 403, `${why}\n`, asText);
      else done(offers(headers['sec-websocket-protocol'], subprotocols), 400, usage, asText);
    },
  });
  const known = new WeakMap<NetSocket, WebSocketAddresses>();
  const incomplete = new PartialRequestBudget();
  const http = createServer((_, response) =>
    response.writeHead(426, { ...asText, upgrade: 'websocket', connection: 'close' }).end(usage),
  );
  http.on('upgrade', (request: IncomingMessage, _, head: Buffer) => {
    const { socket } = request;
    upgrades.handleUpgrade(request, socket, head, (webSocket) => {
      const addresses = known.get(socket);
      if (addresses === undefined) return webSocket.terminate();
      // `ws` buffers each message until it is complete, so count those bytes against a limit.
      const holder = { close: () => socket.destroy() };
      const release = (): void => incomplete.remove(holder);
      socket.prependListener('data', ({ length }: Buffer) => incomplete.add(holder, length));
      webSocket.on('message', release).on('close', release);
      serve(webSocket, socket, addresses, accept);
    });
  });
  return (socket, addresses) => {
    if (socket.destroyed) return;
    known.set(socket, addresses);
    http.emit('connection', socket.resume());
  };
}

function serve(
  webSocket: WebSocket,
  socket: NetSocket,
  addresses: WebSocketAddresses,
  accept: NewConnectionHandler,
): void {
  const events = accept({
    send: (parts, onSent) => {
      socket.cork();
      for (const part of parts.slice(0, -1)) webSocket.send(part);
      webSocket.send(parts.at(-1) ?? Buffer.alloc(0), onSent && (() => onSent()));
      socket.uncork();
      return !socket.writableNeedDrain;
    },
    pause: () => webSocket.pause(),
    resume: () => webSocket.resume(),
    end: () => webSocket.close(CLOSE_CODES.normal),
    destroy: () => webSocket.terminate(),
    ...addresses,
  });
  webSocket.on('message', (bytes: Buffer, isBinary) => {
    if (isBinary) return events.onBytes(bytes);
    webSocket.close(CLOSE_CODES.unsupportedData, 'send binary messages');
    socket.destroySoon();
  });
  // Answer pings only while the socket's buffer has room, or pongs could fill the memory.
  webSocket.on('ping', (bytes) => socket.writableNeedDrain || webSocket.pong(bytes));
  webSocket.on('error', () => socket.destroySoon()).once('close', () => events.onEnd());
  socket.on('drain', () => events.onDrain?.());
  watchProgress(webSocket, socket, () => events.onProgress?.());
}

/** Calls `onProgress` while part of a message arrives. Pings do not count, since a proxy may send them. */
function watchProgress(webSocket: WebSocket, socket: NetSocket, onProgress: () => void): void {
  let pendingBytes = 0;
  for (const event of ['message', 'ping', 'pong']) webSocket.on(event, () => (pendingBytes = 0));
  // This listener runs before `ws` parses a chunk, and the next one after. In between, a completed
  // message resets `pendingBytes`. So a count that remains means that a message is incomplete.
  socket.prependListener('data', ({ length }: Buffer) => (pendingBytes += length));
  socket.on('data', () => {
    if (pendingBytes > CONTROL_FRAME_BYTES_MAX) onProgress();
  });
}
