/**
 * Detects that the brokers' disks were restored from an older copy. Usually a broker notices that
 * itself (see `SeenBrokerIncarnations`), but not if it never restarted after the copy was
 * made. The only sign then is a lower leader epoch than the client has already seen.
 *
 * Stale metadata looks the same. So if the lower epoch persists, the client confirms it with
 * DescribeTopics, which a broker answers only after catching up with the controller.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import { AdminService } from '@relevo/rpc/gen/client/admin';
import type { MetadataUpdate } from '@relevo/rpc/gen/client/metadata';
import type { AnyAvailableBrokerCaller } from './any-available-broker-caller.ts';
import type { ClientPorts } from './client-ports.ts';
import type { ClusterView, PartitionView } from './cluster-view.ts';
import { RelevoError } from './errors.ts';

/** How long metadata may show outdated leader epochs before the client checks if the cluster was rolled back. */
const LAG_MAX_MS = 2_000;
const CHECK_TIMEOUT_MS = 5_000;

interface RollbackCheckDeps {
  readonly ports: ClientPorts;
  readonly view: ClusterView;
  readonly anyBroker: AnyAvailableBrokerCaller;
  readonly onRollback: (error: RelevoError) => void;
}

export class ClusterDataRollbackDetector {
  readonly #deps: RollbackCheckDeps;
  /** The partitions for which the metadata stream reports an older leader epoch than the client has seen. */
  readonly #regressedPartitions = new Map<string, PartitionView & { readonly topic: string }>();
  #dueMs = 0;

  constructor(deps: RollbackCheckDeps) {
    this.#deps = deps;
  }

  /** Looks for leader epochs in a metadata update that are lower than those the client has already seen. */
  onUpdate({ full, topics }: MetadataUpdate): void {
    const { ports, view } = this.#deps;
    const nowMs = ports.clock.monotonicMs();
    if (this.#regressedPartitions.size === 0) this.#dueMs = nowMs + LAG_MAX_MS;
    if (full) this.#regressedPartitions.clear();
    for (const { name: topic, topicId, partitions } of topics)
      for (const { partition, leaderEpoch } of partitions) {
        const [name, known] = [partitionName(topic, partition), view.partition(topicId, partition)];
        if (known && known.leaderEpoch > leaderEpoch)
          this.#regressedPartitions.set(name, { ...known, topic });
        else this.#regressedPartitions.delete(name);
      }
    if (nowMs >= this.#dueMs) void this.#check();
  }

  /** Stops the client if a metadata request's error says that a broker's data was restored from an older copy. */
  onError(error: unknown): void {
    const isAnswer = error instanceof RpcError || error instanceof RelevoError;
    if (isAnswer && error.code === 'OLDER_DATA_DIRECTORY')
      this.#stop('a broker has forgotten one of its starts');
  }

  #stop(evidence: string): void {
    const message =
      `the client has stopped, because the cluster was restored from an older copy: ${evidence}. ` +
      'Records may be lost, and their offsets used again: restart the application';
    this.#deps.onRollback(new RelevoError('CLOSED', message));
  }

  async #check(): Promise<void> {
    const { ports, view, anyBroker } = this.#deps;
    const known = [...this.#regressedPartitions.values()].find(({ topicId }) =>
      view.topicById(topicId),
    );
    if (known === undefined) return;
    const name = partitionName(known.topic, known.partition);
    this.#dueMs = Infinity;
    try {
      const options = { what: `checking the leader epoch of ${name}`, timeoutMs: CHECK_TIMEOUT_MS };
      const { topics } = await anyBroker.call(
        AdminService.describeTopics,
        { topics: [known.topic] },
        options,
      );
      const { topicId, partitions = [] } = topics[0]?.topic ?? {};
      const epoch = partitions.find((one) => one.partition === known.partition)?.leaderEpoch;
      this.#regressedPartitions.delete(name);
      if (topicId !== known.topicId || epoch === undefined || epoch >= known.leaderEpoch) return;
      this.#stop(`${name} is back from leader epoch ${known.leaderEpoch} to ${epoch}`);
    } catch (error) {
      ports.logger.debug('a leader epoch could not be checked', { error: errorMessageOf(error) });
    } finally {
      this.#dueMs = ports.clock.monotonicMs() + LAG_MAX_MS;
    }
  }
}
