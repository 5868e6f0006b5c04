import type { BrokerImage } from '@relevo/controller/image';

/** Returns the broker's advertised address for the named listener, or its default client address if it has none. */
export const addressOnListener = (broker: BrokerImage, listener: string): string =>
  broker.listeners.find((one) => one.listener === listener)?.address ?? broker.clientAddress;
