/**
 * `Produce.Send` and `Fetch.Consume`: plain records, on any broker, for clients that cannot encode
 * batches.
 */
import { route } from '@relevo/base/ports';
import type { MessageStream, Route, StreamEvents } from '@relevo/base/ports';
import { rpcErrorOf } from '@relevo/base/rpc-error';
import type { CompressionCodecs } from '@relevo/record/compression';
import {
  FetchService,
  type ConsumeRequest,
  type ConsumedRecords,
  type FetchRequest,
  type FetchResponse,
} from '@relevo/rpc/gen/client/fetch';
import { ProduceService } from '@relevo/rpc/gen/client/produce';
import { BatchDecoder } from './decoded-batches.ts';
import { LeaderCalls } from '../../peers/leader-calls.ts';
import { LeaderFetches } from './leader-fetches.ts';
import { LeaderOffsets } from './leader-offsets.ts';
import { PlainConsumer } from './plain-consumer.ts';
import { PlainProducer, type PlainProducerDeps } from './plain-producer.ts';

export interface PlainRecordsDeps extends PlainProducerDeps {
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
}

export class PlainRecords {
  readonly offsets: LeaderOffsets;
  readonly #deps: PlainRecordsDeps;
  readonly #producer: PlainProducer;
  readonly #calls: LeaderCalls<FetchRequest, FetchResponse>;
  readonly #fetches: LeaderFetches;
  readonly #decoder: BatchDecoder;
  readonly #consumers = new Set<PlainConsumer>();

  constructor(deps: PlainRecordsDeps) {
    this.#deps = deps;
    this.#producer = new PlainProducer(deps);
    this.#calls = new LeaderCalls(deps.transport, FetchService.stream);
    this.#fetches = new LeaderFetches({ timers: deps.timers, calls: this.#calls });
    this.offsets = new LeaderOffsets({
      timers: deps.timers,
      channel: (address) => this.#calls.channel(address),
    });
    this.#decoder = new BatchDecoder(deps);
  }

  routes(): Route[] {
    return [
      route(ProduceService.send, (request) => this.#producer.send(request)),
      route(FetchService.consume, (request, stream) => this.#consume(request, stream)),
    ];
  }

  /** Reads for a service of this broker, which must stop the consumer. Throws an ApiError like `PlainConsumer`. */
  consumer(request: ConsumeRequest, stream: MessageStream<ConsumedRecords>): PlainConsumer {
    const shared = { fetches: this.#fetches, offsets: this.offsets, decoder: this.#decoder };
    return new PlainConsumer({ ...this.#deps, ...shared }, request, stream);
  }

  #consume(
    request: ConsumeRequest,
    stream: MessageStream<ConsumedRecords>,
  ): Pick<StreamEvents<never>, 'onDrain' | 'onEnd'> {
    let consumer: PlainConsumer | undefined;
    let isGone = false;
    const begin = (): void => {
      if (isGone) return;
      consumer = this.consumer(request, stream);
      this.#consumers.add(consumer);
      consumer.start();
    };
    if (this.#isKnown(request)) begin();
    // It may just have been made through another broker.
    else {
      this.#deps
        .untilCurrent()
        .then(begin)
        .catch((error: unknown) => stream.cancel(rpcErrorOf(error)));
    }
    return {
      onDrain: () => consumer?.drained(),
      onEnd: () => {
        isGone = true;
        if (consumer === undefined) return;
        consumer.stop();
        this.#consumers.delete(consumer);
      },
    };
  }

  #isKnown({ topic, partitions }: ConsumeRequest): boolean {
    const known = this.#deps.image().topicsByName.get(topic)?.partitions.length ?? 0;
    return known > 0 && partitions.every((partition) => partition < known);
  }

  close(): void {
    for (const consumer of this.#consumers) consumer.stop();
    this.#producer.close();
    this.#calls.close();
  }
}
