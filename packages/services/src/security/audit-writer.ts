/**
 * Appends the audit events of this node to the audit topic, in order and at least once. Clients
 * never wait for that. While the topic accepts no writes, events wait in memory. A crash loses
 * those, so events about changes also go to the node's logger.
 */
import { Buffer } from 'node:buffer';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { Counter, InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import type { AuditEvent } from '@relevo/domain/audit-event';
import { InternalTopics } from '@relevo/node/coordinators/internal-topics';
import type { InternalTopicsDeps } from '@relevo/node/coordinators/internal-topics';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { APPEND_AUDIT_RECORDS_CALL } from '@relevo/node/peers/calls/records';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import type { PartitionIo } from '@relevo/replicas/partition-io';

const WAITING_BYTES_MAX = 32 * 2 ** 20;
/** Audit events are added to a record batch until it is larger than this. */
const BATCH_BYTES = 256 * 1024;
const BATCH_BYTES_MAX = 4 * 2 ** 20;
const RETRY_MS = 250;
const APPEND_TIMEOUT_MS = 5000;
/** How long a stopping node waits for its remaining audit events to be written. */
const STOP_WAIT_MS = 500;
/**
 * The audit topic's retention. It is explicit, so that the cluster's defaults cannot shorten it.
 */
const TOPIC_SETTINGS = new Map([
  ['retention.ms', String(365 * 24 * 3_600_000)],
  ['retention.bytes', '-1'],
]);

export interface AuditWriterDeps
  extends
    InternalTopicsDeps,
    Pick<InjectableIoPorts, 'clock' | 'timers' | 'logger' | 'metrics' | 'crc32c'> {
  readonly brokerCalls: InterBrokerCalls;
  /** The partitions of this broker, or undefined if this node is not a broker. */
  readonly partitions: PartitionIo | undefined;
  /** Called with the number of dropped audit events, once the queue has room again. */
  readonly onDropped: (count: number) => void;
}

export class AuditWriter {
  readonly #replicationFactor: number | undefined;
  readonly #deps: AuditWriterDeps;
  readonly #topics: InternalTopics;
  readonly #append: InterBrokerCall<{ readonly batch: Uint8Array }, object>;
  readonly #droppedTotal: Counter;
  readonly #waiting: Buffer[] = [];
  #waitingBytes = 0;
  #dropped = 0;
  #writing: Promise<void> | undefined;
  #retry: TimerHandle | undefined;
  #isStopped = false;

  constructor(replicationFactor: number | undefined, deps: AuditWriterDeps) {
    this.#replicationFactor = replicationFactor;
    this.#deps = deps;
    this.#topics = new InternalTopics(deps);
    this.#append = deps.brokerCalls.define(APPEND_AUDIT_RECORDS_CALL, ({ batch }) =>
      this.#appendHere(batch),
    );
    const { metrics } = deps;
    this.#droppedTotal = metrics.counter(
      'relevo_audit_dropped_total',
      'Audit events that were dropped because too many were waiting.',
    );
    metrics.measure('relevo_audit_waiting', 'Audit events that are not stored yet.', () => [
      { value: this.#waiting.length },
    ]);
  }

  write(event: AuditEvent): void {
    if (event.kind === 'change') this.#deps.logger.info('audit', { audit: event });
    if (this.#waitingBytes > WAITING_BYTES_MAX) {
      this.#dropped += event.count;
      this.#droppedTotal.add(event.count);
      return;
    }
    const value = Buffer.from(JSON.stringify(event));
    this.#waiting.push(value);
    this.#waitingBytes += value.length;
    this.#writing ??= this.#drain();
  }

  /** Waits briefly for the queued events to be stored, and writes the rest to the node's logger. */
  async stop(): Promise<void> {
    const { timers, logger } = this.#deps;
    if (this.#writing !== undefined) {
      let timer: TimerHandle | undefined;
      await Promise.race([
        this.#writing,
        new Promise<void>((resolve) => (timer = timers.after(STOP_WAIT_MS, resolve))),
      ]);
      timer?.cancel();
    }
    this.#isStopped = true;
    this.#retry?.cancel();
    for (const value of this.#waiting.splice(0))
      logger.info('audit, not stored', { audit: JSON.parse(String(value)) as unknown });
  }

  async #drain(): Promise<void> {
    const { timers, logger, onDropped } = this.#deps;
    while (this.#waiting.length > 0 && !this.#isStopped) {
      try {
        const count = await this.#sendBatch();
        for (const { length } of this.#waiting.splice(0, count)) this.#waitingBytes -= length;
        const dropped = this.#dropped;
        this.#dropped = 0;
        if (dropped > 0) onDropped(dropped);
      } catch (error) {
        logger.debug('audit events wait for their topic', { reason: errorMessageOf(error) });
        await new Promise<void>((resolve) => (this.#retry = timers.after(RETRY_MS, resolve)));
      }
    }
    this.#writing = undefined;
  }

  /** Appends one batch of waiting events to the audit topic, and returns their number. */
  async #sendBatch(): Promise<number> {
    const { clock, crc32c } = this.#deps;
    await this.#topics.ensure({
      name: AUDIT_TOPIC,
      partitions: 1,
      replicationFactor: this.#replicationFactor,
      config: TOPIC_SETTINGS,
    });
    const leader = this.#topics.find(AUDIT_TOPIC)?.partitions[0]?.leader;
    if (leader === undefined || leader < 0)
      throw new ApiError('LEADER_NOT_AVAILABLE', 'it has no leader');
    const builder = new BatchBuilder(1024);
    for (const value of this.#waiting) {
      builder.append(null, value, NO_HEADERS, clock.wallMs());
      if (builder.sizeInBytes > BATCH_BYTES) break;
    }
    const { count } = builder;
    await this.#append(leader, { batch: builder.build({}, crc32c) });
    return count;
  }

  #appendHere(batch: Uint8Array): Promise<object> {
    const { partitions } = this.#deps;
    const at = { topicId: this.#topics.find(AUDIT_TOPIC)?.id ?? '', partition: 0 };
    const options = {
      origin: 'service',
      acks: -1,
      leaderEpoch: -1,
      timeoutMs: APPEND_TIMEOUT_MS,
      maxBytes: BATCH_BYTES_MAX,
    } as const;
    return new Promise((resolve, reject) => {
      if (partitions === undefined)
        throw new ApiError('NOT_LEADER_OR_FOLLOWER', 'this node is not a broker');
      partitions.append(at, batch, options, (outcome) =>
        outcome.kind === 'refused'
          ? reject(new ApiError(outcome.code, outcome.message))
          : resolve({}),
      );
    });
  }
}
