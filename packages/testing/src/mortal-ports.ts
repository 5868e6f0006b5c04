/**
 * Wraps a broker's disk, network and timers so that a test can "kill" the broker without ending the
 * process. The kill takes effect between two events of the event loop.
 */
import { setMaxListeners } from 'node:events';
import type { ObjectStore } from '@relevo/base/object-store';
import type { Logger, TimerHandle, Timers } from '@relevo/base/ports';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { NodeDeps } from '@relevo/node/node-deps';
import { CryptoRandom, NodeTimers, SystemClock } from '@relevo/runtime/clock';
import { codecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { cryptography } from '@relevo/runtime/cryptography';
import { hmacSha256 } from '@relevo/runtime/hmac';
import { memory } from '@relevo/runtime/memory';
import { PromMetrics } from '@relevo/runtime/metrics';
import { createNetwork } from '@relevo/runtime/network';
import type { Network } from '@relevo/runtime/network';
import { registryGet } from '@relevo/runtime/registry-get';
import { sourceLogins } from '@relevo/runtime/source-logins';
import { createThreadBudget } from '@relevo/runtime/thread-budget';
import { networkOptions, openStore, readSecrets } from '@relevo/server/machine-setup';
import type { Life } from './life.ts';
import { MortalDisk } from './mortal-disk.ts';
import type { MortalDiskOptions } from './mortal-disk.ts';
import { MortalSockets } from './mortal-sockets.ts';
import { MortalTransport } from './mortal-transport.ts';

export interface MortalPortsOptions extends MortalDiskOptions {
  readonly config: NodeConfig;
  readonly logger: Logger;
  readonly isReady: () => boolean;
}

export type MortalPorts = NodeDeps &
  Pick<Network, 'listenPorts'> & { readonly metrics: PromMetrics };

export function mortalPorts(
  life: Life,
  { config, flush, logger, isReady }: MortalPortsOptions,
): MortalPorts {
  const threadBudget = createThreadBudget(new MortalTimers(life));
  const { transport, sockets, listenPorts, tokens, certificates, tlsRefusal, closeTls } =
    createNetwork(networkOptions(config), { logger, threadBudget, describe: { isReady } });
  life.atEnd(closeTls);
  return {
    clock: new SystemClock(),
    timers: new MortalTimers(life),
    random: new CryptoRandom(),
    disk: new MortalDisk(life, { flush }),
    transport: new MortalTransport(life, transport),
    sockets: new MortalSockets(life, sockets),
    listenPorts,
    logger,
    metrics: new PromMetrics(),
    memory,
    threadBudget,
    crc32c,
    hmacSha256,
    codecs: {
      compress: (type, bytes) => life.outcome(codecs.compress(type, bytes)),
      decompress: (...args) => life.outcome(codecs.decompress(...args)),
    },
    cryptography: {
      ...cryptography,
      pbkdf2: (...args) => life.outcome(cryptography.pbkdf2(...args)),
    },
    tokens: tokens && {
      verify: (token) => life.outcome(tokens.verify(token)),
      prepare: () => life.outcome(tokens.prepare()),
    },
    certificates,
    tlsRefusal,
    objectStore: mortalStore(life, config),
    registryGet: (request) => life.outcome(registryGet(request)),
    sourceLogins: {
      postForm: (...args) => life.outcome(sourceLogins.postForm(...args)),
      signForMsk: (request) => life.outcome(sourceLogins.signForMsk(request)),
    },
    ...readSecrets(config, (reason) => logger.warn(reason)),
  };
}

function mortalStore(life: Life, config: NodeConfig): ObjectStore | undefined {
  if (config['archive.store'] === '') return undefined;
  const calls = new AbortController();
  setMaxListeners(0, calls.signal);
  life.atEnd(() => calls.abort());
  const store = openStore(config, calls.signal);
  return (
    store && {
      location: store.location,
      put: (key, parts) => life.outcome(store.put(key, parts)),
      get: (key, range) => life.outcome(store.get(key, range)),
      delete: (key) => life.outcome(store.delete(key)),
      list(folder) {
        const pages = store.list(folder)[Symbol.asyncIterator]();
        return { [Symbol.asyncIterator]: () => ({ next: () => life.outcome(pages.next()) }) };
      },
    }
  );
}

class MortalTimers implements Timers {
  readonly #timers = new NodeTimers();
  readonly #life: Life;
  readonly #pending = new Set<TimerHandle>();

  constructor(life: Life) {
    this.#life = life;
    life.atEnd(() => {
      for (const timer of this.#pending) timer.cancel();
    });
  }

  after(delayMs: number, run: () => void): TimerHandle {
    const timer = this.#timers.after(delayMs, () => {
      this.#pending.delete(timer);
      if (this.#life.alive) run();
    });
    this.#pending.add(timer);
    return {
      cancel: () => {
        this.#pending.delete(timer);
        timer.cancel();
      },
    };
  }

  soon(run: () => void): void {
    this.#timers.soon(() => {
      if (this.#life.alive) run();
    });
  }
}
