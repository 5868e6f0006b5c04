/** Counts the records that fail schema validation, by topic and producer. Each broker keeps its counts in memory. */
import type { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { Counter, InjectableIoPorts } from '@relevo/base/ports';
import type { LiveTopic } from '@relevo/controller/image';
import type { InterBrokerConnections } from '@relevo/node/peers/inter-broker-connections';
import { fetchSchemaViolationsFromBroker } from '@relevo/node/peers/violation-calls';
import type { Violation } from '@relevo/node/peers/violation-calls';
import { existingTopic } from '../core/access.ts';
import { userNameOfPrincipal } from '../core/caller.ts';
import type { Caller } from '../core/caller.ts';
import type { SchemaServiceDeps } from './schema-service.ts';

/**
 * Limit for the remembered producers of invalid records. Above it, the one that has been quiet for
 * the longest time is forgotten.
 */
const PRODUCERS_MAX = 10_000;
const CLIENT_ID_LENGTH_MAX = 200;

export interface SchemaViolationCounterDeps
  extends
    Pick<SchemaServiceDeps, 'access' | 'image' | 'freshness'>,
    Pick<InjectableIoPorts, 'clock' | 'logger' | 'metrics'> {
  readonly nodeId: BrokerId;
  readonly brokerCalls: InterBrokerConnections;
}

export interface ClusterSchemaViolationReport {
  readonly violations: readonly Violation[];
  readonly missingBrokers: readonly number[];
}

export class SchemaViolationCounter {
  readonly #deps: SchemaViolationCounterDeps;
  /** The counts of invalid records, keyed by topic id and the producer's user, client id, host and protocol. */
  readonly #producers = new Map<string, Violation>();
  readonly #total: Counter;

  constructor(deps: SchemaViolationCounterDeps) {
    this.#deps = deps;
    this.#total = deps.metrics.counter(
      'relevo_schema_invalid_records_total',
      'Records that did not fit the schemas of their topic.',
    );
  }

  add(caller: Caller, topic: LiveTopic, records: number, lastMessage: string): void {
    const { clock, logger } = this.#deps;
    const { host = '', protocol } = caller;
    const who = {
      user: userNameOfPrincipal(caller.principal),
      clientId: caller.clientId.slice(0, CLIENT_ID_LENGTH_MAX),
      host,
      protocol,
    };
    const violation = { ...who, records, lastMs: clock.wallMs(), lastMessage };
    const key = topic.id + producerKey(violation);
    if (!this.#producers.has(key))
      logger.warn('a producer sends records that do not fit the schema', {
        topic: topic.name,
        ...who,
        reason: lastMessage,
      });
    addTo(this.#producers, key, violation);
    if (this.#producers.size > PRODUCERS_MAX)
      this.#producers.delete(this.#producers.keys().next().value ?? key);
    this.#total.add(records);
  }

  missed({ name: topic }: LiveTopic, { message: reason }: ApiError): void {
    this.#deps.logger.warn('records were written without counting the invalid ones', {
      topic,
      reason,
    });
  }

  local(topicId: string): Violation[] {
    return [...this.#producers].flatMap(([key, one]) => (key.startsWith(topicId) ? one : []));
  }

  async list(
    caller: Caller,
    { topic }: { readonly topic: string },
  ): Promise<ClusterSchemaViolationReport> {
    const { access, image, freshness, nodeId, brokerCalls } = this.#deps;
    access.check(caller, 'describeProducers', 'topic', topic);
    if (!image().topicsByName.has(topic)) await freshness.untilCurrent();
    const { id } = existingTopic(this.#deps, caller, topic);
    const others = [...image().brokers.keys()].filter((broker) => broker !== nodeId);
    const answers = await Promise.allSettled(
      others.map((broker) => fetchSchemaViolationsFromBroker(brokerCalls, broker, id)),
    );
    const all = answers
      .flatMap((answer) => (answer.status === 'fulfilled' ? answer.value : []))
      .concat(this.local(id));
    const sums = new Map<string, Violation>();
    for (const one of all.sort((a, b) => a.lastMs - b.lastMs)) addTo(sums, producerKey(one), one);
    return {
      violations: [...sums.values()].reverse().slice(0, PRODUCERS_MAX),
      missingBrokers: others.filter((_, at) => answers[at]?.status === 'rejected'),
    };
  }
}

const producerKey = ({ user, clientId, host, protocol }: Violation): string =>
  JSON.stringify([user, clientId, host, protocol]);

/** Adds to the count of invalid records under `key`, and moves that entry to the end of the map (LRU order). */
function addTo(sums: Map<string, Violation>, key: string, later: Violation): void {
  const records = later.records + (sums.get(key)?.records ?? 0);
  sums.delete(key);
  sums.set(key, { ...later, records });
}
