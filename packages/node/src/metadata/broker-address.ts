import type { BrokerImage } from '@relevo/controller/image';

/** The address of the broker for clients that use this listener. */
export const addressOn = (broker: BrokerImage, listener: string): string =>
  broker.listeners.find((one) => one.listener === listener)?.address ?? broker.clientAddress;
