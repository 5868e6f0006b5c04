/** Internal: lets Relevo's libraries, such as streams, wait at startup until the cluster is available. */
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type { RelevoError } from '@relevo/client-connection/errors';
import { sleepUnlessAborted } from '@relevo/client-connection/waiting';

const PORTS = Symbol.for('relevo.ports');
const RETRY_MS = 1_000;

export function attachIoPortsToClient(client: object, value: ClientPorts): void {
  Object.defineProperty(client, PORTS, { value });
}

/** Returns the clock, timers and other I/O of a client that was created by `Relevo.connect`. */
export const ioPortsOfClient = (client: object): ClientPorts => Reflect.get(client, PORTS);

interface Waiting {
  readonly signal: AbortSignal | undefined;
  /** Where to log the waiting. Default: the client's logger. */
  readonly logger?: { warn(event: string, fields: { readonly why: string }): void };
}

/** Retries `work` after transient errors, which it logs. Resolves to undefined if the signal is aborted. */
export async function retryUntilAvailable<Result>(
  client: object,
  { signal, logger }: Waiting,
  work: () => Promise<Result>,
): Promise<Result | undefined> {
  const ports: ClientPorts | undefined = Reflect.get(client, PORTS);
  while (signal?.aborted !== true) {
    try {
      return await work();
    } catch (error) {
      // CLOSED is expected after an abort: an application that shuts down also closes its client.
      if (signal?.aborted && Reflect.get(Object(error), 'code') === 'CLOSED') break;
      if (ports === undefined || !canPass(error)) throw error;
      (logger ?? ports.logger).warn('waiting for the cluster', { why: error.message });
      await sleepUnlessAborted(ports.timers, RETRY_MS, signal).catch(() => undefined);
    }
  }
  return undefined;
}

const canPass = (error: unknown): error is RelevoError =>
  error instanceof Error &&
  Reflect.get(error, 'retriable') === true &&
  Reflect.get(error, 'code') !== 'UNKNOWN_TOPIC_OR_PARTITION';
