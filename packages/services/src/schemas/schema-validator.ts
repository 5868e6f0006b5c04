/**
 * Checks records against the schemas of their topic. The leader checks batches that clients have
 * built. Unbatched (plain) records are checked by the broker that receives them, before it batches
 * them with those of other clients. Records that brokers write or copy themselves are not checked.
 */
import { utf8Decode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import type { InterruptibleWork } from '@relevo/base/event-loop-time-budget';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { topicSettings } from '@relevo/controller/settings/topic-config';
import type { RecordHeader } from '@relevo/node/peers/calls/records';
import type {
  PreAppendCheck,
  RecordCheck,
  RecordError,
  RecordCursorView,
} from '@relevo/replicas/partition-io';
import { InvalidRecordsError } from '@relevo/replicas/refusals';
import { INTERNAL_CALLER } from '../core/access.ts';
import type { Caller } from '../core/caller.ts';
import { withFailoverRetries } from '../core/failover-retries.ts';
import type { RetryDeps } from '../core/failover-retries.ts';
import { subjectReadCheckFor } from '../core/schema-rights.ts';
import { loadSchemaParsers } from './parsed-schemas.ts';
import { KeyOrValueSchemaCheck } from './key-or-value-check.ts';
import type { KeyOrValueSchemaRule, SchemaMismatch } from './key-or-value-check.ts';
import { schemaIdChecks } from './schema-id-check.ts';
import type { SchemaIdCheck } from './schema-id-check.ts';
import type { SchemaServiceDeps } from './schema-service.ts';
import type { SchemaViolationCounter } from './schema-violation-counter.ts';

const RECORD_ERRORS_MAX = 10_000;
const MESSAGE_LENGTH_MAX = 400;
/** Time limit for checking one batch of records. After it, no client still waits for the answer. */
const CHECK_MAX_MS = 30_000;

export interface RecordSchemaValidatorDeps extends SchemaServiceDeps, RetryDeps {
  readonly violations: SchemaViolationCounter;
}

export interface RecordToValidate {
  readonly key?: Uint8Array | undefined;
  readonly value?: Uint8Array | undefined;
  readonly headers?: readonly RecordHeader[];
}

interface Findings {
  /** The number of invalid records, whether refused or only counted. */
  count: number;
  lastMessage: string;
  readonly refused: RecordError[];
}

export class RecordSchemaValidator {
  readonly #deps: RecordSchemaValidatorDeps;
  readonly #rules = new WeakMap<LiveTopic, readonly KeyOrValueSchemaRule[]>();
  readonly #idChecks = new WeakMap<ClusterImage, Map<LiveTopic, readonly SchemaIdCheck[]>>();

  constructor(deps: RecordSchemaValidatorDeps) {
    this.#deps = deps;
  }

  isOn(topic: LiveTopic): boolean {
    return this.#rulesOf(topic).length > 0 || this.#idChecksOf(topic).length > 0;
  }

  /** Returns the schema check for a batch to this topic, or undefined if it needs none. */
  forBatch(caller: Caller, topicId: string): RecordCheck | undefined {
    // The cast is harmless: an invalid id just finds no topic.
    const topic = this.#deps.image().topicsById.get(topicId as Uuid);
    if (caller === INTERNAL_CALLER || topic === undefined || !this.isOn(topic)) return undefined;
    return (open) => this.#check(caller, topic, open, () => this.#deps.freshness.untilCurrent());
  }

  /**
   * Validates records against their topic's schemas, and counts the invalid ones. Returns an error
   * if the write must be refused. It retries through a controller failover, because simple clients,
   * such as HTTP scripts, may not retry by themselves.
   */
  async refusalOf(
    caller: Caller,
    topic: LiveTopic,
    records: readonly RecordToValidate[],
  ): Promise<ApiError | undefined> {
    if (caller === INTERNAL_CALLER || !this.isOn(topic)) return undefined;
    const catchUp = (): Promise<void> =>
      withFailoverRetries(this.#deps, () => this.#deps.freshness.untilCurrent());
    return (await this.#check(caller, topic, () => sourceOf(records), catchUp))?.();
  }

  async #check(
    caller: Caller,
    topic: LiveTopic,
    open: () => RecordCursorView,
    catchUp: () => Promise<void>,
  ): Promise<PreAppendCheck | undefined> {
    const { threadBudget, violations } = this.#deps;
    const rules = this.#rulesOf(topic);
    if (rules.length === 0 && caller.protocol === 'kafka') return undefined;
    await loadSchemaParsers();
    try {
      let found = await threadBudget.run(
        caller,
        'payload check',
        this.#scan(caller, topic, open(), false),
      );
      if (found === undefined) {
        await catchUp();
        found = await threadBudget.run(
          caller,
          'payload check',
          this.#scan(caller, topic, open(), true),
        );
      }
      if (found === undefined || found.count === 0) return undefined;
      const { count, lastMessage, refused } = found;
      return () => {
        violations.add(caller, topic, count, lastMessage);
        return refused.length === 0 ? undefined : new InvalidRecordsError(topic.name, refused);
      };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      if (rules.some(({ refuses }) => refuses) || this.#idChecksFor(caller, topic).length > 0)
        return () => error;
      // Validation could not be completed. Allow the write: this topic accepts invalid records
      // anyway.
      violations.missed(topic, error);
      return undefined;
    }
  }

  /**
   * Validates all records against their schemas. Returns undefined if a record may have failed only
   * because this broker's metadata is stale. The caller then refreshes it, and retries with
   * `isCurrent`.
   */
  *#scan(
    caller: Caller,
    topic: LiveTopic,
    records: RecordCursorView,
    isCurrent: boolean,
  ): InterruptibleWork<Findings | undefined> {
    const { access, image, parsed, clock } = this.#deps;
    const mayRead = subjectReadCheckFor(access, caller);
    const idChecks = this.#idChecksFor(caller, topic);
    const checks = this.#rulesOf(topic).map(
      (rule) => new KeyOrValueSchemaCheck(rule, image(), parsed, mayRead),
    );
    const found: Findings = { count: 0, lastMessage: '', refused: [] };
    const endMs = clock.monotonicMs() + CHECK_MAX_MS;
    for (let index = 0; found.refused.length < RECORD_ERRORS_MAX && records.next(); index++) {
      if (index % 16 === 0 && clock.monotonicMs() > endMs)
        throw new ApiError(
          'THROTTLED',
          `the records could not be checked in ${CHECK_MAX_MS / 1000} s: send fewer at a time, or simplify the schema`,
        );
      let wrongId: SchemaMismatch | undefined;
      for (const check of idChecks) wrongId ??= check.mismatchOf(records);
      if (checks.length === 0) yield;
      if (wrongId !== undefined) {
        if (wrongId.dependsOnRegistry && !isCurrent) return undefined;
        found.count++;
        found.lastMessage = wrongId.message;
        found.refused.push({ index, message: wrongId.message });
        continue;
      }
      for (const part of checks) {
        const mismatch = yield* part.check(records);
        yield;
        if (mismatch === undefined) continue;
        if (mismatch.dependsOnRegistry && !isCurrent) return undefined;
        found.count++;
        found.lastMessage = mismatch.message.slice(0, MESSAGE_LENGTH_MAX);
        if (part.rule.refuses) found.refused.push({ index, message: found.lastMessage });
        break;
      }
    }
    return found;
  }

  /** Kafka's clients keep Kafka's defaults, so they are checked only where the topic asks for it. */
  #idChecksFor(caller: Caller, topic: LiveTopic): readonly SchemaIdCheck[] {
    const checks = this.#idChecksOf(topic);
    if (caller.protocol !== 'kafka') return checks;
    const rules = this.#rulesOf(topic);
    return checks.filter(({ part }) => rules.some((rule) => rule.refuses && rule.part === part));
  }

  #idChecksOf(topic: LiveTopic): readonly SchemaIdCheck[] {
    const image = this.#deps.image();
    const byTopic = this.#idChecks.getOrInsertComputed(image, () => new Map());
    return byTopic.getOrInsertComputed(topic, () => schemaIdChecks(image, topic));
  }

  #rulesOf(topic: LiveTopic): readonly KeyOrValueSchemaRule[] {
    return this.#rules.getOrInsertComputed(topic, () => schemaValidationRules(topic));
  }
}

/**
 * Returns the schema validation rules for the topic's keys and values. A rule that rejects invalid
 * records is listed before a rule that only counts them, because validation of a record stops at
 * the first violation.
 */
export function schemaValidationRules({ name: topic, config }: LiveTopic): KeyOrValueSchemaRule[] {
  const settings = topicSettings(config);
  const rules = (['key', 'value'] as const).flatMap((part) => {
    const confluent = part === 'key' ? 'confluentKey' : 'confluentValue';
    const isAliased =
      settings[`${confluent}SchemaValidation`] && !config.has(`${part}.schema.validation`);
    const mode = isAliased ? 'refuse' : settings[`${part}SchemaValidation`];
    const strategy = settings[`${confluent}SubjectNameStrategy`].replace(/^.*\./, '');
    return mode === 'off'
      ? []
      : {
          topic,
          part,
          strategy,
          refuses: mode === 'refuse',
          requiresId: settings.schemaIdRequired,
        };
  });
  return rules.sort((a, b) => Number(b.refuses) - Number(a.refuses));
}

function sourceOf(records: readonly RecordToValidate[]): RecordCursorView {
  let at = -1;
  return {
    next: () => ++at < records.length,
    get key() {
      return records[at]?.key ?? null;
    },
    get value() {
      return records[at]?.value ?? null;
    },
    get hasHeaders() {
      return Boolean(records[at]?.headers?.length);
    },
    lastHeader(bytes) {
      const name = utf8Decode(bytes);
      return records[at]?.headers?.findLast(({ key }) => key === name)?.value ?? null;
    },
  };
}
