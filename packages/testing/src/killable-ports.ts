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
import { compressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { cryptography } from '@relevo/runtime/cryptography';
import { hmacSha256 } from '@relevo/runtime/hmac';
import { sharedBufferPool } from '@relevo/runtime/memory';
import { PromMetrics } from '@relevo/runtime/metrics';
import { createNetworkStack } from '@relevo/runtime/network';
import type { NetworkStack } from '@relevo/runtime/network';
import { schemaRegistryHttpGet } from '@relevo/runtime/registry-get';
import { mirrorSourceAuthHelpers } from '@relevo/runtime/source-logins';
import { createEventLoopTimeBudget } from '@relevo/runtime/thread-budget';
import {
  listenerNetworkOptionsOf,
  openArchiveObjectStore,
  readSecrets,
} from '@relevo/server/machine-setup';
import type { KillableBrokerIncarnation } from './killable-broker-incarnation.ts';
import { KillableDisk } from './killable-disk.ts';
import type { KillableDiskOptions } from './killable-disk.ts';
import { KillableSockets } from './killable-sockets.ts';
import { KillableTransport } from './killable-transport.ts';

export interface KillableBrokerIoOptions extends KillableDiskOptions {
  readonly config: NodeConfig;
  readonly logger: Logger;
  readonly isReady: () => boolean;
}

export type KillableBrokerIo = NodeDeps &
  Pick<NetworkStack, 'listenPorts'> & { readonly metrics: PromMetrics };

export function createKillableBrokerIo(
  life: KillableBrokerIncarnation,
  { config, flush, logger, isReady }: KillableBrokerIoOptions,
): KillableBrokerIo {
  const threadBudget = createEventLoopTimeBudget(new KillableTimers(life));
  const { transport, sockets, listenPorts, tokens, certificates, tlsRefusal, closeTls } =
    createNetworkStack(listenerNetworkOptionsOf(config), {
      logger,
      threadBudget,
      describe: { isReady },
    });
  life.onEnd(closeTls);
  return {
    clock: new SystemClock(),
    timers: new KillableTimers(life),
    random: new CryptoRandom(),
    disk: new KillableDisk(life, { flush }),
    transport: new KillableTransport(life, transport),
    sockets: new KillableSockets(life, sockets),
    listenPorts,
    logger,
    metrics: new PromMetrics(),
    memory: sharedBufferPool,
    threadBudget,
    crc32c,
    hmacSha256,
    codecs: {
      compress: (type, bytes) => life.unlessKilled(compressionCodecs.compress(type, bytes)),
      decompress: (...args) => life.unlessKilled(compressionCodecs.decompress(...args)),
    },
    cryptography: {
      ...cryptography,
      pbkdf2: (...args) => life.unlessKilled(cryptography.pbkdf2(...args)),
    },
    tokens: tokens && {
      verify: (token) => life.unlessKilled(tokens.verify(token)),
      prepare: () => life.unlessKilled(tokens.prepare()),
    },
    certificates,
    tlsRefusal,
    objectStore: mortalStore(life, config),
    registryGet: (request) => life.unlessKilled(schemaRegistryHttpGet(request)),
    sourceLogins: {
      postForm: (...args) => life.unlessKilled(mirrorSourceAuthHelpers.postForm(...args)),
      signForMsk: (request) => life.unlessKilled(mirrorSourceAuthHelpers.signForMsk(request)),
    },
    ...readSecrets(config, (reason) => logger.warn(reason)),
  };
}

function mortalStore(life: KillableBrokerIncarnation, config: NodeConfig): ObjectStore | undefined {
  if (config['archive.store'] === '') return undefined;
  const calls = new AbortController();
  setMaxListeners(0, calls.signal);
  life.onEnd(() => calls.abort());
  const store = openArchiveObjectStore(config, calls.signal);
  return (
    store && {
      location: store.location,
      put: (key, parts) => life.unlessKilled(store.put(key, parts)),
      get: (key, range) => life.unlessKilled(store.get(key, range)),
      delete: (key) => life.unlessKilled(store.delete(key)),
      list(folder) {
        const pages = store.list(folder)[Symbol.asyncIterator]();
        return { [Symbol.asyncIterator]: () => ({ next: () => life.unlessKilled(pages.next()) }) };
      },
    }
  );
}

class KillableTimers implements Timers {
  readonly #timers = new NodeTimers();
  readonly #lifetime: KillableBrokerIncarnation;
  readonly #pending = new Set<TimerHandle>();

  constructor(life: KillableBrokerIncarnation) {
    this.#lifetime = life;
    life.onEnd(() => {
      for (const timer of this.#pending) timer.cancel();
    });
  }

  after(delayMs: number, run: () => void): TimerHandle {
    const timer = this.#timers.after(delayMs, () => {
      this.#pending.delete(timer);
      if (this.#lifetime.alive) run();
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
      if (this.#lifetime.alive) run();
    });
  }
}
