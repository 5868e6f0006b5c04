/**
 * One broker's part of a running mirror: it fetches the partitions led here, and may run the
 * mirror's coordinator. A new instance replaces it when the mirror's definition changes.
 */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { isTopicStillMirrored } from '@relevo/controller/parts/mirrors';
import type { MirrorEntry } from '@relevo/controller/parts/mirrors';
import { errorMessageWithRetryAdvice } from '@relevo/domain/transient-errors';
import {
  MirrorPeersService as methods,
  mirrorProgress,
} from '@relevo/rpc/gen/cluster/mirror-peers';
import type { MirrorProgress, PartitionProgress } from '@relevo/rpc/gen/cluster/mirror-peers';
import type { BrokerCalls } from './broker-services.ts';
import { MirrorCoordinator } from './mirror-coordinator.ts';
import type { MirrorCoordinatorDeps, MirrorSyncOutcome } from './mirror-coordinator.ts';
import { MirrorFetcher } from './mirror-fetcher.ts';
import { mirrorCoordinatorId, openMirrorLink } from './mirror-link.ts';
import type { MirrorLink } from './mirror-link.ts';
import { decodeMirrorDefinition } from './mirror-definitions.ts';
import type { MirrorPartitionCopier } from './partition-copy.ts';
import type { SchemaSync } from './schema-sync.ts';
import { SchemaSyncScheduler } from './schema-sync-scheduler.ts';
import { mirrorPartitionLag } from './status.ts';
import type { MirrorClusterProgress } from './status.ts';
import type { BatchRewriteDeps } from './storable-batches.ts';

const PROGRESS_DEADLINE_MS = 2_000;
/** Rates are measured over ten samples, a second apart. */
const SAMPLES = 10;
const SAMPLE_MS = 1_000;

export interface RunningMirrorDeps
  extends
    InjectableIoPorts,
    BatchRewriteDeps,
    Omit<MirrorCoordinatorDeps, 'schemas' | 'progress' | 'codecs'> {
  readonly nodeId: BrokerId;
  readonly brokerCalls: BrokerCalls;
  readonly schemaCopy: SchemaSync;
}

export class RunningMirror {
  readonly entry: MirrorEntry;
  readonly link: MirrorLink;
  readonly schemas: SchemaSyncScheduler;
  /** The copies of the mirror's partitions that this broker leads. */
  copies: readonly MirrorPartitionCopier[] = [];
  copiedBytes = 0;
  readonly #deps: RunningMirrorDeps;
  readonly #fetcher: MirrorFetcher;
  readonly #coordinator: MirrorCoordinator;
  readonly #samples: { readonly atMs: number; readonly bytes: number; readonly lag: number }[] = [];

  constructor(entry: MirrorEntry, deps: RunningMirrorDeps) {
    this.entry = entry;
    this.#deps = deps;
    this.link = openMirrorLink(entry, decodeMirrorDefinition(entry), deps);
    const schemas = new SchemaSyncScheduler(this.link, deps);
    const copiedBytes = { add: (bytes: number) => void (this.copiedBytes += bytes) };
    this.schemas = schemas;
    this.#fetcher = new MirrorFetcher(this.link, { ...deps, schemas, copiedBytes });
    this.#coordinator = new MirrorCoordinator(this.link, {
      ...deps,
      schemas,
      progress: () => this.clusterProgress(),
    });
  }

  get isCoordinator(): boolean {
    return mirrorCoordinatorId(this.#deps.image()) === this.#deps.nodeId;
  }

  /**
   * The problems, warnings and counts from the mirror coordinator's last sync with the source.
   * Undefined unless this broker is the coordinator.
   */
  get outcome(): MirrorSyncOutcome | undefined {
    return this.isCoordinator ? this.#coordinator.outcome : undefined;
  }

  get lag(): number {
    return this.copies.reduce(
      (sum, one) => sum + Math.max(mirrorPartitionLag(one.progress, one.checkpoint), 0),
      0,
    );
  }

  /** Starts the mirror's due work on this broker, and samples its throughput and lag. Call it regularly. */
  update(entry: MirrorEntry, copies: readonly MirrorPartitionCopier[]): void {
    this.copies = copies;
    this.#fetcher.update(
      new Set(copies.filter(({ topic }) => topic && isTopicStillMirrored(topic))),
    );
    if (this.isCoordinator) void this.#coordinator.run(entry);
    else this.#coordinator.resign();
    const atMs = this.#deps.clock.monotonicMs();
    if (atMs < (this.#samples.at(-1)?.atMs ?? -Infinity) + SAMPLE_MS) return;
    if (this.#samples.push({ atMs, bytes: this.copiedBytes, lag: this.lag }) > SAMPLES)
      this.#samples.shift();
  }

  close(): void {
    this.#fetcher.update(new Set());
    this.link.source.close();
  }

  progress(): MirrorProgress {
    const nowMs = this.#deps.clock.monotonicMs();
    const { lag } = this;
    const [first] = this.#samples;
    // Estimate the time left from how fast the lag shrinks. Skip leading samples with a lag of 0,
    // which may have been taken before the source first answered.
    const start = this.#samples.find((one) => one.lag > 0);
    const msPerOffset =
      start && start.lag > lag ? (nowMs - start.atMs) / (start.lag - lag) : undefined;
    return mirrorProgress({
      ...this.outcome,
      partitions: this.copies.map(({ progress }) => progress),
      bytesPerSecond: first
        ? Math.round(
            (1000 * (this.copiedBytes - first.bytes)) / Math.max(nowMs - first.atMs, SAMPLE_MS),
          )
        : 0,
      timeLeftMs:
        lag > 0 && msPerOffset === undefined
          ? -1
          : Math.min(Math.round(lag * (msPerOffset ?? 0)), Number.MAX_SAFE_INTEGER),
    });
  }

  async clusterProgress(): Promise<MirrorClusterProgress> {
    const { image, nodeId, brokerCalls } = this.#deps;
    const partitions = new Map<string, PartitionProgress>();
    const ask = async (broker: BrokerId): Promise<MirrorProgress> => {
      try {
        const report =
          broker === nodeId
            ? this.progress()
            : await brokerCalls.call(
                broker,
                methods.getMirrorProgress,
                { name: this.link.name },
                PROGRESS_DEADLINE_MS,
              );
        for (const one of report.partitions) {
          const leader = image().topicsById.get(one.topicId as Uuid)?.partitions[one.partition]
            ?.leader;
          if (leader === broker) partitions.set(`${one.topicId} ${one.partition}`, one);
        }
        return report;
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        return mirrorProgress({
          problems: error.code === 'MIRROR_NOT_FOUND' ? [] : [errorMessageWithRetryAdvice(error)],
        });
      }
    };
    const live = [...image().brokers.values()].filter(({ fenced }) => !fenced);
    const reports = await Promise.all(live.map(({ id }) => ask(id)));
    return {
      reports,
      partitionAt: (topicId, partition) => partitions.get(`${topicId} ${partition}`),
    };
  }
}
