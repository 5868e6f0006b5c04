/** Adapters that convert the messages of a stream, on the sending and on the receiving side. */
import type { RpcStreamSender, StreamEvents } from '@relevo/base/ports';

export const withEncodedSends = <From, To>(
  stream: RpcStreamSender<To>,
  encode: (message: From) => To,
): RpcStreamSender<From> => ({
  send: (message) => stream.send(encode(message)),
  queuedBytes: () => stream.queuedBytes(),
  end: () => stream.end(),
  cancel: (error) => stream.cancel(error),
  pause: () => stream.pause(),
  resume: () => stream.resume(),
});

export const withDecodedMessages = <From, To>(
  events: StreamEvents<To>,
  decode: (message: From) => To,
): StreamEvents<From> => ({
  onMessage: (message) => events.onMessage(decode(message)),
  onDrain: () => events.onDrain?.(),
  ...(events.onHalfClose && { onHalfClose: () => events.onHalfClose?.() }),
  onEnd: (error) => events.onEnd(error),
});
