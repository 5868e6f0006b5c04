/**
 * The ports of a broker that can be killed although it shares its process with others. SIGKILL ends
 * a process between two instructions; here it ends a broker between two events.
 */
import type { Logger, TimerHandle, Timers } from '@relevo/base/ports';
import { CryptoRandom, NodeTimers, SystemClock } from '@relevo/runtime/clock';
import { codecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { hmacSha256 } from '@relevo/runtime/hmac';
import { memory } from '@relevo/runtime/memory';
import { PromMetrics } from '@relevo/runtime/metrics';
import { NodeSockets } from '@relevo/runtime/sockets';
import type { NodeDeps } from '@relevo/server/node-types';
import type { Life } from './life.ts';
import { MortalDisk } from './mortal-disk.ts';
import type { MortalDiskOptions } from './mortal-disk.ts';
import { MortalSockets } from './mortal-sockets.ts';
import { MortalTransport } from './mortal-transport.ts';

export interface MortalPortsOptions extends MortalDiskOptions {
  readonly logger: Logger;
  readonly isReady: () => boolean;
}

export const mortalPorts = (
  life: Life,
  { flush, logger, isReady }: MortalPortsOptions,
): NodeDeps => ({
  clock: new SystemClock(),
  timers: new MortalTimers(life),
  random: new CryptoRandom(),
  disk: new MortalDisk(life, { flush }),
  transport: new MortalTransport(life, new GrpcTransport({ logger, describe: { isReady } })),
  sockets: new MortalSockets(life, new NodeSockets()),
  logger,
  metrics: new PromMetrics(),
  memory,
  crc32c,
  hmacSha256,
  codecs: {
    compress: (type, bytes) => life.outcome(codecs.compress(type, bytes)),
    decompress: (...args) => life.outcome(codecs.decompress(...args)),
  },
  clusterSecrets: [],
});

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
