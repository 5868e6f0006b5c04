/**
 * The producer id. It is requested once, before the first batch, and used for all partitions. Each
 * partition counts its own epochs (KIP-360). A new id is requested if a partition cannot use this one
 * any more, or if another cluster has replaced the one that issued it.
 */
import type { ProducerId } from '@relevo/base/ids';
import { producerEpoch, producerId } from '@relevo/base/ids';
import type { ProducerIdentity } from '@relevo/client-core/partition-producer';
import { ProduceService, initProducerIdRequest } from '@relevo/rpc/gen/client/produce';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import type { SeenBrokerIncarnations } from '@relevo/client-connection/seen-starts';

/** How long to wait for a producer id before asking another broker. It is short, as no batch can be sent yet. */
const ATTEMPT_MS = 1_000;

export interface ProducerIdRequesterEvents {
  /** Called when a new producer id has arrived. */
  onReady(): void;
  /** Called when the request for a producer id has failed. */
  onFailed(error: RelevoError): void;
}

interface IdentityDeps {
  readonly metadata: ClientMetadataManager;
  readonly connections: BrokerConnectionPool;
}

export class ProducerIdRequester {
  readonly #metadata: ClientMetadataManager;
  readonly #seenStarts: SeenBrokerIncarnations;
  readonly #events: ProducerIdRequesterEvents;
  readonly #timeoutMs: number;
  #current: ProducerIdentity | undefined;
  /**
   * The previous producer id. It is sent with the request for a new one, so that a cluster that was
   * restored from a backup can recognise this producer and fence it.
   */
  #formerId: ProducerId | undefined;
  #issuer = '';
  #issuerDirectoryIds: readonly string[] = [];
  #asking = false;
  #isFenced = false;
  readonly #abort = new AbortController();

  constructor(
    { metadata, connections }: IdentityDeps,
    options: { readonly timeoutMs: number },
    events: ProducerIdRequesterEvents,
  ) {
    this.#metadata = metadata;
    this.#seenStarts = connections.seenStarts;
    this.#timeoutMs = options.timeoutMs;
    this.#events = events;
  }

  /** Whether the producer id was fenced, or may be because the cluster has since been replaced or restored. */
  get mayBeFenced(): boolean {
    if (this.#isFenced) return true;
    if (this.#issuer === '') return false;
    if (this.#issuer !== this.#metadata.view.clusterId) return true;
    // A restore from backup may keep the cluster id, but gives every broker a new data directory
    // id.
    const { directoryIds } = this.#seenStarts;
    return (
      directoryIds.length > 0 && !directoryIds.some((id) => this.#issuerDirectoryIds.includes(id))
    );
  }

  /**
   * Returns the producer id and epoch. If there is no id yet, or it is the unusable id `spent`,
   * this requests a new one and returns undefined. `onReady` is called when it arrives.
   */
  get(spent: ProducerId | undefined): ProducerIdentity | undefined {
    if (this.#issuer !== this.#metadata.view.clusterId) this.#current = undefined;
    if (this.#current !== undefined && this.#current.producerId !== spent) return this.#current;
    void this.#acquireProducerId();
    return undefined;
  }

  /** Call it with each produce error, to remember whether this producer was fenced. */
  noteFailure({ code }: RelevoError): void {
    this.#isFenced ||= code === 'PRODUCER_FENCED';
  }

  /** Forgets the producer id, so the next `get` requests a new one. Partitions that use the old id keep it. */
  renew(): void {
    this.#current = undefined;
  }

  close(): void {
    this.#abort.abort();
  }

  async #acquireProducerId(): Promise<void> {
    const { signal } = this.#abort;
    if (this.#asking || signal.aborted) return;
    this.#asking = true;
    const { clusterId } = this.#metadata.view;
    const made = await this.#request().catch((error: unknown) =>
      toRelevoError('getting a producer id', error),
    );
    this.#asking = false;
    if (signal.aborted) return;
    if (made instanceof RelevoError) {
      this.noteFailure(made);
      this.#events.onFailed(made);
    } else {
      this.#current = made;
      this.#formerId = made.producerId;
      this.#issuer = clusterId;
      this.#issuerDirectoryIds = this.#seenStarts.directoryIds;
      this.#events.onReady();
    }
  }

  async #request(): Promise<ProducerIdentity> {
    const options = {
      what: 'getting a producer id',
      timeoutMs: this.#timeoutMs,
      attemptMs: ATTEMPT_MS,
      signal: this.#abort.signal,
    };
    const { initProducerId } = ProduceService;
    const made = await this.#metadata.anyBroker.call(
      initProducerId,
      initProducerIdRequest({
        producerId: -1,
        producerEpoch: -1,
        formerProducerId: this.#formerId,
      }),
      options,
    );
    return {
      producerId: producerId(made.producerId),
      producerEpoch: producerEpoch(made.producerEpoch),
    };
  }
}
