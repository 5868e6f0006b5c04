/**
 * Runs this broker's part of every mirror in the cluster's metadata. Its periodic timer runs only
 * while at least one mirror exists.
 */
import { bytesEqual } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute, TimerHandle } from '@relevo/base/ports';
import { mirrorNamed } from '@relevo/controller/mirrors/mirror-rules';
import { unpromotedMirrorTopic } from '@relevo/controller/parts/mirrors';
import type { HostedPartition } from '@relevo/replicas/partition-io';
import { MirrorPeersService as methods } from '@relevo/rpc/gen/cluster/mirror-peers';
import { saveStrandedRecordsRpcRoute } from './handover/stranded-records.ts';
import { registerMirrorMetrics } from './mirror-metrics.ts';
import type { FailoverPointSnapshotter } from './moments/failover-point-snapshotter.ts';
import { MirrorPartitionCopier } from './partition-copy.ts';
import type { MirrorPartitionCopierDeps } from './partition-copy.ts';
import { RunningMirror } from './running-mirror.ts';
import type { RunningMirrorDeps } from './running-mirror.ts';

/**
 * The interval of the mirrors' periodic work. A tick visits all mirrored partitions led here, so
 * the interval grows with their number. Records do not wait for a tick.
 */
const TICK_MS = { min: 100, perPartition: 0.25, max: 1_000 };

export type BrokerMirrorManagerDeps = RunningMirrorDeps &
  MirrorPartitionCopierDeps & { readonly sourceMoments: FailoverPointSnapshotter };

export class BrokerMirrorManager {
  readonly name = 'mirrors';
  readonly #deps: BrokerMirrorManagerDeps;
  readonly #copies = new Map<HostedPartition, MirrorPartitionCopier>();
  readonly #mirrors = new Map<string, RunningMirror>();
  #timer: TimerHandle | undefined;
  #isStopped = false;

  constructor(deps: BrokerMirrorManagerDeps) {
    this.#deps = deps;
    registerMirrorMetrics(deps, this.#mirrors);
    deps.partitions.watch({
      led: (held, leaderEpoch) => {
        if (unpromotedMirrorTopic(deps.image(), held.topicId) === undefined) return;
        this.#copies.set(held, new MirrorPartitionCopier(held, leaderEpoch, deps));
        this.imageChanged();
      },
      lost: (held) => this.#copies.delete(held),
    });
  }

  routes(): RpcRoute[] {
    return [
      ...this.#deps.groupOffsets.routes(),
      ...this.#deps.sourceMoments.routes(),
      saveStrandedRecordsRpcRoute(this.#deps.partitions),
      createRpcRoute(methods.getMirrorProgress, async ({ name }) => this.running(name).progress()),
      createRpcRoute(methods.copySchemas, async ({ name }) => {
        const mirror = this.running(name);
        if (!mirror.isCoordinator || mirror.link.registry === undefined)
          throw new ApiError(
            'NOT_COORDINATOR',
            `another broker copies the schemas of mirror "${name}"`,
          );
        await mirror.schemas.next();
        return { name };
      }),
    ];
  }

  imageChanged(): void {
    const { image, timers } = this.#deps;
    if (this.#isStopped || image().mirrors.size + this.#copies.size === 0) return;
    const delayMs = Math.min(TICK_MS.min + this.#copies.size * TICK_MS.perPartition, TICK_MS.max);
    this.#timer ??= timers.after(delayMs, () => {
      this.#timer = undefined;
      this.#tick();
      this.imageChanged();
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    for (const mirror of this.#mirrors.values()) mirror.close();
  }

  /**
   * Returns the running mirror, and starts it anew if its definition has changed. Throws
   * MIRROR_NOT_FOUND for an unknown name.
   */
  running(name: string): RunningMirror {
    if (this.#isStopped)
      throw new ApiError('SHUTTING_DOWN', 'this broker is stopping: use another broker');
    const entry = mirrorNamed(this.#deps.image(), name);
    const known = this.#mirrors.get(name);
    const isSame =
      known?.entry.sourceClusterId === entry.sourceClusterId &&
      bytesEqual(known.entry.definition, entry.definition);
    if (isSame) return known;
    known?.close();
    const mirror = new RunningMirror(entry, this.#deps);
    mirror.copies = known?.copies ?? [];
    this.#mirrors.set(name, mirror);
    return mirror;
  }

  #tick(): void {
    const { mirrors } = this.#deps.image();
    for (const [name, mirror] of this.#mirrors) {
      if (mirrors.has(name)) continue;
      mirror.close();
      this.#mirrors.delete(name);
    }
    // Start no work without a lease from the controller: this broker's metadata may be stale, and
    // not show that a mirror was paused or promoted.
    if (!this.#deps.partitions.hasLease()) return;
    const byMirror = new Map(
      [...mirrors.keys()].map((name) => [name, new Array<MirrorPartitionCopier>()]),
    );
    for (const copy of this.#copies.values()) {
      copy.maintain();
      byMirror.get(copy.topic?.mirror ?? '')?.push(copy);
    }
    for (const [name, entry] of mirrors) this.running(name).update(entry, byMirror.get(name) ?? []);
  }
}
