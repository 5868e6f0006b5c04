/** Handles the entries of a request, such as topics to create. Each has an outcome of its own. */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import type { Logger, TimerHandle, Timers } from '@relevo/base/ports';
import type { Caller } from '@relevo/services/core/caller';
import type { PartitionReadRefusal } from '@relevo/services/core/partition-offset-service';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { defineKafkaApi } from './api.ts';
import type { KafkaApi, KafkaCall, ApiMessageTypes } from './api.ts';
import { kafkaErrorCode, kafkaResponseErrorOf } from './error-numbers.ts';
import type { KafkaResponseError } from './error-numbers.ts';
import { processInSlices } from './in-slices.ts';
import type { SlicedWorkDeps } from './in-slices.ts';
import { errorCodeForRequestByTopicName } from './topic-names.ts';

/** Limit for the entries, such as topics to create, in one request. */
const ENTRIES_MAX = 5000;
/** The default limit for how many entries of one request, such as topics to create, are handled concurrently. */
const AT_ONCE_MAX = 32;

export interface KafkaRequestEntryHandlerDeps {
  readonly logger: Logger;
  readonly timers: Timers;
}

export interface KafkaRequestEntryHandler<Entry, Result> {
  /**
   * Names what an entry is about, such as its topic. Entries that share a key are refused. Without
   * `keyOf`, duplicates are allowed.
   */
  readonly keyOf?: (entry: Entry) => string;
  readonly handle: (entry: Entry) => Promise<Result>;
  /** The result if `handle` throws, or does not end in time. */
  readonly refuse: (error: KafkaResponseError, entry: Entry) => Result;
  /** The client's timeout for the request. With 0 or less, there is no timeout. */
  readonly timeoutMs?: number;
  /** How many entries are handled at the same time. Default: 32. */
  readonly atOnceMax?: number;
}

interface EntriesApi<Request, Response, Entry, Result>
  extends
    ApiMessageTypes<Request, Response>,
    Pick<KafkaRequestEntryHandler<Entry, Result>, 'keyOf' | 'refuse' | 'atOnceMax'> {
  readonly entriesOf: (request: Request) => readonly Entry[];
  readonly handle: (caller: Caller, entry: Entry, request: Request) => Promise<Result>;
  readonly timeoutOf?: (request: Request) => number;
  readonly responseOf: (results: readonly Result[]) => Response;
}

/**
 * Defines a Kafka API whose request lists entries, such as topics to create, and whose response has
 * one result for each.
 */
export function definePerEntryApi<Request, Response, Entry, Result>(
  deps: KafkaRequestEntryHandlerDeps,
  definition: EntriesApi<Request, Response, Entry, Result>,
): KafkaApi {
  const { entriesOf, handle, refuse, timeoutOf, responseOf } = definition;
  return defineKafkaApi<Request, Response>(deps, {
    ...definition,
    handle: (request, { caller }) =>
      handleKafkaRequestEntries(deps, entriesOf(request), {
        ...definition,
        handle: (entry) => handle(caller, entry, request),
        timeoutMs: timeoutOf?.(request) ?? 0,
      }).then(responseOf),
    refuse: (error, request) => responseOf(entriesOf(request).map((one) => refuse(error, one))),
  });
}

interface PartitionsApi<Request, Response, Found> extends ApiMessageTypes<Request, Response> {
  /** Whether the request changes nothing, so that a large one may be handled in parts. Default: false. */
  readonly onlyReads?: boolean;
  /** Calls the service, and returns one outcome per partition, in the order of the request. */
  readonly ask: (
    request: Request,
    call: KafkaCall,
  ) => Promise<readonly (Found | PartitionReadRefusal)[]>;
  /** Builds the response. Each call of `next` returns the outcome for the next partition. */
  readonly responseOf: (
    request: Request,
    next: () => Found | KafkaResponseError,
    version: number,
  ) => Response;
}

interface WithPartitions {
  readonly topics: readonly { readonly partitions: readonly unknown[] }[];
}

/** Defines an API whose request lists partitions by topic name, and gets one outcome for each. */
export const definePerPartitionApi = <
  Request extends WithPartitions,
  Response,
  Found extends { readonly kind: string },
>(
  deps: KafkaRequestEntryHandlerDeps & SlicedWorkDeps,
  { ask, responseOf, onlyReads = false, ...messages }: PartitionsApi<Request, Response, Found>,
): KafkaApi =>
  defineKafkaApi<Request, Response>(deps, {
    ...messages,
    handle: async (request, call) => {
      const asked = onlyReads
        ? processInSlices(deps, request.topics, {
            key: messages.key,
            caller: call.caller,
            sizeOf: ({ partitions }) => 1 + partitions.length,
            handle: (topics) => ask({ ...request, topics }, call),
          })
        : ask(request, call);
      const outcomes = (await asked).values();
      const next = (): Found | KafkaResponseError => {
        const outcome = defined(outcomes.next().value, 'an outcome');
        if (!isRefused(outcome)) return outcome;
        return {
          errorCode: kafkaErrorCode(errorCodeForRequestByTopicName(outcome.code)),
          errorMessage: outcome.message,
        };
      };
      return responseOf(request, next, call.version);
    },
    refuse: (error, request, { version }) => responseOf(request, () => error, version),
  });

const isRefused = (outcome: { readonly kind: string }): outcome is PartitionReadRefusal =>
  outcome.kind === 'refused';

/**
 * Handles a request's entries concurrently, and returns their results in order. Entries that share
 * a key get a single error result.
 */
export async function handleKafkaRequestEntries<Entry, Result>(
  { logger, timers }: KafkaRequestEntryHandlerDeps,
  entries: readonly Entry[],
  {
    keyOf,
    handle,
    refuse,
    timeoutMs = 0,
    atOnceMax = AT_ONCE_MAX,
  }: KafkaRequestEntryHandler<Entry, Result>,
): Promise<readonly Result[]> {
  checkRequestEntryCount('entries', entries.length, ENTRIES_MAX);
  const once = keyOf
    ? [...new Map(entries.map((entry) => [keyOf(entry), entry])).values()]
    : entries;
  const twice = repeated(keyOf ? entries.map(keyOf) : []);
  const limit = new RequestTimeout(timers, timeoutMs);
  const outcomeOf = async (entry: Entry): Promise<Result> => {
    try {
      limit.check();
      if (keyOf && twice.has(keyOf(entry))) throw givenTwice(keyOf(entry));
      return await Promise.race([handle(entry), limit.passed]);
    } catch (thrown) {
      return refuse(kafkaResponseErrorOf(thrown, logger), entry);
    }
  };
  const results: Result[] = [];
  const waiting = once.entries();
  const lane = async (): Promise<void> => {
    for (const [index, entry] of waiting) results[index] = await outcomeOf(entry);
  };
  await Promise.all(Array.from({ length: atOnceMax }, lane));
  limit.cancel();
  return results;
}

/** The client's timeout for one request. */
class RequestTimeout {
  /** Rejects when the request's timeout expires. */
  readonly passed: Promise<never>;
  readonly #timer: TimerHandle | undefined;
  #error: ApiError | undefined;

  constructor(timers: Timers, timeoutMs: number) {
    const { promise, reject } = Promise.withResolvers<never>();
    this.passed = promise;
    this.passed.catch(() => undefined);
    if (timeoutMs <= 0) return;
    this.#timer = timers.after(timeoutMs, () => {
      this.#error = new ApiError(
        'REQUEST_TIMED_OUT',
        `the controller has not answered within the ${timeoutMs} ms of the request, and may still carry it out: ` +
          'check the result before you retry',
      );
      reject(this.#error);
    });
  }

  /** Throws if the request's timeout has expired. */
  check(): void {
    if (this.#error !== undefined) throw this.#error;
  }

  cancel(): void {
    this.#timer?.cancel();
  }
}

/** The values that appear more than once. */
function repeated(values: readonly string[]): ReadonlySet<string> {
  const once = new Set<string>();
  const again = new Set<string>();
  for (const value of values) (once.has(value) ? again : once).add(value);
  return again;
}

const givenTwice = (key: string): ApiError =>
  new ApiError('INVALID_REQUEST', `the request has "${key}" more than once: send it once`);
