/**
 * A producer and consumer inside the broker, for clients that do not connect to partition leaders
 * themselves. Clients are authorized here, because their requests are merged before they reach a
 * leader.
 */
import type { NodeComponent } from '@relevo/node/component';
import type { Caller } from '../core/caller.ts';
import { BatchDecoder } from './decoded-batches.ts';
import type { BatchDecoderDeps } from './decoded-batches.ts';
import { ProxyFetchCombiner } from './proxy-fetch-combiner.ts';
import { LeaderOffsetLookupBatcher } from './leader-offset-lookup-batcher.ts';
import { ProxyConsumer, asApiError } from './proxy-consumer.ts';
import type { ProxyConsumerDeps } from './proxy-consumer.ts';
import { ProxyProducer } from './proxy-producer.ts';
import type { ProxyProducerDeps } from './proxy-producer.ts';
import type {
  ConsumeRequest,
  ProxyConsumerHandle,
  ProducedRecordReceipt,
  ProxyConsumerRecordSink,
  SendRequest,
  TraceContext,
} from './records.ts';
import { withTraceHeaders } from './traced-records.ts';

export type ProduceConsumeProxyDeps = ProxyProducerDeps &
  BatchDecoderDeps &
  Omit<ProxyConsumerDeps, 'decoder' | 'fetches' | 'offsets'>;

export class ProduceConsumeProxy implements NodeComponent {
  readonly name = 'relay';
  readonly #deps: ProduceConsumeProxyDeps & ProxyConsumerDeps;
  /** A producer that checks no ACLs. A service that uses it must authorize the client first. */
  readonly producer: ProxyProducer;
  readonly payloadChecks: ProduceConsumeProxyDeps['payloadChecks'];
  readonly #consumers = new Set<ProxyConsumerHandle>();

  constructor(deps: ProduceConsumeProxyDeps) {
    const fetches = new ProxyFetchCombiner(deps);
    const offsets = new LeaderOffsetLookupBatcher(deps);
    this.#deps = { ...deps, fetches, offsets, decoder: new BatchDecoder(deps) };
    this.producer = new ProxyProducer(deps);
    this.payloadChecks = deps.payloadChecks;
  }

  /** Writes the records, and returns each one's partition and offset. If it rejects, some may have been written. */
  async send(
    caller: Caller,
    request: SendRequest,
    trace?: TraceContext,
  ): Promise<readonly ProducedRecordReceipt[]> {
    this.#deps.access.check(caller, 'produce', 'topic', request.topic);
    if (trace === undefined) return this.producer.send(request, caller);
    const { bytes } = this.producer.limitOf(await this.producer.topic(request.topic));
    const room = { batchBytes: bytes, wallMs: this.#deps.clock.wallMs() };
    return this.producer.send(
      { ...request, records: withTraceHeaders(request.records, trace, room) },
      caller,
    );
  }

  /**
   * Starts a consumer that passes records to `sink`, never before this call returns. All errors,
   * including a missing right, go to `sink.end`.
   */
  consume(
    caller: Caller,
    request: ConsumeRequest,
    sink: ProxyConsumerRecordSink,
  ): ProxyConsumerHandle {
    let reader: ProxyConsumer | undefined;
    const consumer: ProxyConsumerHandle = {
      drained: () => reader?.drained(),
      stop: () => {
        this.#consumers.delete(consumer);
        reader?.stop();
      },
    };
    const end: ProxyConsumerRecordSink['end'] = (error) => {
      if (this.#consumers.delete(consumer)) sink.end(error);
    };
    const begin = async (): Promise<void> => {
      this.#deps.access.check(caller, 'fetch', 'topic', request.topic);
      // Refresh the metadata if the topic or a partition is unknown: it may just have been created.
      await (this.#isKnown(request) ? undefined : this.#deps.untilCurrent());
      if (!this.#consumers.has(consumer)) return;
      reader = new ProxyConsumer(this.#deps, caller, request, {
        records: (records) => sink.records(records),
        advanced: (next, partition) => sink.advanced?.(next, partition),
        reclaim: () => sink.reclaim?.(),
        end,
      });
      reader.start();
    };
    this.#consumers.add(consumer);
    begin().catch((error: unknown) => end(asApiError(error)));
    return consumer;
  }

  stop(): void {
    for (const consumer of this.#consumers) consumer.stop();
  }

  #isKnown({ topic, partitions = [] }: ConsumeRequest): boolean {
    const known = this.#deps.image().topicsByName.get(topic)?.partitions.length ?? 0;
    return known > 0 && partitions.every((partition) => partition < known);
  }
}
