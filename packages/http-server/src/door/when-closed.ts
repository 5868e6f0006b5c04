import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';

/**
 * Calls `then` once when the response or its socket closes, and returns a function that stops
 * watching. A pipelined response that waits behind another is not told when the connection ends, so
 * its socket is watched too.
 */
export function whenResponseClosed(
  response: ServerResponse,
  socket: Socket,
  then: () => void,
): () => void {
  const unwatch = (): void => {
    response.off('close', closed);
    socket.off('close', closed);
  };
  const closed = (): void => {
    unwatch();
    then();
  };
  response.on('close', closed);
  if (response.socket === null) socket.setMaxListeners(0).on('close', closed);
  return unwatch;
}
