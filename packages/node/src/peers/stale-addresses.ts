/**
 * Stale DNS can lead a call to a node that has taken over the peer's old IP address. That connection
 * never breaks by itself, so every retry would reach the wrong node again.
 */
import type { Channel, StreamEvents, Transport } from '@relevo/base/ports';

/** Returns a transport whose channels check their address whenever a call fails or a stream ends. */
export const checkingAddresses = (transport: Transport): Transport => ({
  dial: (address, expected) => checking(transport.dial(address, expected)),
  listen: (address, routes, name) => transport.listen(address, routes, name),
  probe: (address, timeoutMs) => transport.probe(address, timeoutMs),
});

function checking(channel: Channel): Channel {
  const checkAddress = (): void => channel.checkAddress?.();
  const watched = <In>(events: StreamEvents<In>): StreamEvents<In> => ({
    onMessage: (message) => events.onMessage(message),
    onDrain: () => events.onDrain?.(),
    onEnd: (error) => {
      events.onEnd(error);
      checkAddress();
    },
  });
  return {
    address: channel.address,
    call: (method, request, options) => {
      const answer = channel.call(method, request, options);
      answer.catch(checkAddress);
      return answer;
    },
    subscribe: (method, request, events) => channel.subscribe(method, request, watched(events)),
    open: (method, events) => channel.open(method, watched(events)),
    checkAddress,
    close: () => channel.close(),
  };
}
